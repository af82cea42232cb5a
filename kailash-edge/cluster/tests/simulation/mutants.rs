//! Mutation tests: the oracles must detect each deliberate bug within a few worlds.

use crate::{
    scenario::{Mutant, Scenario},
    world,
};

/// Number of worlds within which a bug must be detected.
const MAX_WORLDS: u64 = 8;

/// Runs worlds with `mutant` and returns the first violation.
fn detect(mutant: Mutant) -> String {
    let detected = (1..=MAX_WORLDS).find_map(|seed| {
        world::run(seed, Scenario::with_mutant(seed, mutant)).violation.map(|violation| (seed, violation))
    });
    let (seed, violation) = detected.expect("an oracle detects the bug");
    println!("{mutant:?} is detected in world {seed}: {violation}");
    violation
}

#[test]
fn unsynced_log_is_detected() {
    detect(Mutant::LogIsNotSynced);
}

#[test]
fn unsynced_votes_are_detected() {
    detect(Mutant::VoteIsNotSynced);
}

#[test]
fn wiped_disks_are_detected() {
    detect(Mutant::DisksAreWiped);
}

#[test]
fn stale_reads_are_detected() {
    assert!(detect(Mutant::ReadsAreStale).contains("not linearizable"));
}

#[test]
fn unchecked_fencing_tokens_are_detected() {
    assert!(detect(Mutant::TokensAreNotChecked).contains("was accepted after"));
}
