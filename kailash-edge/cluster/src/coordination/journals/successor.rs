//! Names the only host that may resume a run next, while the run moves.
//!
//! Any host may take over a suspended run. The driver therefore grants a lease to the successor before it suspends the
//! run. A member that has applied the suspension has also applied that grant, and leaves the run alone.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text, exec::TAKEN_OVER};

use super::Journals;
use crate::coordination::{
    Consistency,
    host_lifecycle::{HOST_TIMEOUT, member_of},
    state::{Command, CommandResponse, DRIVER, LeaseRecord, TimerKey},
};

impl Journals {
    /// How often [`Journals::name_successor`] must be repeated. If its caller dies, the choice expires with its runs' lease.
    pub const SUCCESSOR_RENEWAL: Duration = Duration::from_secs(1);

    /// Reserves the next resumption of `run` for `host`, or renews that reservation.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`; failed or damaged storage.
    pub async fn name_successor(&self, run: RunId, host: &Text) -> Result<()> {
        let coordinator = &self.0.coordinator;
        let lease = successor_lease(run);
        let ttl = u64::try_from(HOST_TIMEOUT.as_millis()).unwrap_or(u64::MAX);
        match coordinator.holder(&lease, Consistency::Linearizable).await?.value {
            Some(held) if held.holder == *host => {
                let renew = Command::Renew { grants: vec![(held.lease, held.token)], ttl };
                if matches!(coordinator.propose(renew).await?.answer, CommandResponse::Renewed(held) if held == [true])
                {
                    return Ok(());
                }
            }
            Some(held) => {
                coordinator.propose(Command::Release { lease: held.lease, token: held.token }).await?;
            }
            None => {}
        }
        coordinator.propose(Command::Acquire { lease, holder: host.clone(), ttl }).await?;
        // From here on, this host does not resume the run either.
        self.catch_up().await
    }

    /// Lets any host resume `run` again.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`; failed or damaged storage.
    pub async fn clear_successor(&self, run: RunId) -> Result<()> {
        let coordinator = &self.0.coordinator;
        match coordinator.holder(&successor_lease(run), Consistency::Linearizable).await?.value {
            Some(held) => {
                coordinator.propose(Command::Release { lease: held.lease, token: held.token }).await.map(drop)
            }
            None => Ok(()),
        }
    }

    /// Returns whether this host is the successor for `run`, by this member's local state. Returns `false` if there is none.
    ///
    /// # Errors
    /// Kind `Conflict`, code [`TAKEN_OVER`], if another host is; failed or damaged storage.
    pub fn check_successor(&self, run: RunId) -> Result<bool> {
        let coordinator = &self.0.coordinator;
        let lease = successor_lease(run);
        let record =
            coordinator.0.machine.with_state(|machine, _| LeaseRecord::find(&machine.keys, &lease))?;
        match record.and_then(|record| record.holder) {
            Some(host) if host != coordinator.host() => {
                let message = format!("run {run} is moving to host `{host}`");
                Err(Error::new(ErrorKind::Conflict, TAKEN_OVER, message).with_retry(Retry::Now))
            }
            successor => Ok(successor.is_some()),
        }
    }

    /// Returns the host that drives `run` or drove it last, by this member's local state.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn last_driver(&self, run: RunId) -> Result<Option<Text>> {
        let member = self.head(run)?.and_then(|head| member_of(&TimerKey::Lease(head.driver.lease)));
        Ok(member.map(|member| self.0.coordinator.host_of(member)))
    }

    /// Returns the name of this host.
    #[must_use]
    pub fn host(&self) -> Text {
        self.0.coordinator.host()
    }
}

/// Clients cannot acquire a lease with the prefix of driver leases.
fn successor_lease(run: RunId) -> Text {
    format!("{DRIVER}next/{run}").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::tests::TestCluster;

    #[tokio::test]
    async fn only_the_named_successor_passes_the_check() {
        let cluster = TestCluster::with_voters(1).await;
        let journals = Journals::new(cluster.coordinator(0).clone(), 1 << 20);
        let run = RunId::from_u128(1);
        assert!(!journals.check_successor(run).unwrap());
        for _ in 0..2 {
            journals.name_successor(run, &"other".into()).await.unwrap();
            assert_eq!(journals.check_successor(run).unwrap_err().code(), TAKEN_OVER);
        }
        assert!(!journals.check_successor(RunId::from_u128(2)).unwrap());
        journals.name_successor(run, &journals.host()).await.unwrap();
        assert!(journals.check_successor(run).unwrap());
        journals.clear_successor(run).await.unwrap();
        journals.catch_up().await.unwrap();
        assert!(!journals.check_successor(run).unwrap());
    }
}
