//! Tests of the alarm list through its handle.

use std::{sync::Arc, time::Duration};

use kailash_core::exec::{ManualClock, Timestamp};
use kailash_insights::monitor::Severity;
use tempfile::TempDir;

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

fn watcher(flow: &str) -> Watcher {
    Watcher { flow: flow.into(), node: "hot".into(), replica: "hot".into() }
}

fn open(folder: &TempDir, clock: &Arc<ManualClock>) -> (Alarms, Reporter) {
    let (alarms, damage) = Alarms::open(folder.path().join("alarms"), clock.clone()).unwrap();
    assert!(damage.is_none(), "{damage:?}");

    let reporter = alarms.reporter(watcher("ovens"), None);
    (alarms, reporter)
}

fn raised(key: &str) -> Vec<Raised> {
    let since = Timestamp::from_unix_micros(0);
    vec![Raised {
        key: key.into(),
        shown_key: "***".into(),
        is_reworded: false,
        rule: None,
        text: key.into(),
        severity: Severity::Error,
        since,
    }]
}

fn raise(reporter: &Reporter, key: &str) {
    reporter.report(Some(&key.into()), raised(key));
}

fn clear(reporter: &Reporter, key: &str) {
    reporter.report(Some(&key.into()), Vec::new());
}

#[tokio::test]
async fn alarm_stays_until_it_has_cleared_and_is_acknowledged() {
    let folder = tempfile::tempdir().unwrap();
    let (alarms, reporter) = open(&folder, &Arc::default());

    for _ in 0..2 {
        raise(&reporter, "a");
        clear(&reporter, "a");
    }
    raise(&reporter, "b");
    let listed = alarms.list();
    assert_eq!(
        listed.iter().map(|alarm| (&*alarm.text, alarm.count)).collect::<Vec<_>>(),
        [("b", 1), ("a", 2)]
    );

    for alarm in listed {
        alarms.acknowledge(alarm.id, &"ada".into()).await.unwrap();
    }
    assert_eq!(alarms.list().len(), 1);
    assert!(reporter.is_silenced(&"b".into()));

    clear(&reporter, "b");
    assert_eq!(alarms.list(), []);
}

#[tokio::test]
async fn restart_keeps_what_people_have_done_and_takes_the_state_from_the_node() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::default();
    let (alarms, reporter) = open(&folder, &clock);
    raise(&reporter, "a");
    raise(&reporter, "b");
    let acknowledged = alarms.acknowledge(1, &"ada".into()).await.unwrap();
    drop((alarms, reporter));

    let (alarms, reporter) = open(&folder, &clock);
    assert!(alarms.list().iter().all(|alarm| !alarm.is_watched));

    reporter.report(None, raised("a"));
    let events: Vec<_> = alarms.events_after(0).0.iter().map(|event| event.event).collect();
    assert_eq!(alarms.list()[0], acknowledged);
    assert_eq!(
        events,
        [AlarmChange::Raised, AlarmChange::Raised, AlarmChange::Acknowledged, AlarmChange::Cleared]
    );
}

#[tokio::test]
async fn shelving_outlasts_a_clearing_and_ends_by_itself() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::default();
    let (alarms, reporter) = open(&folder, &clock);
    raise(&reporter, "a");

    alarms.shelve(1, MINUTE, &"ada".into()).await.unwrap();
    clear(&reporter, "a");
    raise(&reporter, "a");
    assert!(!alarms.list()[0].needs_attention());

    clock.advance(MINUTE);
    assert!(alarms.list()[0].needs_attention());
}

#[tokio::test]
async fn alarm_of_a_removed_node_leaves_only_after_its_acknowledgement() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::default();
    let (alarms, reporter) = open(&folder, &clock);
    raise(&reporter, "a");

    drop(reporter);
    clock.advance(60 * MINUTE);
    assert_eq!(alarms.list().len(), 1);

    alarms.acknowledge(1, &"ada".into()).await.unwrap();
    assert_eq!(alarms.list(), []);
}

#[tokio::test]
async fn log_drops_old_events_but_no_listed_alarm() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::default();
    let (alarms, reporter) = open(&folder, &clock);
    raise(&reporter, "lasting");
    for _ in 0..4 {
        for _ in 0..MAX_EVENTS / 2 {
            raise(&reporter, "chattering");
            clear(&reporter, "chattering");
        }
        alarms.flush().await.unwrap();
    }
    drop((alarms, reporter));

    let (alarms, _reporter) = open(&folder, &clock);
    assert!(!folder.path().join("alarms/00000000000000000000.log").exists());
    assert_eq!(alarms.list()[0].text, "lasting");
    assert_eq!(alarms.events_after(0).0.len(), MAX_EVENTS);
}

#[tokio::test]
async fn renamed_flow_keeps_its_alarms_also_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::default();
    let (alarms, former) = open(&folder, &clock);
    raise(&former, "a");
    let acknowledged = alarms.acknowledge(1, &"ada".into()).await.unwrap();

    let renamed = alarms.reporter(watcher("line"), Some(&watcher("ovens")));
    renamed.report(None, raised("a"));
    alarms.flush().await.unwrap();
    drop((alarms, former, renamed));

    let (alarms, _reporter) = open(&folder, &clock);
    assert_eq!(alarms.list(), [Alarm { flow: "line".into(), is_watched: false, ..acknowledged }]);
}

#[tokio::test]
async fn write_that_is_dropped_leaves_each_event_once() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::default();
    let (alarms, reporter) = open(&folder, &clock);
    raise(&reporter, "a");

    tokio::select! {
        biased;
        _ = alarms.flush() => {}
        () = std::future::ready(()) => {}
    }
    alarms.flush().await.unwrap();
    drop((alarms, reporter));

    assert_eq!(open(&folder, &clock).0.events_after(0).0.len(), 1);
}
