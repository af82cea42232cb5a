//! Node types that block, fail and count under the control of a test.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use kailash_core::{
    Error, Kind, Result,
    node::{Body, BuildContext, Effect, Input, NodeType, Outcome, Output, Outputs, Spec, Wake},
};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::{Semaphore, watch};

/// State that a test shares with its nodes, to control and observe them.
#[derive(Clone)]
pub struct NodeProbe(Arc<ProbeState>);

struct ProbeState {
    gate: Semaphore,
    held: watch::Sender<usize>,
    calls: AtomicUsize,
}

impl Default for NodeProbe {
    fn default() -> Self {
        Self(Arc::new(ProbeState {
            gate: Semaphore::new(0),
            held: watch::Sender::new(0),
            calls: AtomicUsize::new(0),
        }))
    }
}

impl NodeProbe {
    /// Releases `count` `Hold` nodes.
    pub fn release(&self, count: usize) {
        self.0.gate.add_permits(count);
    }

    /// Waits until `count` `Hold` nodes have started.
    pub async fn wait_for_held(&self, count: usize) {
        self.0.held.subscribe().wait_for(|held| *held >= count).await.unwrap();
    }

    /// Returns how many `Count` nodes have run.
    pub fn calls(&self) -> usize {
        self.0.calls.load(Ordering::SeqCst)
    }
}

/// Blocks until the test releases it.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HoldNode {}

impl NodeType for HoldNode {
    fn spec() -> Spec {
        Spec::new("Hold", "test", "")
            .outputs([Output::new("out", Kind::Int, "")])
            .requires::<NodeProbe>("probe")
            .effect(Effect::Effectful)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let probe = cx.services.require::<NodeProbe>("probe")?.clone();
        Ok(Body::future(move |_, _| {
            let probe = probe.clone();
            async move {
                probe.0.held.send_modify(|held| *held += 1);
                probe.0.gate.acquire().await.map_err(|_| Error::internal("closed"))?.forget();
                Ok(Outputs::one(1).into())
            }
        }))
    }
}

/// Counts its calls and returns its input `x`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CountNode {}

impl NodeType for CountNode {
    fn spec() -> Spec {
        Spec::new("Count", "test", "")
            .inputs([Input::required("x", Kind::Any, "")])
            .outputs([Output::new("out", Kind::Any, "")])
            .requires::<NodeProbe>("probe")
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let probe = cx.services.require::<NodeProbe>("probe")?.clone();
        Ok(Body::inline(move |mut inputs, _| {
            probe.0.calls.fetch_add(1, Ordering::SeqCst);
            Ok(Outputs::one(inputs.value(0)?).into())
        }))
    }
}

/// Always fails.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BrokenNode {}

impl NodeType for BrokenNode {
    fn spec() -> Spec {
        Spec::new("Broken", "test", "").outputs([Output::new("out", Kind::Any, "")])
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Err(Error::node("test.broken", "it is broken").with_hint("mend it"))))
    }
}

/// Waits for a signal. Its versions are incompatible with each other.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AgingNode<const VERSION: u32> {}

impl<const VERSION: u32> NodeType for AgingNode<VERSION> {
    fn spec() -> Spec {
        Spec::new("Aging", "test", "").outputs([Output::new("out", Kind::Int, "")]).version(VERSION)
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outcome::Suspend(Wake::Signal("go".into())))).suspending())
    }
}
