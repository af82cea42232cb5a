//! The drain: the stored version runs once more, without its sources, until the links that a change closes are empty.
//!
//! It is a start of that version which is stopping from its first moment. Only the consumers of those links run, with
//! the nodes that they feed through links in memory. A node that exits closes its ledger, so its consumers end too.
//!
//! A changed node with routed links runs too, but takes no item. It only passes those that were left out for it before a
//! crash, which its new condition must not get.

use std::{future::Future, pin::pin, time::Duration};

use kailash_core::{Map, Registry, Result, Workflow, validate::Issues, workflow::Params};
use tokio::time::{Instant, timeout};

use super::{census::StoredCensus, transition::Transition};
use crate::{
    flow::{
        nodes::{purpose::DrainPlan, stats::NodeStats},
        operations::runtime::FlowRuntime,
        storage::layout_index::LayoutIndex,
    },
    plan::FlowPlan,
    task,
};

/// The sources are off during a drain, so it ends after this time even if items still wait.
const MAX_DURATION: Duration = Duration::from_secs(60);

/// How long a drain continues without progress, and then how long it waits for the calls in progress.
const PATIENCE: Duration = Duration::from_secs(5);

/// Which links a drain empties.
pub(in crate::flow) enum DrainGoal {
    /// Those that this version closes.
    Change(Workflow, Params),
    AllLinks,
}

/// The stored version, and the runtime that drains it.
pub(in crate::flow) struct PreparedDrain {
    pub(in crate::flow) runtime: FlowRuntime,
    pub(in crate::flow) workflow: Workflow,
    pub(in crate::flow) params: Params,
}

impl FlowRuntime {
    /// Lets the version that has stopped in this runtime's folder process the items of the links that `workflow` no
    /// longer has. After a crash, it also lets that version pass the items that its routes had left out. Call it before
    /// [`start`](Self::start). `registry` needs the node types of that version.
    ///
    /// It returns at once if no such item waits. It gives up after 5 s without progress, and after a minute in all.
    /// The start then leaves the remaining items with their nodes, or makes them dead letters.
    ///
    /// # Errors
    /// As [`FlowRuntime::plan_change`].
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub async fn drain_for(
        &self,
        workflow: &Workflow,
        params: &Params,
        registry: &Registry,
    ) -> Result<(), Issues> {
        self.drain(DrainGoal::Change(workflow.clone(), params.clone()), registry).await
    }

    /// Like [`drain_for`](Self::drain_for), for a flow that is retired: it processes the items of all its links.
    ///
    /// # Errors
    /// Storage errors.
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub async fn drain_all(&self, registry: &Registry) -> Result<(), Issues> {
        self.drain(DrainGoal::AllLinks, registry).await
    }

    async fn drain(&self, goal: DrainGoal, registry: &Registry) -> Result<(), Issues> {
        let Some(drain) = self.prepare_drain(goal, registry).await? else { return Ok(()) };
        let started = task::blocking(move || Ok(drain.runtime.start(&drain.workflow, &drain.params)?)).await;
        match started {
            Ok(flow) => {
                let control = flow.control();
                supervise_drain(flow.wait(), || control.stats(), || control.stop(), || control.cancel())
                    .await;
            }
            Err(error) => {
                tracing::warn!(%error, "the previous version of the flow cannot start to drain its links");
            }
        }
        Ok(())
    }

    /// Returns `None` if no item waits in the links of `goal`, or if the stored version cannot be built.
    pub(in crate::flow) async fn prepare_drain(
        &self,
        goal: DrainGoal,
        registry: &Registry,
    ) -> Result<Option<PreparedDrain>, Issues> {
        let this = self.clone();
        let registry = registry.clone();
        task::blocking(move || Ok(this.plan_drain(&goal, &registry))).await?
    }

    fn plan_drain(&self, goal: &DrainGoal, registry: &Registry) -> Result<Option<PreparedDrain>, Issues> {
        let Some((store, layout)) = self.stored_flow()?.filter(|_| !self.is_standalone()) else {
            return Ok(None);
        };
        let census = StoredCensus::new(&store);
        let plan;
        let mut changed = Vec::new();
        let links = match goal {
            DrainGoal::AllLinks => {
                let index = LayoutIndex::new(&layout);
                let inputs = layout.links.iter().chain(&layout.backlogs);
                inputs.filter_map(|link| Some((link, index.node(&link.to)?))).collect()
            }
            DrainGoal::Change(workflow, params) if layout.is_version(workflow, params) => return Ok(None),
            DrainGoal::Change(workflow, params) => {
                plan = self.plan(workflow, params)?;
                let transition = Transition::between(&layout, &plan, &census, true)?;
                for (link, consumer) in transition.links_to_changed_nodes() {
                    if census.waiting_in(link, consumer)? > 0 {
                        changed.push(&consumer.id);
                    }
                }
                transition.closed_links()
            }
        };

        let mut drain = DrainPlan::default();
        let mut waiting = 0;
        for (link, consumer) in links {
            if self.predecessor().is_some_and(|handover| handover.is_cut_off(&consumer.id)) {
                continue;
            }
            waiting += census.waiting_in(link, consumer)?;
            drain.nodes.insert(consumer.id.clone());
            drain.links.extend(link.feeds.iter().map(|feed| (consumer.id.clone(), feed.id.clone())));
        }
        if waiting == 0 && changed.is_empty() {
            return Ok(None);
        }

        let prepared = layout.build_version(registry).and_then(|(workflow, params)| {
            let stored = self.plan(&workflow, &params)?;
            changed.retain(|id| {
                stored.position(id).is_some_and(|index| stored.members[index].selector().is_some())
            });
            if waiting == 0 && changed.is_empty() {
                return Ok(None);
            }

            drain.nodes.extend(changed.into_iter().cloned());
            add_nodes_behind_memory_links(&mut drain, &stored);
            Ok(Some(PreparedDrain { runtime: self.clone().draining(drain), workflow, params }))
        });
        if let Err(error) = &prepared {
            tracing::warn!(%error, "the previous version of the flow cannot be built to drain its links");
        }
        Ok(prepared.unwrap_or_default())
    }
}

fn add_nodes_behind_memory_links(drain: &mut DrainPlan, plan: &FlowPlan) {
    let mut pending: Vec<usize> = drain.nodes.iter().filter_map(|node| plan.position(node)).collect();
    while let Some(index) = pending.pop() {
        for link in plan.links.outgoing(index).filter(|link| !link.is_durable()) {
            if drain.nodes.insert(plan.members[link.to].id.clone()) {
                pending.push(link.to);
            }
        }
    }
}

/// Waits until a drain has `finished`, and ends it if it takes too long. Its failure leaves the items where they are.
pub(in crate::flow) async fn supervise_drain(
    finished: impl Future<Output = Result<Map>>,
    stats: impl Fn() -> Vec<NodeStats>,
    stop: impl Fn(),
    cancel: impl Fn(),
) {
    let mut finished = pin!(async {
        if let Err(error) = finished.await {
            tracing::warn!(%error, "the previous version of the flow has not drained its links");
        }
    });

    let deadline = Instant::now() + MAX_DURATION;
    let mut received = 0;
    loop {
        if timeout(PATIENCE, &mut finished).await.is_ok() {
            return;
        }
        let before = std::mem::replace(&mut received, stats().iter().map(|node| node.taken).sum());
        if received == before || Instant::now() >= deadline {
            break;
        }
    }

    stop();
    if timeout(PATIENCE, &mut finished).await.is_err() {
        cancel();
        // Work that never checks for cancellation cannot be stopped.
        drop(timeout(PATIENCE, finished).await);
    }
}
