//! The controller keeps the standbys that the rules ask for.

use kailash_cluster::orchestration::{
    CopyState::{Failed, InSync, Joining},
    MigrationPhase,
};

use crate::desired::fleet::Fleet;

/// Returns a cluster in which `f/x` runs on `a`, with a standby on `b`.
fn running(hosts: &str) -> Fleet {
    let mut fleet = Fleet::new(hosts);
    fleet.deploy("f", &[("x", "prefer=a,b,c zones=eu cpu=1")]);
    fleet.run();
    assert_eq!((fleet.owner("f/x"), fleet.standbys("f/x").as_str()), (Some("a"), "b=in_sync"));
    fleet
}

#[test]
fn standby_is_added_once_the_part_has_started() {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("x", "prefer=a,c")]);
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "");
    fleet.edit_part("f/x", |part| part.epoch = 1);
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "c=joining");
}

#[test]
fn number_of_standbys_follows_the_rules_and_the_voters() {
    for (hosts, rules, expected) in [
        ("ab", "", 0),
        ("abc", "standbys=0", 0),
        ("abcd", "standbys=2", 2),
        ("abc", "standbys=4", 2),
        ("abc", "hosts=a", 0),
    ] {
        let mut fleet = Fleet::new(hosts);
        fleet.deploy("f", &[("x", rules)]);
        fleet.run();
        assert_eq!(fleet.part("f/x").standbys.len(), expected, "{hosts} {rules}");
    }
    let mut fleet = running("abc");
    fleet.view.voters = 2;
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "");
}

#[test]
fn standbys_are_spread_and_keep_apart() {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &["w", "x", "y", "z"].map(|part| (part, "prefer=a")));
    fleet.deploy("g", &[("x", "apart=y,z"), ("y", "apart=z"), ("z", "")]);
    fleet.run();
    assert_eq!(fleet.view.parts_of("f").filter(|(_, part)| part.value.involves("b")).count(), 2);
    assert!(fleet.view.parts_of("g").all(|(_, part)| part.value.standbys.is_empty()));
}

#[test]
fn failed_copy_stays_until_its_replacement_is_in_sync() {
    let mut fleet = running("abc");
    fleet.view.leases.remove("c");
    fleet.set_standbys("f/x", &[("b", Failed)]);
    assert_eq!(fleet.plan(), []);
    fleet.view.leases.insert("c".into(), kailash_core::exec::FencingToken(2));
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "b=failed c=joining");
    fleet.set_standbys("f/x", &[("b", Failed), ("c", InSync)]);
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "c=in_sync");
}

#[test]
fn surplus_copies_go_when_enough_are_in_sync() {
    let mut fleet = running("abcd");
    fleet.set_standbys("f/x", &[("b", Joining), ("c", Joining), ("d", Failed)]);
    assert_eq!(fleet.plan(), []);
    fleet.set_standbys("f/x", &[("b", Joining), ("c", InSync), ("d", InSync)]);
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "c=in_sync");
}

#[test]
fn copy_stays_on_a_host_that_is_loaded_unhealthy_full_or_draining() {
    let mut fleet = running("abc");
    let host = fleet.host("b");
    host.load.cpu = Some(1.0);
    host.load.failed_checks = 100;
    host.load.error_rate = Some(1.0);
    fleet.edit_profile("b", |host| host.capacity = [("cpu".into(), 0.5)].into());
    assert_eq!(fleet.plan(), []);
    fleet.host("b").unavailable = Some("draining".into());
    assert_eq!(fleet.plan(), []);
}

#[test]
fn last_copy_in_sync_outlasts_maintenance_but_not_a_zone() {
    let mut fleet = running("abc");
    fleet.edit_profile("b", |host| host.maintenance = true);
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "b=in_sync c=joining");
    fleet.run();
    assert_eq!(fleet.standbys("f/x"), "c=in_sync");
    fleet.edit_profile("c", |host| host.zones.clear());
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "");
}

#[test]
fn copy_on_a_host_that_left_is_removed() {
    let mut fleet = running("abcd");
    fleet.view.hosts.remove("b");
    fleet.view.leases.remove("b");
    fleet.set_standbys("f/x", &[("b", Failed)]);
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "c=joining");
}

#[test]
fn standbys_stay_as_they_are_while_the_owner_has_no_lease() {
    let mut fleet = running("abc");
    fleet.kill("a");
    fleet.edit_profile("b", |host| host.zones.clear());
    assert_eq!(fleet.plan(), []);
}

#[test]
fn migration_keeps_all_copies_and_its_end_clears_the_target() {
    let mut fleet = running("abcd");
    fleet.migrate("m", "f/x", "c");
    fleet.set_standbys("f/x", &[("b", Failed), ("c", Joining)]);
    fleet.settle();
    assert_eq!(fleet.standbys("f/x"), "b=failed c=joining d=joining");
    fleet.run();
    assert_eq!(fleet.standbys("f/x"), "b=in_sync c=in_sync d=in_sync");
    fleet.edit_migration("m", |migration| migration.phase = MigrationPhase::Failed);
    fleet.settle();
    assert_eq!((fleet.standbys("f/x").as_str(), &fleet.part("f/x").target), ("b=in_sync", &None));
}

#[test]
fn host_is_needed_while_it_has_the_only_current_copy() {
    let needed = |fleet: &Fleet| ["a", "b", "c"].map(|host| fleet.view.part_that_needs(host).is_some());
    let mut fleet = running("abc");
    assert_eq!(needed(&fleet), [false, false, false]);
    fleet.set_standbys("f/x", &[("b", Failed), ("c", Joining)]);
    assert_eq!(needed(&fleet), [true, false, false]);
    fleet.set_standbys("f/x", &[]);
    assert_eq!(needed(&fleet), [false, false, false], "no other copy is coming");
    fleet.set_standbys("f/x", &[("b", InSync)]);
    fleet.kill("a");
    assert_eq!(needed(&fleet), [false, true, false]);
}

/// Returns the host to which the owner of `f/x` would hand it before it stops.
fn next_owner(fleet: &Fleet) -> Option<&str> {
    fleet.view.standby_for_hand_over(fleet.part("f/x")).map(|host| host.as_str())
}

#[test]
fn stopping_owner_hands_over_to_a_warming_host_but_not_to_one_that_leaves() {
    for (state, expected) in
        [("warming", Some("b")), ("draining", None), ("terminated", None), ("offline", None)]
    {
        let mut fleet = running("abc");
        fleet.host("b").unavailable = Some(state.into());

        assert_eq!(next_owner(&fleet), expected, "{state}");
    }
}

#[test]
fn stopping_owner_prefers_an_active_host_to_a_warming_one() {
    let mut fleet = running("abc");
    fleet.set_standbys("f/x", &[("b", InSync), ("c", InSync)]);
    fleet.host("b").unavailable = Some("warming".into());

    assert_eq!(next_owner(&fleet), Some("c"));
}

#[test]
fn stopping_owner_hands_over_only_to_a_copy_in_sync_whose_host_has_a_lease() {
    let mut fleet = running("abc");
    fleet.set_standbys("f/x", &[("b", Joining), ("c", InSync)]);
    fleet.view.leases.remove("c");

    assert_eq!(next_owner(&fleet), None);
}
