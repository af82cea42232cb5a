//! The rounds that a seed selects.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

use super::{migrations::PlannedMove, scenario::FlowParts};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    KillInPlanning,
    KillInPhase(&'static str),
    KillInRollback,
    PartitionInCutover,
    FullDisk,
    TwoMigrations,
    ClockAhead,
    KillOwner,
    KillStandby,
    PauseOwner,
}

/// The host of a migration that a fault hits.
#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    Source,
    Target,
}

/// How long the host of a migration stays dead.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Outage {
    /// It restarts at once, while its previous process may still hold the lease.
    Brief,
    UntilFailover,
    UntilMigrationEnds,
}

/// A fault with its seeded choices.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) fault: Fault,
    pub(super) part: &'static str,
    pub(super) side: Side,
    pub(super) outage: Outage,
    /// Whether the part moves to its standby instead of the host without a copy.
    pub(super) targets_standby: bool,
    /// How far into its phase the fault happens, from 0 to 1.
    pub(super) moment: f64,
}

impl Round {
    /// Returns the source and the target of the migration.
    pub(super) fn route(&self, parts: &FlowParts) -> (usize, usize) {
        let part = &parts[self.part];
        (part.owner(), if self.targets_standby { part.standby() } else { part.spare_host() })
    }

    pub(super) fn victim(&self, plan: &PlannedMove) -> usize {
        match self.side {
            Side::Source => plan.source,
            Side::Target => plan.target,
        }
    }
}

/// Returns an endless sequence of rounds.
pub(super) fn schedule(seed: u64) -> impl Iterator<Item = Round> {
    let mut rng = StdRng::seed_from_u64(seed);
    (0..).flat_map(move |number| pass(number, seed, &mut rng))
}

/// Returns the rounds of one pass over all faults. The first pass has twelve; later ones add kills outside the forward
/// phases. Each pass kills the other side than the previous one.
fn pass(number: usize, seed: u64, rng: &mut StdRng) -> Vec<Round> {
    let mut faults =
        ["pre_sync", "sync", "cutover", "validation", "cleanup"].map(Fault::KillInPhase).to_vec();
    faults.extend([Fault::PartitionInCutover, Fault::FullDisk, Fault::TwoMigrations, Fault::ClockAhead]);
    faults.extend([Fault::KillOwner, Fault::KillStandby, Fault::PauseOwner]);
    if number > 0 {
        faults.extend([Fault::KillInPlanning, Fault::KillInRollback]);
    }
    let round = |(index, fault): (usize, Fault)| Round {
        fault,
        part: match fault {
            // Its ledger is large enough for a transfer to take time and space.
            Fault::KillInPhase("pre_sync") | Fault::FullDisk => "count",
            // Its former owner has items that it could still send.
            Fault::PauseOwner if number.is_multiple_of(2) => "effect",
            _ => ["count", "count", "effect", "clock"][rng.random_range(0..4)],
        },
        side: [Side::Source, Side::Target][(index + number + (seed % 2) as usize) % 2],
        outage: [Outage::Brief, Outage::UntilFailover, Outage::UntilMigrationEnds][rng.random_range(0..3)],
        targets_standby: !matches!(fault, Fault::KillInPhase("pre_sync") | Fault::FullDisk)
            && rng.random_bool(0.3),
        moment: rng.random_range(0.0..1.0),
    };
    let mut rounds: Vec<_> = faults.into_iter().enumerate().map(round).collect();
    rounds.shuffle(rng);
    rounds
}
