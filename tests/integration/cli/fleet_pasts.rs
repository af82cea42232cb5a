//! Devices that reach their assigned version, whatever they have run or missed before.

use kailash_test_support::{free_address, host::HostProcess, wait::Wait};

use crate::cli::fleet::{NORTH, TICKS, Van, assert_fails, hub};

const TEXT: &str = "{ format: '2.0', nodes: { text: { type: Template, config: { template: ready } } } }";

/// Returns a flow whose state has no meaning with another `key`.
fn changes_by(key: &str) -> String {
    format!(
        r#"
format: "2.0"
nodes:
  clock: {{ type: Timer, config: {{ every: 0.05 }} }}
  row: {{ type: Expression, from: clock, config: {{ expression: "{{'oven': 1, 'line': 1, 'n': item.tick}}" }} }}
  changes: {{ type: Changes, from: row, config: {{ key: {key} }} }}
  log: {{ type: JSONLinesLog, from: changes, config: {{ folder: {key} }} }}
"#
    )
}

fn wait_for_lines(van: &Van, folder: &str) {
    let wait = Wait::new("the first lines").logs(|| van.process.log());
    wait.blocking(|| van.folder.logged(folder).pop());
}

fn remove_document(hub: &HostProcess, name: &str) {
    std::fs::remove_file(hub.folder.path(&format!("cold/{name}.yaml"))).unwrap();
}

#[test]
fn device_sets_its_flow_aside_in_another_fleet_and_continues_it_on_its_return() {
    let hub = hub();
    let mut van = Van::enrol(&hub, "van", "");
    hub.ok("apply cold --observe 0");
    van.ticks_on();

    hub.folder.write("warm/kailash.yaml", NORTH.replace("north", "south"));
    // Its former name must not lead to the flow of the other set.
    let renamed = TICKS.replace("folder: ticks", "folder: south") + "former_name: ticks";
    hub.folder.write("warm/beats.yaml", renamed);
    hub.ok("hub update van --label fleet=south");
    let progress = hub.expect(0, "apply warm --observe 0").err;
    assert!(progress.contains("as `ticks.set-aside-1`"), "{progress}");
    wait_for_lines(&van, "south");

    van.process.restart();
    hub.ok("hub update van --label fleet=north");
    van.ticks_on();
}

#[test]
fn device_that_has_missed_a_prune_gets_what_a_new_one_would_run() {
    let hub = hub();
    let canary = Van::enrol(&hub, "a", "");
    hub.folder.write("cold/watch.yaml", changes_by("oven"));
    hub.folder.write("cold/report.yaml", changes_by("n"));
    hub.ok("apply cold --observe 0");
    let absent = Van::enrol(&hub, "b", "");
    wait_for_lines(&canary, "oven");
    wait_for_lines(&absent, "oven");
    hub.ok("rollout skip devices/cold b");

    // In one step, the author has overlooked the state.
    hub.folder.write("cold/watch.yaml", changes_by("line"));
    assert_fails(&hub, 1, "apply cold --observe 0", "state_version");

    remove_document(&hub, "watch");
    remove_document(&hub, "report");
    hub.ok("apply cold --observe 0 --prune");
    hub.folder.write("cold/watch.yaml", changes_by("line"));
    hub.folder.write("cold/report.yaml", TEXT);
    hub.ok("apply cold --observe 0");
    assert!(!absent.folder.path("line").exists());

    hub.ok("rollout retry devices/cold b --wait");
    for van in [canary, absent] {
        wait_for_lines(&van, "line");
        van.ticks_on();
        assert!(van.kailash("workflow run report").out.contains("ready"));
        assert!(van.kailash("flow list").out.contains("watch.set-aside-1"));
    }
}

#[test]
fn device_deletes_the_files_of_a_version_that_it_gives_up() {
    let hub = hub();
    let van = Van::enrol(&hub, "van", "");
    hub.ok("apply cold --observe 0");

    hub.folder.write("cold/files/model.bin", "weights");
    hub.folder.write("cold/ticks.yaml", TICKS.replace("divisor: 1", "divisor: 0, model: files/model.bin"));
    assert_fails(&hub, 1, "apply cold", "rolled back");

    assert_eq!(std::fs::read_dir(van.folder.path("hub-files/cold")).unwrap().count(), 0);
    assert!(!van.folder.path("data/downloads.json").exists());
}

#[test]
fn device_restores_a_damaged_file_at_a_retry_and_after_its_start() {
    let hub = hub();
    let mut van = Van::enrol(&hub, "van", "");
    hub.folder.write("cold/files/model.bin", "weights");
    hub.folder.write("cold/ticks.yaml", TICKS.replace("divisor: 1", "divisor: 1, model: files/model.bin"));
    hub.ok("apply cold --observe 0");
    let group = std::fs::read_dir(van.folder.path("hub-files/cold")).unwrap().next().unwrap();
    let file = group.unwrap().path().join("model.bin");

    std::fs::remove_file(&file).unwrap();
    hub.ok("rollout retry devices/cold van --wait");
    let is_restored = || std::fs::read(&file).ok().filter(|content| content == b"weights");
    Wait::new("the deleted file").blocking(is_restored);
    van.ticks_on();

    std::fs::remove_file(&file).unwrap();
    std::fs::write(&file, "wei").unwrap();
    van.process.restart();
    Wait::new("the cut file").blocking(is_restored);
    van.ticks_on();
}

#[test]
fn repair_of_a_flow_that_cannot_deliver_has_time_for_the_backlog() {
    let server = hub();
    let hub = hub();
    let _van = Van::enrol(&hub, "van", "");
    let send_to = |url: &str| {
        let clock = "clock: { type: Timer, config: { every: 0.05 } }";
        let send = format!("send: {{ type: HTTPRequest, from: clock, config: {{ url: '{url}/health' }} }}");
        hub.folder.write("cold/ticks.yaml", format!("{{ format: '2.0', nodes: {{ {clock}, {send} }} }}"));
    };

    send_to(&server.url);
    hub.ok("apply cold --observe 1");

    drop(server);
    hub.wait_for("hub devices van", "failing");

    send_to(&hub.url);
    hub.ok("apply cold --observe 1");
}

#[test]
fn new_schedule_calls_its_workflow_during_the_observation_and_leaves_with_it() {
    let hub = hub();
    let van = Van::enrol(&hub, "van", "");
    remove_document(&hub, "ticks");
    let schedule = "schedules: { often: { workflow: report, cron: '* * * * * *' } }";
    hub.folder.write("cold/kailash.yaml", format!("{NORTH}{schedule}"));

    let failing = TEXT.replace("Template", "TextReader").replace("template", "file_path");
    hub.folder.write("cold/report.yaml", failing);
    assert_fails(&hub, 1, "apply cold --observe 0 --min-calls 1", "the error rate is 100.0%");
    assert!(!van.kailash("schedule list").out.contains("often"));
}

#[test]
fn restart_in_the_observation_does_not_pass_a_version_that_cannot_connect() {
    let hub = hub();
    let mut van = Van::enrol(&hub, "van", "");
    hub.ok("apply cold --observe 0");

    let reader = format!("  read: {{ type: SocketReader, config: {{ connect: '{}' }} }}\n", free_address());
    hub.folder.write("cold/ticks.yaml", format!("{TICKS}{reader}  count: {{ type: Counter, from: read }}\n"));
    hub.ok("apply cold --observe 3 --deadline 5 --no-wait");
    let is_switched = || van.kailash("flow status ticks --json").out.contains("\"read\"").then_some(());
    Wait::new("the switch").blocking(is_switched);
    van.process.restart();

    let status = hub.expect(1, "rollout status devices/cold --wait").out;
    assert!(status.contains("cannot reach its peer"), "{status}");
}
