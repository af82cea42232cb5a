//! The parameters of a world, all derived from its seed.

use kailash_cluster::coordination::Compaction;

use crate::{
    disk::SkippedSyncs,
    faults::{ALL, Fault},
    host::HostProfile,
    net::NetworkConditions,
    rng::SimRng,
};

/// A deliberate bug that the oracles must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// The disk acknowledges syncs of the log without performing them.
    LogIsNotSynced,
    /// The disk acknowledges syncs of votes without performing them.
    VoteIsNotSynced,
    /// Clients treat stale local reads as linearizable.
    ReadsAreStale,
    /// The resource under a lease accepts any token.
    TokensAreNotChecked,
    /// After a power loss, a host restarts with an empty disk and its old identity.
    DisksAreWiped,
}

/// Number of fault kinds in a short scenario.
const SHORT_FAULT_KINDS: usize = 5;

/// The parameters of a world.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) members: usize,
    pub(crate) clients: usize,
    /// Number of registers, lists and leases.
    pub(crate) registers: u64,
    pub(crate) lists: u64,
    pub(crate) leases: u64,
    /// Lease TTL in ms.
    pub(crate) ttl: u64,
    /// Maximum delay before a client's next request, in ms.
    pub(crate) max_think_time: u64,
    /// Duration of the fault phase, in ms.
    pub(crate) fault_phase: u64,
    /// Minimum and maximum time between faults, in ms.
    pub(crate) fault_interval: (u64, u64),
    /// Minimum and maximum duration of a fault, in ms.
    pub(crate) fault_duration: (u64, u64),
    pub(crate) network: NetworkConditions,
    /// Latency of log writes, in ms.
    pub(crate) disk_delay: u64,
    /// Maximum drift of monotonic clocks, in thousandths.
    pub(crate) drift: u64,
    pub(crate) faults: Vec<Fault>,
    pub(crate) profile: HostProfile,
    pub(crate) mutant: Option<Mutant>,
}

impl Scenario {
    /// Creates a long scenario with a subset of the fault kinds, because one fault can mask the effects of another.
    pub(crate) fn long(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x5EED);
        let later = [Fault::LeadershipTransfer, Fault::KillInWrite, Fault::StalledDisk];
        let mut faults: Vec<Fault> = ALL.into_iter().filter(|fault| !later.contains(fault)).collect();
        rng.shuffle(&mut faults);
        faults.truncate(usize::try_from(rng.between(3, 9)).unwrap_or(3));
        // Not drawn like the others, so that older seeds keep their faults.
        if seed.is_multiple_of(3) {
            faults.push(Fault::LeadershipTransfer);
        }
        if seed % 5 == 4 {
            faults.extend([Fault::KillInWrite, Fault::StalledDisk]);
        }
        Self::generate(&mut rng, faults, None)
    }

    /// Creates a short scenario. A few consecutive seeds cover every fault kind.
    pub(crate) fn short(seed: u64) -> Self {
        let mut rng = SimRng::new(seed ^ 0x5EED);
        let first = usize::try_from(seed).unwrap_or(0) * SHORT_FAULT_KINDS % ALL.len();
        let faults: Vec<Fault> = ALL.iter().cycle().skip(first).take(SHORT_FAULT_KINDS).copied().collect();
        let removes_members = faults.contains(&Fault::Leave);
        let scenario = Self::generate(&mut rng, faults, None);
        Self {
            members: if removes_members { 4 } else { 3 },
            fault_phase: 5_000,
            fault_interval: (30, 450),
            fault_duration: (50, 700),
            ..scenario
        }
    }

    /// Creates a short scenario with a deliberate bug and the faults that expose it.
    pub(crate) fn with_mutant(seed: u64, mutant: Mutant) -> Self {
        let mut rng = SimRng::new(seed ^ 0x5EED);
        let faults = match mutant {
            Mutant::LogIsNotSynced => vec![Fault::PowerLossOfAll],
            Mutant::VoteIsNotSynced | Mutant::DisksAreWiped => vec![Fault::PowerLoss, Fault::Isolation],
            Mutant::ReadsAreStale => vec![Fault::SlowNetwork, Fault::InboundBlocked, Fault::Isolation],
            Mutant::TokensAreNotChecked => vec![Fault::Pause],
        };
        let scenario = Self::generate(&mut rng, faults, Some(mutant));
        let scenario = Self {
            members: 3,
            fault_phase: 4_000,
            fault_interval: (50, 700),
            fault_duration: (300, 1_500),
            ttl: 300,
            max_think_time: 20,
            ..scenario
        };
        match mutant {
            // Many clients compete for one lease.
            Mutant::TokensAreNotChecked => Self { clients: 7, leases: 1, fault_phase: 12_000, ..scenario },
            _ => scenario,
        }
    }

    /// Draws the remaining parameters from `rng`.
    fn generate(rng: &mut SimRng, faults: Vec<Fault>, mutant: Option<Mutant>) -> Self {
        let skipped_syncs = match mutant {
            Some(Mutant::LogIsNotSynced) => SkippedSyncs::Suffix(".log"),
            Some(Mutant::VoteIsNotSynced) => SkippedSyncs::Prefix("vote."),
            _ => SkippedSyncs::Never,
        };
        let compaction = Compaction {
            changes: usize::try_from(rng.between(2, 64)).unwrap_or(2) << 10,
            log: rng.between(4, 64) << 10,
            keep: rng.below(60),
            segment: rng.between(1, 16) << 10,
        };
        Self {
            members: if rng.chance(70) { 3 } else { 5 },
            clients: usize::try_from(rng.between(3, 7)).unwrap_or(3),
            registers: rng.between(1, 4),
            lists: rng.between(1, 2),
            leases: rng.between(1, 3),
            ttl: rng.between(200, 2500),
            max_think_time: rng.between(1, 120),
            fault_phase: rng.between(8_000, 20_000),
            fault_interval: (rng.below(500), rng.between(1_000, 4_000)),
            fault_duration: (rng.between(20, 400), rng.between(500, 5_000)),
            network: NetworkConditions { delay: rng.between(0, 4), jitter: rng.below(8), loss: 0 },
            disk_delay: rng.below(4),
            drift: if rng.chance(30) { 50 } else { 0 },
            faults,
            profile: HostProfile { compaction, skipped_syncs },
            mutant,
        }
    }
}
