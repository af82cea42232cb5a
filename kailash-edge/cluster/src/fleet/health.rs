//! The health of a host by its status and heartbeats, with flap detection and advice.

use std::{collections::VecDeque, fmt, time::Duration};

use serde::{Serialize, Serializer};

use super::FleetHostStatus;

/// The default age at which a heartbeat is too old.
pub const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(60);
/// The default number of checks in which flap detection counts changes.
pub const FLAPPING_WINDOW: usize = 10;

const FLAPPING_CHANGES: usize = 3;
const MAX_CHECKS: usize = 100;
const DECOMMISSION_AFTER: Duration = Duration::from_secs(3600);

/// Returns whether a host is healthy: it is online, and its last heartbeat is younger than `timeout`.
#[must_use]
pub fn is_healthy(status: FleetHostStatus, heartbeat_age: Duration, timeout: Duration) -> bool {
    status == FleetHostStatus::Online && heartbeat_age < timeout
}

/// The result of one check of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthCheck {
    /// The result of [`is_healthy`].
    pub healthy: bool,
    /// The status of the host.
    pub status: FleetHostStatus,
    /// The age of its last heartbeat.
    pub heartbeat_age: Duration,
    /// Whether that age has reached the timeout.
    pub is_stale: bool,
}

/// What an operator should do about a host. It is displayed and serialized as a short instruction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HealthAdvice {
    /// The host has not been checked.
    NoData,
    /// Nothing.
    Normal,
    /// Its last heartbeat is too old.
    InvestigateConnectivity,
    /// It sends heartbeats, but is not online.
    InvestigateStatus(FleetHostStatus),
    /// It alternates between healthy and unhealthy.
    Reboot,
    /// It has sent no heartbeat for more than an hour.
    Decommission,
    /// It is healthy, but overloaded.
    Rebalance,
}

impl fmt::Display for HealthAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoData => f.write_str("No data"),
            Self::Normal => f.write_str("Normal"),
            Self::InvestigateConnectivity => f.write_str("Investigate connectivity (stale heartbeat)"),
            Self::InvestigateStatus(status) => write!(f, "Investigate node (status {status})"),
            Self::Reboot => f.write_str("Reboot node (flapping detected)"),
            Self::Decommission => f.write_str("Decommission node (offline > 1h)"),
            Self::Rebalance => f.write_str("Rebalance or add hosts (overloaded)"),
        }
    }
}

impl Serialize for HealthAdvice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The last 100 checks of one host.
#[derive(Clone, Debug, Default)]
pub struct HealthHistory {
    checks: VecDeque<HealthCheck>,
}

impl HealthHistory {
    /// Checks a host and records the result.
    pub fn check(
        &mut self,
        status: FleetHostStatus,
        heartbeat_age: Duration,
        timeout: Duration,
    ) -> HealthCheck {
        let healthy = is_healthy(status, heartbeat_age, timeout);
        let check = HealthCheck { healthy, status, heartbeat_age, is_stale: heartbeat_age >= timeout };
        if self.checks.len() == MAX_CHECKS {
            self.checks.pop_front();
        }
        self.checks.push_back(check);
        check
    }

    /// Returns the last `limit` checks, oldest first.
    pub fn latest(&self, limit: usize) -> impl ExactSizeIterator<Item = &HealthCheck> {
        self.checks.range(self.checks.len().saturating_sub(limit)..)
    }

    /// Returns whether the health changed at least three times within the last `window` checks.
    #[must_use]
    pub fn is_flapping(&self, window: usize) -> bool {
        let pairs = self.latest(window).zip(self.latest(window).skip(1));
        pairs.filter(|(before, after)| before.healthy != after.healthy).count() >= FLAPPING_CHANGES
    }

    /// Returns the most urgent advice.
    #[must_use]
    pub fn advice(&self) -> HealthAdvice {
        match self.checks.back() {
            None => HealthAdvice::NoData,
            Some(last) if last.is_stale && last.heartbeat_age > DECOMMISSION_AFTER => {
                HealthAdvice::Decommission
            }
            Some(_) if self.is_flapping(FLAPPING_WINDOW) => HealthAdvice::Reboot,
            Some(last) if last.is_stale => HealthAdvice::InvestigateConnectivity,
            Some(last) if !last.healthy => HealthAdvice::InvestigateStatus(last.status),
            Some(_) => HealthAdvice::Normal,
        }
    }
}
