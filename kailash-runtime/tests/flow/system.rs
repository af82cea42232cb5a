//! Flows of plain functions and structs that do not depend on Kailash.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kailash_core::{
    Registry, Services, format, value,
    workflow::{Params, Qos},
};
use kailash_runtime::{FlowRuntime, System, testing};
use serde::{Deserialize, Serialize};

/// A temperature reading of a machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct MachineReading {
    machine: String,
    celsius: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum HeatLevel {
    Cold,
    Nominal,
    Hot,
}

fn readings() -> impl Iterator<Item = MachineReading> {
    let celsius = |n: u32| f64::from(n * 37 % 120);
    (0..1000).map(move |n| MachineReading { machine: format!("m{}", n % 5), celsius: celsius(n / 5) })
}

fn categorised(reading: MachineReading) -> Result<Option<(String, HeatLevel)>, String> {
    let heat = match reading.celsius {
        111.0 => return Err("a broken sensor".to_owned()),
        celsius if celsius < 20.0 => HeatLevel::Cold,
        celsius if celsius < 80.0 => HeatLevel::Nominal,
        _ => HeatLevel::Hot,
    };
    Ok(Some((reading.machine, heat)))
}

/// Returns the heat level only if it has changed.
fn changed(
    last: &mut Option<HeatLevel>,
    (machine, heat): (String, HeatLevel),
) -> Option<(String, HeatLevel)> {
    (last.replace(heat) != Some(heat)).then_some((machine, heat))
}

type ChangeLog = Arc<Mutex<Vec<(String, HeatLevel)>>>;

fn monitor(log: &ChangeLog) -> System {
    let mut system = System::new("temperatures", Registry::new());
    let machines = system.source("machines", readings);
    let categories = system.stage("categories", categorised);
    let changes =
        system.stage_by("changes", |(machine, _): &(String, HeatLevel)| machine.clone(), None, changed);
    let log = Arc::clone(log);
    let print = system.sink("print", move |change| log.lock().expect("no panic").push(change));
    system.link(&machines).to(&categories).to(&changes).to(&print);
    system
}

/// Computes the same result without a flow.
fn expected() -> BTreeMap<String, Vec<HeatLevel>> {
    let mut last = BTreeMap::new();
    let mut changes = BTreeMap::<String, Vec<HeatLevel>>::new();
    for (machine, heat) in readings().filter_map(|reading| categorised(reading).ok().flatten()) {
        if let Some((machine, heat)) = changed(last.entry(machine.clone()).or_default(), (machine, heat)) {
            changes.entry(machine).or_default().push(heat);
        }
    }
    changes
}

fn by_machine(log: &ChangeLog) -> BTreeMap<String, Vec<HeatLevel>> {
    let mut machines = BTreeMap::<String, Vec<HeatLevel>>::new();
    for (machine, heat) in log.lock().expect("no panic").iter() {
        machines.entry(machine.clone()).or_default().push(*heat);
    }
    machines
}

#[tokio::test]
async fn monitor_of_plain_functions_reports_changes() {
    let log = ChangeLog::default();
    let flow = monitor(&log).start(Services::default()).expect("it starts");
    let control = flow.control();
    flow.wait().await.expect("it runs");
    assert_eq!(by_machine(&log), expected());
    let categories = &control.stats()[1];
    assert_eq!((categories.taken, categories.failed), (1000, 10), "a failure drops only its own item");
    assert_eq!(categories.error.as_ref().map(|error| error.message()), Some("a broken sensor"));
}

#[tokio::test]
async fn functions_are_ordinary_node_types() {
    let log = ChangeLog::default();
    let system = monitor(&log);
    let document = system.workflow().expect("it is valid").document().clone();
    let text = format::to_text(&document, document.dialect, format::Syntax::Json).expect("it serializes");
    let read = format::read(&text, format::Syntax::Json).expect("it is read");
    let rebuilt = kailash_core::WorkflowBuilder::from(read).build(system.registry()).expect("it is valid");
    let flow = FlowRuntime::new(Services::default()).start(&rebuilt, &Params::new()).expect("it starts");
    flow.wait().await.expect("it runs");
    assert_eq!(by_machine(&log), expected());
}

#[tokio::test]
async fn source_function_feeds_two_links_with_different_qos() {
    let mut system = System::new("both", testing::registry());
    let all = Arc::new(Mutex::new(Vec::new()));
    let newest = Arc::new(Mutex::new(Vec::new()));
    let numbers = system.source_from("numbers", 0, |last: &mut i64| {
        *last += 1;
        (*last <= 100).then_some(*last)
    });
    let seen = Arc::clone(&all);
    let last = Arc::clone(&newest);
    let every = system.sink("every", move |n: i64| seen.lock().expect("no panic").push(n));
    let some = system.sink("some", move |n: i64| last.lock().expect("no panic").push(n));
    system.link(&numbers).to(&every);
    system.link(&numbers).to(&some).qos(Qos::Realtime);
    system.start(Services::default()).expect("it starts").wait().await.expect("it runs");
    assert_eq!(*all.lock().expect("no panic"), (1..=100).collect::<Vec<_>>());
    assert_eq!(newest.lock().expect("no panic").last(), Some(&100));
}

#[tokio::test]
async fn systems_share_a_source_and_reject_duplicate_ids() {
    let mut camera = System::new("camera", testing::registry());
    let frames = camera.source("frames", || 0_i64..100);
    let mut shown = System::new("shown", testing::registry());
    let seen = Arc::new(Mutex::new([0; 2]));
    shown.share(&camera);
    for (index, name) in ["faces", "plates"].into_iter().enumerate() {
        let mut finder = System::new(name, Registry::new());
        let seen = Arc::clone(&seen);
        let found = finder.sink(name, move |_: i64| seen.lock().expect("no panic")[index] += 1);
        shown.share(&finder);
        shown.link(&frames).to(&found);
    }
    shown.start(Services::default()).expect("it starts").wait().await.expect("it runs");
    assert_eq!(*seen.lock().expect("no panic"), [100, 100]);
    shown.share(&camera);
    let issues = shown.workflow().expect_err("two nodes have the same id");
    assert!(issues.errors().any(|issue| issue.code == "node.id.duplicate"));
}

#[test]
fn channel_adds_each_stream_name_once() {
    let mut system = System::new("channels", Registry::new());
    let gateway = system.node("Gateway", value!({"listen": "127.0.0.1:0"}));
    for name in ["front", "back", "front"] {
        assert_eq!(system.channel(&gateway, name), gateway.port(name));
    }
    assert_eq!(system.document().nodes[0].config.get("streams"), Some(&value!(["front", "back"])));
}

#[tokio::test]
async fn system_reports_all_issues_together() {
    let mut system = System::new("wrong", Registry::new());
    let twice = system.source("twice", || [1]);
    let duplicate = system.source("twice", || [1]);
    assert_eq!((twice.id(), duplicate.id()), ("twice", "twice-2"));
    let unknown = system.node("Unknown", value!({}));
    system.link(&twice).to(&unknown);
    let issues = system.workflow().expect_err("it is rejected");
    let codes: Vec<_> = issues.errors().map(|issue| &*issue.code).collect();
    assert!(codes.contains(&"registry.duplicate") && codes.contains(&"node.type.unknown"), "{codes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_whose_state_cannot_be_saved_fails_a_durable_flow() {
    let mut system = System::new("cells", testing::registry());
    // A pair is no key of a stored map.
    let cells = system.source_from("cells", BTreeMap::new(), |seen: &mut BTreeMap<(u8, u8), bool>| {
        seen.insert((0, 0), true).is_none().then_some(1)
    });
    let keep = system.sink("keep", |_: i64| {});
    system.link(&cells).to(&keep).qos(Qos::Durable);
    let folder = tempfile::tempdir().expect("a folder");

    let runtime = FlowRuntime::new(Services::default()).in_folder(folder.path());
    let flow = runtime.start(&system.workflow().expect("it is valid"), &Params::new()).expect("it starts");
    let error = flow.wait().await.expect_err("a crash would repeat its items");

    assert!(error.message().contains("key must be"), "{error}");
}
