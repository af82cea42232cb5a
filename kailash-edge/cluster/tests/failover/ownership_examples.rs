//! Examples of the decisions of `OwnershipMachine`.

use std::collections::BTreeMap;

use kailash_cluster::orchestration::{
    Assignment,
    CopyState::{self, Failed, InSync, Joining},
    LocalFacts, Migration, MigrationRequest, MigrationStrategy, OwnershipMachine,
    OwnershipStep::{self, Discard, Lead, Resign, StateLost, Wait, Write},
    StandbyHealth,
};
use kailash_core::{
    Text,
    exec::{FencingToken, Timestamp},
};

/// A machine with its facts. The hosts `a`, `b` and `c` hold leases, and `a` owns epoch 1.
struct MachineFixture {
    machine: OwnershipMachine,
    assignment: Assignment,
    revision: u64,
    lease: Option<FencingToken>,
    leases: BTreeMap<Text, FencingToken>,
    has_copy: bool,
    is_draining: bool,
    health: BTreeMap<Text, StandbyHealth>,
}

impl MachineFixture {
    fn on(host: &str, standbys: &[(&str, CopyState)]) -> Self {
        let leases = BTreeMap::from([
            ("a".into(), FencingToken(1)),
            ("b".into(), FencingToken(2)),
            ("c".into(), FencingToken(3)),
        ]);
        let mut assignment =
            Assignment::new("a".into(), 1).next_epoch(&"a".into(), Some(FencingToken(1)), Failed);
        assignment.standbys = standbys.iter().map(|(host, state)| (Text::from(*host), *state)).collect();
        let machine = OwnershipMachine::new(host.into());
        let lease = leases.get(host).copied();
        let health = BTreeMap::new();
        Self { machine, assignment, revision: 1, lease, leases, has_copy: true, is_draining: false, health }
    }

    fn leading(standbys: &[(&str, CopyState)]) -> Self {
        let mut owner = Self::on("a", standbys);
        assert_eq!(owner.decide(), Lead(1));
        owner
    }

    fn decide(&mut self) -> OwnershipStep {
        let Self { lease, has_copy, is_draining, .. } = *self;
        let facts = LocalFacts { lease, leases: &self.leases, has_copy, is_draining, standbys: &self.health };
        self.machine.decide(&self.assignment, self.revision, &facts)
    }

    fn decide_with(&mut self, standby: &str, health: StandbyHealth) -> OwnershipStep {
        self.health.insert(standby.into(), health);
        self.decide()
    }

    /// Applies a step that must be a write.
    fn store(&mut self, step: OwnershipStep) {
        let Write(next) = step else { panic!("{step:?} is not a write") };
        self.assignment = next;
        self.revision += 1;
    }

    fn decide_and_store(&mut self) {
        let step = self.decide();
        self.store(step);
    }

    fn awaited(&self) -> Vec<&str> {
        self.machine.awaited().iter().map(|host| &**host).collect()
    }

    fn owner(&self) -> (&str, u64, Option<FencingToken>) {
        (&self.assignment.owner, self.assignment.epoch, self.assignment.lease)
    }
}

#[test]
fn first_owner_claims_an_epoch_before_it_leads() {
    let mut owner = MachineFixture::on("a", &[]);
    owner.assignment = Assignment::new("a".into(), 1);
    owner.decide_and_store();
    assert_eq!(owner.owner(), ("a", 1, Some(FencingToken(1))));
    assert_eq!([owner.decide(), owner.decide()], [Lead(1), Wait]);
}

#[test]
fn restarted_process_needs_a_new_epoch() {
    let mut owner = MachineFixture::on("a", &[("b", InSync)]);
    owner.lease = Some(FencingToken(9));
    owner.decide_and_store();
    assert_eq!(owner.owner(), ("a", 2, Some(FencingToken(9))));
    assert_eq!(owner.decide(), Lead(2));
    assert_eq!(owner.awaited(), ["b"]);
}

#[test]
fn epoch_is_not_led_again_after_a_resignation() {
    let mut owner = MachineFixture::leading(&[("b", InSync)]);
    owner.machine.resign();
    assert!(owner.awaited().is_empty());
    owner.decide_and_store();
    assert_eq!(owner.decide(), Lead(2));
}

#[test]
fn standby_is_awaited_before_it_is_in_sync() {
    let mut owner = MachineFixture::leading(&[("b", Joining)]);
    assert_eq!(owner.decide_with("b", StandbyHealth::Behind), Wait);
    assert!(owner.awaited().is_empty());
    assert_eq!(owner.decide_with("b", StandbyHealth::Current), Wait);
    assert_eq!(owner.awaited(), ["b"]);
    owner.decide_and_store();
    assert_eq!(owner.assignment.standbys["b"], InSync);
}

#[test]
fn failed_standby_is_awaited_until_the_store_has_dropped_it() {
    let mut owner = MachineFixture::leading(&[("b", InSync), ("c", InSync)]);
    let step = owner.decide_with("b", StandbyHealth::Failed);
    assert_eq!(owner.awaited(), ["b", "c"]);
    owner.store(step);
    assert_eq!(owner.assignment.standbys["b"], Failed);
    assert_eq!(owner.decide(), Wait);
    assert_eq!(owner.awaited(), ["c"]);
}

#[test]
fn uncertain_write_keeps_a_standby_awaited_until_another_write_settles_it() {
    let mut owner = MachineFixture::leading(&[("b", Joining)]);
    owner.decide_with("b", StandbyHealth::Close);
    assert!(matches!(owner.decide_with("b", StandbyHealth::Current), Write(_)));
    let settling = owner.decide_with("b", StandbyHealth::Behind);
    assert_eq!(settling, Write(owner.assignment.clone()));
    assert_eq!(owner.awaited(), ["b"]);
    owner.store(settling);
    assert_eq!(owner.decide(), Wait);
    assert!(owner.awaited().is_empty());
}

#[test]
fn standby_without_a_lease_is_dropped() {
    let mut owner = MachineFixture::leading(&[("b", InSync)]);
    owner.health.insert("b".into(), StandbyHealth::Current);
    owner.leases.remove("b");
    owner.decide_and_store();
    assert_eq!(owner.assignment.standbys["b"], Failed);
}

#[test]
fn target_is_awaited_only_if_its_strategy_is_synchronous() {
    for strategy in MigrationStrategy::ALL {
        let mut request = MigrationRequest::new("a".into(), "b".into(), Vec::new());
        request.strategy = strategy;
        let target = Migration::planned("m".into(), request, Timestamp::from_unix_millis(0)).move_target();
        let mut owner = MachineFixture::leading(&[]);
        owner.store(Write(owner.assignment.with_target(target)));
        assert_eq!(owner.decide_with("b", StandbyHealth::Close), Wait);
        let is_lazy = matches!(strategy, MigrationStrategy::Bulk | MigrationStrategy::Incremental);
        assert_eq!(owner.awaited().is_empty(), is_lazy, "{strategy:?}");
    }
}

#[test]
fn owner_without_a_lease_resigns_only_if_a_standby_can_replace_it() {
    let mut replaceable = MachineFixture::leading(&[("b", InSync)]);
    let mut alone = MachineFixture::leading(&[("b", Joining)]);
    replaceable.lease = None;
    alone.lease = None;
    assert_eq!([replaceable.decide(), replaceable.decide()], [Resign, Wait]);
    assert_eq!(alone.decide_with("b", StandbyHealth::Close), Wait);
    assert!(alone.awaited().is_empty());
}

#[test]
fn owner_without_a_lease_continues_while_its_standby_follows() {
    let mut owner = MachineFixture::leading(&[("b", InSync)]);
    owner.lease = None;
    assert_eq!(owner.decide_with("b", StandbyHealth::Current), Wait);
    assert_eq!(owner.awaited(), ["b"]);
    assert_eq!(owner.decide_with("b", StandbyHealth::Failed), Resign);
}

#[test]
fn replaced_owner_resigns_and_keeps_its_copy_while_it_is_a_standby() {
    let mut owner = MachineFixture::leading(&[("b", InSync)]);
    owner.store(Write(owner.assignment.next_epoch(&"b".into(), Some(FencingToken(2)), Failed)));
    assert_eq!([owner.decide(), owner.decide()], [Resign, Wait]);
    owner.assignment.standbys.clear();
    assert_eq!(owner.decide(), Discard);
}

#[test]
fn standby_in_sync_takes_over_when_the_lease_of_the_owner_is_gone() {
    let mut standby = MachineFixture::on("b", &[("b", InSync), ("c", InSync), ("d", InSync)]);
    assert_eq!(standby.decide(), Wait);
    standby.leases.remove("a");
    standby.decide_and_store();
    assert_eq!(standby.owner(), ("b", 2, Some(FencingToken(2))));
    let expected = [("a".into(), Failed), ("c".into(), InSync), ("d".into(), Failed)];
    assert_eq!(standby.assignment.standbys, BTreeMap::from(expected));
    assert_eq!(standby.decide(), Lead(2));
    assert_eq!(standby.awaited(), ["c"]);
}

#[test]
fn standby_does_not_take_over_without_every_precondition() {
    let obstacles: [fn(&mut MachineFixture); 5] = [
        |standby| standby.assignment.standbys.extend([("b".into(), Joining)]),
        |standby| standby.assignment.standbys.extend([("b".into(), Failed)]),
        |standby| standby.has_copy = false,
        |standby| standby.is_draining = true,
        |standby| standby.lease = None,
    ];
    for (index, obstruct) in obstacles.into_iter().enumerate() {
        let mut standby = MachineFixture::on("b", &[("b", InSync)]);
        standby.leases.remove("a");
        obstruct(&mut standby);
        assert_eq!(standby.decide(), Wait, "obstacle {index}");
    }
}

#[test]
fn owner_that_lost_its_copy_hands_the_part_to_a_live_standby() {
    let mut owner = MachineFixture::leading(&[("b", InSync), ("d", InSync)]);
    owner.has_copy = false;
    assert_eq!(owner.decide(), Resign);
    owner.decide_and_store();
    assert_eq!(owner.owner(), ("b", 2, Some(FencingToken(2))));
    assert_eq!(owner.assignment.standbys["a"], Joining);
}

#[test]
fn state_is_lost_without_a_copy_that_is_in_sync() {
    let mut owner = MachineFixture::on("a", &[("b", Joining), ("c", Failed)]);
    owner.has_copy = false;
    assert_eq!(owner.decide(), StateLost);
}
