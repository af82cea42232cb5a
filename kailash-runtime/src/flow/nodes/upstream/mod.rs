//! Tells a stage whether items wait before it, so that an outage is not taken for silence.
//!
//! ```text
//! source ──link──> node ──link──> stage
//!    1      2       3      4                a marker follows the items that were on their way when it started
//! ```
//! A [`Marker`] is no item. It only reads counters, so a flow in which no stage asks pays nothing for it.

mod lanes;
mod marker;
mod progress;
mod remote;

use std::sync::{Arc, Mutex, OnceLock, Weak};

use kailash_core::{
    locks::MutexExt,
    node::{Item, Lane, LaneLag, Reach, Upstream},
};

use self::{lanes::LaneMap, marker::Marker};
pub(in crate::flow) use self::{progress::ReplicaProgress, remote::SenderLag};
use super::scope::FlowScope;
use crate::flow::links::{lag::LinkContact, link_gauge::LinkLevel, partitioning::Partitioner};

/// The end of a link at one replica of its consumer. A replica has one for each link of its inbox, in the same order.
pub(in crate::flow) struct Inlet {
    /// The index of the producer in the plan. A backlog has none.
    pub(in crate::flow) from: Option<usize>,
    pub(in crate::flow) input: usize,
    pub(in crate::flow) level: LinkLevel,
    /// Set if the items wait in a partition after they have left the link.
    pub(in crate::flow) partitioner: Option<Weak<Partitioner>>,
    /// Set if the producer is in another process.
    pub(in crate::flow) contact: Option<Arc<LinkContact>>,
}

/// What can be seen of one replica.
pub(in crate::flow) struct ReplicaProbe {
    pub(in crate::flow) inlets: Vec<Inlet>,
    pub(in crate::flow) progress: Arc<ReplicaProgress>,
}

/// The replicas of all nodes, by their index in the plan. Those in other processes have no inlets.
pub(in crate::flow) struct FlowProbes {
    pub(in crate::flow) flow: Arc<FlowScope>,
    pub(in crate::flow) nodes: Vec<Vec<ReplicaProbe>>,
}

/// The view of one replica. Most nodes never look, so it finds its lanes at the first call.
pub(in crate::flow) struct UpstreamView {
    probes: Arc<FlowProbes>,
    node: usize,
    replica: usize,
    lanes: OnceLock<LaneMap>,
    /// A marker for each lane and reach.
    markers: Mutex<Vec<[Marker; 3]>>,
}

impl UpstreamView {
    pub(in crate::flow) fn new(probes: &Arc<FlowProbes>, node: usize, replica: usize) -> Self {
        Self { probes: Arc::clone(probes), node, replica, lanes: OnceLock::new(), markers: Mutex::default() }
    }

    fn map(&self) -> &LaneMap {
        self.lanes.get_or_init(|| LaneMap::new(&self.probes, self.node, self.replica))
    }
}

impl Upstream for UpstreamView {
    fn lanes(&self) -> &[Lane] {
        &self.map().lanes
    }

    fn lanes_of(&self, input: usize, item: &Item) -> &[usize] {
        let probe = &self.probes.nodes[self.node][self.replica];
        let sender = probe.progress.inlet().and_then(|inlet| probe.inlets.get(inlet)?.from);
        self.map().lanes_of(input, sender, item)
    }

    fn lag(&self, lane: usize, reach: Reach) -> LaneLag {
        let routes = &self.map().routes;
        let mut markers = self.markers.locked();
        markers.resize_with(routes.len(), Default::default);
        markers[lane][reach as usize].follow(&routes[lane], reach, &self.probes)
    }
}
