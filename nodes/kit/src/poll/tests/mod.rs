//! Tests of the positions of polls, against models of services and with a crash after any page.

mod queries;
mod services;
mod xml;

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Result, Value, data_warnings::DataWarnings, exec::Timestamp, from_value, node::StageState, value,
};
use tokio::time::Instant;

use super::{Poll, PollConfig, Position, Time, Tracker, query_answer, resume_tracker};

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
    time: Time,
    crashes: bool,
    emitted: Vec<Value>,
    /// The number of items in all answers.
    sent: usize,
}

impl Reader {
    fn new(poll: Poll) -> Self {
        Self::resume(poll, StageState::default())
    }

    fn resume(poll: Poll, state: StageState) -> Self {
        let poll = Arc::new(poll);
        let tracker = resume_tracker(&poll, &state);
        let time = Time { started: Instant::now(), wall: Timestamp::from_unix_millis(MORNING * 1000) };
        Self { poll, state, tracker, time, crashes: false, emitted: Vec::new(), sent: 0 }
    }

    fn wait_minutes(&mut self, minutes: u32) {
        self.time.started += Duration::from_secs(60) * minutes;
        self.time.wall =
            Timestamp::from_unix_millis(self.time.wall.unix_micros() / 1000 + i64::from(minutes) * 60_000);
    }

    /// Makes requests until the poll would pause. If it `crashes`, it does so after each page with a new item.
    fn catch_up(&mut self, service: impl Fn(&Position) -> Value) -> Result<()> {
        for _ in 0..1000 {
            let answer = service(&self.tracker.position());
            let items = self.poll.items_of(&answer)?;
            self.sent += items.len();
            let step = self.tracker.take_page(&answer, items, self.time, &mut self.state)?;

            if self.crashes && !step.new_items.is_empty() {
                self.tracker = resume_tracker(&self.poll, &self.state);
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

/// 2026-03-02T08:00:00Z.
const MORNING: i64 = 1_772_438_400;

/// Polls `service` until it would pause, and returns the codes of the warnings.
fn warnings_of(reader: &mut Reader, service: impl Fn(&Position) -> Value) -> Vec<String> {
    let mut warnings = DataWarnings::default();
    warnings.collect(|| reader.catch_up(service)).unwrap();
    warnings.examples().map(|example| example.code().to_owned()).collect()
}

/// Returns the name under which all releases store the first item with this `identity`.
fn name_in_state(identity: &Value) -> String {
    format!("seen/{}.1", &blake3::hash(identity.to_json().unwrap().as_bytes()).to_hex()[..32])
}
