//! Tests of the `Warming` handle, with a host that records the names it warms.

use std::{fs, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    exec::{Clock, SystemClock},
};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::{
    AutoWarmSettings, Warm, WarmReport, Warming,
    gains::GainsTracker,
    predict::{Predictor, Usage},
};
use crate::state_file;

const DAY: i64 = 86_400_000_000;

struct RecordingHost(UnboundedSender<String>);

#[async_trait]
impl Warm for RecordingHost {
    async fn warm(&self, name: &str) -> Result<WarmReport> {
        if name == "nothing" {
            return Err(Error::missing("test.unknown", "there is no such workflow"));
        }
        self.0.send(name.to_owned()).map_err(|error| Error::internal(error.to_string()))?;
        Ok(WarmReport { what: "plan".to_owned(), took: Duration::from_millis(5) })
    }

    fn knows(&self, name: &str) -> bool {
        name != "nothing"
    }
}

const REPORT: Usage<'_> = Usage {
    edge_node: "report",
    user_id: None,
    location: None,
    workload_type: "general",
    resource_usage: &[],
};

/// Records a use on each of the last six days, one minute after the current time of day.
fn record_daily_uses(warming: &Warming, edge_node: &str) {
    let soon = SystemClock::default().now().unix_micros() + 60_000_000;
    for day in (1..=6).rev() {
        warming.record_at(&Usage { edge_node, ..REPORT }, soon - day * DAY, 2.0).unwrap();
    }
}

#[tokio::test]
async fn auto_warming_warms_likely_names_until_stopped() {
    let (sender, mut requests) = unbounded_channel();
    let warming = Warming::temporary().unwrap();
    warming.serve(Arc::new(RecordingHost(sender)));
    // A name that is unknown to the host does not count towards the limit.
    record_daily_uses(&warming, "nothing");
    record_daily_uses(&warming, "report");
    warming.start_auto(AutoWarmSettings { max_prewarmed_nodes: 1, ..AutoWarmSettings::default() }).unwrap();
    assert_eq!(requests.recv().await.as_deref(), Some("report"));
    assert!(warming.is_auto());
    warming.record(&REPORT, 0.5).unwrap();
    warming.stop_auto();
    let metrics = warming.metrics();
    assert!(!metrics.auto_warming_active);
    assert_eq!((metrics.gains.warmed, metrics.gains.warm_uses, metrics.gains.saved_seconds), (1, 1, 1.5));
    assert_eq!(metrics.response_times[0].edge_node, "report");
    let hybrid = metrics.strategies.last().unwrap();
    assert_eq!((hybrid.score.evaluated, hybrid.score.came_true), (1, 1.0), "the use resolves the prediction");
}

#[tokio::test]
async fn failed_name_does_not_affect_the_others() {
    let (sender, _requests) = unbounded_channel();
    let warming = Warming::temporary().unwrap();
    let names = || ["nothing", "report"].map(str::to_owned);
    let without_host = warming.warm(names()).await;
    assert!(
        without_host
            .iter()
            .all(|item| item.outcome.as_ref().is_err_and(|e| e.message().contains("not a host")))
    );
    warming.serve(Arc::new(RecordingHost(sender)));
    let succeeded: Vec<bool> = warming.warm(names()).await.iter().map(|item| item.outcome.is_ok()).collect();
    assert_eq!(succeeded, [false, true]);
    assert_eq!(warming.metrics().gains.failed, 3);
}

#[test]
fn records_survive_a_restart_unless_the_file_is_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let recorded = || Warming::open(folder.path()).unwrap().metrics().patterns_total;
    let warming = Warming::open(folder.path()).unwrap();
    record_daily_uses(&warming, "report");
    warming.save().unwrap();
    assert_eq!(recorded(), 6);
    assert!(!folder.path().join("policy.damaged").exists(), "the policy is restored too");
    fs::write(folder.path().join("warming"), "no state").unwrap();
    assert_eq!(recorded(), 0);
}

#[test]
fn state_of_earlier_releases_is_readable() {
    let folder = tempfile::tempdir().unwrap();
    let mut predictor = Predictor::default();
    predictor.record(&REPORT, DAY).unwrap();
    state_file::write(folder.path(), "warming", &(predictor, GainsTracker::default())).unwrap();
    assert_eq!(Warming::open(folder.path()).unwrap().metrics().patterns_total, 1);
}

#[tokio::test]
async fn auto_warming_resumes_after_a_restart_unless_stopped() {
    let folder = tempfile::tempdir().unwrap();
    let start = || {
        let (sender, requests) = unbounded_channel();
        let warming = Warming::open(folder.path()).unwrap();
        warming.serve(Arc::new(RecordingHost(sender)));
        (warming, requests)
    };
    let (warming, _) = start();
    assert!(!warming.is_auto());
    record_daily_uses(&warming, "report");
    warming.start_auto(AutoWarmSettings::default()).unwrap();
    warming.pause_auto();
    assert!(!warming.is_auto());
    warming.save().unwrap();
    let (warming, mut requests) = start();
    assert_eq!(requests.recv().await.as_deref(), Some("report"));
    warming.stop_auto();
    warming.save().unwrap();
    assert!(!start().0.is_auto());
}

#[test]
fn auto_warming_requires_an_executor() {
    let warming = Warming::temporary().unwrap();
    assert_eq!(warming.start_auto(AutoWarmSettings::default()).unwrap_err().code(), "warming.executor");
    assert!(!warming.is_auto());
}
