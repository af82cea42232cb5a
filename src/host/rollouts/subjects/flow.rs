//! Rolls out flows: each host runs the whole flow under its supervisor. A call is an item.
//!
//! There is no latency, because a node's ages of items cannot be split at a reload.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use async_trait::async_trait;
use kailash_core::{Map, Result, Text, Value};
use kailash_functions::CallStats;

use super::document::DocumentVersions;
use crate::host::{
    flows::{FlowCounts, Flows},
    rollouts::{RolloutSubject, SubjectVersion},
};

pub(super) struct FlowSubject {
    versions: DocumentVersions,
    flows: Flows,
    /// The counts of each flow when it got its version.
    at_switch: Mutex<HashMap<Text, FlowCounts>>,
}

impl FlowSubject {
    pub(super) fn new(versions: DocumentVersions, flows: Flows) -> Self {
        Self { versions, flows, at_switch: Mutex::default() }
    }

    fn at_switch(&self) -> MutexGuard<'_, HashMap<Text, FlowCounts>> {
        self.at_switch.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl RolloutSubject for FlowSubject {
    async fn stage(&self, name: &str, version: &SubjectVersion) -> Result<()> {
        let workflow = self.versions.stage(name, version).await?;
        self.flows.check_rollout(&workflow, parameters(version)).await
    }

    async fn serve(&self, name: &str, version: Option<&SubjectVersion>) -> Result<()> {
        let Some(version) = version else {
            // The flow first: after a crash in between, it would refer to a deleted version.
            self.flows.release_rollout(name).await?;
            self.at_switch().remove(name);
            return self.versions.release(name).await;
        };
        let registered = self.versions.serve(name, version).await?;
        let served = self.flows.serve_rollout(registered, parameters(version)).await;
        if served.is_err() {
            // The supervisor may still start the flow, which then counts from 0.
            self.at_switch().remove(name);
        }
        if let Some(counts) = served? {
            self.at_switch().insert(name.into(), counts);
        }
        Ok(())
    }

    fn observed(&self, name: &str) -> CallStats {
        let (now, mut at_switch) = (self.flows.counts(name), self.at_switch());
        let since = at_switch.get(name).copied().unwrap_or_default();
        let counts = match (now.items.checked_sub(since.items), now.failures.checked_sub(since.failures)) {
            (Some(items), Some(failures)) => FlowCounts { items, failures },
            // The flow was restarted on request, and counts from 0.
            _ => {
                at_switch.remove(name);
                now
            }
        };
        let mut stats = CallStats::default();
        (stats.calls, stats.errors) = (counts.items.max(counts.failures), counts.failures);
        stats
    }
}

fn parameters(version: &SubjectVersion) -> Map {
    version.payload.get("parameters").and_then(Value::as_map).cloned().unwrap_or_default()
}
