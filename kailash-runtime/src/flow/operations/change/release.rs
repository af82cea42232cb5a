//! Lets the sources of a flow that is being removed give up what their peers keep for them, such as sessions at a broker.

use std::{path::Path, sync::Arc};

use futures_util::future::join_all;
use kailash_core::{
    Registry, Result, RunId, Step, Text, UnitId,
    event::EventKind,
    exec::{Clock, SystemClock},
    log::Folder,
    node::{Context, RunScope, StageState, Streaming, UnitKey},
};

use super::census::StoredCensus;
use crate::{
    flow::{
        nodes::node_task::catch_panic,
        operations::{runtime::FlowRuntime, standby::MovablePart},
        storage::{
            durable::{ClosedLedger, hash_of, open_log},
            layout_index::LayoutIndex,
        },
    },
    plan::{FlowMember, FlowPlan, StreamForm},
    task,
};

/// One replica of a source that does not run, with its saved state.
type StoppedSource = (Arc<FlowMember>, StageState);

impl FlowRuntime {
    /// [Releases](kailash_core::node::Source::release) the sources of the flow that has stopped in this runtime's folder.
    /// Call it before you delete that folder. `registry` needs the node types of the flow. Failures are logged.
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub async fn release_sources(&self, registry: &Registry) {
        let runtime = self.clone();
        let registry = registry.clone();
        release_all(task::blocking(move || runtime.stopped_sources(&registry)).await).await;
    }

    fn stopped_sources(&self, registry: &Registry) -> Result<Vec<StoppedSource>> {
        let Some((store, layout)) = self.stored_flow()? else { return Ok(Vec::new()) };
        let (workflow, params) = layout.build_version(registry)?;
        let layout = LayoutIndex::new(&layout);
        let is_source = |id: &Text| layout.node(id).is_some_and(|node| node.inputs.is_empty());
        let plan = FlowPlan::new(&workflow, self.environment(), &params, is_source)?;

        let census = StoredCensus::new(&store);
        let mut sources = Vec::new();
        for member in sources_with_peer(&plan) {
            let Some(node) = layout.node(&member.id) else { continue };
            for saved in census.states_of(node)? {
                sources.push((Arc::clone(member), saved.entries.into_iter().collect()));
            }
        }
        Ok(sources)
    }
}

impl MovablePart {
    /// Like [`FlowRuntime::release_sources`], for the copy of this part in `folder`, which must not be open.
    pub async fn release_sources(&self, folder: &Path) {
        let mut ledgers = Vec::new();
        for member in sources_with_peer(self.plan()) {
            for replica in 0..member.replicas {
                ledgers.push((Arc::clone(member), folder.join(hash_of(&member.name(replica)))));
            }
        }

        let read = move || {
            let mut sources = Vec::new();
            for (member, ledger) in ledgers {
                // The id of the flow matters only for offsets.
                let saved =
                    ClosedLedger::new(open_log(Folder::open(ledger)?)?, RunId::generate())?.read_state()?;
                sources.push((member, saved.entries.into_iter().collect()));
            }
            Ok(sources)
        };
        release_all(task::blocking(read).await).await;
    }
}

/// Returns the local sources that have a peer.
fn sources_with_peer(plan: &FlowPlan) -> impl Iterator<Item = &Arc<FlowMember>> {
    plan.members.iter().filter(|member| member.has_peer && member.ports.is_empty() && member.form.is_some())
}

async fn release_all(sources: Result<Vec<StoppedSource>>) {
    let outcomes = match sources {
        Ok(sources) => join_all(sources.into_iter().map(release)).await,
        Err(error) => vec![Err(error)],
    };
    for error in outcomes.into_iter().filter_map(Result::err) {
        tracing::warn!(%error, "the peer of a source may still keep items for a removed flow");
    }
}

async fn release((member, saved): StoppedSource) -> Result<()> {
    let Some(StreamForm::Native(Streaming::Source(factory))) = &member.form else { return Ok(()) };
    if saved.is_empty() {
        return Ok(());
    }

    let scope =
        ReleaseScope { run: RunId::generate(), node: member.id.clone(), clock: SystemClock::default() };
    let cx = Context::new(Arc::new(scope), UnitKey::default(), 1, None);
    let mut source = factory.open(member.inputs.clone(), &cx)?;
    if let Some(state) = source.state() {
        *state = saved;
    }
    catch_panic(source.release(&cx)).await
}

/// What the context of a source refers to while no flow runs it.
struct ReleaseScope {
    run: RunId,
    node: Text,
    clock: SystemClock,
}

impl RunScope for ReleaseScope {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        UnitId { run: self.run, path: vec![Step { node: self.node.clone(), iteration: 0, item: 0 }] }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        &self.clock
    }

    fn emit(&self, _: UnitKey, _: u32, _: EventKind) {}

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(tokio::task::spawn_blocking(job));
    }
}
