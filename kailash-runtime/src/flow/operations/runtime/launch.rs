//! How a [`FlowRuntime`] wires the nodes of a planned flow, and spawns their tasks.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
};

use kailash_core::{
    MemoryBudget, Result, RunId, Text,
    node::{BoxFuture, Outputs},
    validate::Issues,
};
use tokio::{runtime::Handle, sync::watch, task::JoinSet};

use super::FlowRuntime;
use crate::{
    MemoryLimits,
    flow::{
        links::{lifecycle::Lifecycle, link_gauge::LinkGauges},
        nodes::{
            handover::Handover,
            item_hold::ItemHold,
            node_task::NodeTask,
            scope::{FlowPhase, FlowScope},
            stats::NodeCounters,
            thread_placement::{run_bounded, spawn_on_thread},
        },
        part::{
            flow_change::FlowChange,
            handle::{Flow, FlowControl},
            monitoring::watch_peer,
            wiring::FlowWiring,
        },
        storage::{
            durable::{CheckpointStore, FlowCommits},
            layout::FlowLayout,
        },
    },
    plan::FlowPlan,
    run::WarningLog,
    task::chain::run_chained,
};

/// What identifies a flow to its other parts.
pub(in crate::flow) struct Launch {
    /// Parts connect only if they have the same fingerprint.
    pub(in crate::flow) fingerprint: Text,
    pub(in crate::flow) durable_id: Option<RunId>,
    pub(in crate::flow) layout: FlowLayout,
    /// The folder in which the layout is stored.
    pub(in crate::flow) ledger_folder: Option<PathBuf>,
    pub(in crate::flow) commits: Option<Arc<FlowCommits>>,
    /// What this start has changed in the stored flow.
    pub(in crate::flow) change: FlowChange,
}

impl FlowRuntime {
    /// Wires the local nodes of `plan`, whose ledgers are in `store`, and spawns them.
    pub(in crate::flow) fn launch(
        &self,
        plan: FlowPlan,
        Launch { fingerprint, durable_id, layout, ledger_folder, commits, change }: Launch,
        store: Option<&dyn CheckpointStore>,
    ) -> Result<Flow, Issues> {
        let clock = Arc::clone(&self.clock);
        let layout = Arc::new(layout);
        let memory = match &self.predecessor {
            Some(predecessor) => predecessor.memory.clone(),
            None => MemoryBudget::for_flow(MemoryLimits::of(&self.services).flow_bytes),
        };

        // A drain stands between two versions, so it leaves its nodes to the same successor as the flow before it.
        let handover = match (&self.predecessor, self.purpose.drain()) {
            (Some(predecessor), Some(_)) => Arc::clone(predecessor),
            _ => Arc::new(Handover::new(Arc::clone(&layout), memory.clone())),
        };
        let phase = if self.is_draining() { FlowPhase::Stopping } else { FlowPhase::Running };
        let ageless_until = if self.predecessor.is_some() { clock.now().unix_micros() } else { i64::MIN };
        let counters = plan.members.iter().map(|member| Arc::new(NodeCounters::new(&clock, member.has_peer)));
        let scope = Arc::new(FlowScope {
            id: RunId::generate(),
            extent: self.extent.clone(),
            purpose: self.purpose.clone(),
            lifecycle: Arc::new(Lifecycle::new(phase, commits.clone())),
            memory,
            durable_id,
            hold: self.folder.as_deref().map(ItemHold::in_folder),
            dead_letters: self.dead_letters(),
            counters: counters.collect(),
            layout,
            ledger_folder,
            commits,
            handover,
            predecessor: self.predecessor.as_ref().map(Arc::downgrade).unwrap_or_default(),
            finished_setup_steps: watch::Sender::new(0),
            origins: Mutex::default(),
            fingerprint,
            names: plan
                .members
                .iter()
                .flat_map(|node| (0..node.replicas).map(|index| node.name(index)))
                .collect(),
            is_local: plan
                .members
                .iter()
                .map(|member| member.setup_step.is_some() || self.extent.contains(&member.id))
                .collect(),
            plan,
            clock,
            ageless_until: ageless_until.into(),
            warnings: WarningLog::eager(),
            tokio: Handle::current(),
        });

        let members = &scope.plan.members;
        let wiring = FlowWiring::new(&scope, store, self.predecessor())?;
        if let Some(predecessor) = self.predecessor().filter(|_| !self.is_draining()) {
            predecessor.clear();
        }
        let FlowWiring { nodes, gauges, servers, clients, reloaders, .. } = wiring;
        let mut counters: Vec<_> =
            nodes.iter().map(|node| (node.node_index, Arc::clone(&node.errors.counters))).collect();
        // Replicas are counted together.
        counters.dedup_by_key(|(index, _)| *index);

        let mut write_meters = Vec::new();
        for node in &nodes {
            if let Some(checkpoints) = &node.checkpoints {
                write_meters.push((node.node_index, checkpoints.ledger().write_meter().clone()));
            }
        }

        let control = FlowControl {
            scope: Arc::clone(&scope),
            change: Arc::new(change),
            gauges: LinkGauges::new(gauges),
            counters: counters.into(),
            write_meters: write_meters.into(),
            servers: Arc::new(servers),
            served_store: Arc::default(),
            reloaders: reloaders.into(),
        };
        self.before_start.iter().try_for_each(|hook| hook(&control))?;

        let mut tasks = JoinSet::new();
        let mut links = JoinSet::new();
        for (client, peers) in clients.into_iter().zip(self.peers.iter().cycle()) {
            links.spawn(client.run(Arc::clone(peers)));
        }
        for task in nodes {
            let index = task.node_index;
            let name = scope.names[task.slot].clone();
            if members[index].peer_check.is_some() && task.replica == 0 && self.purpose.is_live() {
                links.spawn(watch_peer(control.clone(), index, task.cx.clone()));
            }
            let node = self.drive(&scope, task)?;
            tasks.spawn(async move { (index, name, node.await) });
        }
        Ok(Flow { control, tasks, store: None, retains_ledgers: self.retains_ledgers, link_clients: links })
    }

    /// Returns the future that runs `task`: on a thread of its own, in chains, or only in the task that awaits it.
    fn drive(&self, scope: &FlowScope, task: NodeTask) -> Result<BoxFuture<'static, Result<Outputs>>> {
        let index = task.node_index;
        let member = &scope.plan.members[index];
        let name = scope.names[task.slot].clone();
        let node: BoxFuture<'static, _> = match task.cost.clone() {
            Some(cost) => Box::pin(run_bounded(name, task, cost)),
            None if member.has_thread && self.purpose.test_hooks().is_none() => {
                return Ok(Box::pin(spawn_on_thread(&name, task.run())?));
            }
            None => Box::pin(task.run()),
        };

        // Replicas exist to work in parallel, and a link that drops items exists so that its consumer delays no producer.
        let may_lag = scope.plan.links.incoming(index).any(|link| !link.link.qos.waits());
        if member.replicas > 1 || may_lag || self.purpose.test_hooks().is_some() {
            return Ok(node);
        }
        Ok(Box::pin(run_chained(scope.id, node)))
    }
}
