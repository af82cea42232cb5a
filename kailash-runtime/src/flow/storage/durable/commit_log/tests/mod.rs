//! Flows with a commit log on a machine that loses its power, and whose disk fills up or breaks.

mod plant;
mod site;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    folders::readable_paths,
    locks::MutexExt,
    log::{Disk, Folder},
    node::{Body, BoxFuture, CallLimits, Context, Inputs, Outcome, RunAsync},
    workflow::{Link, Params, Qos},
};
use kailash_test_support::wait::wait_until;
use tokio::sync::Notify;

use self::plant::Plant;
use super::{
    COMMITS_FOLDER, CommitMark,
    test_machine::{DiskCondition, TestMachine},
};
use crate::{
    flow::{
        operations::runtime::FlowRuntime,
        part::handle::{Flow, FlowControl},
    },
    testing::{TestNode, one},
};

fn marked_folder(flow: &Path) -> Option<PathBuf> {
    readable_paths(flow).find(|path| CommitMark::of(path).is_some())
}

fn request_spill(flow: &Flow) {
    flow.control().scope.commits.as_ref().unwrap().request_spill();
}

async fn wait_for_full_disk(flow: &FlowControl) {
    let reports_it = || flow.stats()[0].error.as_ref().is_some_and(|error| error.code() == "log.full");
    wait_until("the flow reports the full disk", reports_it).await;
}

/// Returns a plant whose flow `a` has had three of its five readings, and the machine after a power loss at that moment.
async fn after_power_loss() -> (Plant, Arc<TestMachine>) {
    let machine = TestMachine::new();
    let plant = Plant::new(5, 0);
    let _flow = plant.start(machine.root(), "a");
    for count in 1..=3 {
        plant.offer(count);
        plant.wait_for_sums(count).await;
    }

    let seen = plant.seen.locked().clone();
    (plant.after(seen), TestMachine::after(machine.lose_power()))
}

/// Cuts the power at every step of a flow, and checks what the sinks have got when it has run to its end afterwards.
async fn lose_power_at_every_step(sync_interval: Duration, max_repeats: usize) {
    lose_power_of(Plant::new(9, 25_000), sync_interval, max_repeats).await;
}

async fn lose_power_of(plant: Plant, sync_interval: Duration, max_repeats: usize) {
    let machine = TestMachine::new();
    let losses = Arc::new(Mutex::new(Vec::new()));
    machine.lose_power_at_every_step({
        let losses = Arc::clone(&losses);
        let seen = Arc::clone(&plant.seen);
        move |image| losses.locked().push((image, seen.locked().clone()))
    });

    // The first spill skips consumed records, the second appends, and the stop does the third.
    let flow = plant.start_with(&plant.runtime(machine.root(), "a").syncing_every(sync_interval));
    for count in [1, 4, 5, 6, 9] {
        plant.offer(count);
        plant.wait_for_sums(count).await;
        if matches!(count, 5 | 6) {
            request_spill(&flow);
        }
    }
    flow.wait().await.unwrap();
    plant.assert_complete(0);

    // A sink acts between two steps, so each image is also checked with what the sinks have seen by the next step.
    let losses = std::mem::take(&mut *losses.locked());
    let mut later_seen: Vec<_> = losses.iter().skip(1).map(|(_, seen)| seen.clone()).collect();
    later_seen.push(plant.seen.locked().clone());
    assert!(losses.len() > 40, "{} steps", losses.len());
    for ((image, _), seen) in losses.into_iter().zip(later_seen) {
        let machine = TestMachine::after(image);
        let plant = plant.after(seen);

        plant.start(machine.root(), "a").wait().await.unwrap();

        plant.assert_complete(max_repeats);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_loss_at_any_step_loses_nothing_and_repeats_one_item_at_most() {
    lose_power_at_every_step(Duration::ZERO, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_loss_with_a_sync_interval_loses_nothing_that_was_acknowledged() {
    lose_power_at_every_step(Duration::from_millis(20), 9).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn power_loss_at_any_step_of_a_row_neither_loses_nor_doubles_an_item() {
    let mut plant = Plant::new(9, 25_000);
    plant.has_row = true;
    lose_power_of(plant, Duration::ZERO, 1).await;
}

#[tokio::test]
async fn message_through_all_nodes_costs_about_one_sync() {
    let machine = TestMachine::new();
    let plant = Plant::new(41, 0);
    let _flow = plant.start(machine.root(), "a");

    for count in 1..=40 {
        plant.offer(count);
        plant.wait_for_sums(count).await;
    }

    // Each of the four nodes has written a checkpoint for each message. One that was preempted misses a commit.
    assert!(machine.commits() < 80, "{} commits", machine.commits());
}

#[tokio::test]
async fn flows_with_a_sync_interval_share_the_commit_that_one_of_them_needs() {
    let machine = TestMachine::new();
    let mut plants: Vec<Plant> = (0..10).map(|_| Plant::new(21, 0)).collect();
    let mut flows = Vec::new();
    for (number, plant) in plants.iter_mut().enumerate() {
        plant.acknowledges = false;
        let runtime = plant.runtime(machine.root(), &number.to_string());
        flows.push(plant.start_with(&runtime.syncing_every(FlowRuntime::MAX_SYNC_INTERVAL)));
    }
    wait_until("the flows start", || flows.iter().all(|flow| flow.control().has_started())).await;
    let commits = machine.commits();

    plants.iter().for_each(|plant| plant.offer(20));
    wait_until("the sums are computed", || flows.iter().all(|flow| flow.control().stats()[1].given == 20))
        .await;
    assert_eq!(machine.commits(), commits);
    assert!(plants[0].seen.locked().readings.is_empty());

    flows[0].control().scope.commits.as_ref().unwrap().commit_within(Duration::ZERO);
    for plant in &plants {
        plant.wait_for_sums(20).await;
    }
    assert_eq!(machine.commits(), commits + 1);
}

#[tokio::test]
async fn write_to_a_machine_does_not_wait_for_the_sync_interval() {
    struct MachineWrite(Arc<Notify>);

    impl RunAsync for MachineWrite {
        fn run(&self, _: Inputs, _: Context) -> BoxFuture<'static, kailash_core::Result<Outcome>> {
            self.0.notify_one();
            Box::pin(async { one(0) })
        }

        fn call_limits(&self) -> Option<CallLimits> {
            Some(CallLimits { is_repeatable: false, max_age: FlowRuntime::MAX_SYNC_INTERVAL / 2 })
        }
    }

    let machine = TestMachine::new();
    let plant = Plant::new(2, 0);
    let written = Arc::new(Notify::new());
    let write = TestNode::from_body(Body::future_with(MachineWrite(Arc::clone(&written))));
    let mut flow = plant.workflow();
    flow.node("write", write.required(&["x"]).with_side_effect());
    flow.builder.connect("sum.out", "write.x").link(Link { qos: Qos::Durable, capacity: None });
    let runtime = FlowRuntime::new(flow.services()).in_folder(machine.root());
    let _flow = runtime
        .syncing_every(FlowRuntime::MAX_SYNC_INTERVAL)
        .start(&flow.workflow(), &Params::new())
        .unwrap();

    plant.offer(1);

    tokio::time::timeout(FlowRuntime::MAX_SYNC_INTERVAL / 2, written.notified()).await.unwrap();
}

#[tokio::test]
async fn clean_stop_leaves_only_what_a_release_without_commit_logs_reads() {
    let root = tempfile::tempdir().unwrap();
    let plant = Plant::new(5, 0);
    let flow = plant.start(root.path(), "a");
    plant.offer(3);
    plant.wait_for_sums(3).await;
    assert!(marked_folder(&root.path().join("a")).is_some());

    flow.control().stop();
    flow.wait().await.unwrap();

    assert_eq!(marked_folder(&root.path().join("a")), None);
    assert!(!root.path().join(COMMITS_FOLDER).exists());
    plant.offer(5);
    plant.start_with(&plant.runtime(root.path(), "a").without_commit_log()).wait().await.unwrap();
    plant.assert_complete(0);
}

#[tokio::test]
async fn every_node_counts_its_writes_with_and_without_a_commit_log() {
    for has_commit_log in [true, false] {
        let root = tempfile::tempdir().unwrap();
        let plant = Plant::new(5, 0);
        let runtime = plant.runtime(root.path(), "a");
        let flow = plant.start_with(&if has_commit_log { runtime } else { runtime.without_commit_log() });
        let control = flow.control();

        plant.offer(5);
        flow.wait().await.unwrap();

        let bytes = Vec::from_iter(control.disk_writes().iter().map(|writes| writes.bytes));
        assert!(bytes.iter().all(|bytes| *bytes >= 4096), "{bytes:?}, {has_commit_log}");
    }
}

#[tokio::test]
async fn flow_that_is_renamed_after_a_crash_finds_its_records() {
    let (plant, machine) = after_power_loss().await;
    fs::rename(machine.root().join("a"), machine.root().join("b")).unwrap();

    // The start of another flow replays the log, and removes it.
    let other = Plant::new(0, 0);
    other.start(machine.root(), "other").wait().await.unwrap();
    assert!(!machine.root().join(COMMITS_FOLDER).exists());
    plant.start(machine.root(), "b").wait().await.unwrap();

    plant.assert_complete(1);
}

#[tokio::test]
async fn flow_without_its_commit_log_is_refused() {
    let (plant, machine) = after_power_loss().await;
    fs::remove_dir_all(machine.root().join(COMMITS_FOLDER)).unwrap();

    assert_eq!(plant.refusal(machine.root(), "a"), "log.damaged");
}

#[tokio::test]
async fn commit_log_stays_for_a_flow_whose_disk_is_not_mounted_yet() {
    let (plant, machine) = after_power_loss().await;
    let at = |name| machine.root().join(name);
    fs::create_dir_all(at("disks/unmounted")).unwrap();
    fs::rename(at("a"), at("disks/unmounted/a")).unwrap();
    std::os::unix::fs::symlink(at("disks/mounted/a"), at("a")).unwrap();

    Plant::new(0, 0).start(machine.root(), "other").wait().await.unwrap();
    fs::rename(at("disks/unmounted"), at("disks/mounted")).unwrap();
    plant.start(machine.root(), "a").wait().await.unwrap();

    plant.assert_complete(1);
}

#[tokio::test]
async fn ledger_opens_after_the_disk_was_full_at_its_first_spill() {
    let machine = TestMachine::new();
    let plant = Plant::new(9, 40_000);
    let flow = plant.start(machine.root(), "a");
    let commits = flow.control().scope.commits.clone().unwrap();
    for (count, condition) in [(4, DiskCondition::Full), (8, DiskCondition::Healthy)] {
        plant.offer(count);
        plant.wait_for_sums(count).await;
        wait_until("the positions are stored", || commits.is_idle()).await;

        machine.set_condition(condition);
        assert_eq!(commits.spill_ledgers().is_ok(), condition == DiskCondition::Healthy);
        machine.set_condition(DiskCondition::Healthy);
    }
    flow.control().stop();
    flow.wait().await.unwrap();

    plant.offer(9);
    plant.start(machine.root(), "a").wait().await.unwrap();

    plant.assert_complete(0);
}

#[tokio::test]
async fn folder_that_a_reader_has_created_under_the_former_name_is_removed() {
    let root = tempfile::tempdir().unwrap();
    let plant = Plant::new(1, 0);
    let flow = plant.start(root.path(), "a");
    let marked = marked_folder(&root.path().join("a")).unwrap();
    drop(Folder::open(CommitMark::strip(&marked).join("ledger")).unwrap());

    plant.offer(1);
    flow.wait().await.unwrap();

    assert_eq!(marked_folder(&root.path().join("a")), None);
}

#[tokio::test]
async fn dead_letter_is_written_only_when_its_item_is_on_disk() {
    let machine = TestMachine::new();
    let mut plant = Plant::new(2, 0);
    plant.acknowledges = false;
    let mut flow = plant.workflow();
    flow.node("fail", TestNode::fail("test.bad")).node("pass", TestNode::pass());
    for (from, to) in [("meter.out", "fail.x"), ("fail.out", "pass.x")] {
        flow.builder.connect(from, to).link(Link { qos: Qos::Durable, capacity: None });
    }
    let runtime = FlowRuntime::new(flow.services()).in_folder(machine.root());
    let flow = runtime
        .syncing_every(FlowRuntime::MAX_SYNC_INTERVAL)
        .start(&flow.workflow(), &Params::new())
        .unwrap();
    wait_until("the flow starts", || flow.control().has_started()).await;
    let commits = machine.commits();

    plant.offer(1);
    wait_until("the item fails", || flow.control().health()[4].dead_letters == 1).await;

    assert!(machine.commits() > commits);
}

#[tokio::test]
async fn damaged_commit_log_stops_only_the_flows_that_need_it() {
    let (plant, machine) = after_power_loss().await;
    let disk = machine.commit_disk();
    disk.damage(&disk.list().unwrap()[0], |bytes| bytes[60] ^= 1).unwrap();

    Plant::new(0, 0).start(machine.root(), "other").wait().await.unwrap();
    assert_eq!(plant.refusal(machine.root(), "a"), "log.damaged");

    disk.damage(&disk.list().unwrap()[0], |bytes| bytes[60] ^= 1).unwrap();
    plant.start(machine.root(), "a").wait().await.unwrap();
    plant.assert_complete(1);
}

#[tokio::test]
async fn every_flow_reports_a_full_disk_and_continues_when_it_has_room() {
    let machine = TestMachine::new();
    let plants = [Plant::new(3, 0), Plant::new(3, 0)];
    let flows = [plants[0].start(machine.root(), "a"), plants[1].start(machine.root(), "b")];

    machine.set_condition(DiskCondition::Full);
    plants.iter().for_each(|plant| plant.offer(3));
    for flow in &flows {
        wait_for_full_disk(&flow.control()).await;
    }
    machine.set_condition(DiskCondition::Healthy);

    for (flow, plant) in flows.into_iter().zip(plants) {
        flow.wait().await.unwrap();
        plant.assert_complete(0);
    }
}

#[tokio::test]
async fn sinks_empty_their_links_on_a_full_disk() {
    let machine = TestMachine::new();
    let plant = Plant::new(9, 0);
    plant.sinks_answer.send_replace(false);
    let flow = plant.start(machine.root(), "a");
    plant.offer(8);
    wait_until("the sums wait", || flow.control().stats()[2].waiting == 8).await;
    wait_until("the sums are stored", || flow.control().scope.commits.as_ref().unwrap().is_idle()).await;

    machine.set_condition(DiskCondition::FillsUp);
    plant.offer(9);
    wait_for_full_disk(&flow.control()).await;
    plant.sinks_answer.send_replace(true);
    plant.wait_for_sums(8).await;

    machine.set_condition(DiskCondition::Healthy);
    flow.wait().await.unwrap();
    plant.assert_complete(0);
}

#[tokio::test]
async fn flow_that_is_cancelled_on_a_full_disk_loses_nothing() {
    let machine = TestMachine::new();
    let plant = Plant::new(5, 0);
    let other = Plant::new(1, 0).start(machine.root(), "other");
    let flow = plant.start(machine.root(), "a");
    plant.offer(3);
    plant.wait_for_sums(3).await;

    machine.set_condition(DiskCondition::Full);
    plant.offer(5);
    wait_for_full_disk(&flow.control()).await;
    flow.control().cancel();
    flow.wait().await.unwrap_err();
    assert!(marked_folder(&machine.root().join("a")).is_some());

    machine.set_condition(DiskCondition::Healthy);
    request_spill(&other);
    plant.start(machine.root(), "a").wait().await.unwrap();
    plant.assert_complete(1);
}

#[tokio::test]
async fn flows_fail_on_a_broken_disk_and_lose_nothing() {
    let machine = TestMachine::new();
    let plants = [Plant::new(5, 0), Plant::new(5, 0)];
    let flows = [plants[0].start(machine.root(), "a"), plants[1].start(machine.root(), "b")];
    for plant in &plants {
        plant.offer(3);
        plant.wait_for_sums(3).await;
    }

    machine.set_condition(DiskCondition::Broken);
    for (flow, plant) in flows.into_iter().zip(&plants) {
        plant.offer(5);
        assert_eq!(flow.wait().await.unwrap_err().code(), "log.io");
    }
    machine.set_condition(DiskCondition::Healthy);

    for (name, plant) in ["a", "b"].into_iter().zip(plants) {
        plant.start(machine.root(), name).wait().await.unwrap();
        plant.assert_complete(1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_does_not_keep_the_commit_log_from_being_cut() {
    let root = tempfile::tempdir().unwrap();
    let plant = Plant::new(61, 200_000);
    plant.sinks_answer.send_replace(false);
    let flow = plant.start(root.path(), "a");

    plant.offer(60);
    wait_until("the readings wait", || flow.control().stats()[3].waiting == 60).await;
    let log = readable_paths(&root.path().join(COMMITS_FOLDER)).next().unwrap();
    let log_bytes =
        || readable_paths(&log).filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>();
    wait_until("the log is cut", || log_bytes() < 5 << 20).await;

    plant.offer(61);
    plant.sinks_answer.send_replace(true);
    flow.wait().await.unwrap();
    plant.assert_complete(0);
}
