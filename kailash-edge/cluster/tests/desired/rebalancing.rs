//! The controller moves parts when it must or when it pays, and never back and forth.

use kailash_cluster::{
    desired::Revised,
    orchestration::{Controller, ControllerSettings, MigrationPhase, MigrationStrategy, ViewChange},
};
use kailash_core::exec::FencingToken;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::desired::fleet::Fleet;

/// Returns a cluster in which the parts `x` and `y` of `f` run on `a`, and then get `rules`.
fn running(rules: &str) -> Fleet {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("x", "prefer=a"), ("y", "hosts=a")]);
    fleet.run();
    fleet.edit_flow("f", |flow| flow.parts.get_mut("x").unwrap().rules = crate::desired::fleet::rules(rules));
    fleet
}

/// Lets `seconds` pass, and returns whether a migration is active.
fn moves_after(fleet: &mut Fleet, seconds: u64) -> bool {
    fleet.advance(seconds);
    fleet.run();
    fleet.active_migration().is_some()
}

fn set_costs(fleet: &mut Fleet, costs: [f64; 3]) {
    for (host, cost) in ["a", "b", "c"].into_iter().zip(costs) {
        fleet.edit_profile(host, |host| host.cost_per_hour = Some(cost));
    }
}

#[test]
fn broken_rule_starts_a_live_migration_at_once() {
    type FleetChange = fn(&mut Fleet);
    let breaks: [(&str, FleetChange); 3] = [
        ("maintenance", |fleet| fleet.edit_profile("a", |host| host.maintenance = true)),
        ("zones", |fleet| fleet.edit_profile("a", |host| host.zones.clear())),
        ("capacity", |fleet| fleet.edit_profile("a", |host| host.capacity = [("cpu".into(), 1.0)].into())),
    ];
    for (rule, change) in breaks {
        let mut fleet = running("zones=eu cpu=2 prefer=a,c");
        let mut settings = ControllerSettings::default();
        settings.rebalances = false;
        fleet.controller = Controller::new(settings);
        change(&mut fleet);
        fleet.run();
        let migration = fleet.active_migration().unwrap();
        let request = &migration.request;
        assert_eq!(
            (&*request.source, &*request.target, request.strategy),
            ("a", "c", MigrationStrategy::Live)
        );
        assert_eq!(request.workloads, ["f/x".parse().unwrap()]);
        assert!(migration.cause.unwrap().contains(rule), "{rule}");
    }
}

#[test]
fn preferred_owner_keeps_its_part_while_loaded_unhealthy_or_draining() {
    let mut fleet = running("prefer=a");
    fleet.host("a").load.cpu = Some(1.0);
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 3600));
    fleet.host("a").load.failed_checks = 100;
    fleet.host("a").unavailable = Some("draining".into());
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 3600));
}

#[test]
fn nothing_moves_while_the_migrator_is_off_or_a_lease_is_missing() {
    let mut fleet = running("hosts=b");
    fleet.view.migrator = Some(Revised::new(1, false));
    assert!(!moves_after(&mut fleet, 0));
    fleet.view.migrator = None;
    for host in ["a", "b"] {
        fleet.view.leases.remove(host);
        assert!(!moves_after(&mut fleet, 0), "{host}");
        fleet.view.leases.insert(host.into(), FencingToken(2));
    }
    assert!(moves_after(&mut fleet, 0));
}

#[test]
fn automatic_migrations_run_one_at_a_time_even_from_outdated_views() {
    let mut fleet = Fleet::new("abc");
    fleet.deploy("f", &[("x", "prefer=a"), ("y", "prefer=a")]);
    fleet.run();
    fleet.edit_profile("a", |host| host.maintenance = true);
    let planned_id = |fleet: &mut Fleet| match &fleet.plan()[..] {
        [ViewChange::Migration { id, expected: None, .. }] => id.clone(),
        other => panic!("{other:?}"),
    };
    let first = planned_id(&mut fleet);
    fleet.edit_flow("f", |flow| flow.parts.get_mut("y").unwrap().rules.priority = Some(1));
    assert_eq!(planned_id(&mut fleet), first, "the writes collide, although they name different parts");
    for _ in 0..2 {
        assert!(moves_after(&mut fleet, 0));
        fleet.complete_migration();
    }
    assert!(!moves_after(&mut fleet, 0));
    assert!(fleet.view.parts.values().all(|part| !part.value.involves("a")));
}

#[test]
fn target_of_a_migration_reserves_the_resources() {
    let mut fleet = running("cpu=3");
    fleet.migrate("m", "f/x", "b");
    fleet.deploy("g", &[("x", "cpu=3 prefer=a,b")]);
    fleet.settle();
    assert_eq!(fleet.owner("g/x"), Some("c"));
}

#[test]
fn better_host_must_lead_by_the_margin_for_the_whole_hold() {
    let mut fleet = running("optimize=cost");
    set_costs(&mut fleet, [1.0, 0.99, 9.0]);
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 3600));
    set_costs(&mut fleet, [9.0, 1.0, 9.0]);
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 29));
    set_costs(&mut fleet, [1.0, 1.0, 9.0]);
    assert!(!moves_after(&mut fleet, 1));
    set_costs(&mut fleet, [9.0, 1.0, 9.0]);
    assert!(!moves_after(&mut fleet, 1) && !moves_after(&mut fleet, 29) && moves_after(&mut fleet, 1));
    assert_eq!(fleet.complete_migration().unwrap(), "b");

    set_costs(&mut fleet, [1.0, 9.0, 9.0]);
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 299), "the cooldown holds it");
    assert!(moves_after(&mut fleet, 1));
}

#[test]
fn scores_move_nothing_if_rebalancing_is_off() {
    let mut fleet = running("prefer=b");
    let mut settings = ControllerSettings::default();
    settings.rebalances = false;
    fleet.controller = Controller::new(settings);
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 3600));
}

#[test]
fn scores_move_no_part_that_wants_no_standby() {
    let mut fleet = running("prefer=b standbys=0");
    assert!(!moves_after(&mut fleet, 0));
    assert!(!moves_after(&mut fleet, 3600));
}

#[test]
fn failed_move_is_repeated_after_the_cooldown() {
    let mut fleet = running("hosts=b");
    fleet.run();
    let first = fleet.active_migration().unwrap().id;
    fleet.edit_migration(&first, |migration| migration.phase = MigrationPhase::Failed);
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 299) && moves_after(&mut fleet, 1));
    assert_ne!(fleet.active_migration().unwrap().id, first);
}

#[test]
fn host_that_a_user_chose_replaces_the_preferred_one() {
    let mut fleet = running("prefer=b");
    fleet.edit_part("f/x", |part| part.preferred = Some("a".into()));
    assert!(!moves_after(&mut fleet, 0) && !moves_after(&mut fleet, 3600));
    fleet.edit_part("f/x", |part| part.preferred = None);
    assert!(!moves_after(&mut fleet, 0) && moves_after(&mut fleet, 30));
    assert_eq!(fleet.complete_migration().unwrap(), "b");
}

/// Runs for five cooldowns with the CPU loads that `load` returns for a host and whether it owns `f/x`. Returns the targets.
fn moves_under(mut load: impl FnMut(&str, bool) -> f64) -> String {
    let mut fleet = running("optimize=load");
    let mut targets = String::new();
    // Each host has other work, so the placer cannot know which part causes a load.
    fleet.deploy("g", &[("b", "hosts=b"), ("c", "hosts=c")]);
    let mut settings = ControllerSettings::default();
    settings.margin = 0.05;
    fleet.controller = Controller::new(settings);
    for _ in 0..300 {
        for host in ["a", "b", "c"] {
            let cpu = load(host, fleet.owner("f/x") == Some(host));
            fleet.host(host).load.cpu = Some(cpu);
        }
        moves_after(&mut fleet, 5);
        targets.extend(fleet.complete_migration().as_deref());
    }
    targets
}

#[test]
fn noise_alone_moves_nothing() {
    let mut random = StdRng::seed_from_u64(1);
    assert_eq!(moves_under(|_, _| random.random_range(0.0..1.0)), "");
}

#[test]
fn part_leaves_a_busy_host_once_despite_noise() {
    for busy in [0.75, 0.95] {
        let mut random = StdRng::seed_from_u64(2);
        let targets =
            moves_under(|host, _| random.random_range(-0.05..0.05) + if host == "a" { busy } else { 0.1 });
        assert_eq!(targets.len(), 1, "{busy}: {targets}");
    }
}

#[test]
fn part_that_causes_the_load_never_returns_to_a_host() {
    let mut random = StdRng::seed_from_u64(3);
    let targets =
        moves_under(|_, is_owner| random.random_range(0.0..0.1) + if is_owner { 0.85 } else { 0.0 });
    assert!(["bc", "cb"].contains(&targets.as_str()), "{targets}");
}
