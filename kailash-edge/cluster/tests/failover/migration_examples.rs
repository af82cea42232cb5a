//! Examples of the state machine of a migration: strategies, commands, checkpoints, the queue and lost hosts.

use kailash_cluster::{
    desired::Revised,
    directory::HostProfile,
    orchestration::{
        Assignment, ClusterView, HostView, Migration,
        MigrationCommand::{self, Execute, Pause, Resume},
        MigrationControl,
        MigrationPhase::{
            self, Cleanup, Completed, Cutover, Failed, Planning, PreSync, Rollback, Sync, Validation,
        },
        MigrationRequest,
        MigrationStep::{Abort, Begin, CleanUp, Copy, CutOver, Hold, MoveBack, Synchronize, Validate},
        MigrationStrategy::{self, Emergency, Live, Staged},
        MovedWorkload,
    },
};
use kailash_core::{
    Error,
    exec::{FencingToken, Timestamp},
    workflow::PlaceRules,
};

use crate::failover::flow::{FLOW, PARTS, flow_spec, part_id, workload};

const ROLLBACK: MigrationCommand = MigrationCommand::Rollback { checkpoint: None };
const FORWARD: [MigrationPhase; 6] = [Planning, PreSync, Sync, Cutover, Validation, Cleanup];

fn now() -> Timestamp {
    Timestamp::from_unix_millis(1_000)
}

/// Returns a cluster of the hosts `a`, `b` and `c` without `gone`, in which `owner` has all parts.
fn cluster(owner: &str, gone: &str, migrations: &[&Migration]) -> ClusterView {
    let mut view = ClusterView::default();
    for host in ["a", "b", "c"].into_iter().filter(|host| *host != gone) {
        let profile = Some(Revised::new(1, HostProfile::default()));
        view.hosts.insert(host.into(), HostView { profile, ..HostView::default() });
    }
    view.flows.insert(FLOW.into(), Revised::new(1, flow_spec(&PlaceRules::default())));
    let assignment = Revised::new(1, Assignment::new(owner.into(), 1));
    view.parts.extend((0..PARTS.len()).map(|part| (part_id(part), assignment.clone())));
    view.migrations.extend(migrations.iter().map(|it| (it.id.clone(), Revised::new(1, (*it).clone()))));
    view
}

fn view_of(migrations: &[&Migration]) -> ClusterView {
    cluster("a", "", migrations)
}

/// Returns the plan to move `parts` from `a` to `b`.
fn plan(id: &str, strategy: MigrationStrategy, parts: &[usize]) -> Migration {
    let mut request =
        MigrationRequest::new("a".into(), "b".into(), parts.iter().copied().map(workload).collect());
    request.strategy = strategy;
    Migration::planned(id.into(), request, now())
}

fn after(migration: &Migration, command: &MigrationCommand) -> Migration {
    migration.commanded(command, &view_of(&[]), now()).expect("an allowed command")
}

fn started(id: &str, strategy: MigrationStrategy, parts: &[usize]) -> Migration {
    after(&plan(id, strategy, parts), &Execute)
}

fn advance(migration: &Migration) -> Migration {
    let moved = migration.batch().iter().cloned();
    migration.advanced(
        moved.map(|workload| MovedWorkload { workload, pause_ms: None, content_hash: None }).collect(),
        now(),
    )
}

fn advance_to(migration: Migration, phase: MigrationPhase) -> Migration {
    let mut states = std::iter::successors(Some(migration), |migration| Some(advance(migration))).take(20);
    states.find(|migration| migration.phase == phase).expect("the phase")
}

/// Returns a live migration of two parts in `phase`.
fn in_phase(phase: MigrationPhase) -> Migration {
    let migration = started("m", Live, &[0, 1]);
    match phase {
        Rollback => advance(&migration).failed(&Error::internal("broken"), now()),
        Failed => migration.failed(&Error::internal("broken"), now()),
        _ => advance_to(migration, phase),
    }
}

fn rollback_to(checkpoint: &str) -> MigrationCommand {
    MigrationCommand::Rollback { checkpoint: Some(checkpoint.into()) }
}

#[test]
fn each_strategy_passes_its_steps_on_the_source() {
    for strategy in MigrationStrategy::ALL {
        let view = view_of(&[]);
        let mut steps = Vec::new();
        assert_eq!(plan("m", strategy, &[0, 1]).step("a", &view), None);
        let mut migration = started("m", strategy, &[0, 1]);
        while let Some(step) = migration.step("a", &view) {
            assert_eq!(migration.step("b", &view), None);
            steps.push((step, migration.batch().len()));
            migration = advance(&migration);
        }
        let (rounds, batch) = if strategy == Staged { (2, 1) } else { (1, 2) };
        let round = [Copy, Synchronize, CutOver, Validate].map(|step| (step, batch));
        assert_eq!(
            steps,
            [vec![(Begin, batch)], round.repeat(rounds), vec![(CleanUp, 2)]].concat(),
            "{strategy:?}"
        );
        assert_eq!((migration.phase, migration.finished, migration.ended_at), (Completed, 2, Some(now())));
        assert!(migration.moved.iter().map(|moved| &moved.workload).eq(&migration.request.workloads));
    }
}

#[test]
fn only_an_emergency_ignores_the_transfer_options() {
    for strategy in MigrationStrategy::ALL {
        let mut migration = plan("m", strategy, &[0]);
        migration.request.transfer.bandwidth_limit_mbps = Some(8.0);
        let target = migration.move_target();
        let expected = if strategy == Emergency { (None, false) } else { (Some(1_000_000), true) };
        assert_eq!((target.bytes_per_s, target.compresses), expected, "{strategy:?}");
    }
}

#[test]
fn commands_are_allowed_by_phase() {
    let refused = Err("migration.state");
    let unchanged = |phase| (in_phase(phase), [Ok(phase), Ok(phase), Ok(phase), Ok(Rollback)]);
    let mut table = vec![
        (plan("m", Live, &[0]), [Ok(Planning), refused, refused, Ok(Failed)]),
        (in_phase(Planning), [Ok(Planning), Ok(Planning), Ok(Planning), Ok(Failed)]),
        (in_phase(Completed), [Ok(Completed), refused, refused, Ok(Rollback)]),
        (in_phase(Rollback), [refused, refused, Ok(Rollback), Ok(Rollback)]),
        (in_phase(Failed), [refused, refused, refused, Ok(Failed)]),
    ];
    table.extend([PreSync, Sync, Cutover, Validation, Cleanup].map(unchanged));
    for (migration, outcomes) in table {
        for (command, expected) in [Execute, Pause, Resume, ROLLBACK].iter().zip(outcomes) {
            let outcome = migration.commanded(command, &view_of(&[]), now());
            let phase = outcome.as_ref().map(|next| next.phase).map_err(Error::code);
            assert_eq!(phase, expected, "{command:?} in {:?}", migration.phase);
            if let Ok(next) = outcome {
                assert_eq!(after(&next, command), next, "{command:?} twice in {:?}", migration.phase);
            }
        }
    }
}

#[test]
fn pause_and_a_stopped_migrator_hold_every_phase_but_the_cut_over() {
    let view = view_of(&[]);
    let mut stopped = view_of(&[]);
    stopped.migrator = Some(Revised::new(1, false));
    for (phase, step) in
        FORWARD.into_iter().zip([None, Some(Hold), Some(Hold), Some(CutOver), Some(Hold), Some(Hold)])
    {
        let paused = after(&in_phase(phase), &Pause);
        assert_eq!([paused.step("a", &view), in_phase(phase).step("a", &stopped)], [step; 2], "{phase:?}");
        assert_eq!(after(&paused, &Resume), in_phase(phase));
    }
    assert_eq!(started("m", Emergency, &[0]).step("a", &stopped), Some(Begin));
    assert_eq!(in_phase(Rollback).step("a", &stopped), Some(Abort));
}

#[test]
fn rollback_aborts_on_the_source_and_then_moves_back_on_the_target() {
    for phase in [PreSync, Sync, Cutover, Validation, Cleanup, Completed] {
        let steps = |migration: &Migration| ["a", "b"].map(|host| migration.step(host, &view_of(&[])));
        let aborting = after(&in_phase(phase), &ROLLBACK);
        assert_eq!((steps(&aborting), aborting.batch().len()), ([Some(Abort), None], 2));
        let returning = advance(&aborting);
        assert_eq!(steps(&returning), [None, Some(MoveBack)]);
        assert_eq!(returning.move_target().host, "a");
        let ended = advance(&returning);
        assert_eq!((ended.phase, ended.is_rolled_back, ended.moved.len()), (Failed, true, 0));
        assert_eq!(ended.failure.unwrap().code, "migration.rolled_back");
    }
    assert_eq!(after(&after(&in_phase(Sync), &Pause), &ROLLBACK).control, MigrationControl::Run);
}

#[test]
fn failed_step_rolls_back_only_what_has_started_and_not_finished() {
    let error = Error::invalid("log.full", "the disk is full");
    for (phase, expected) in
        FORWARD.into_iter().zip([Failed, Rollback, Rollback, Rollback, Rollback, Completed])
    {
        let next = in_phase(phase).failed(&error, now());
        assert_eq!((next.phase, &*next.failure.unwrap().code), (expected, "log.full"), "{phase:?}");
    }
    let incomplete = in_phase(Rollback).failed(&error, now());
    assert_eq!((incomplete.phase, incomplete.is_rolled_back), (Failed, false));
    assert_eq!(after(&incomplete, &ROLLBACK).phase, Rollback);
    assert!(incomplete.failure.unwrap().message.ends_with("the rollback is incomplete: the disk is full"));
}

#[test]
fn rollback_to_a_checkpoint_leaves_finished_workloads_on_the_target() {
    let completed = advance_to(started("m", Staged, &[0, 1]), Completed);
    let second_round = &completed.checkpoints[4];
    assert_eq!((second_round.phase, &*completed.checkpoint_id(second_round)), (PreSync, "m:5"));
    let rollback = after(&completed, &rollback_to("m:5"));
    assert_eq!(rollback.batch(), [workload(1)]);
    assert_eq!(advance_to(rollback, Failed).moved, completed.moved[..1]);
    let unknown = completed.commanded(&rollback_to("m:99"), &view_of(&[]), now());
    assert_eq!(unknown.unwrap_err().code(), "migration.checkpoint");
}

#[test]
fn rollback_to_a_checkpoint_can_be_extended_to_an_earlier_one() {
    let running = after(&advance_to(started("m", Staged, &[0, 1]), Completed), &rollback_to("m:5"));
    for partial in [advance(&running), advance_to(running, Failed)] {
        assert_eq!(after(&partial, &rollback_to("m:6")), partial);
        let full = after(&partial, &ROLLBACK);
        assert_eq!(
            (full.step("a", &view_of(&[])), full.batch().len(), full.is_rolled_back),
            (Some(Abort), 2, false)
        );
        assert!(advance_to(full, Failed).moved.is_empty());
    }
}

#[test]
fn checkpoints_keep_the_first_and_the_latest() {
    let migration = (0..100).fold(in_phase(PreSync), |migration, _| migration.checkpointed(now()));
    assert!(
        migration.checkpoints.iter().map(|checkpoint| checkpoint.number).eq([1].into_iter().chain(38..=101))
    );
}

#[test]
fn queue_orders_by_progress_then_priority_then_age() {
    let [mut old, mut young, mut urgent] =
        [("z", 0), ("y", 1), ("x", 2)].map(|(id, part)| started(id, Live, &[part]));
    young.created_at = Timestamp::from_unix_millis(2_000);
    urgent.created_at = Timestamp::from_unix_millis(3_000);
    urgent.request.priority = 9;
    let runnable = |migrations: &[&Migration]| {
        let view = view_of(migrations);
        migrations
            .iter()
            .filter(|it| it.step("a", &view).is_some())
            .map(|it| it.id.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(runnable(&[&old, &young, &urgent]), ["x"]);
    assert_eq!(runnable(&[&old, &young, &after(&urgent, &Pause)]), ["z"]);
    assert_eq!(runnable(&[&old, &advance(&young), &urgent]), ["y"]);
    assert_eq!(runnable(&[&advance_to(old.clone(), Completed), &young]), ["y"]);
    old.request.strategy = Emergency;
    assert_eq!(runnable(&[&old, &advance(&young), &urgent]), ["z", "y"]);
}

#[test]
fn queue_holds_only_migrations_of_the_same_source_or_flow() {
    let view = view_of(&[&in_phase(Sync)]);
    let mut other = started("other", Live, &[2]);
    other.request.source = "c".into();
    assert_eq!(other.waits_for(&view).unwrap().id, "m");
    other.request.workloads = vec!["data:readings".parse().unwrap()];
    assert_eq!(other.waits_for(&view), None);
    other.request.source = "a".into();
    assert_eq!(other.waits_for(&view).unwrap().id, "m");
}

#[test]
fn second_migration_of_a_workload_is_refused() {
    let execute =
        |first: &Migration, part| plan("n", Live, &[part]).commanded(&Execute, &view_of(&[first]), now());
    assert_eq!(execute(&in_phase(Planning), 1).unwrap_err().code(), "migration.busy");
    assert!(execute(&in_phase(Sync), 2).is_ok() && execute(&in_phase(Completed), 1).is_ok());
    let undo = in_phase(Completed).commanded(&ROLLBACK, &view_of(&[&started("n", Live, &[1])]), now());
    assert_eq!(undo.unwrap_err().code(), "migration.busy");
}

#[test]
fn host_with_a_lease_is_not_gone() {
    let mut view = cluster("a", "a", &[]);
    view.leases.insert("a".into(), FencingToken(1));
    assert_eq!(in_phase(Sync).after_host_loss(&view, now()), None);
}

#[test]
fn loss_of_the_source_completes_a_migration_only_if_the_target_has_taken_over() {
    for phase in FORWARD {
        let failed = in_phase(phase).after_host_loss(&cluster("c", "a", &[]), now()).unwrap();
        assert_eq!((failed.phase, &*failed.failure.unwrap().code), (Failed, "migration.host_gone"));
        let completed = in_phase(phase).after_host_loss(&cluster("b", "a", &[]), now()).unwrap();
        assert_eq!(
            (completed.phase, completed.finished, completed.moved.len()),
            (Completed, 2, 2),
            "{phase:?}"
        );
        assert_eq!(after(&completed, &ROLLBACK).phase, Rollback, "{phase:?}");
    }
}

#[test]
fn loss_of_the_target_turns_a_migration_back_until_its_cleanup() {
    let phases =
        FORWARD.map(|phase| Some(in_phase(phase).after_host_loss(&cluster("a", "b", &[]), now())?.phase));
    assert_eq!(phases, [Some(Failed), Some(Rollback), Some(Rollback), Some(Rollback), Some(Rollback), None]);
}

#[test]
fn rollback_without_the_target_is_complete_only_if_the_source_has_the_parts() {
    for phase in [Cutover, Validation] {
        let aborting = after(&in_phase(phase), &ROLLBACK);
        assert_eq!(aborting.after_host_loss(&cluster("a", "b", &[]), now()), None);
        for (owner, is_rolled_back) in [("a", true), ("b", false), ("c", false)] {
            let ended = advance(&aborting).after_host_loss(&cluster(owner, "b", &[]), now()).unwrap();
            assert_eq!((ended.phase, ended.is_rolled_back), (Failed, is_rolled_back), "{phase:?} on {owner}");
        }
    }
}
