//! Gives runs their permits, and limits how many wait for one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::future::OptionFuture;
use kailash_core::{Error, ErrorKind, Result, Retry, RunId, RunStatus, locks::MutexExt, node::BoxFuture};
use kailash_host_base::config::RunsSection;
use kailash_runtime::Permit;

use super::{
    RunStore,
    run_limiter::{RunLimiter, RunPermit},
};

/// Enforces `runs.max_running` and `runs.max_waiting`.
pub(super) struct RunAdmission {
    store: Arc<RunStore>,
    limiter: RunLimiter,
    max_waiting: usize,
    waiting: AtomicUsize,
}

impl RunAdmission {
    pub(super) fn new(store: Arc<RunStore>, limits: &RunsSection) -> Self {
        let limiter = RunLimiter::new(limits.max_running);
        Self { store, limiter, max_waiting: limits.max_waiting, waiting: AtomicUsize::new(0) }
    }

    /// Returns a future of the run's permit. It is ready at once if a permit is free.
    pub(super) fn admit(self: &Arc<Self>, run: RunId) -> Result<BoxFuture<'static, Permit>> {
        if let Some(permit) = self.limiter.try_acquire() {
            return Ok(Box::pin(std::future::ready(self.mark_running(run, permit))));
        }
        let slot = WaitingSlot::acquire(self)?;
        let priority = self.store.priority(run);
        Ok(Box::pin(async move {
            let permit = slot.0.limiter.acquire(priority).await;
            slot.0.mark_running(run, permit)
        }))
    }

    /// Admits a run that waits in memory, after the `admission` of its caller. It takes no permit, because it could
    /// keep that for days.
    pub(super) fn admit_without_limit(
        self: &Arc<Self>,
        run: RunId,
        admission: Option<BoxFuture<'static, Permit>>,
    ) -> BoxFuture<'static, Permit> {
        let this = Arc::clone(self);
        Box::pin(async move { this.mark_running(run, OptionFuture::from(admission).await) })
    }

    /// Waits for the permit of a due run, which stays suspended meanwhile and so does not count as waiting.
    pub(super) async fn admit_due(&self, run: RunId) -> RunPermit {
        self.limiter.acquire(self.store.priority(run)).await
    }

    fn mark_running(&self, run: RunId, permit: impl Send + 'static) -> Permit {
        self.store.state.locked().table.set(run, RunStatus::Running, None, None);
        Box::new(permit)
    }
}

/// A slot among the `runs.max_waiting` waiting runs. Dropping it releases it.
struct WaitingSlot(Arc<RunAdmission>);

impl WaitingSlot {
    fn acquire(admission: &Arc<RunAdmission>) -> Result<Self> {
        if admission.waiting.fetch_add(1, Ordering::AcqRel) < admission.max_waiting {
            return Ok(Self(Arc::clone(admission)));
        }
        admission.waiting.fetch_sub(1, Ordering::AcqRel);
        let message = format!("{} runs are already waiting to start", admission.max_waiting);
        Err(Error::new(ErrorKind::Limit, "runs.waiting", message)
            .with_retry(Retry::After(Duration::from_secs(1)))
            .with_hint("try again, or raise `runs.max_waiting` or `runs.max_running`"))
    }
}

impl Drop for WaitingSlot {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::AcqRel);
    }
}
