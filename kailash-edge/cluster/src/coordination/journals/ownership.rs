//! Run ownership: driver leases and the takeover of runs.

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text, locks::MutexExt};

use super::{Journals, log::run_of, unexpected_response};
use crate::coordination::{
    Consistency, Coordinator, Role,
    host_lifecycle::{HOST_TIMEOUT, driver_lease, member_of},
    state::{
        Command, CommandResponse, DRIVER, Fence, Holder, JournalCommand, JournalHead, Space, TimerKey,
        is_held, name_of, run_of_key,
    },
    store::ChangedRuns,
};

/// The maximum number of attempts while the driver lease keeps changing.
const MAX_LEASE_ATTEMPTS: usize = 5;

/// The number of journals or blob holders that one scan reads.
const SCAN_PAGE_SIZE: usize = 1000;

/// The host that drives a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOwner {
    /// This host drives the run.
    Here,
    /// The host with this name drives the run.
    Elsewhere(Text),
    /// No host drives the run.
    Gone,
}

/// The status of a journal in this member's local state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalStatus {
    /// The number of records; 0 for a run that is about to start.
    pub records: u64,
    /// The host that drives the run.
    pub driver: RunOwner,
}

impl Journals {
    /// Returns the status of the journal of `run`, or `None` if it has no journal.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn status(&self, run: RunId) -> Result<Option<JournalStatus>> {
        let coordinator = &self.0.coordinator;
        let found = coordinator.0.machine.with_state(|machine, _| -> Result<_> {
            let Some(head) = JournalHead::find(&machine.keys, run)? else { return Ok(None) };
            Ok(Some((is_held(&machine.keys, &head.driver)?, head)))
        });
        Ok(found?.map(|(is_driven, head)| {
            let driver = match member_of(&TimerKey::Lease(head.driver.lease.clone())) {
                Some(_) if is_driven && self.current_fence().as_ref() == Some(&head.driver) => RunOwner::Here,
                Some(member) if is_driven => RunOwner::Elsewhere(coordinator.host_of(member)),
                _ => RunOwner::Gone,
            };
            JournalStatus { records: head.records, driver }
        }))
    }

    /// Takes over a run that has `expected` records. The previous driver must have lost its lease, unless the run is
    /// suspended.
    ///
    /// # Errors
    /// Kind `Conflict`: code [`kailash_core::exec::TAKEN_OVER`] if another host drives the run, or `run_log.position`
    /// if the run has advanced. Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn drive(&self, run: RunId, expected: u64, is_suspended: bool) -> Result<()> {
        for _ in 0..MAX_LEASE_ATTEMPTS {
            let fence = self.fence().await?;
            match self
                .propose(JournalCommand::Drive { run, expected, aside: is_suspended, fence: fence.clone() })
                .await
            {
                Err(error) if error.code() == "lease.lost" => self.mark_lost(&fence),
                result => return result.map(drop),
            }
        }
        Err(unstable_lease_error())
    }

    /// Gives up a run that cannot continue on this host, so that another host can take it over.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn leave(&self, run: RunId) -> Result<()> {
        match self.current_fence() {
            Some(fence) => self.propose(JournalCommand::Leave { run, fence }).await.map(drop),
            None => Ok(()),
        }
    }

    /// Reserves the idempotency key `key` for `run`, which is about to start. Returns the run that owns the key and the
    /// payload of its request.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn reserve(&self, run: RunId, key: &str, payload: &str) -> Result<(RunId, Text)> {
        for _ in 0..MAX_LEASE_ATTEMPTS {
            let fence = self.fence().await?;
            let key = key.into();
            let payload = payload.into();
            match self.propose(JournalCommand::Reserve { run, key, payload, fence: fence.clone() }).await {
                Err(error) if error.code() == "lease.lost" => self.mark_lost(&fence),
                result => match result?.answer {
                    CommandResponse::Submitted { run, payload } => return Ok((run, payload)),
                    _ => return Err(unexpected_response()),
                },
            }
        }
        Err(unstable_lease_error())
    }

    /// Returns the run for which any host has reserved the idempotency key `key`.
    ///
    /// # Errors
    /// Failed or damaged storage; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn run_of_key(&self, key: &str) -> Result<Option<RunId>> {
        self.catch_up().await?;
        self.0.coordinator.0.machine.with_state(|machine, _| run_of_key(&machine.keys, key))
    }

    /// Deletes a run that has no record and will never start, together with its idempotency key.
    ///
    /// # Errors
    /// Failed or damaged storage; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn abandon(&self, run: RunId) -> Result<()> {
        self.wait_for_own_writes().await?;
        if self.head(run)?.is_none_or(|head| head.records > 0) {
            return Ok(());
        }
        self.propose(JournalCommand::Forget { runs: vec![(run, 0)] }).await.map(drop)
    }

    /// Waits until journals or their drivers change, and returns the changes since the last call. The first call
    /// reports all runs. Supports only one caller.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.stopped`.
    pub async fn changed(&self) -> Result<ChangedRuns> {
        let machine = &self.0.coordinator.0.machine;
        let mut progress = machine.progress();
        loop {
            let changed = machine.take_changed_runs();
            if !changed.is_empty() {
                return Ok(changed);
            }
            progress.changed().await.map_err(|_| super::stopped_error(&"its state machine has shut down"))?;
        }
    }

    /// Marks `run` as changed, so that [`Journals::changed`] reports it.
    pub fn touch(&self, run: RunId) {
        self.0.coordinator.0.machine.mark_changed(run);
    }

    /// Returns a jitter of up to 255 ms that differs between hosts and between runs.
    #[must_use]
    pub fn jitter_millis(&self, run: RunId) -> i64 {
        let [own, ..] = self.0.coordinator.member().to_le_bytes();
        i64::from(own ^ run.as_bytes()[15])
    }

    /// Returns whether a quorum is available. Writes need one.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        self.0.coordinator.status().quorum
    }

    /// Returns whether this host is the leader, which is responsible for cleanup.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.0.coordinator.status().role == Role::Leader
    }

    /// Deletes the reservations and blobs of runs whose driver lost its lease before it wrote the first record.
    ///
    /// # Errors
    /// Failed or damaged storage; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn remove_orphans(&self) -> Result<()> {
        let machine = &self.0.coordinator.0.machine;
        let prefix = Space::Journal.key("");
        let mut after = Space::Journal.key("");
        loop {
            let page = machine.scan(&prefix, &after, SCAN_PAGE_SIZE)?;
            let Some((last, _)) = page.last() else { break };
            after = last.clone();
            for (key, head) in &page {
                let head = JournalHead::decode(head)?;
                if let Some(run) = run_of(key)
                    && head.records == 0
                    && self.has_ended(&head.driver)?
                {
                    self.propose(JournalCommand::Forget { runs: vec![(run, 0)] }).await?;
                }
            }
        }
        let prefix = Space::Holder.key("");
        let mut after = Space::Holder.key("");
        loop {
            let page = machine.scan(&prefix, &after, SCAN_PAGE_SIZE)?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = last.clone();
            for (key, held) in &page {
                let holder = name_of(key);
                let held = Holder::decode(held)?;
                let has_journal =
                    holder.parse::<RunId>().is_ok_and(|run| matches!(self.head(run), Ok(Some(_)) | Err(_)));
                if !has_journal && self.has_ended(&held.driver)? {
                    self.propose(JournalCommand::Release { holder: holder.into() }).await?;
                }
            }
        }
    }

    /// Ensures that this host holds a driver lease. If it needs a new one, the runs under its previous lease have no
    /// owner.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`; failed or damaged storage.
    pub async fn ensure_lease(&self) -> Result<()> {
        if let Some(held) = self.current_fence()
            && self.has_ended(&held)?
        {
            self.mark_lost(&held);
        }
        self.fence().await.map(drop)
    }

    /// Stops using the current driver lease. Commands still in flight under it are rejected once a new lease is
    /// granted.
    pub fn discard_lease(&self) {
        *self.0.fence.locked() = None;
    }

    /// Releases the driver lease, so that other hosts can take over the runs without waiting for it to expire.
    pub async fn release_lease(&self) {
        let Some(Fence { lease, token }) = self.current_fence() else { return };
        self.discard_lease();
        if let Err(error) = self.0.coordinator.propose(Command::Release { lease, token }).await {
            tracing::debug!(target: "kailash_edge::coordinate::journals::driving", %error, "cannot release the lease of this host's runs; it expires");
        }
    }

    /// Releases a driver lease from before a restart, for a host that no longer stores its journals in the cluster.
    /// Retries until it succeeds.
    pub async fn release_stale_lease(coordinator: &Coordinator) {
        let lease = driver_lease(coordinator.member());
        loop {
            let released = match coordinator.holder(&lease, Consistency::Linearizable).await {
                Ok(held) => match held.value {
                    Some(held) => coordinator
                        .propose(Command::Release { lease: held.lease, token: held.token })
                        .await
                        .map(drop),
                    None => Ok(()),
                },
                Err(error) => Err(error),
            };
            match released {
                Ok(()) => return,
                Err(error) => {
                    tracing::debug!(target: "kailash_edge::coordinate::journals::driving", %error, "cannot check or release an earlier lease of this host's runs; retrying");
                }
            }
            tokio::time::sleep(HOST_TIMEOUT).await;
        }
    }

    /// Waits until this member is the leader and a driver lease is held. For hosts that do not store their own journals
    /// in the cluster.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub async fn wait_until_leading_drivers(coordinator: &Coordinator) -> Result<()> {
        loop {
            let drivers = coordinator.local_leases(DRIVER, "", 1)?;
            if coordinator.status().role == Role::Leader && !drivers.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(HOST_TIMEOUT).await;
        }
    }

    /// Returns whether a lease is known to have ended. A lagging member may not have applied a recent grant yet.
    fn has_ended(&self, fence: &Fence) -> Result<bool> {
        self.0.coordinator.0.machine.with_state(|machine, last| {
            let grant_is_applied = last.is_some_and(|last| last.index >= fence.token.0);
            Ok(grant_is_applied && !is_held(&machine.keys, fence)?)
        })
    }

    /// Returns this host's cached driver lease, if any.
    pub(super) fn current_fence(&self) -> Option<Fence> {
        self.0.fence.locked().clone()
    }

    /// Returns this host's driver lease, and acquires one if there is none.
    pub(super) async fn fence(&self) -> Result<Fence> {
        if let Some(held) = self.current_fence() {
            return Ok(held);
        }
        let _guard = self.0.acquire_lock.lock().await;
        if let Some(held) = self.current_fence() {
            return Ok(held);
        }
        let acquired = self.acquire_lease().await?;
        *self.0.fence.locked() = Some(acquired.clone());
        Ok(acquired)
    }

    /// Clears the cached driver lease if it is `lost`.
    pub(super) fn mark_lost(&self, lost: &Fence) {
        let mut held = self.0.fence.locked();
        if held.as_ref() == Some(lost) {
            tracing::warn!(target: "kailash_edge::coordinate::journals::driving", "the cluster has declared this host dead: its runs resume on other hosts");
            *held = None;
        }
    }

    /// Acquires this member's driver lease with a new token. Runs that it drove before a restart then have no owner.
    async fn acquire_lease(&self) -> Result<Fence> {
        let coordinator = &self.0.coordinator;
        let lease = driver_lease(coordinator.member());
        let host = coordinator.host();
        let ttl = u64::try_from(HOST_TIMEOUT.as_millis()).unwrap_or(u64::MAX);
        for _ in 0..MAX_LEASE_ATTEMPTS {
            let acquire = Command::Acquire { lease: lease.clone(), holder: host.clone(), ttl };
            let result = match coordinator.propose(acquire).await {
                Err(error) if error.code() == "lease.held" => {
                    let held = coordinator.holder(&lease, Consistency::Linearizable).await?.value;
                    let Some(held) = held else { continue };
                    let lease = lease.clone();
                    let to = host.clone();
                    coordinator.propose(Command::HandOver { lease, token: held.token, to }).await
                }
                result => result,
            };
            match result {
                Ok(applied) => match applied.answer {
                    CommandResponse::Held(granted) => {
                        return Ok(Fence { lease: granted.lease, token: granted.token });
                    }
                    _ => return Err(unexpected_response()),
                },
                Err(error) if error.code() == "lease.lost" => {}
                Err(error) => return Err(error),
            }
        }
        Err(unstable_lease_error())
    }
}

fn unstable_lease_error() -> Error {
    let message = "the cluster keeps declaring this host dead";
    Error::new(ErrorKind::Unavailable, "run.unsteady", message).with_retry(Retry::After(HOST_TIMEOUT))
}
