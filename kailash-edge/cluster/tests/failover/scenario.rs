//! The cluster, the load and the kinds of faults that a seed selects.

use kailash_core::Text;

use crate::failover::rng::SimRng;

/// The time in milliseconds at which all faults end and users stop.
pub(crate) const FAULTS_END: u64 = 7_000;
/// The items that wait at the source when the flow starts.
const BACKLOG: usize = 30;
const ITEM_INTERVAL: u64 = 100;

/// Which faults a world has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultPlan {
    /// Only migrations, commands and deployments.
    None,
    /// Overlapping faults of all kinds that end.
    Mixed,
    /// One host dies and never returns, so only a failover lets the flow finish.
    HostLoss,
    /// The log of an owner loses synced records. Hosts detect that only while their standbys answer.
    LostTail,
}

/// A deliberate defect in the model of a host, which the oracles must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostDefect {
    ReleasesWithoutStandbys,
    /// Awaits the standbys that its view has in sync, instead of those that the machine names.
    IgnoresWritesInFlight,
    CutsOverWithoutFlush,
    KeepsDivergentRecords,
    NeverTakesOver,
}

/// The fixed properties of a world.
#[derive(Clone, Debug)]
pub(crate) struct FailoverScenario {
    pub(crate) hosts: usize,
    /// The host that votes, but whose release cannot run placed flows.
    pub(crate) previous_release: Option<usize>,
    /// The host whose wall clock is an hour ahead.
    pub(crate) clock_ahead: Option<usize>,
    pub(crate) standbys: u8,
    /// The host that the rules prefer. The controller moves parts back to it.
    pub(crate) preferred: Option<usize>,
    pub(crate) faults: FaultPlan,
    pub(crate) defect: Option<HostDefect>,
}

impl FailoverScenario {
    pub(crate) fn new(rng: &mut SimRng, defect: Option<HostDefect>) -> Self {
        let hosts = rng.between(3, 5);
        let mut host_with_chance = |percent| rng.chance(percent).then(|| rng.below(hosts) as usize);
        let previous_release = host_with_chance(25);
        let clock_ahead = host_with_chance(50);
        let preferred = host_with_chance(30);
        let faults = match rng.below(100) {
            0..12 => FaultPlan::None,
            12..22 => FaultPlan::HostLoss,
            22..24 => FaultPlan::LostTail,
            _ => FaultPlan::Mixed,
        };
        let standbys = if rng.chance(30) { 2 } else { 1 };
        Self { hosts: hosts as usize, previous_release, clock_ahead, standbys, preferred, faults, defect }
    }
}

/// Returns the number of items that have reached the source by `now`.
pub(crate) fn items_at(now: u64) -> usize {
    BACKLOG + (now.min(FAULTS_END + 500) / ITEM_INTERVAL) as usize
}

pub(crate) fn host_id(host: usize) -> Text {
    ["h0", "h1", "h2", "h3", "h4"][host].into()
}

pub(crate) fn host_index(id: &str) -> usize {
    usize::from(id.as_bytes()[1] - b'0')
}
