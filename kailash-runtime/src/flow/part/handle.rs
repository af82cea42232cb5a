//! Handles to a running flow: wait for it, stop it, read its statistics and serve its links.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
};

use futures_util::future::join_all;
use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    locks::MutexExt,
    log::WriteMeter,
    node::{Outputs, RunScope},
};
use tokio::task::JoinSet;

use super::flow_change::FlowChange;
use crate::flow::{
    links::{
        link_gauge::LinkGauges,
        remote::{LinkServer, LinkTransport, serve, when_woken},
    },
    nodes::{
        reload::NodeReloader,
        scope::{FlowPhase, FlowScope},
        stats::{ItemAges, NodeCounters, NodeStats},
        tap::{Tap, TapFeed, TapMode},
    },
    storage::{cancelled, disk_writes::DiskWrites, durable::LedgerStore},
};

/// A running flow. Dropping it cancels the flow.
pub struct Flow {
    pub(in crate::flow) control: FlowControl,
    pub(in crate::flow) tasks: JoinSet<(usize, Text, Result<Outputs>)>,
    /// The ledgers, and whether they stay on disk after the flow has ended.
    pub(in crate::flow) store: Option<Arc<LedgerStore>>,
    pub(in crate::flow) retains_ledgers: bool,
    /// The tasks that receive items from remote nodes, and those that watch the peers of nodes.
    pub(in crate::flow) link_clients: JoinSet<Result<()>>,
}

/// The ledger folder of a flow that runs in several processes. It stays locked while this value exists.
pub struct FlowFolder {
    pub(in crate::flow) store: Option<LedgerStore>,
    pub(in crate::flow) change: FlowChange,
}

impl FlowFolder {
    /// Returns what opening the folder has changed in the flow that it held.
    #[must_use]
    pub fn change(&self) -> &FlowChange {
        &self.change
    }

    /// Removes the ledgers. Call it after all nodes have ended; the next start runs the flow from the beginning.
    ///
    /// # Errors
    /// Storage errors.
    pub fn remove(self) -> Result<()> {
        self.store.map_or(Ok(()), |mut store| store.remove())
    }
}

impl Flow {
    /// Returns a handle that monitors and stops the flow while it is awaited.
    #[must_use]
    pub fn control(&self) -> FlowControl {
        self.control.clone()
    }

    /// Waits until the sources have ended or the flow was stopped, and all items in flight have arrived. Returns the
    /// final outputs, such as counts, by node and output. Replicas are named `NODE#1`, `NODE#2` and so on.
    ///
    /// # Errors
    /// The error that stopped a node; kind `Cancelled` if the flow was cancelled.
    pub async fn wait(mut self) -> Result<Map> {
        let scope = Arc::clone(&self.control.scope);
        let results = self.join_nodes().await?;
        let is_resumable = scope.lifecycle.is_resumable();
        if scope.extent.is_standalone() && is_resumable {
            let drained = join_all(self.control.servers.values().map(LinkServer::drain));
            tokio::select! {
                _ = drained => {}
                () = scope.wait_for_phase(FlowPhase::Cancelled) => return Err(cancelled()),
            }
        }
        // Only a flow that retains its ledgers shares them with its servers.
        if let Some(store) = self.store.as_mut().and_then(Arc::get_mut)
            && !self.retains_ledgers
            && !is_resumable
        {
            store.remove()?;
        }
        Ok(results)
    }

    /// Waits until all local nodes have ended, and returns their final outputs.
    async fn join_nodes(&mut self) -> Result<Map> {
        let mut results = Map::new();
        let mut failed: Option<Error> = None;
        loop {
            let joined = tokio::select! {
                joined = self.tasks.join_next() => joined,
                Some(link) = self.link_clients.join_next() => {
                    let ended = link.unwrap_or_else(|error| Err(Error::internal(format!("a link task failed: {error}"))));
                    if let Err(error) = ended {
                        self.control.cancel();
                        failed.get_or_insert(error);
                    }
                    continue;
                }
            };
            let Some(joined) = joined else { break };
            let (index, name, result) =
                joined.map_err(|error| Error::internal(format!("a flow task failed: {error}")))?;
            let member = &self.control.scope.plan.members[index];
            match result {
                Ok(outputs) => {
                    let named = member.outputs.iter().cloned().zip(outputs);
                    let values: Map = named.filter_map(|(name, value)| Some((name, value?))).collect();
                    if !values.is_empty() {
                        results.insert(name, Value::from(values));
                    }
                }
                // Cancellations and closed links are only consequences of the first failure.
                Err(error) if error.kind() == ErrorKind::Cancelled => {}
                Err(error) if failed.is_some() => {
                    tracing::warn!(node = %name, %error, "another flow node failed");
                }
                Err(error) => failed = Some(error.at(format!("node `{name}`"))),
            }
        }
        match failed {
            Some(error) => Err(error),
            None if self.control.scope.is_cancelled() => Err(cancelled()),
            None => Ok(results),
        }
    }
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.control.scope.warnings.flush();
        // After the nodes have ended, other processes may still need their items.
        if !self.tasks.is_empty() {
            self.control.cancel();
        }
    }
}

/// A cloneable handle that monitors and stops a running flow.
#[derive(Clone)]
pub struct FlowControl {
    pub(in crate::flow) scope: Arc<FlowScope>,
    pub(in crate::flow) change: Arc<FlowChange>,
    pub(in crate::flow) gauges: LinkGauges,
    pub(in crate::flow) counters: Arc<[(usize, Arc<NodeCounters>)]>,
    /// The meter of each local ledger, with the index of its node, in the order of the plan.
    pub(in crate::flow) write_meters: Arc<[(usize, WriteMeter)]>,
    /// The servers of the links to remote nodes, by link number.
    pub(in crate::flow) servers: Arc<BTreeMap<u32, LinkServer>>,
    /// Keeps the ledgers that those serve in their commit log after the nodes have ended, so that they are still purged.
    pub(in crate::flow) served_store: Arc<Mutex<Option<Arc<LedgerStore>>>>,
    /// One reloader for each local node, in the order of the plan.
    pub(in crate::flow) reloaders: Arc<[NodeReloader]>,
}

impl FlowControl {
    /// Stops the sources. The flow ends after the items in flight have arrived.
    pub fn stop(&self) {
        self.scope.lifecycle.advance_to(FlowPhase::Stopping);
        if let Some(drain) = self.scope.purpose.drain() {
            drain.is_over.store(true, Relaxed);
            self.reloaders.iter().for_each(NodeReloader::wake);
        }
    }

    /// Returns what this start has changed in the flow that its folder held.
    #[must_use]
    pub fn change(&self) -> &FlowChange {
        &self.change
    }

    /// Abandons all work in progress. A node that computes continues until it calls
    /// [`Context::check`](kailash_core::node::Context::check).
    pub fn cancel(&self) {
        self.scope.lifecycle.advance_to(FlowPhase::Cancelled);
    }

    /// Stops serving links to other processes. The ledgers can then be reopened.
    pub async fn close(&self) {
        join_all(self.servers.values().map(LinkServer::close)).await;

        let store = self.served_store.locked().take();
        drop(store);
    }

    /// Whether all local nodes have finished, so that no work remains for another start.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.counters.iter().all(|(_, counters)| counters.has_ended()) && !self.scope.lifecycle.is_resumable()
    }

    /// Returns a local node that would lose or repeat data if it were stopped and started again, because it has state
    /// that it does not save. A node that has not been opened yet counts too.
    #[must_use]
    pub fn node_with_unsaved_state(&self) -> Option<Text> {
        let is_running = |index: usize| !self.scope.counters[index].has_ended();
        let node = self.reloaders.iter().find(|node| !node.can_restart() && is_running(node.node_index))?;
        Some(self.scope.plan.members[node.node_index].id.clone())
    }

    /// Waits, after the local nodes have stopped, until the remote nodes have all items of their reliable links.
    pub async fn deliver(&self) {
        join_all(self.servers.values().map(LinkServer::deliver)).await;
    }

    /// Returns the statistics of all local nodes, in workflow order.
    #[must_use]
    pub fn stats(&self) -> Vec<NodeStats> {
        let stats_of = |(index, counters): &(usize, Arc<NodeCounters>)| {
            let mut stats =
                counters.snapshot(&self.scope.plan.members[*index].id, self.gauges.waiting_for(*index));
            stats.taken += self.gauges.left_out_for(*index);
            stats.error = self.silent_fault(*index, counters).or(stats.error);
            stats
        };
        self.counters.iter().map(stats_of).collect()
    }

    /// Returns what each local node has made the disk write, in workflow order.
    #[must_use]
    pub fn disk_writes(&self) -> Vec<DiskWrites> {
        let writes_of = |node: usize| {
            let first = self.write_meters.partition_point(|(index, _)| *index < node);
            let own = self.write_meters[first..].iter().take_while(|(index, _)| *index == node);
            own.map(|(_, meter)| DiskWrites::of(meter)).sum()
        };
        self.counters.iter().map(|(index, _)| writes_of(*index)).collect()
    }

    /// Returns the ages of the items that each local node has received, in workflow order.
    #[must_use]
    pub fn ages(&self) -> Vec<ItemAges> {
        self.counters.iter().map(|(_, counters)| counters.ages()).collect()
    }

    /// Opens a tap on a [sample](TapMode::Sample) of the items that the local node `node` emits by `output`, or by
    /// any of its outputs.
    ///
    /// # Errors
    /// Code `flow.tap` if no such node runs here, or if it has no such output.
    pub fn tap(&self, node: &str, output: Option<&str>) -> Result<Tap> {
        let (tap, feed) = Tap::with_feed(TapMode::Sample);
        self.feed_tap(feed, node, output)?;
        Ok(tap)
    }

    /// Like [`FlowControl::tap`], but starts with the last five items that the node has emitted. Of a node that emits
    /// more than ten a second, these are a sample.
    ///
    /// # Errors
    /// As [`FlowControl::tap`].
    pub fn tap_with_recent(&self, node: &str, output: Option<&str>) -> Result<Tap> {
        let (tap, feed) = Tap::with_feed(TapMode::Sample);
        for (member, counters) in self.scope.plan.members.iter().zip(&self.scope.counters) {
            for item in counters.recent_items.list().into_iter().filter(|_| member.id == node) {
                let name = &member.outputs[item.port];
                if output.is_none_or(|output| name == output) {
                    feed.push_recent(&member.id, name, item);
                }
            }
        }
        self.feed_tap(feed, node, output)?;
        Ok(tap)
    }

    /// Gives `feed` the items that the local node `node` emits by `output`, or by any of its outputs. Clones of one
    /// feed can serve several nodes.
    ///
    /// # Errors
    /// As [`FlowControl::tap`].
    pub fn feed_tap(&self, feed: TapFeed, node: &str, output: Option<&str>) -> Result<()> {
        let members = &self.scope.plan.members;
        let unknown = |subject: String, known: Vec<&str>| {
            Error::missing("flow.tap", subject).with_hint(format!("choose one of: {}", known.join(", ")))
        };
        let Some((index, counters)) = self.counters.iter().find(|(index, _)| members[*index].id == node)
        else {
            let nodes = self.counters.iter().map(|(index, _)| members[*index].id.as_str());
            return Err(unknown(format!("no node `{node}` of the flow runs here"), nodes.collect()));
        };
        let outputs = &members[*index].outputs;
        if let Some(output) = output.filter(|output| !outputs.iter().any(|name| name == output)) {
            let names = outputs.iter().map(Text::as_str);
            return Err(unknown(format!("node `{node}` has no output `{output}`"), names.collect()));
        }
        let selected = |name: &Text| output.is_none_or(|output| name == output).then(|| name.clone());
        counters.taps.connect(node.into(), outputs.iter().map(selected).collect(), feed);
        if counters.has_ended() {
            counters.taps.close();
        }
        Ok(())
    }

    /// Serves a link to the process at the other end of `transport` until it disconnects. This also works after the
    /// local nodes have ended, because their links may still hold items.
    ///
    /// # Errors
    /// The reason for the disconnect; kind `Cancelled` if the flow was cancelled.
    pub async fn serve(&self, transport: Box<dyn LinkTransport>) -> Result<()> {
        let local = self.scope.local_end();
        tokio::select! {
            () = when_woken(self.scope.wait_for_phase(FlowPhase::Cancelled)) => Err(cancelled()),
            served = serve(&self.servers, &local, transport) => served,
        }
    }
}
