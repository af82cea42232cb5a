//! Warms up a workflow before its first run: compiles the plan and lets node bodies open their resources.
//!
//! ```text
//! workflow ──> plan, with its node bodies ──> their warmups: connections, processes
//!                 └──> the nodes that workers run ──> the same on each worker
//! ```

use std::{collections::HashSet, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, future::join, stream};
use kailash_core::{
    Error, ErrorKind, Result, RunId, UnitId, Workflow,
    event::EventKind,
    exec::Clock,
    node::{Context, RunScope, UnitKey, Warmup},
    validate::Issues,
};
use tokio::{
    runtime::Handle,
    time::{Instant, timeout_at},
};

use super::Engine;
use crate::{plan::WarmupReport, task::current_executor};

/// The timeout for all warmups of a workflow together, except the long ones.
pub(crate) const WARMUP_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONCURRENT_WARMUPS: usize = 16;

/// Compiles the plan of `workflow` and runs the warmups of its bodies.
pub(crate) async fn warm(engine: &Arc<Engine>, workflow: &Workflow) -> Result<Vec<WarmupReport>, Issues> {
    let tokio = current_executor()?;
    let planner = Arc::clone(engine);
    let planned = workflow.clone();
    // Bodies may read files when they are built.
    let plan = tokio.spawn_blocking(move || planner.plan(&planned)).await;
    let plan = plan.map_err(|error| Error::internal(format!("the planning task failed: {error}")))??;

    let scope = || WarmupScope { clock: Arc::clone(&engine.settings.clock), tokio: tokio.clone() };
    let on_workers = engine.warm_remote(&plan, Context::new(Arc::new(scope()), UnitKey::default(), 1, None));
    let (mut reports, of_workers) = join(run_warmups(&plan.warmups, scope()), on_workers).await;
    reports.extend(of_workers);
    Ok(reports)
}

/// Runs each distinct warmup in `warmups` within [`WARMUP_TIMEOUT`].
pub(crate) async fn run_warmups(warmups: &[Arc<Warmup>], scope: WarmupScope) -> Vec<WarmupReport> {
    let until = Instant::now() + WARMUP_TIMEOUT;
    let deadline = scope.clock.monotonic().after(WARMUP_TIMEOUT);
    let scope: Arc<dyn RunScope> = Arc::new(scope);
    let context = |warmup: &Warmup| {
        Context::new(Arc::clone(&scope), UnitKey::default(), 1, (!warmup.is_long()).then_some(deadline))
    };
    let mut seen = HashSet::new();
    let pending: Vec<_> = warmups
        .iter()
        .filter(|warmup| seen.insert(warmup.description()))
        .map(|warmup| run_warmup(Arc::clone(warmup), context(warmup), until))
        .collect();
    stream::iter(pending).buffered(MAX_CONCURRENT_WARMUPS).collect().await
}

async fn run_warmup(warmup: Arc<Warmup>, cx: Context, until: Instant) -> WarmupReport {
    let future = AssertUnwindSafe(async { warmup.run(cx).await }).catch_unwind();
    let finished = if warmup.is_long() { Ok(future.await) } else { timeout_at(until, future).await };
    let outcome = match finished {
        Ok(outcome) => outcome.unwrap_or_else(|panic| Err(Error::panicked(&*panic))),
        Err(_) => {
            let message = format!("the warmup did not finish within {WARMUP_TIMEOUT:?}");
            Err(Error::new(ErrorKind::Timeout, "warming.timeout", message))
        }
    };
    WarmupReport { what: warmup.description().clone(), outcome }
}

/// The scope of bodies during a warmup, when no run exists yet.
pub(crate) struct WarmupScope {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tokio: Handle,
}

impl RunScope for WarmupScope {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        UnitId { run: RunId::from_u128(0), path: Vec::new() }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    fn emit(&self, _: UnitKey, _: u32, _: EventKind) {}

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(self.tokio.spawn_blocking(job));
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use kailash_core::{
        exec::SystemClock,
        node::{Body, Outputs},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_warmups_are_reported_and_do_not_block_others() {
        let body = || Body::inline(|_, _| Ok(Outputs::none(0).into()));
        let bodies = [
            body().with_warmup("a door that is stuck", |_| pending()),
            body().with_warmup("a door without a house", |cx| async move {
                assert!(cx.attempt() > 1, "there is no house");
                Ok(())
            }),
            body().with_warmup("a door", |cx| async move { cx.blocking(|| Ok(())).await }),
            body().with_warmup("a door", |_| async { Err(Error::internal("it was open")) }),
            body().with_long_warmup("a heavy door", |_| tokio::time::sleep(WARMUP_TIMEOUT * 2).map(Ok)),
        ];
        let warmups: Vec<_> = bodies.into_iter().filter_map(|body| body.ready).collect();
        let scope = WarmupScope { clock: Arc::new(SystemClock::default()), tokio: Handle::current() };
        let reports = run_warmups(&warmups, scope).await;
        let reports: Vec<_> = reports
            .iter()
            .map(|report| (report.what.as_str(), report.outcome.as_ref().err().map(Error::code)))
            .collect();
        assert_eq!(
            reports,
            [
                ("a door that is stuck", Some("warming.timeout")),
                ("a door without a house", Some("node.panic")),
                ("a door", None),
                ("a heavy door", None),
            ]
        );
    }
}
