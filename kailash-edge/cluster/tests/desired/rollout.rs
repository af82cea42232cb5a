//! The rollout machine: examples, and its invariants under arbitrary schedules.

use std::{collections::BTreeMap, num::NonZeroUsize};

use kailash_cluster::desired::{
    MemberHealth::{Failed, Healthy, Idle, Unready},
    Rollout, RolloutMember,
    RolloutStep::{Done, Halted, Paused, Update, Wait},
    RolloutStrategy,
};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};

type Members = BTreeMap<usize, RolloutMember<u32>>;

fn serving(version: u32) -> RolloutMember<u32> {
    RolloutMember::new(version, Some(version), Healthy)
}

fn members(all: impl IntoIterator<Item = RolloutMember<u32>>) -> Members {
    all.into_iter().enumerate().collect()
}

fn rollout(max_unavailable: usize) -> Rollout<u32> {
    let mut rollout = Rollout::new(2, Some(1));
    rollout.strategy =
        RolloutStrategy::Rolling { max_unavailable: NonZeroUsize::new(max_unavailable).unwrap() };
    rollout
}

#[test]
fn members_are_updated_within_the_budget() {
    let starting = RolloutMember::new(2, Some(1), Healthy);
    assert_eq!(rollout(2).step(&members([1, 1, 1].map(serving))), Update(vec![0, 1]));
    assert_eq!(rollout(2).step(&members([starting.clone(), serving(1), serving(1)])), Update(vec![1]));
    assert_eq!(rollout(1).step(&members([serving(2), starting, serving(1)])), Wait(vec![1]));
    assert_eq!(rollout(1).step(&members([2, 2].map(serving))), Done);
    assert_eq!(rollout(1).step(&members([])), Done);
}

#[test]
fn member_that_does_not_serve_is_updated_first() {
    let down = RolloutMember::new(1, None, Failed);
    let idle = RolloutMember::new(1, None, Idle);
    assert_eq!(rollout(1).step(&members([serving(1), down.clone(), down])), Update(vec![1, 2]));
    assert_eq!(rollout(1).step(&members([serving(1), serving(1), idle])), Update(vec![0, 2]));
    assert_eq!(rollout(1).step(&members([serving(2), RolloutMember::new(2, None, Idle)])), Done);
}

#[test]
fn rollout_halts_at_a_failure_or_the_deadline() {
    let step = |first| rollout(3).step(&members([first, serving(1)]));
    assert_eq!(step(RolloutMember::new(2, Some(2), Failed)), Halted(vec![0]));
    assert_eq!(step(RolloutMember::new(2, Some(1), Failed)), Update(vec![1]), "the old version has failed");
    let mut slow = RolloutMember::new(2, None, Unready);
    assert_eq!(step(slow.clone()), Update(vec![1]));
    slow.waited = rollout(3).deadline;
    assert_eq!(step(slow), Halted(vec![0]));
}

#[test]
fn paused_rollout_updates_nothing_until_it_is_resumed() {
    let mut rollout = rollout(1);
    let members = members([1, 1].map(serving));
    rollout.pause();
    assert_eq!(rollout.step(&members), Paused);
    rollout.resume();
    assert_eq!(rollout.step(&members), Update(vec![0]));
}

#[test]
fn undo_repairs_a_failed_member_although_another_is_down() {
    let members = members([RolloutMember::new(2, None, Failed), RolloutMember::new(1, None, Failed)]);
    let undo = rollout(1).undo().unwrap();
    assert_eq!((undo.version, undo.step(&members)), (1, Update(vec![0])));
    assert_eq!(undo.undo(), None);
}

#[test]
fn undo_skips_a_version_that_was_never_done() {
    let halted = members([RolloutMember::new(2, None, Failed), serving(1)]);
    let newer = rollout(1).replace(3, &halted);
    assert_eq!((newer.step(&halted), newer.previous), (Update(vec![0]), Some(1)));
    assert_eq!(rollout(1).replace(3, &members([serving(2)])).previous, Some(2));
    assert_eq!(rollout(1).replace(2, &members([serving(2)])), rollout(1));
}

/// Runs `rollout`, where each entry of `schedule` lets one member act. Returns the most members that were unavailable.
fn drive(rollout: &Rollout<u32>, members: &mut Members, schedule: &[usize], bad_version: u32) -> usize {
    let count = members.len();
    let mut worst = 0;
    // The rounds at the end are fair to every member.
    for turn in schedule.iter().copied().chain(0..count * (count + 1)) {
        if let Update(next) = rollout.step(members) {
            next.iter().for_each(|key| members.get_mut(key).unwrap().desired = rollout.version);
        }
        worst = worst.max(members.values().filter(|member| member.is_unavailable()).count());
        let member = members.get_mut(&(turn % count)).unwrap();
        member.observed = Some(member.desired);
        member.health = if member.desired == bad_version { Failed } else { Healthy };
    }
    worst
}

fn any_member() -> impl Strategy<Value = RolloutMember<u32>> {
    (1..4u32, proptest::option::of(1..4u32), select(vec![Healthy, Healthy, Unready, Failed, Idle]))
        .prop_map(|(desired, observed, health)| RolloutMember::new(desired, observed, health))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(7), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn good_version_reaches_all_members_within_the_budget(count in 1..12usize, max in 1..5usize, schedule in vec(0..12usize, 0..60)) {
        let mut members = members(vec![serving(1); count]);
        prop_assert_eq!(drive(&rollout(max), &mut members, &schedule, 0), max.min(count));
        prop_assert!(members.values().all(|member| *member == serving(2)));
        prop_assert_eq!(rollout(max).step(&members), Done);
    }

    #[test]
    fn bad_version_reaches_only_the_budget_and_is_undone(count in 1..12usize, max in 1..5usize, schedule in vec(0..12usize, 0..60)) {
        let mut members = members(vec![serving(1); count]);
        drive(&rollout(max), &mut members, &schedule, 2);
        prop_assert_eq!(rollout(max).step(&members), Halted((0..max.min(count)).collect()));
        prop_assert!(drive(&rollout(max).undo().unwrap(), &mut members, &schedule, 2) <= max);
        prop_assert!(members.values().all(|member| *member == serving(1)));
    }

    #[test]
    fn no_step_exceeds_the_budget_from_any_state(all in vec(any_member(), 0..8), max in 1..4usize, is_undo: bool) {
        let rollout = if is_undo { rollout(max).undo().unwrap() } else { rollout(max) };
        let mut members = members(all);
        let unavailable = |members: &Members| members.values().filter(|member| member.is_unavailable()).count();
        let before = unavailable(&members);
        if let Update(next) = rollout.step(&members) {
            prop_assert!(!next.is_empty());
            for key in next {
                let member = members.get_mut(&key).unwrap();
                prop_assert_ne!(member.desired, rollout.version);
                member.desired = rollout.version;
            }
        }
        prop_assert!(unavailable(&members) <= before.max(max));
    }
}
