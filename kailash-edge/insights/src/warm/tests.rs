//! The warming of a host with a port that says what it was asked to warm.

use std::{fs, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    exec::{Clock, SystemClock},
};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::{
    Auto, Warm, Warmed, Warming,
    gains::Ledger,
    predict::{Predictor, Usage},
};
use crate::kept;

const DAY: i64 = 86_400_000_000;

struct Told(UnboundedSender<String>);

#[async_trait]
impl Warm for Told {
    async fn warm(&self, name: &str) -> Result<Warmed> {
        if name == "nothing" {
            return Err(Error::missing("test.unknown", "there is no such workflow"));
        }
        self.0.send(name.to_owned()).map_err(|error| Error::internal(error.to_string()))?;
        Ok(Warmed { what: "plan".to_owned(), took: Duration::from_millis(5) })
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

/// Used on each of the last days, a minute later than it is now.
fn daily(warming: &Warming, edge_node: &str) {
    let soon = SystemClock::default().now().unix_micros() + 60_000_000;
    for day in (1..=6).rev() {
        warming.record_at(&Usage { edge_node, ..REPORT }, soon - day * DAY, 2.0).unwrap();
    }
}

#[tokio::test]
async fn a_host_warms_by_itself_what_is_likely_until_it_is_stopped() {
    let (sender, mut asked) = unbounded_channel();
    let warming = Warming::temporary().unwrap();
    warming.serve(Arc::new(Told(sender)));
    // What the host does not know takes no place.
    daily(&warming, "nothing");
    daily(&warming, "report");
    warming.start_auto(Auto { max_prewarmed_nodes: 1, ..Auto::default() }).unwrap();
    assert_eq!(asked.recv().await.as_deref(), Some("report"));
    assert!(warming.is_auto());
    warming.record(&REPORT, 0.5).unwrap();
    warming.stop_auto();
    let metrics = warming.metrics();
    assert!(!metrics.auto_warming_active);
    assert_eq!((metrics.gains.warmed, metrics.gains.warm_uses, metrics.gains.saved_seconds), (1, 1, 1.5));
    assert_eq!(metrics.response_times[0].edge_node, "report");
    let hybrid = metrics.strategies.last().unwrap();
    assert_eq!((hybrid.score.evaluated, hybrid.score.came_true), (1, 1.0), "it learnt what came of it");
}

#[tokio::test]
async fn one_name_that_cannot_be_warmed_fails_alone() {
    let (sender, _asked) = unbounded_channel();
    let warming = Warming::temporary().unwrap();
    let names = || ["nothing", "report"].map(str::to_owned);
    let nobody = warming.warm(names()).await;
    assert!(nobody.iter().all(|one| one.outcome.as_ref().is_err_and(|e| e.message().contains("not a host"))));
    warming.serve(Arc::new(Told(sender)));
    let done: Vec<bool> = warming.warm(names()).await.iter().map(|one| one.outcome.is_ok()).collect();
    assert_eq!(done, [false, true]);
    assert_eq!(warming.metrics().gains.failed, 3);
}

#[test]
fn what_was_recorded_is_known_after_the_process_too_unless_it_is_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let recorded = || Warming::open(folder.path()).unwrap().metrics().patterns_total;
    let warming = Warming::open(folder.path()).unwrap();
    daily(&warming, "report");
    warming.save().unwrap();
    assert_eq!(recorded(), 6);
    assert!(!folder.path().join("policy.damaged").exists(), "the policy goes on too");
    fs::write(folder.path().join("warming"), "no state").unwrap();
    assert_eq!(recorded(), 0);
}

#[test]
fn what_earlier_releases_wrote_down_is_known_too() {
    let folder = tempfile::tempdir().unwrap();
    let mut predictor = Predictor::default();
    predictor.record(&REPORT, DAY).unwrap();
    kept::write(folder.path(), "warming", &(predictor, Ledger::default())).unwrap();
    assert_eq!(Warming::open(folder.path()).unwrap().metrics().patterns_total, 1);
}

#[tokio::test]
async fn a_host_goes_on_by_itself_after_a_restart_unless_it_was_stopped() {
    let folder = tempfile::tempdir().unwrap();
    let start = || {
        let (sender, asked) = unbounded_channel();
        let warming = Warming::open(folder.path()).unwrap();
        warming.serve(Arc::new(Told(sender)));
        (warming, asked)
    };
    let (warming, _) = start();
    assert!(!warming.is_auto());
    daily(&warming, "report");
    warming.start_auto(Auto::default()).unwrap();
    warming.pause_auto();
    assert!(!warming.is_auto());
    warming.save().unwrap();
    let (warming, mut asked) = start();
    assert_eq!(asked.recv().await.as_deref(), Some("report"));
    warming.stop_auto();
    warming.save().unwrap();
    assert!(!start().0.is_auto());
}

#[test]
fn without_an_executor_a_host_does_nothing_by_itself() {
    let warming = Warming::temporary().unwrap();
    assert_eq!(warming.start_auto(Auto::default()).unwrap_err().code(), "warming.executor");
    assert!(!warming.is_auto());
}
