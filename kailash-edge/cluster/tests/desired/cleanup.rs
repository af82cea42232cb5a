//! The controller ends the migrations of lost hosts and deletes old records.

use kailash_cluster::{
    desired::{DesiredRecord, DesiredState, RecordKey, Revised},
    orchestration::{Migration, MigrationControl, MigrationPhase, MigrationRequest, ViewChange},
};
use kailash_core::{Value, exec::Timestamp, to_value};

use crate::desired::fleet::Fleet;

#[test]
fn assignments_go_with_their_deployment() {
    let mut fleet = Fleet::new("a");
    fleet.deploy("f", &[("x", "cpu=4")]);
    fleet.run();
    fleet.deploy("f", &[("x", "cpu=4")]);
    fleet.settle();
    assert_eq!((fleet.view.parts.len(), fleet.part("f/x").epoch), (1, 0));
    fleet.view.flows.clear();
    fleet.settle();
    assert!(fleet.view.parts.is_empty());
}

#[test]
fn unreadable_record_freezes_only_its_own_flow() {
    for unreadable in 0..2 {
        let mut fleet = Fleet::new("a");
        fleet.deploy("f", &[("x", "")]);
        fleet.run();
        fleet.deploy("g", &[("x", "")]);
        let part = format!("f/{}/x", fleet.id("f/x").deployment);
        let mut records = [
            DesiredRecord::new(RecordKey::new("flow", "f"), to_value(&*fleet.view.flows["f"].value).unwrap()),
            DesiredRecord::new(RecordKey::new("part", part), to_value(fleet.part("f/x")).unwrap()),
            DesiredRecord::new(RecordKey::new("flow", "g"), to_value(&*fleet.view.flows["g"].value).unwrap()),
        ];
        records[unreadable].parameters = Value::Null;
        let state = DesiredState::from(records.map(|record| (record.key.clone(), Revised::new(1, record))));
        fleet.view.update(&state, &DesiredState::new());
        let plan = fleet.plan();
        assert!(matches!(&plan[..], [ViewChange::Part { id, .. }] if id.flow == "g"), "{plan:?}");
    }
}

#[test]
fn migration_fails_without_its_source_and_turns_back_without_its_target() {
    for (lost, phase) in [("a", MigrationPhase::Failed), ("b", MigrationPhase::Rollback)] {
        let mut fleet = Fleet::new("abc");
        fleet.deploy("f", &[("x", "prefer=a")]);
        fleet.run();
        fleet.migrate("m", "f/x", "b");
        fleet.kill(lost);
        fleet.settle();
        let migration = &fleet.view.migrations["m"].value;
        assert_eq!(
            (migration.phase, &*migration.failure.as_ref().unwrap().code),
            (phase, "migration.host_gone")
        );
        assert_eq!(fleet.part("f/x").target.is_some(), migration.is_active());
    }
}

fn store(fleet: &mut Fleet, id: &str, created_s: i64, control: MigrationControl, phase: MigrationPhase) {
    let request = MigrationRequest::new("a".into(), "b".into(), vec!["data:d".parse().unwrap()]);
    let mut migration = Migration::planned(id.into(), request, Timestamp::from_unix_millis(created_s * 1000));
    migration.control = control;
    migration.phase = phase;
    fleet.view.migrations.insert(id.into(), Revised::new(1, migration));
}

#[test]
fn newest_200_plans_and_ended_migrations_stay_and_others_for_a_minute() {
    let mut fleet = Fleet::new("ab");
    // These come from a host whose clock is an hour ahead.
    for number in 0..205 {
        store(
            &mut fleet,
            &format!("plan-{number}"),
            3600 + number,
            MigrationControl::Plan,
            MigrationPhase::Planning,
        );
        store(
            &mut fleet,
            &format!("ended-{number}"),
            3600 + number,
            MigrationControl::Run,
            MigrationPhase::Completed,
        );
    }
    store(&mut fleet, "late", 0, MigrationControl::Run, MigrationPhase::Sync);
    assert_eq!(fleet.plan(), []);
    fleet.advance(60);
    fleet.settle();
    assert_eq!(fleet.view.migrations.len(), 401);
    let is_kept = ["plan-4", "plan-5", "ended-4", "ended-5"].map(|id| fleet.view.migrations.contains_key(id));
    assert_eq!(is_kept, [false, true, false, true]);

    fleet.edit_migration("late", |migration| migration.phase = MigrationPhase::Completed);
    for seconds in [0, 59] {
        fleet.advance(seconds);
        assert_eq!(fleet.plan(), []);
    }
    fleet.advance(1);
    fleet.settle();
    assert!(!fleet.view.migrations.contains_key("late"));
}
