//! Polls of queries. The tests of the SQL nodes run them on real databases.

use super::*;

fn query(settings: Value) -> Reader {
    Reader::new(poll(settings).of_query().unwrap())
}

/// Polls `table`, whose rows are in the order of their number in `field`.
fn read(reader: &mut Reader, table: &[Value], field: &str) {
    let service = |position: &Position| {
        let first = table.partition_point(|row| Some(number(row, field)) < position.cursor.as_i64());
        table[first..].iter().take(position.limit).cloned().collect()
    };
    reader.catch_up(service).unwrap();
}

fn without(table: &[Value], id: i64) -> Vec<Value> {
    table.iter().filter(|row| number(row, "id") != id).cloned().collect()
}

#[test]
fn row_that_is_committed_late_comes_also_after_a_crash() {
    let table = rows(0..40);
    let mut reader = query(value!({"cursor": "id", "page_size": 4}));
    reader.crashes = true;

    read(&mut reader, &without(&table, 3), "id");
    reader.wait_minutes(4);
    read(&mut reader, &without(&table, 3), "id");
    reader.wait_minutes(60);
    read(&mut reader, &table, "id");

    assert_eq!(reader.ids()[38..], [39, 3]);
}

#[test]
fn quiet_table_is_read_and_remembered_only_from_its_last_row() {
    let table = rows(0..40);
    let mut reader = query(value!({"cursor": "id"}));
    for _ in 0..4 {
        read(&mut reader, &table, "id");
        reader.wait_minutes(5);
    }

    reader.sent = 0;
    read(&mut reader, &table, "id");

    assert_eq!(reader.emitted, table);
    assert_eq!(reader.sent, 1);
    assert_eq!(crate::poll::names::stored(&reader.state).count(), 1);
}

#[test]
fn overlap_lengthens_the_default_and_zero_ends_it() {
    for (overlap, minutes, floor) in [(10, 0, None), (10, 5, Some(29)), (0, 0, Some(39))] {
        let mut reader = query(value!({"cursor": "id", "overlap": overlap}));

        read(&mut reader, &rows(0..40), "id");
        reader.wait_minutes(minutes);
        read(&mut reader, &rows(0..40), "id");

        assert_eq!(reader.tracker.position().cursor.as_i64(), floor, "{overlap} {minutes}");
    }
}

#[test]
fn large_table_is_read_with_limited_memory_and_its_overlap_is_not_read_at_each_poll() {
    let table: Vec<Value> = (0..115_000).map(|number| value!({"n": number})).collect();
    let late = 114_000;
    let mut reader = query(value!({"cursor": "n"}));
    read(&mut reader, &[&table[..late], &table[late + 1..]].concat(), "n");
    assert!(reader.state.len() < 111_000, "{}", reader.state.len());

    reader.sent = 0;
    read(&mut reader, &table, "n");
    assert_eq!(reader.sent, 1);

    reader.wait_minutes(1);
    read(&mut reader, &table, "n");
    read(&mut reader, &table, "n");
    assert_eq!(reader.emitted.len(), table.len());
    assert_eq!(reader.emitted.last(), Some(&table[late]));
}

#[test]
fn floor_stays_before_times_that_a_new_row_may_precede() {
    // It is 08:05 on 2 March.
    for (is_text, settled, unsettled) in [
        (false, "2026-03-02T08:00:00Z", "2026-03-02T09:00:00Z"),
        (false, "2026-03-01T19:00:00", "2026-03-01T20:00:00"),
        (false, "2026-03-02T08:00:00Z", "infinity"),
        (false, "2026-03-02T08:00:00Z", "9999-12-31T23:59:59Z"),
        (true, "2026-02-28T06:00:00Z", "2026-02-28T07:00:00Z"),
        (false, "1772438400", "1772448400"),
    ] {
        let mut reader = query(value!({"cursor": "at"}));
        let answer = query_answer(vec![value!({"at": settled}), value!({"at": unsettled})], is_text);

        reader.catch_up(|_| answer.clone()).unwrap();
        reader.wait_minutes(5);
        reader.catch_up(|_| answer.clone()).unwrap();

        assert_eq!(reader.tracker.position().cursor, value!(settled));
    }
}

#[test]
fn ids_that_begin_anew_are_reported_until_they_pass_the_cursor() {
    for minutes in [0, 5] {
        let mut reader = query(value!({"cursor": "id"}));
        read(&mut reader, &rows(0..5), "id");
        reader.wait_minutes(minutes);
        read(&mut reader, &rows(0..5), "id");

        read(&mut reader, &[], "id");
        assert!(reader.tracker.trouble().is_none(), "an empty table has lost no row");

        reader.tracker = resume_tracker(&reader.poll, &reader.state);
        read(&mut reader, &rows(0..2), "id");
        assert_eq!(reader.tracker.trouble().unwrap().code(), "poll.ahead");

        read(&mut reader, &rows(0..6), "id");
        assert!(reader.tracker.trouble().is_none());
    }
}

#[test]
fn table_that_is_filled_again_repeats_no_row() {
    let mut reader = query(value!({"cursor": "id"}));

    for table in [rows(0..5), Vec::new(), rows(0..6)] {
        read(&mut reader, &table, "id");
    }

    assert_eq!(reader.ids(), [0, 1, 2, 3, 4, 5]);
}

#[test]
fn row_without_an_id_that_changes_within_the_overlap_is_not_repeated() {
    let order =
        |name: &str, at: i64, status: &str| value!({"name": name, "at": (MORNING + at), "status": status});
    let mut reader = query(value!({"cursor": "at"}));
    reader.crashes = true;

    read(&mut reader, &[order("a", 0, "open"), order("c", 1, "open")], "at");
    read(&mut reader, &[order("a", 0, "paid"), order("c", 1, "open")], "at");
    read(&mut reader, &[order("b", 0, "open"), order("a", 0, "paid"), order("c", 1, "open")], "at");

    assert_eq!(reader.emitted, [order("a", 0, "open"), order("c", 1, "open"), order("b", 0, "open")]);
}

#[test]
fn position_without_a_head_and_contents_continues() {
    let mut state = StageState::default();
    state.set("cursor", 3);
    for id in [3, 5] {
        state.set(name_in_state(&value!([id, id])), id);
    }
    let mut reader = Reader::resume(poll(value!({"cursor": "id", "overlap": 2})).of_query().unwrap(), state);

    read(&mut reader, &rows(0..7), "id");

    assert_eq!(reader.ids(), [4, 6]);
}

#[test]
fn stored_cursor_at_infinity_is_reported() {
    let mut state = StageState::default();
    state.set("cursor", "infinity");
    let mut reader = Reader::resume(poll(value!({"cursor": "at"})).of_query().unwrap(), state);

    reader.catch_up(|_| value!([])).unwrap();

    assert_eq!(reader.tracker.trouble().unwrap().code(), "poll.ahead");
}

#[test]
fn text_whose_order_would_hide_later_rows_is_refused() {
    for (id, is_text, expected) in [
        ("9", true, Some("poll.order")),
        ("31.12.2026 08:00", true, Some("poll.order")),
        ("3/2/2026", true, Some("poll.order")),
        ("009", true, None),
        ("20260302080000", true, None),
        ("2026-03-02", true, None),
        ("9", false, None),
    ] {
        let mut reader = query(value!({"cursor": "id"}));

        let outcome = reader.catch_up(|_| query_answer(vec![value!({"id": id})], is_text));
        assert_eq!(outcome.as_ref().err().map(kailash_core::Error::code), expected, "{id} {is_text}");
    }
}

#[test]
fn last_row_is_not_repeated_when_it_changes() {
    let mut reader = query(value!({"cursor": "number"}));

    for status in ["open", "paid"] {
        reader.catch_up(|_| value!([{"number": 7, "status": status}])).unwrap();
    }

    assert_eq!(reader.emitted.len(), 1);
}

#[test]
fn row_in_the_future_hides_no_other() {
    let table = rows([MORNING, 2 * MORNING, 2 * MORNING + 900, MORNING + 60, MORNING + 30]);
    let mut reader = query(value!({"cursor": "at", "overlap": "5m"}));

    let warnings = warnings_of(&mut reader, |position| page(&table[..4], "at", position, true, 9));
    reader.catch_up(|position| page(&table, "at", position, true, 9)).unwrap();

    assert_eq!(warnings, ["poll.future"]);
    assert_eq!(reader.ids(), [0, 3, 1, 2, 4]);
}

#[test]
fn row_that_takes_the_time_of_another_is_not_mistaken_for_it() {
    let mut reader = query(value!({"cursor": "at"}));

    reader.catch_up(|_| value!([{"sku": "a", "at": MORNING}])).unwrap();
    reader.catch_up(|_| value!([{"sku": "b", "at": MORNING}, {"sku": "a", "at": (MORNING + 1)}])).unwrap();

    assert_eq!(reader.emitted.len(), 3);
}
