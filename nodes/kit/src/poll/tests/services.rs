//! Polls of web services.

use super::*;
use crate::poll::names::stored;

#[test]
fn items_with_one_time_at_the_border_of_a_page_arrive_once() {
    for seed in 0..12 {
        let table = rows(times_with_ties(seed, 5));
        for (is_inclusive, page_size) in [(true, Some(12)), (false, Some(12)), (true, None), (false, None)] {
            let mut reader = Reader::new(poll(value!({"cursor": "at", "page_size": page_size})));
            reader.crashes = seed % 2 == 1;

            for _ in 0..2 {
                reader.catch_up(|position| page(&table, "at", position, is_inclusive, 12)).unwrap();
            }
            assert_eq!(reader.emitted, table, "{seed} {is_inclusive} {page_size:?}");
        }
    }
}

#[test]
fn more_items_with_one_time_than_a_page_holds_arrive_through_the_limit() {
    for seed in 0..12 {
        let table = rows(times_with_ties(seed, 23));
        let settings = || poll(value!({"cursor": "at", "page_size": 5}));
        for (poll, is_inclusive) in
            [(settings().of_query().unwrap(), true), (settings(), true), (settings(), false)]
        {
            let mut reader = Reader::new(poll);
            reader.crashes = seed % 2 == 1;

            reader.catch_up(|position| page(&table, "at", position, is_inclusive, position.limit)).unwrap();
            assert_eq!(reader.emitted, table, "{seed} {is_inclusive}");
        }
    }
}

#[test]
fn page_of_one_time_that_cannot_grow_is_an_error() {
    let table = rows([1, 2, 2, 2, 2, 2, 2, 3]);
    for is_inclusive in [true, false] {
        let mut reader = Reader::new(poll(value!({"cursor": "at", "page_size": 4})));

        let error = reader.catch_up(|position| page(&table, "at", position, is_inclusive, 4)).unwrap_err();
        assert_eq!(error.code(), "poll.stuck");
    }
}

#[test]
fn quiet_service_is_not_asked_for_old_items() {
    let table = rows(0..90);
    let mut reader = Reader::new(poll(value!({"cursor": "id", "start": (-1)})));

    for known in 50..=90 {
        reader.catch_up(|position| page(&table[..known], "id", position, false, 20)).unwrap();
    }

    assert_eq!(reader.emitted, table);
    assert_eq!(reader.sent, 92, "each of two full pages repeats its last item");
}

#[test]
fn overlap_in_time_fits_every_spelling_of_a_time() {
    for times in [
        value!(["2026-03-02T08:00:00Z", "2026-03-02T09:04:00+01:00", "2026-03-02T08:10:00Z"]),
        value!(["2026-03-02 08:00:00", "2026-03-02 08:04:00", "2026-03-02 08:10:00"]),
        value!([1_772_438_400_000_i64, 1_772_438_640_000_i64, 1_772_439_000_000_i64]),
    ] {
        let times = times.into_list().unwrap();
        let mut reader = Reader::new(poll(value!({"cursor": "at", "overlap": "5m", "page_size": 9})));

        reader.catch_up(|_| times.iter().map(|at| value!({"at": (at.clone())})).collect()).unwrap();
        assert_eq!(reader.tracker.position().cursor, times[1]);
    }
}

#[test]
fn newest_first_is_sorted_unless_the_page_may_lack_items() {
    let newest_first = |_: &Position| value!([{"id": 3}, {"id": 2}, {"id": 1}]);

    let mut reader = Reader::new(poll(value!({"cursor": "id"})));
    let mut warnings = DataWarnings::default();
    warnings.collect(|| reader.catch_up(newest_first)).unwrap();
    assert_eq!(reader.ids(), [1, 2, 3]);
    assert!(warnings.find("poll.order").is_some());

    let mut reader = Reader::new(poll(value!({"cursor": "id", "page_size": 3})));
    assert_eq!(reader.catch_up(newest_first).unwrap_err().code(), "poll.order");
}

#[test]
fn answer_without_the_cursor_names_the_settings() {
    let mut reader = Reader::new(poll(value!({"cursor": "id"})));

    let error = reader.catch_up(|_| value!({"tickets": [{"id": 1}]})).unwrap_err();

    assert!(error.hint().unwrap().contains("`poll.items`"));
}

#[test]
fn last_page_without_a_token_is_read_again_without_repeats() {
    let mut reader = Reader::new(poll(value!({"items": "rows", "next": "token"})));
    reader.crashes = true;

    for last_page in [value!([{"id": 2}]), value!([{"id": 2}, {"id": 3}])] {
        let service = |position: &Position| match position.cursor.as_str() {
            None => value!({"rows": [{"id": 1}], "token": "second"}),
            Some(_) => value!({"rows": (last_page.clone())}),
        };
        reader.catch_up(service).unwrap();
    }

    assert_eq!(reader.ids(), [1, 2, 3]);
}

#[test]
fn without_a_cursor_only_an_id_drops_repeats() {
    for (settings, expected) in [(value!({}), vec![1, 2, 2, 3]), (value!({"id": "id"}), vec![1, 2, 3])] {
        let mut reader = Reader::new(poll(settings));

        for answer in [value!([{"id": 1}, {"id": 2}]), value!(""), value!([{"id": 2}, {"id": 3}])] {
            reader.catch_up(|_| answer.clone()).unwrap();
        }
        assert_eq!(reader.ids(), expected);
    }
}

#[test]
fn misspelt_name_of_the_token_is_reported() {
    let mut reader = Reader::new(poll(value!({"items": "rows", "next": "next_token"})));
    let mut warnings = DataWarnings::default();

    warnings.collect(|| reader.catch_up(|_| value!({"rows": [{"id": 1}], "nextToken": "b"}))).unwrap();

    assert_eq!(warnings.find("poll.next").unwrap().hint(), Some("did you mean `nextToken`?"));
}

#[test]
fn further_item_with_the_newest_time_arrives_from_a_service_that_sends_only_later_ones() {
    let table = rows([MORNING, MORNING + 1, MORNING + 1, MORNING + 2]);
    let mut reader = Reader::new(poll(value!({"cursor": "at", "page_size": 9})));

    for known in 1..=table.len() {
        reader.catch_up(|position| page(&table[..known], "at", position, false, 9)).unwrap();
    }

    assert_eq!(reader.emitted, table);
}

#[test]
fn service_that_ignores_the_cursor_is_reported() {
    let mut reader = Reader::new(poll(value!({"cursor": "id", "page_size": 5})));

    assert_eq!(warnings_of(&mut reader, |_| Value::list(rows(0..5))), ["poll.stuck"]);
}

#[test]
fn last_page_may_lack_any_part_of_a_nested_token() {
    for meta in [value!({}), Value::Null] {
        let mut reader = Reader::new(poll(value!({"items": "rows", "next": "meta.token"})));

        reader.catch_up(|_| value!({"rows": [{"id": 1}], "meta": (meta.clone())})).unwrap();

        assert_eq!(reader.ids(), [1], "{meta:?}");
    }
}

#[test]
fn same_item_under_ever_new_tokens_arrives_once() {
    let mut reader = Reader::new(poll(value!({"items": "rows", "next": "token", "id": "id"})));

    let service = |position: &Position| value!({"rows": [{"id": 1}], "token": (position.cursor.as_i64().unwrap_or(0) + 1)});
    reader.catch_up(service).unwrap();

    assert_eq!(reader.ids(), [1]);
}

/// Returns up to `limit` of `items` after the one whose `key` is the cursor, or from that one on.
fn page_after(items: &[Value], position: &Position, is_inclusive: bool, limit: usize) -> Value {
    let found = items.iter().position(|item| item.get("key") == Some(&position.cursor));
    let first = found.map_or(0, |index| index + usize::from(!is_inclusive));
    items[first..].iter().take(limit).cloned().collect()
}

fn with_keys(keys: &[&str]) -> Vec<Value> {
    keys.iter().map(|key| value!({"key": (*key)})).collect()
}

#[test]
fn texts_come_in_the_order_of_the_service() {
    let items = with_keys(&["9041", "hook", "Valve", "wire", "12e4", "77", "Zinc", "anchor", "0a", "5"]);
    for page_size in [None, Some(2), Some(4)] {
        for (is_inclusive, step) in [(false, 1), (false, 5), (true, 1), (true, 5)] {
            let mut reader = Reader::new(poll(value!({"cursor": "key", "page_size": page_size})));
            reader.crashes = step == 1;
            let size = page_size.unwrap_or(3);

            for known in (step..=items.len()).step_by(step).chain([items.len()]) {
                reader
                    .catch_up(|position| page_after(&items[..known], position, is_inclusive, size))
                    .unwrap();
            }
            assert_eq!(reader.emitted, items, "{page_size:?} {is_inclusive} {step}");
        }
    }
}

#[test]
fn times_that_the_service_orders_as_texts_all_come() {
    let items = with_keys(&[
        "2026-03-02 09:00:00Z",
        "2026-03-02T08:00:00.5Z",
        "2026-03-02T08:00:01Z",
        "2026-03-02T08:00:02Z",
    ]);
    let mut reader = Reader::new(poll(value!({"cursor": "key", "page_size": 3})));

    reader.catch_up(|position| page_after(&items, position, false, 3)).unwrap();

    assert_eq!(reader.emitted, items);
}

#[test]
fn service_that_ignores_a_cursor_of_texts_repeats_nothing() {
    let items = with_keys(&["a", "b", "c", "D"]);
    // A poll that ordered texts by their bytes has stored this, and has forgotten the item before its cursor.
    let mut state = StageState::default();
    state.set("cursor", "b");
    state.set(name_in_state(&value!(["b", {"key": "b"}])), "b");
    let mut reader = Reader::resume(poll(value!({"cursor": "key"})), state);

    for _ in 0..3 {
        reader.catch_up(|_| Value::list(items.clone())).unwrap();
    }

    assert_eq!(reader.emitted, items[2..]);
}

#[test]
fn items_that_share_their_time_and_id_are_told_apart() {
    let reading = |tag: &str| value!({"at": MORNING, "id": 7, "tag": tag});
    let mut reader = Reader::new(poll(value!({"cursor": "at", "page_size": 9})));

    reader.catch_up(|_| value!([(reading("speed"))])).unwrap();
    reader.catch_up(|_| value!([(reading("pressure")), (reading("speed"))])).unwrap();

    assert_eq!(reader.emitted, [reading("speed"), reading("pressure")]);
}

#[test]
fn older_answer_from_a_cache_repeats_no_item() {
    let mut reader = Reader::new(poll(value!({"id": "id"})));
    reader.crashes = true;

    for ids in [[1, 2], [3, 4], [1, 2], [4, 5]] {
        reader.catch_up(|_| ids.iter().map(|id| value!({"id": (*id)})).collect()).unwrap();
    }

    assert_eq!(reader.ids(), [1, 2, 3, 4, 5]);
}

#[test]
fn reading_that_returns_to_an_earlier_value_comes_again() {
    for (id, is_list) in [("id", false), ("item", true)] {
        let mut reader = Reader::new(poll(value!({"id": id})));

        for state in [1, 1, 2, 1] {
            reader
                .catch_up(|_| if is_list { value!([{"id": state}]) } else { value!({"id": state}) })
                .unwrap();
        }
        assert_eq!(reader.ids(), [1, 2, 1], "{id}");
    }
}

#[test]
fn rollback_and_second_upgrade_repeat_nothing_of_a_service_that_ignores_its_cursor() {
    let items = with_keys(&["m", "A", "n", "o", "p", "q"]);
    let settings = || poll(value!({"cursor": "key"}));
    let mut reader = Reader::new(settings());
    reader.catch_up(|_| Value::list(items[..3].to_vec())).unwrap();

    // The earlier release emits `o` and `p`, moves the cursor to `p`, and forgets the entries whose value is before it.
    let mut state = reader.state;
    let is_before = |value: &Value| value.as_str().is_some_and(|text| text < "p");
    let forgotten: Vec<_> =
        stored(&state).filter(|(_, value)| is_before(value)).map(|(name, _)| name.clone()).collect();
    for name in forgotten {
        state.remove(&name);
    }
    state.set("cursor", "p");
    state.set(name_in_state(&value!(["p", {"key": "p"}])), "p");

    let mut reader = Reader::resume(settings(), state);
    for _ in 0..3 {
        reader.catch_up(|_| Value::list(items.clone())).unwrap();
    }
    assert_eq!(reader.emitted, items[5..]);
}

#[test]
fn page_of_unknown_size_that_may_hide_items_is_an_error() {
    let newest = |last: i64| -> Value { (last - 9..=last).rev().map(|id| value!({"id": id})).collect() };
    let mut reader = Reader::new(poll(value!({"cursor": "id"})));
    reader.catch_up(|_| value!([{"id": 1}])).unwrap();

    reader.catch_up(|_| newest(10)).unwrap();
    assert_eq!(reader.catch_up(|_| newest(25)).unwrap_err().code(), "poll.order");
    assert_eq!(reader.ids(), Vec::from_iter(1..=10));

    let table = rows([2; 15].into_iter().chain([3]));
    let mut reader = Reader::new(poll(value!({"cursor": "at"})));
    let error = reader.catch_up(|position| page(&table, "at", position, false, 10)).unwrap_err();
    assert_eq!(error.code(), "poll.stuck");
}
