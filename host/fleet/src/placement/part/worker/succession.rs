//! What a worker does when the nodes or links of its flow change: a present part drains and is sealed, a new one inherits.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{Result, RunId, Text};
use kailash_edge::orchestration::{ClusterView, PartId};
use kailash_runtime::{
    LinkTransport, PeerConnector,
    standby::{FormerDeployment, PartCopy},
    task,
};
use tokio::time::Instant;

use super::{
    super::{
        super::{client::ClusterClient, protocol::StreamRequest},
        leadership::NodesState,
        remove_copy,
    },
    PartWorker, Situation,
};

/// How long a part drains its links at most, and how long it does so without progress. Its heir takes what is left.
const MAX_DRAIN: Duration = Duration::from_secs(10);
const DRAIN_PATIENCE: Duration = Duration::from_secs(5);

/// How long its links must be empty. The last items of a producer that has stopped may still be on their way.
const DRAIN_QUIET: Duration = Duration::from_millis(50);

/// The interval at which a part looks at its links, and then at its standbys.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the owner of a former part may take to accept a request.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(6);

/// The progress of a part whose producers have stopped for their heir.
pub(super) struct PartDrain {
    heir: RunId,
    began: Instant,
    /// The number of items that the nodes have received, and when that has last changed.
    received: u64,
    progressed: Instant,
}

impl PartWorker {
    /// Returns whether the nodes must stop for `heir`: after the `producers`, and after they have taken the items of those.
    pub(super) fn is_drained_for(&mut self, heir: RunId, view: &ClusterView, producers: &[PartId]) -> bool {
        if !producers.iter().all(|producer| view.is_sealed(producer)) {
            return false;
        }
        let is_running =
            self.lead.as_ref().is_some_and(|lead| matches!(lead.nodes, NodesState::Running { .. }));
        if producers.is_empty() || !is_running {
            return true;
        }

        let now = Instant::now();
        let stats = self.part.stats();
        let received = stats.iter().map(|node| node.taken).sum();
        self.drain.take_if(|drain| drain.heir != heir);
        let drain = self.drain.get_or_insert(PartDrain { heir, began: now, received, progressed: now });
        if std::mem::replace(&mut drain.received, received) != received {
            drain.progressed = now;
        }

        let is_empty = stats.iter().all(|node| node.waiting == 0);
        let patience = if is_empty { DRAIN_QUIET } else { DRAIN_PATIENCE };
        if now >= drain.progressed + patience || now >= drain.began + MAX_DRAIN {
            return true;
        }
        self.decide_again_at(now + POLL_INTERVAL);
        false
    }

    /// Returns the heir for which a part that is held can be sealed now: its nodes have exited, and its standbys have all
    /// their records. Every host that may take it over would then tell the heir the same.
    pub(super) fn heir_to_seal_for(
        &mut self,
        Situation { view, assignment, .. }: &Situation<'_>,
    ) -> Option<RunId> {
        let heir = view.heir_of(&self.part.id).filter(|heir| assignment.sealed_for != Some(*heir))?;
        let lead = self.lead.as_ref().filter(|lead| !matches!(lead.nodes, NodesState::Running { .. }))?;

        let has_caught_up = |host: &Text| {
            lead.link(host).is_some_and(|link| link.standby.catch_up().now_or_never().is_some())
        };
        if self.machine.awaited().iter().all(has_caught_up) {
            return Some(heir);
        }
        self.decide_again_at(Instant::now() + POLL_INTERVAL);
        None
    }

    /// Fills the `copy` of a new part from the present deployment. Returns false while some of its parts are not sealed.
    pub(super) async fn inherit(&mut self, view: &ClusterView, copy: &PartCopy) -> Result<bool> {
        let id = self.part.id.clone();
        let Some((former_name, succession)) = view.succession_of(&id) else { return Ok(false) };
        let (Some(former), Some(definition)) =
            (view.flows.get(former_name).cloned(), self.definition.clone())
        else {
            return Ok(false);
        };
        let former_parts = view.present_parts(former_name);
        if !former_parts.iter().all(|part| view.is_sealed(part)) {
            return Ok(false);
        }

        let mut owners =
            FormerOwners { cluster: Arc::clone(&self.cluster), heir: id.deployment, parts: BTreeMap::new() };
        let mut unstarted = Vec::new();
        for (part, spec) in former_parts.iter().zip(former.value.parts.values()) {
            if view.parts.get(part).is_some_and(|assignment| assignment.value.epoch > 0) {
                owners.parts.extend(spec.nodes.iter().map(|node| (node.clone(), part.clone())));
            } else {
                unstarted.extend(spec.nodes.iter().cloned());
            }
        }

        let builder = Arc::clone(&self.parts.builder);
        let copy = copy.clone();
        let change = task::blocking(move || {
            let staged_letters = builder.staged_letters(&id);
            remove_copy(&staged_letters)?;

            let (workflow, params) =
                builder.build(&former.value.document, former.value.parameters.clone())?;
            let is_heir = former.value.is_heir();
            let former = FormerDeployment { workflow, params, is_heir, unstarted, owners: Arc::new(owners) };
            definition.part.inherit(&copy, &former, &staged_letters)
        });
        let sentences = change.await?.outcome();

        // Dead letters stay on the host that has made them.
        let host = &self.cluster.host;
        let outcome: Vec<_> = sentences.iter().map(|sentence| format!("on {host}, {sentence}")).collect();
        for sentence in &outcome {
            self.part.log(sentence.clone());
        }
        self.part.snapshot.send_modify(|snapshot| {
            snapshot.outcome = outcome;
            snapshot.outcome_version = succession.heir.value.version;
        });
        Ok(true)
    }
}

/// Connects a part of the deployment `heir` to the owners of the sealed parts.
struct FormerOwners {
    cluster: Arc<ClusterClient>,
    heir: RunId,
    /// The part of each node.
    parts: BTreeMap<Text, PartId>,
}

#[async_trait]
impl PeerConnector for FormerOwners {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        let view = self.cluster.view();
        let Some((part, assignment)) = self.parts.get(node).and_then(|part| view.parts.get_key_value(part))
        else {
            return Err(io::Error::other("its flow was removed"));
        };

        let request = StreamRequest::Inherit { part: part.clone(), heir: self.heir };
        let opened = self.cluster.peers.open::<()>(&assignment.value.owner, &request, ACCEPT_TIMEOUT).await;
        Ok(opened.map_err(io::Error::other)?.1)
    }
}
