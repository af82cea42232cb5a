//! Who drives a run, and taking runs over.

use std::sync::PoisonError;

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text};

use super::{Journals, log::run_of, other};
use crate::coordinate::{
    Consistency, Coordinator, Role,
    presence::{SILENCE, driver, member},
    state::{
        Answer, Command, DRIVER, Fence, Holder, JournalHead, Journaling, Space, Timed, is_held, name_of,
    },
    store::Touched,
};

/// How often the lease may move while it is taken.
const TRIES: usize = 5;

/// How many journals or holders are looked at, at a time.
const PAGE: usize = 1000;

/// Who drives a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Driver {
    /// This host.
    Here,
    /// The host called so.
    Elsewhere(Text),
    /// Nobody any more.
    Gone,
}

/// How a journal stands, as this member knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// How many records it has; none of a run that is about to begin.
    pub records: u64,
    /// Who drives the run.
    pub driver: Driver,
}

impl Journals {
    /// How the journal of `run` stands; none if there is none.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub fn standing(&self, run: RunId) -> Result<Option<Standing>> {
        let coordinator = &self.0.coordinator;
        let found = coordinator.0.machine.look(|machine, _| -> Result<_> {
            let Some(head) = JournalHead::find(&machine.keys, run)? else { return Ok(None) };
            Ok(Some((is_held(&machine.keys, &head.driver)?, head)))
        });
        Ok(found?.map(|(is_driven, head)| {
            let driver = match member(&Timed::Lease(head.driver.lease.clone())) {
                Some(_) if is_driven && self.held().as_ref() == Some(&head.driver) => Driver::Here,
                Some(member) if is_driven => Driver::Elsewhere(coordinator.host_of(member)),
                _ => Driver::Gone,
            };
            Standing { records: head.records, driver }
        }))
    }

    /// Drives a run from now on that has `expected` records, if whoever drove it is gone or the run lies `aside`.
    ///
    /// # Errors
    /// Kind `Conflict`, code [`kailash_core::exec::TAKEN_OVER`], if another host drives it, or `run_log.position`, if it has
    /// gone on; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn drive(&self, run: RunId, expected: u64, aside: bool) -> Result<()> {
        for _ in 0..TRIES {
            let fence = self.fence().await?;
            match self.propose(Journaling::Drive { run, expected, aside, fence: fence.clone() }).await {
                Err(error) if error.code() == "lease.lost" => self.lost(&fence),
                driven => return driven.map(drop),
            }
        }
        Err(unsteady())
    }

    /// Drives a run no longer that cannot go on here. Another host may try.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn leave(&self, run: RunId) -> Result<()> {
        match self.held() {
            Some(fence) => self.propose(Journaling::Leave { run, fence }).await.map(drop),
            None => Ok(()),
        }
    }

    /// Takes the key of a request for `run`, which is about to begin: the run that has it, and what was asked for then.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn reserve(&self, run: RunId, key: &str, payload: &str) -> Result<(RunId, Text)> {
        for _ in 0..TRIES {
            let fence = self.fence().await?;
            let (key, payload) = (key.into(), payload.into());
            match self.propose(Journaling::Reserve { run, key, payload, fence: fence.clone() }).await {
                Err(error) if error.code() == "lease.lost" => self.lost(&fence),
                told => match told?.answer {
                    Answer::Submitted { run, payload } => return Ok((run, payload)),
                    _ => return Err(other()),
                },
            }
        }
        Err(unsteady())
    }

    /// Gives up a run that has no record and will have none, with the key of its request.
    ///
    /// # Errors
    /// Failing or damaged storage; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn abandon(&self, run: RunId) -> Result<()> {
        self.here().await?;
        if self.head(run)?.is_none_or(|head| head.records > 0) {
            return Ok(());
        }
        self.propose(Journaling::Forget { runs: vec![(run, 0)] }).await.map(drop)
    }

    /// Waits until journals or their drivers changed, and tells which since this was asked last: all at first. There is one
    /// who asks.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.stopped`.
    pub async fn changed(&self) -> Result<Touched> {
        let machine = &self.0.coordinator.0.machine;
        let mut progress = machine.progress();
        loop {
            let touched = machine.take_touched();
            if !touched.is_empty() {
                return Ok(touched);
            }
            progress.changed().await.map_err(|_| super::stopped(&"its state is gone"))?;
        }
    }

    /// Lets a run be among those that changed, because somebody wants it to be looked at.
    pub fn touch(&self, run: RunId) {
        self.0.coordinator.0.machine.touch(run);
    }

    /// Milliseconds up to a quarter of a second that differ from host to host and from run to run.
    #[must_use]
    pub fn spread(&self, run: RunId) -> i64 {
        let [own, ..] = self.0.coordinator.member().to_le_bytes();
        i64::from(own ^ run.as_bytes()[15])
    }

    /// Whether a majority is known to be there: without one nothing can be written.
    #[must_use]
    pub fn has_quorum(&self) -> bool {
        self.0.coordinator.status().quorum
    }

    /// Whether this host is the one that tidies up.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.0.coordinator.status().role == Role::Leader
    }

    /// Forgets what drivers left behind that ended before the first record of a run was there.
    ///
    /// # Errors
    /// Failing or damaged storage; kind `Unavailable`, code `coordinate.no_quorum`.
    pub async fn tidy(&self) -> Result<()> {
        let machine = &self.0.coordinator.0.machine;
        let (prefix, mut after) = (Space::Journal.key(""), Space::Journal.key(""));
        loop {
            let page = machine.scan(&prefix, &after, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            after = last.clone();
            for (key, head) in &page {
                let head = JournalHead::decode(head)?;
                if let Some(run) = run_of(key)
                    && head.records == 0
                    && self.is_over(&head.driver)?
                {
                    self.propose(Journaling::Forget { runs: vec![(run, 0)] }).await?;
                }
            }
        }
        let (prefix, mut after) = (Space::Holder.key(""), Space::Holder.key(""));
        loop {
            let page = machine.scan(&prefix, &after, PAGE)?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = last.clone();
            for (key, held) in &page {
                let (holder, held) = (name_of(key), Holder::decode(held)?);
                let is_known =
                    holder.parse::<RunId>().is_ok_and(|run| matches!(self.head(run), Ok(Some(_)) | Err(_)));
                if !is_known && self.is_over(&held.driver)? {
                    self.propose(Journaling::Release { holder: holder.into() }).await?;
                }
            }
        }
    }

    /// Makes sure that this host may drive runs. Those that it drove under another lease are nobody's then.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.no_quorum`; failing or damaged storage.
    pub async fn stand(&self) -> Result<()> {
        if let Some(held) = self.held()
            && self.is_over(&held)?
        {
            self.lost(&held);
        }
        self.fence().await.map(drop)
    }

    /// Drives nothing more under the lease that this host has: what was sent under it and has not arrived counts for nothing as
    /// soon as there is another one.
    pub fn let_go(&self) {
        *self.0.fence.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Drives runs no longer, so that others need not wait until this host is taken for gone.
    pub async fn stand_down(&self) {
        let Some(Fence { lease, token }) = self.held() else { return };
        self.let_go();
        if let Err(error) = self.0.coordinator.propose(Command::Release { lease, token }).await {
            tracing::debug!(target: "kailash_edge::coordinate::journals::driving", %error, "cannot release the lease of this host's runs; it expires");
        }
    }

    /// Gives back the lease under which an earlier life of a host drove runs that keeps its journals elsewhere now. Tries until
    /// that is done.
    pub async fn retire(coordinator: &Coordinator) {
        let lease = driver(coordinator.member());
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
            tokio::time::sleep(SILENCE).await;
        }
    }

    /// Waits until a host that keeps its journals elsewhere leads one that keeps them in the group.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub async fn lead_of_others(coordinator: &Coordinator) -> Result<()> {
        loop {
            let drivers = coordinator.leases(DRIVER, "", 1, Consistency::StaleOk).await?.value;
            if coordinator.status().role == Role::Leader && !drivers.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(SILENCE).await;
        }
    }

    /// Whether a lease is known to be held no more. Of one that was granted just now a member that lags knows nothing yet.
    fn is_over(&self, fence: &Fence) -> Result<bool> {
        self.0.coordinator.0.machine.look(|machine, last| {
            let is_known = last.is_some_and(|last| last.index >= fence.token.0);
            Ok(is_known && !is_held(&machine.keys, fence)?)
        })
    }

    /// The lease under which this host drives runs, if it has one as far as it knows.
    pub(super) fn held(&self) -> Option<Fence> {
        self.0.fence.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The lease under which this host drives runs, taken if it has none.
    pub(super) async fn fence(&self) -> Result<Fence> {
        if let Some(held) = self.held() {
            return Ok(held);
        }
        let _taking = self.0.taking.lock().await;
        if let Some(held) = self.held() {
            return Ok(held);
        }
        let taken = self.take().await?;
        *self.0.fence.lock().unwrap_or_else(PoisonError::into_inner) = Some(taken.clone());
        Ok(taken)
    }

    /// Notes that a lease is not this host's any more.
    pub(super) fn lost(&self, lost: &Fence) {
        let mut held = self.0.fence.lock().unwrap_or_else(PoisonError::into_inner);
        if held.as_ref() == Some(lost) {
            tracing::warn!(target: "kailash_edge::coordinate::journals::driving", "the cluster has declared this host dead: its runs resume on other hosts");
            *held = None;
        }
    }

    /// Takes the lease of this member anew. What an earlier life of its process drove is nobody's from then on.
    async fn take(&self) -> Result<Fence> {
        let coordinator = &self.0.coordinator;
        let (lease, host) = (driver(coordinator.member()), coordinator.host());
        let ttl = u64::try_from(SILENCE.as_millis()).unwrap_or(u64::MAX);
        for _ in 0..TRIES {
            let acquire = Command::Acquire { lease: lease.clone(), holder: host.clone(), ttl };
            let taken = match coordinator.propose(acquire).await {
                Err(error) if error.code() == "lease.held" => {
                    let held = coordinator.holder(&lease, Consistency::Linearizable).await?.value;
                    let Some(held) = held else { continue };
                    let (lease, to) = (lease.clone(), host.clone());
                    coordinator.propose(Command::HandOver { lease, token: held.token, to }).await
                }
                taken => taken,
            };
            match taken {
                Ok(carried) => match carried.answer {
                    Answer::Held(granted) => return Ok(Fence { lease: granted.lease, token: granted.token }),
                    _ => return Err(other()),
                },
                Err(error) if error.code() == "lease.lost" => {}
                Err(error) => return Err(error),
            }
        }
        Err(unsteady())
    }
}

fn unsteady() -> Error {
    let message = "this host is taken for gone again and again";
    Error::new(ErrorKind::Unavailable, "run.unsteady", message).with_retry(Retry::After(SILENCE))
}
