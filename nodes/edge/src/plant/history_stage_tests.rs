//! Tests of what `History` decides across items, batches and restarts.

use std::sync::Arc;

use jiff::tz::TimeZone;
use kailash_core::{
    Result, Value,
    exec::ManualClock,
    node::{Context, Item, Stage},
    value,
};
use kailash_edge::plant::history::{History, HistorySettings, MAX_POINTS, Micros};
use kailash_nodes_kit::testing::{FlowOutput, context, flow_context};
use tempfile::TempDir;

use super::{
    history_stage::HistoryStage,
    samples::{SampleReader, TimeSetting},
};

struct Fixture {
    history: History,
    _folder: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let clock = Arc::new(ManualClock::default());
        let history = History::new(folder.path().to_owned(), HistorySettings::default(), clock);
        Self { history, _folder: folder }
    }

    fn stage(&self, time: TimeSetting) -> HistoryStage {
        let zone = TimeZone::get("Europe/Vienna").unwrap();
        let reader =
            SampleReader { name: None, value: None, fields: Vec::new(), readings: Vec::new(), time, zone };
        HistoryStage::new(self.history.clone(), reader, 1)
    }

    fn values(&self, name: &str) -> Value {
        let answer = self.history.samples(name, 0..Micros::MAX, MAX_POINTS).unwrap();
        answer.points.into_iter().map(|point| point.value).collect()
    }
}

async fn store(stage: &mut HistoryStage, items: Vec<Value>, cx: &Context) -> Result<()> {
    let mut out = FlowOutput::default();
    stage.process(0, Item::all(items), cx, &mut out).await?;
    assert_eq!(out.failed, []);
    Ok(())
}

/// Returns readings of the night in which the clocks go back, whose values count up.
fn autumn_readings(name: &str, clocks: &str) -> Vec<Value> {
    let reading = |(clock, number): (&str, i64)| value!({"name": name, "value": number, "time": (format!("2025-10-26 {clock}"))});
    clocks.split(' ').zip(0..).map(reading).collect()
}

#[tokio::test]
async fn file_with_the_repeated_hour_is_stored_whole_and_once() {
    let fixture = Fixture::new();
    let mut stage = fixture.stage(TimeSetting::Detected);
    let file = [
        autumn_readings("halves", "01:30 02:00 02:30 02:00 02:30 03:00"),
        autumn_readings("hours", "01:00 02:00 02:00 03:00"),
        autumn_readings("backwards", "03:00 02:00 02:00 01:00"),
    ];

    for _ in 0..2 {
        store(&mut stage, file.concat(), &context(1)).await.unwrap();
    }

    assert_eq!(fixture.values("halves"), value!([0, 1, 2, 3, 4, 5]));
    assert_eq!(fixture.values("hours"), value!([0, 1, 2, 3]));
    assert_eq!(fixture.values("backwards"), value!([3, 2, 1, 0]));
}

#[tokio::test]
async fn order_of_the_repeated_hour_outlasts_each_restart() {
    let fixture = Fixture::new();
    let cx = flow_context();
    let mut stage = fixture.stage(TimeSetting::Detected);

    for reading in autumn_readings("kwh", "01:30 02:00 02:30 02:00 02:30 03:00 12:00") {
        store(&mut stage, vec![reading], &cx).await.unwrap();

        let state = stage.state().unwrap().clone();
        stage = fixture.stage(TimeSetting::Detected);
        *stage.state().unwrap() = state;
        stage.resume(&cx).await.unwrap();
    }

    assert_eq!(fixture.values("kwh"), value!([0, 1, 2, 3, 4, 5, 6]));
    assert_eq!(stage.state().unwrap().get("order/kwh"), None);
}

#[tokio::test]
async fn run_gives_its_own_time_to_a_snapshot_but_not_to_a_table() {
    let fixture = Fixture::new();
    let rows = |name: &str| vec![value!({"name": name, "value": 1}), value!({"name": "b", "value": 2})];

    let error = store(&mut fixture.stage(TimeSetting::Detected), rows("b"), &context(1)).await.unwrap_err();
    assert_eq!(error.code(), "history.time");
    assert_eq!(fixture.history.newest_value("b"), None);

    store(&mut fixture.stage(TimeSetting::None), rows("b"), &context(1)).await.unwrap();
    assert_eq!(fixture.values("b"), value!([1, 2]));

    store(&mut fixture.stage(TimeSetting::Detected), rows("a"), &context(1)).await.unwrap();
    assert_eq!(fixture.values("a"), value!([1]));
}

#[tokio::test]
async fn missing_marker_is_a_gap_among_numbers_and_a_value_among_words() {
    let fixture = Fixture::new();
    let mut stage = fixture.stage(TimeSetting::Detected);

    let mut time = 0;
    for batch in [&[("n/a", "offline"), ("180,5", "baking")][..], &[("unavailable", "offline")]] {
        let mut items = Vec::new();
        for &(celsius, state) in batch {
            time += 1;
            items.push(value!({"name": "oven", "time": time, "value": {"celsius": celsius, "state": state}}));
        }
        store(&mut stage, items, &flow_context()).await.unwrap();
    }

    assert_eq!(fixture.values("oven.celsius"), value!([null, 180.5, null]));
    assert_eq!(fixture.values("oven.state"), value!(["offline", "baking", "offline"]));
}
