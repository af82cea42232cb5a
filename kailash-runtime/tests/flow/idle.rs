//! A source without items sleeps until the flow needs it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Result,
    exec::RetryPolicy,
    node::{Backpressure, Context, Emit, Inputs, Progress, Source},
    workflow::Params,
};
use kailash_runtime::{
    FlowRuntime,
    testing::{TestNode, TestWorkflow},
};
use tokio::time::{sleep, timeout};

use super::bodies::{ItemLog, record_items};

/// Counts its pulls.
struct SilentSource(Arc<AtomicU32>);

#[async_trait]
impl Source for SilentSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        self.0.fetch_add(1, Relaxed);
        out.interruption().unwrap_or_else(|| Box::pin(sleep(Duration::from_secs(1)))).await;
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

#[tokio::test(start_paused = true)]
async fn idle_source_wakes_only_for_a_reload_and_a_stop() {
    const HOUR: Duration = Duration::from_secs(3600);
    let pulls = Arc::new(AtomicU32::new(0));
    let [first, second] = [1, 2].map(|delay_ms| {
        let pulls = Arc::clone(&pulls);
        let open =
            move |_: Inputs, _: &Context| Ok(Box::new(SilentSource(Arc::clone(&pulls))) as Box<dyn Source>);
        let mut flow = TestWorkflow::new();
        flow.node("silent", TestNode::source(open).retry(RetryPolicy { delay_ms, ..RetryPolicy::default() }));
        flow.node("see", record_items(&ItemLog::default(), Duration::ZERO)).stream("silent.out", "see.items");
        flow
    });
    let runtime = FlowRuntime::new(first.services());
    let started = runtime.start(&first.workflow(), &Params::new()).expect("it starts");
    let control = started.control();
    sleep(HOUR).await;
    assert_eq!(pulls.load(Relaxed), 2);

    assert!(runtime.reload(&control, &second.workflow(), &Params::new()).await.expect("it is valid"));
    sleep(HOUR).await;
    assert_eq!(pulls.load(Relaxed), 4);

    control.stop();
    timeout(Duration::from_millis(1), started.wait()).await.expect("it stops at once").expect("it stops");
}
