//! Test helpers shared by node families: contexts for calling bodies directly, and the output of a source.

#![allow(clippy::unwrap_used, reason = "a test panics if its setup fails")]

use std::sync::Arc;

use kailash_core::{
    MemoryBudget, RunId, Step, UnitId,
    event::EventKind,
    exec::{Clock, SystemClock},
    node::{Context, RunScope, UnitKey},
};

/// Returns a context for a single node of run `run`.
pub fn context(run: u128) -> Context {
    context_in(StandaloneRunScope::new(run, false, MemoryBudget::for_run(u64::MAX)))
}

/// Returns a context for a node of a flow.
pub fn flow_context() -> Context {
    flow_context_with_memory(u64::MAX)
}

/// Returns a context for a node of a flow whose nodes may hold `bytes`.
pub fn flow_context_with_memory(bytes: u64) -> Context {
    context_in(StandaloneRunScope::new(1, true, MemoryBudget::for_flow(bytes)))
}

fn context_in(scope: StandaloneRunScope) -> Context {
    Context::new(Arc::new(scope), UnitKey::default(), 1, None)
}

pub use flow_output::FlowOutput;

mod flow_output {
    use async_trait::async_trait;
    use kailash_core::{
        Error, Result, Value,
        node::{Context, Emit, Item, Outputs, Progress, Source},
    };

    /// Collects what a source emits, and continues after a failed item as a flow does.
    #[derive(Default)]
    pub struct FlowOutput {
        /// The emitted items.
        pub items: Vec<Value>,
        /// The failed items, each with its error code.
        pub failed: Vec<(Value, String)>,
    }

    impl FlowOutput {
        /// Pulls from `source` until it ends.
        pub async fn drain(source: &mut dyn Source, cx: &Context) -> (Self, Outputs) {
            let mut out = Self::default();
            while source.pull(cx, &mut out).await.unwrap() == Progress::More {}
            (out, source.finish(cx).await.unwrap())
        }
    }

    #[async_trait]
    impl Emit for FlowOutput {
        async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
            self.items.extend(Item::values(items));
            Ok(())
        }

        async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
            self.failed.push((item.value, error.code().to_owned()));
            Ok(())
        }
    }
}

struct StandaloneRunScope {
    run: u128,
    is_flow: bool,
    clock: SystemClock,
    memory: MemoryBudget,
}

impl StandaloneRunScope {
    fn new(run: u128, is_flow: bool, memory: MemoryBudget) -> Self {
        Self { run, is_flow, clock: SystemClock::default(), memory }
    }
}

impl RunScope for StandaloneRunScope {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        let path = vec![Step { node: "node".into(), iteration: 0, item: 0 }];
        UnitId { run: RunId::from_u128(self.run), path }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        &self.clock
    }

    fn memory_budget(&self) -> MemoryBudget {
        self.memory.clone()
    }

    fn flow_start(&self) -> Option<RunId> {
        self.is_flow.then(|| RunId::from_u128(self.run))
    }

    fn flow_name(&self) -> Option<kailash_core::Text> {
        self.is_flow.then(|| "test".into())
    }

    fn emit(&self, _: UnitKey, _: u32, _: EventKind) {}

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(std::thread::spawn(job));
    }
}
