//! Warming: what the first run of a workflow has to do before and in its nodes, done ahead of it.
//!
//! ```text
//! workflow ──> plan, with the bodies of its nodes ──> what they can make ready: connections, processes
//! ```

use std::{collections::HashSet, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::{FutureExt, StreamExt, stream};
use kailash_core::{
    Error, ErrorKind, Result, RunId, Text, UnitId, Workflow,
    event::EventKind,
    exec::Clock,
    node::{Context, RunScope, UnitKey, Warmup},
    validate::Issues,
};
use tokio::{
    runtime::Handle,
    time::{Instant, timeout_at},
};

use super::{Engine, shared::executor_around};

/// How long all that the bodies of a workflow make ready may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// How many of them are at it at a time.
const AT_ONCE: usize = 16;

/// Something that a node of a workflow can make ready before its first run.
#[derive(Debug)]
pub struct Readiness {
    /// What it is, in words.
    pub what: Text,
    /// Why it is not ready, if it is not. Then the first run tries again, as any run would.
    pub outcome: Result<()>,
}

/// Makes the plan of `workflow`, and then what its bodies can make ready.
pub(crate) async fn warm(engine: &Arc<Engine>, workflow: &Workflow) -> Result<Vec<Readiness>, Issues> {
    let tokio = executor_around()?;
    let (planner, planned) = (Arc::clone(engine), workflow.clone());
    // Bodies may read files when they are built.
    let plan = tokio.spawn_blocking(move || planner.plan(&planned)).await;
    let plan = plan.map_err(|error| Error::internal(format!("planning: {error}")))??;
    let clock = Arc::clone(&engine.settings.clock);
    Ok(make_ready(&plan.ready, Ahead { clock, tokio }).await)
}

/// Makes all of `ready` that is not the same, within [`PATIENCE`].
async fn make_ready(ready: &[Arc<Warmup>], scope: Ahead) -> Vec<Readiness> {
    let (until, deadline) = (Instant::now() + PATIENCE, scope.clock.monotonic().after(PATIENCE));
    let cx = Context::new(Arc::new(scope), UnitKey::default(), 1, Some(deadline));
    let mut known = HashSet::new();
    let each: Vec<_> = ready
        .iter()
        .filter(|ready| known.insert(ready.description()))
        .map(|ready| make(Arc::clone(ready), cx.clone(), until))
        .collect();
    stream::iter(each).buffered(AT_ONCE).collect().await
}

async fn make(ready: Arc<Warmup>, cx: Context, until: Instant) -> Readiness {
    let made = AssertUnwindSafe(async { ready.run(cx).await }).catch_unwind();
    let outcome = match timeout_at(until, made).await {
        Ok(outcome) => outcome.unwrap_or_else(|panic| Err(Error::panicked(&*panic))),
        Err(_) => {
            let message = format!("it was not ready within {PATIENCE:?}");
            Err(Error::new(ErrorKind::Timeout, "warming.timeout", message))
        }
    };
    Readiness { what: ready.description().clone(), outcome }
}

/// What bodies may ask where there is no run yet.
struct Ahead {
    clock: Arc<dyn Clock>,
    tokio: Handle,
}

impl RunScope for Ahead {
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
    async fn what_cannot_be_made_ready_is_told_and_holds_nothing_up() {
        let body = || Body::inline(|_, _| Ok(Outputs::none(0).into()));
        let bodies = [
            body().with_warmup("a door that is stuck", |_| pending()),
            body().with_warmup("a door without a house", |cx| async move {
                assert!(cx.attempt() > 1, "there is no house");
                Ok(())
            }),
            body().with_warmup("a door", |cx| async move { cx.blocking(|| Ok(())).await }),
            body().with_warmup("a door", |_| async { Err(Error::internal("it was open")) }),
        ];
        let ready: Vec<_> = bodies.into_iter().filter_map(|body| body.ready).collect();
        let scope = Ahead { clock: Arc::new(SystemClock::default()), tokio: Handle::current() };
        let told = make_ready(&ready, scope).await;
        let told: Vec<_> =
            told.iter().map(|one| (one.what.as_str(), one.outcome.as_ref().err().map(Error::code))).collect();
        assert_eq!(
            told,
            [
                ("a door that is stuck", Some("warming.timeout")),
                ("a door without a house", Some("node.panic")),
                ("a door", None),
            ]
        );
    }
}
