//! Everything that surrounds the hosts: time, the event queue, the network, the store and the oracle.

use std::{collections::BTreeMap, fmt::Display};

use kailash_cluster::orchestration::{ClusterView, ViewChange};
use kailash_core::exec::{FencingToken, Timestamp};

use crate::failover::{
    faults::{FaultEnd, HostFault},
    network::SimNetwork,
    oracle::FailoverOracle,
    rng::SimRng,
    scenario::{FailoverScenario, HostDefect},
    store::SimStore,
    trace::EventTrace,
    users::UserAction,
};

/// The time after which a writer gives up. Its write may still apply.
const WRITE_TIMEOUT: u64 = 400;

/// Event counts by name, which show that each fault really occurred.
pub(crate) type FailoverCoverage = BTreeMap<String, u64>;

pub(crate) enum WorldEvent {
    /// A process handles its messages and timers.
    Turn {
        host: usize,
        process: u64,
    },
    /// Elections, lease expiry and failure detection.
    Membership,
    Write {
        host: usize,
        change: Box<ViewChange>,
        sent_at: u64,
    },
    Renewal {
        host: usize,
        process: u64,
        held: Option<FencingToken>,
        sent_at: u64,
    },
    /// A fault hits a host that has a role in an active migration, or else any host.
    Fault(HostFault),
    FaultEnd(FaultEnd),
    User(UserAction),
    /// Checks whether the cluster has recovered.
    Inspection,
}

pub(crate) struct SimEnvironment {
    /// The time in milliseconds.
    pub(crate) now: u64,
    pub(crate) scenario: FailoverScenario,
    pub(crate) rng: SimRng,
    pub(crate) queue: BTreeMap<(u64, u64), WorldEvent>,
    pub(crate) network: SimNetwork,
    pub(crate) store: SimStore,
    /// Until this time, some writes apply long after their timeout.
    pub(crate) slow_writes_until: u64,
    pub(crate) oracle: FailoverOracle,
    pub(crate) trace: EventTrace,
    pub(crate) coverage: FailoverCoverage,
    last_id: u64,
}

impl SimEnvironment {
    pub(crate) fn new(scenario: FailoverScenario, rng: SimRng) -> Self {
        Self {
            now: 0,
            rng,
            queue: BTreeMap::new(),
            network: SimNetwork::new(scenario.hosts),
            store: SimStore::new(&scenario),
            slow_writes_until: 0,
            oracle: FailoverOracle::new(scenario.faults),
            trace: EventTrace::new(),
            coverage: FailoverCoverage::new(),
            last_id: 0,
            scenario,
        }
    }

    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Schedules `event` after `min..=max` milliseconds.
    pub(crate) fn schedule(&mut self, min: u64, max: u64, event: WorldEvent) {
        let key = (self.now + self.rng.between(min, max), self.next_id());
        self.queue.insert(key, event);
    }

    pub(crate) fn log(&mut self, message: impl Display) {
        self.trace.log(self.now, message);
    }

    pub(crate) fn count(&mut self, name: impl Into<String>) {
        *self.coverage.entry(name.into()).or_default() += 1;
    }

    pub(crate) fn has_defect(&self, defect: HostDefect) -> bool {
        self.scenario.defect == Some(defect)
    }

    pub(crate) fn wall_time(&self, host: usize) -> Timestamp {
        let skew = if self.scenario.clock_ahead == Some(host) { 3_600_000 } else { 0 };
        Timestamp::from_unix_millis(1_800_000_000_000 + skew + self.now.cast_signed())
    }

    pub(crate) fn has_quorum(&self, host: usize) -> bool {
        self.store.leader.is_some_and(|leader| self.network.connects(host, leader))
    }

    /// Sends a write that `host` has decided on `view`. The host learns the outcome only from later views.
    pub(crate) fn write(&mut self, host: usize, view: &ClusterView, change: ViewChange) {
        self.oracle.check_decision(view, &change);
        if !self.has_quorum(host) {
            return self.count("writes without a majority");
        }
        let is_late = self.now < self.slow_writes_until && self.rng.chance(50);
        let (min, max) = if is_late { (WRITE_TIMEOUT / 2, 4 * WRITE_TIMEOUT) } else { (1, 15) };
        self.schedule(min, max, WorldEvent::Write { host, change: Box::new(change), sent_at: self.now });
    }

    pub(crate) fn has_timed_out(&self, sent_at: u64) -> bool {
        self.now >= sent_at + WRITE_TIMEOUT
    }
}

/// Lets a process have one write to a record in flight, until it sees a later revision or the write times out.
#[derive(Default)]
pub(crate) struct WriteGate(Option<(u64, u64)>);

impl WriteGate {
    pub(crate) fn is_open(&self, revision: u64, env: &SimEnvironment) -> bool {
        self.0.is_none_or(|(replaced, sent_at)| replaced != revision || env.has_timed_out(sent_at))
    }

    /// Returns whether a write that replaces `revision` may start now, and records it.
    pub(crate) fn enter(&mut self, revision: u64, env: &SimEnvironment) -> bool {
        let is_open = self.is_open(revision, env);
        if is_open {
            self.0 = Some((revision, env.now));
        }
        is_open
    }
}
