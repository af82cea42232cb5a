//! Tests of the positions of polls, against models of services and with a crash after any page.

use std::sync::Arc;

use kailash_core::{
    Result, Value, data_warnings::DataWarnings, exec::Timestamp, from_value, node::StageState, value,
};

use super::{Poll, PollConfig, Position, Tracker, by_answer::AnswerTracker, by_cursor::CursorTracker};

fn poll(settings: Value) -> Poll {
    let mut config = settings.into_map().unwrap();
    config.insert("every", 1);
    from_value::<PollConfig>(&config.into()).unwrap().compile().unwrap()
}

/// A poll with its stored state.
struct Reader {
    poll: Arc<Poll>,
    state: StageState,
    tracker: Box<dyn Tracker>,
    crashes: bool,
    emitted: Vec<Value>,
    /// The number of items in all answers.
    sent: usize,
}

fn tracker(poll: &Arc<Poll>, state: &StageState) -> Box<dyn Tracker> {
    if poll.cursor.is_empty() {
        return Box::new(AnswerTracker::resume(Arc::clone(poll), state));
    }
    Box::new(CursorTracker::resume(poll, state))
}

impl Reader {
    fn new(poll: Poll) -> Self {
        let poll = Arc::new(poll);
        let state = StageState::default();
        Self { tracker: tracker(&poll, &state), poll, state, crashes: false, emitted: Vec::new(), sent: 0 }
    }

    /// Makes requests until the poll would pause. If it `crashes`, it does so after each page with a new item.
    fn catch_up(&mut self, service: impl Fn(&Position) -> Value) -> Result<()> {
        for _ in 0..1000 {
            let answer = service(&self.tracker.position());
            let items = self.poll.items_of(&answer)?;
            self.sent += items.len();
            let step = self.tracker.take_page(&answer, items, &mut self.state)?;

            if self.crashes && !step.new_items.is_empty() {
                self.tracker = tracker(&self.poll, &self.state);
            }
            self.emitted.extend(step.new_items);
            if !step.has_more {
                return Ok(());
            }
        }
        panic!("the poll never pauses");
    }

    fn ids(&self) -> Vec<i64> {
        self.emitted.iter().map(|item| number(item, "id")).collect()
    }
}

fn number(item: &Value, field: &str) -> i64 {
    item.get(field).and_then(Value::as_i64).unwrap()
}

/// Returns rows whose ids count from 0, with these times.
fn rows(times: impl IntoIterator<Item = i64>) -> Vec<Value> {
    times.into_iter().enumerate().map(|(id, at)| value!({"id": id, "at": at})).collect()
}

/// Returns up to `limit` of `rows` in the order of `field`, after the cursor or from it on.
fn page(rows: &[Value], field: &str, position: &Position, is_inclusive: bool, limit: usize) -> Value {
    let first = position.cursor.as_i64().map_or(i64::MIN, |cursor| cursor + i64::from(!is_inclusive));
    let mut rows: Vec<Value> = rows.iter().filter(|row| number(row, field) >= first).cloned().collect();
    rows.sort_by_key(|row| number(row, field));
    rows.into_iter().take(limit).collect()
}

/// Returns times of which up to `most` are equal, in an irregular pattern.
fn times_with_ties(seed: i64, most: i64) -> Vec<i64> {
    let count_of = |time: i64| usize::try_from(1 + (time * seed + time * time) % most).unwrap();
    (1..30).flat_map(|time| vec![time; count_of(time)]).collect()
}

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
fn overlap_finds_a_row_that_is_committed_late() {
    let all = rows(0..40);
    let without_one: Vec<Value> = all.iter().filter(|row| number(row, "id") != 33).cloned().collect();
    let mut reader =
        Reader::new(poll(value!({"cursor": "id", "overlap": 10, "page_size": 4})).of_query().unwrap());
    reader.crashes = true;

    for table in [&without_one, &all, &all] {
        reader.catch_up(|position| page(table, "id", position, true, position.limit)).unwrap();
    }

    assert_eq!(reader.ids()[38..], [39, 33]);
    assert_eq!(reader.state.get("cursor"), Some(&value!(29)));
    assert_eq!(reader.state.len(), 12, "it forgets the rows before the overlap");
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
fn last_row_is_not_repeated_when_it_changes() {
    let mut reader = Reader::new(poll(value!({"cursor": "number"})).of_query().unwrap());

    for status in ["open", "paid"] {
        reader.catch_up(|_| value!([{"number": 7, "status": status}])).unwrap();
    }

    assert_eq!(reader.emitted.len(), 1);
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

/// 2026-03-02T08:00:00Z.
const MORNING: i64 = 1_772_438_400;

/// Polls `service` until it would pause, and returns the codes of the warnings.
fn warnings_of(reader: &mut Reader, service: impl Fn(&Position) -> Value) -> Vec<String> {
    let mut warnings = DataWarnings::default();
    warnings.collect(|| reader.catch_up(service)).unwrap();
    warnings.examples().map(|example| example.code().to_owned()).collect()
}

#[test]
fn row_in_the_future_hides_no_other() {
    let table = rows([MORNING, 2 * MORNING, 2 * MORNING + 900, MORNING + 60, MORNING + 30]);
    let mut reader = Reader::new(poll(value!({"cursor": "at", "overlap": "5m"})).of_query().unwrap());
    reader.tracker.set_time(Timestamp::from_unix_millis(MORNING * 1000));

    let warnings = warnings_of(&mut reader, |position| page(&table[..4], "at", position, true, 9));
    reader.catch_up(|position| page(&table, "at", position, true, 9)).unwrap();

    assert_eq!(warnings, ["poll.future"]);
    assert_eq!(reader.ids(), [0, 3, 1, 2, 4]);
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
fn row_that_takes_the_time_of_another_is_not_mistaken_for_it() {
    let mut reader = Reader::new(poll(value!({"cursor": "at"})).of_query().unwrap());

    reader.catch_up(|_| value!([{"sku": "a", "at": MORNING}])).unwrap();
    reader.catch_up(|_| value!([{"sku": "b", "at": MORNING}, {"sku": "a", "at": (MORNING + 1)}])).unwrap();

    assert_eq!(reader.emitted.len(), 3);
}

#[test]
fn service_that_ignores_the_cursor_is_reported() {
    let mut reader = Reader::new(poll(value!({"cursor": "id", "page_size": 5})));

    assert_eq!(warnings_of(&mut reader, |_| Value::list(rows(0..5))), ["poll.stuck"]);
}

#[test]
fn number_in_a_column_of_texts_is_reported() {
    for (id, expected) in [("9", 1), ("009", 0)] {
        let mut reader = Reader::new(poll(value!({"cursor": "id"})).of_query().unwrap());

        assert_eq!(warnings_of(&mut reader, |_| value!([{"id": id}])).len(), expected, "{id}");
    }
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
