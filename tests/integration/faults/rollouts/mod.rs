//! Rollouts whose leader or target is killed in each phase, a canary that is cut off, and restarts without a quorum.
//!
//! During each fault the hosts that are left must answer, and in the end all hosts must serve one version. Each fault
//! meets workflows or functions, and both if `KAILASH_FAULT_ROUNDS` is set.

mod scenario;
mod subject;

use serde_json::json;

use self::{
    scenario::{HOSTS, RolloutScenario, SUBJECT},
    subject::SubjectKind,
};
use super::{is_thorough, rounds};

/// Functions, or workflows in a build without WebAssembly.
const FUNCTION_IF_BUILT: SubjectKind = *SubjectKind::ALL.last().unwrap();

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Staging,
    Canary,
    /// Some hosts have switched after the first step has passed.
    Spreading,
    RollingBack,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Leader,
    Target,
}

fn kinds(default: SubjectKind) -> Vec<SubjectKind> {
    if is_thorough() { SubjectKind::ALL.to_vec() } else { vec![default] }
}

/// Brings a rollout into `phase`, and returns the host that has the role `victim` there.
async fn enter_phase(scenario: &mut RolloutScenario, phase: Phase, victim: Victim) -> usize {
    let leader = scenario.cluster.leader().await;
    let target = (leader + 1) % HOSTS;
    let other = (leader + 2) % HOSTS;
    match phase {
        Phase::Staging => scenario.hold_in_staging(leader, other).await,
        Phase::Canary => {
            // Without calls, a canary with `min_calls` stays in its first step.
            let options = json!({ "strategy": "canary", "observe_s": 0, "min_calls": 3 });
            scenario.start(leader, false, &options).await;
            let canary = scenario.wait_for_switch(leader, 1).await[0];
            if victim == Victim::Target {
                make_canary_a_follower(scenario, canary).await;
                return canary;
            }
        }
        Phase::Spreading => {
            scenario.start(leader, true, &json!({ "strategy": "rolling", "observe_s": 1 })).await;
            scenario.wait_for_switch(leader, 2).await;
        }
        Phase::RollingBack => {
            scenario.start(leader, true, &json!({ "strategy": "blue_green", "observe_s": 600 })).await;
            scenario.wait_for_switch(leader, HOSTS).await;
            // The rollback waits for the host that cannot confirm it.
            scenario.cut_off(other);
            scenario.post(leader, &format!("/rollouts/{}/undo", scenario.target())).await;
        }
    }
    if victim == Victim::Leader { leader } else { target }
}

/// The canary is the first host, which also founds the cluster and so tends to lead it.
async fn make_canary_a_follower(scenario: &mut RolloutScenario, canary: usize) {
    for _ in 0..5 {
        if scenario.cluster.leader().await == canary {
            scenario.post(canary, "/cluster/step-down").await;
            scenario.cluster.converge().await;
        }
    }
    let leader = scenario.cluster.leader().await;
    assert_ne!(leader, canary, "the canary is still the leader");
    assert_eq!(scenario.wait_for_switch(leader, 1).await, [canary], "only the canary has switched");
}

async fn kill_during(scenario: &mut RolloutScenario, phase: Phase, victim: Victim) {
    println!("{}: killing the {victim:?} in {phase:?}", scenario.target());
    let killed = enter_phase(scenario, phase, victim).await;
    scenario.cluster.hosts[killed].kill().await;
    let survivors = || (0..HOSTS).filter(|host| *host != killed);
    // The first check ends while the host is down and the links are still cut.
    scenario.with_bystander(survivors(), async |_| {}).await;
    let recover = async |scenario: &mut RolloutScenario| {
        scenario.cluster.links.heal();
        scenario.cluster.start(killed);
        scenario.finish().await
    };
    let status = scenario.with_bystander(survivors(), recover).await;
    let is_good = matches!(phase, Phase::Staging | Phase::Spreading);
    assert_eq!(status["state"], if is_good { "completed" } else { "rolled_back" }, "{status:#}");
}

async fn kill_in_each_phase(victim: Victim, default: SubjectKind) {
    let mut scenario = RolloutScenario::new().await;
    for kind in kinds(default) {
        scenario.install(kind).await;
        for _ in 0..rounds(1) {
            for phase in [Phase::Staging, Phase::Canary, Phase::Spreading, Phase::RollingBack] {
                kill_during(&mut scenario, phase, victim).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_ends_in_one_version_if_the_leader_is_killed_in_any_phase() {
    kill_in_each_phase(Victim::Leader, SubjectKind::Workflow).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_ends_in_one_version_if_a_target_is_killed_in_any_phase() {
    kill_in_each_phase(Victim::Target, FUNCTION_IF_BUILT).await;
}

async fn cut_off_canary(scenario: &mut RolloutScenario) {
    let options = json!({ "strategy": "canary", "observe_s": 0, "min_calls": 3, "deadline_s": 6 });
    scenario.start(0, true, &options).await;
    let canary = scenario.wait_for_switch(0, 1).await[0];
    scenario.cut_off(canary);

    // The canary answers more calls than the gate needs, but cannot report them.
    scenario.wait_for((canary + 1) % HOSTS, true, |status| status["state"] == "rolled_back").await;
    for host in 0..HOSTS {
        let expected = if host == canary { scenario.latest } else { scenario.stable };
        assert_eq!(
            scenario.call(host, SUBJECT).await,
            Some(expected),
            "{} on host {host}",
            scenario.target()
        );
    }

    assert!(scenario.cluster.links.heal() > 0, "the partition blocked nothing");
    assert_eq!(scenario.finish().await["state"], "rolled_back");
}

#[tokio::test(flavor = "multi_thread")]
async fn canary_that_is_cut_off_does_not_pass_and_returns_when_the_partition_heals() {
    let mut scenario = RolloutScenario::new().await;
    for kind in kinds(FUNCTION_IF_BUILT) {
        scenario.install(kind).await;
        scenario.with_bystander(0..HOSTS, cut_off_canary).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn host_that_restarts_without_a_quorum_serves_the_versions_that_it_served_before() {
    let mut scenario = RolloutScenario::new().await;
    let mut served = Vec::new();
    for &kind in SubjectKind::ALL {
        scenario.install(kind).await;
        // A second version shows a host that restarts with an outdated record.
        scenario.start(0, true, &json!({ "strategy": "blue_green", "observe_s": 0 })).await;
        assert_eq!(scenario.finish().await["state"], "completed");
        served.push((kind, scenario.stable));
    }
    scenario.cluster.kill_all().await;
    for index in 0..HOSTS {
        scenario.cluster.start(index);
        let host = &scenario.cluster.hosts[index];
        host.wait_for_status("a status without a quorum", |status| status["quorum"] == false).await;
        for &(kind, version) in &served {
            assert_eq!(scenario.first_answer(index, kind).await, version, "{kind:?}:\n{}", host.log());
        }
        scenario.cluster.hosts[index].kill().await;
    }
}
