//! The controller places new parts, pre-empts and resumes.

use kailash_cluster::orchestration::{candidates, part_request, place_flow};

use crate::desired::fleet::{Fleet, flow};

#[test]
fn each_choice_sees_the_capacity_that_earlier_ones_took() {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("w", "cpu=3"), ("x", "cpu=3"), ("y", "cpu=3"), ("z", "cpu=3")]);
    fleet.settle();
    assert!(candidates(&fleet.view).iter().all(|host| host.workloads.len() == 1));
    assert_eq!(fleet.owner("f/z"), None);
    fleet.edit_profile("b", |host| host.capacity = [("cpu".into(), 6.0)].into());
    fleet.settle();
    assert_eq!(fleet.owner("f/z"), Some("b"));
}

#[test]
fn anti_affinity_binds_both_parts_and_the_most_constrained_goes_first() {
    let mut fleet = Fleet::new("ab");
    fleet.deploy("f", &[("x", "prefer=a"), ("y", "hosts=a apart=x")]);
    fleet.settle();
    assert_eq!([fleet.owner("f/x"), fleet.owner("f/y")], [Some("b"), Some("a")]);
}

#[test]
fn request_names_peers_and_the_host_that_a_user_chose() {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("x", "prefer=a"), ("y", "hosts=b apart=x")]);
    fleet.edit_flow("f", |flow| flow.parts.get_mut("x").unwrap().neighbours = ["y".into()].into());
    fleet.settle();
    fleet.edit_part("f/x", |part| part.preferred = Some("c".into()));
    let id = fleet.id("f/x");
    let request = part_request(&fleet.view, &id).unwrap();
    assert_eq!([request.peers, request.rules.prefer, request.rules.apart_from], [["b"], ["c"], ["f/y"]]);
    fleet.view.flows.clear();
    assert_eq!(part_request(&fleet.view, &id), None);
}

#[test]
fn load_rejects_a_host_only_while_another_is_eligible() {
    let mut fleet = Fleet::new("ab");
    fleet.host("a").load.cpu = Some(0.9);
    fleet.deploy("f", &[("x", "prefer=a"), ("y", "hosts=a")]);
    fleet.settle();
    assert_eq!([fleet.owner("f/x"), fleet.owner("f/y")], [Some("b"), Some("a")]);
}

#[test]
fn busy_host_is_chosen_before_a_saturated_one_and_a_failing_one_never() {
    let mut fleet = Fleet::new("ab");
    fleet.host("a").load.cpu = Some(1.0);
    fleet.host("b").load.cpu = Some(0.9);
    fleet.deploy("f", &[("x", "prefer=a"), ("y", "hosts=a")]);
    fleet.settle();
    assert_eq!([fleet.owner("f/x"), fleet.owner("f/y")], [Some("b"), Some("a")]);
    fleet.host("a").load.failed_checks = 100;
    fleet.deploy("g", &[("x", "hosts=a")]);
    assert_eq!(fleet.plan(), []);
}

#[test]
fn only_a_part_that_never_ran_leaves_an_unavailable_owner() {
    let mut fleet = Fleet::new("ab");
    fleet.deploy("f", &[("new", "prefer=a"), ("old", "prefer=a")]);
    fleet.settle();
    fleet.edit_part("f/old", |part| part.epoch = 1);
    fleet.kill("a");
    fleet.settle();
    assert_eq!([fleet.owner("f/new"), fleet.owner("f/old")], [Some("b"), Some("a")]);
}

#[test]
fn higher_priority_gets_the_last_resources() {
    let mut fleet = Fleet::new("a");
    fleet.deploy("f", &[("low", "cpu=3"), ("top", "cpu=3 priority=6")]);
    fleet.settle();
    assert_eq!([fleet.owner("f/low"), fleet.owner("f/top")], [None, Some("a")]);
}

#[test]
fn fair_share_splits_a_host_between_flows() {
    let mut fleet = Fleet::new("a");
    for name in ["f", "ff"] {
        fleet.deploy(name, &["w", "x", "y", "z"].map(|part| (part, "cpu=1 policy=fair_share")));
    }
    fleet.settle();
    assert_eq!(["f", "ff"].map(|name| fleet.view.parts_of(name).count()), [2, 2]);
}

/// Returns a full host, on which a flow with a higher priority waits.
fn before_preemption(hosts: &str) -> Fleet {
    let mut fleet = Fleet::new(hosts);
    fleet.deploy("batch", &[("least", "cpu=2 priority=1 prefer=a"), ("low", "cpu=2 priority=2 prefer=a")]);
    fleet.run();
    fleet.deploy("urgent", &[("x", "cpu=2 priority=9 policy=priority hosts=a")]);
    fleet
}

#[test]
fn preempted_part_is_suspended_until_it_fits_again() {
    let mut fleet = before_preemption("a");
    fleet.run();
    assert_eq!(fleet.owner("urgent/x"), Some("a"));
    assert!(fleet.part("batch/least").suspended.as_ref().unwrap().contains("urgent/x"));
    assert_eq!(fleet.part("batch/low").suspended, None);
    assert!(candidates(&fleet.view)[0].workloads["batch/least"].is_empty());
    fleet.view.flows.remove("urgent");
    fleet.run();
    assert_eq!(fleet.part("batch/least").running, Some(1));
}

#[test]
fn preempted_part_moves_to_a_host_with_room() {
    let mut fleet = before_preemption("ab");
    fleet.run();
    assert_eq!(fleet.complete_migration().unwrap(), "b");
    fleet.run();
    assert_eq!((fleet.owner("batch/least"), fleet.part("batch/least").running), (Some("b"), Some(1)));
}

#[test]
fn preemption_ends_the_same_if_one_of_its_writes_is_lost() {
    for kept in 0..2 {
        let mut fleet = before_preemption("a");
        let mut changes = fleet.plan();
        assert_eq!(changes.len(), 2);
        fleet.apply(changes.remove(kept));
        fleet.run();
        let running = ["urgent/x", "batch/low", "batch/least"].map(|part| fleet.part(part).running);
        assert_eq!(running, [Some(1), Some(1), None], "write {kept}");
    }
}

#[test]
fn equal_priority_and_other_policies_do_not_preempt() {
    for rules in ["cpu=2 policy=priority", "cpu=2 priority=9"] {
        let mut fleet = Fleet::new("a");
        fleet.deploy("first", &[("x", "cpu=4")]);
        fleet.run();
        fleet.deploy("second", &[("x", rules)]);
        assert_eq!(fleet.plan(), [], "{rules}");
    }
}

#[test]
fn place_flow_predicts_the_plan_with_its_preemptions() {
    let mut fleet = before_preemption("a");
    fleet.view.flows.remove("urgent");
    let parts = [("x", "cpu=3 priority=9 policy=priority"), ("y", "cpu=3")];
    let decisions = place_flow(&fleet.view, &"new".into(), &flow(&parts)).unwrap();
    assert_eq!([decisions["x"].chosen.as_deref(), decisions["y"].chosen.as_deref()], [Some("a"), None]);
    fleet.deploy("new", &parts);
    fleet.settle();
    assert_eq!([fleet.owner("new/x"), fleet.owner("new/y")], [Some("a"), None]);
}

#[test]
fn place_flow_judges_deployed_parts_where_they_are() {
    let mut fleet = Fleet::new("ab");
    fleet.deploy("f", &[("x", "cpu=4 prefer=b")]);
    fleet.run();
    let chosen =
        |rules| place_flow(&fleet.view, &"f".into(), &flow(&[("x", rules)])).unwrap()["x"].chosen.clone();
    assert_eq!(chosen("cpu=4 prefer=a").unwrap(), "b");
    assert_eq!(chosen("cpu=4 hosts=a").unwrap(), "a");
    assert_eq!(chosen("cpu=5"), None);
}

#[test]
fn place_flow_explains_an_old_release_and_rejects_an_unknown_part() {
    let mut fleet = Fleet::new("a");
    fleet.host("a").profile = None;
    let decisions = place_flow(&fleet.view, &"f".into(), &flow(&[("x", "")])).unwrap();
    let error = decisions["x"].require().unwrap_err();
    assert!(error.to_string().contains("release that cannot run placed flows"), "{error}");
    let error = place_flow(&fleet.view, &"f".into(), &flow(&[("x", "apart=z")])).unwrap_err();
    assert_eq!(error.code(), "place.rules");
}
