//! A node of an [`EdgeCluster`](super::EdgeCluster), its resource usage, and the record of a deployment to it.

use std::{fmt, sync::Arc, time::Duration};

use kailash_core::{
    Map, Text, Value,
    exec::{Clock, Monotonic, SystemClock, Timestamp},
};
use kailash_edge::fleet::{self, HEARTBEAT_TIMEOUT};
use serde::{Deserialize, Serialize, Serializer, ser::SerializeStruct};

use super::EdgeNodeStatus;

/// What a node reports about its resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ResourceUsage {
    /// The CPU in use, from 0 to 100.
    pub cpu_percent: f64,
    /// The memory in use.
    pub memory_mb: f64,
    /// The memory of the node, or 0 if it is unknown.
    pub memory_max_mb: f64,
    /// The disk space in use.
    pub disk_mb: f64,
    /// The number of deployed functions, which the cluster fills in.
    pub active_functions: usize,
}

impl ResourceUsage {
    /// Returns the memory in use from 0 to 100, or 0 without a maximum.
    #[must_use]
    pub fn memory_percent(&self) -> f64 {
        if self.memory_max_mb > 0.0 { 100.0 * self.memory_mb / self.memory_max_mb } else { 0.0 }
    }

    /// Returns whether more than 90 % of the CPU or of the memory is in use.
    #[must_use]
    pub fn is_overloaded(&self) -> bool {
        fleet::is_overloaded(self.cpu_percent, self.memory_percent())
    }

    /// Stores new measurements, limited to their ranges. The disk changes only if it is given.
    pub fn update_usage(&mut self, cpu_percent: f64, memory_mb: f64, disk_mb: Option<f64>) {
        // Unlike `clamp`, this accepts any maximum and turns NaN into 0.
        let within = |value: f64, max: f64| value.max(0.0).min(max.max(0.0));
        self.cpu_percent = within(cpu_percent, 100.0);
        self.memory_mb = within(memory_mb, self.memory_max_mb);
        self.disk_mb = disk_mb.map_or(self.disk_mb, |disk_mb| disk_mb.max(0.0));
    }
}

/// A machine that runs functions. Its serialized form includes its health and the age of its heartbeat.
#[derive(Clone)]
pub struct EdgeNode {
    /// The id, unique in a cluster.
    pub id: Text,
    /// The name to display.
    pub name: Text,
    /// Where it is.
    pub location: Text,
    /// The status.
    pub status: EdgeNodeStatus,
    /// What it can do, such as `gpu`.
    pub capabilities: Vec<Text>,
    /// Free-form data of the application.
    pub metadata: Map,
    /// Its resource usage.
    pub resources: ResourceUsage,
    /// The largest number of functions that it takes.
    pub max_functions: usize,
    last_heartbeat: (Timestamp, Monotonic),
    clock: Arc<dyn Clock>,
}

impl EdgeNode {
    /// Creates an online node that has just sent a heartbeat and takes 10 functions.
    pub fn new(id: impl Into<Text>, name: impl Into<Text>) -> Self {
        let clock = Arc::new(SystemClock::default());
        Self {
            id: id.into(),
            name: name.into(),
            location: Text::default(),
            status: EdgeNodeStatus::Online,
            capabilities: Vec::new(),
            metadata: Map::default(),
            resources: ResourceUsage::default(),
            max_functions: 10,
            last_heartbeat: (clock.now(), clock.monotonic()),
            clock,
        }
    }

    /// Sets where it is.
    #[must_use]
    pub fn with_location(mut self, location: impl Into<Text>) -> Self {
        self.location = location.into();
        self
    }

    /// Sets the status.
    #[must_use]
    pub fn with_status(mut self, status: EdgeNodeStatus) -> Self {
        self.status = status;
        self
    }

    /// Sets what it can do.
    #[must_use]
    pub fn with_capabilities(mut self, capabilities: impl IntoIterator<Item: Into<Text>>) -> Self {
        self.capabilities = capabilities.into_iter().map(Into::into).collect();
        self
    }

    /// Adds an entry to the metadata.
    #[must_use]
    pub fn with_metadata(mut self, key: impl Into<Text>, value: impl Into<Value>) -> Self {
        self.metadata.insert(key, value);
        self
    }

    /// Sets its resource usage.
    #[must_use]
    pub fn with_resources(mut self, resources: ResourceUsage) -> Self {
        self.resources = resources;
        self
    }

    /// Sets the largest number of functions that it takes.
    #[must_use]
    pub fn with_max_functions(mut self, max_functions: usize) -> Self {
        self.max_functions = max_functions;
        self
    }

    /// Records a heartbeat, and sets the status to `status` or to online.
    pub fn heartbeat(&mut self, status: Option<EdgeNodeStatus>) {
        self.last_heartbeat = (self.clock.now(), self.clock.monotonic());
        self.status = status.unwrap_or(EdgeNodeStatus::Online);
    }

    /// Returns the time of the last heartbeat.
    #[must_use]
    pub fn last_heartbeat(&self) -> Timestamp {
        self.last_heartbeat.0
    }

    /// Returns the time since the last heartbeat. A change of the wall clock does not affect it.
    #[must_use]
    pub fn heartbeat_age(&self) -> Duration {
        self.clock.monotonic().saturating_since(self.last_heartbeat.1)
    }

    /// Returns whether the node is online and its last heartbeat is younger than 60 seconds.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        fleet::is_healthy(self.status, self.heartbeat_age(), HEARTBEAT_TIMEOUT)
    }

    /// Returns whether the node has `capability`.
    #[must_use]
    pub fn has_capability(&self, capability: &str) -> bool {
        self.capabilities.iter().any(|own| own == capability)
    }

    /// Switches to the clock of a cluster, which counts as a heartbeat.
    pub(super) fn use_clock(&mut self, clock: Arc<dyn Clock>) {
        self.clock = clock;
        self.heartbeat(Some(self.status));
    }
}

impl fmt::Debug for EdgeNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EdgeNode").field("id", &self.id).field("status", &self.status).finish_non_exhaustive()
    }
}

impl Serialize for EdgeNode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut node = serializer.serialize_struct("EdgeNode", 9)?;
        node.serialize_field("id", &self.id)?;
        node.serialize_field("name", &self.name)?;
        node.serialize_field("location", &self.location)?;
        node.serialize_field("status", &self.status)?;
        node.serialize_field("capabilities", &self.capabilities)?;
        node.serialize_field("metadata", &self.metadata)?;
        node.serialize_field("max_functions", &self.max_functions)?;
        node.serialize_field("healthy", &self.is_healthy())?;
        let age = (self.heartbeat_age().as_secs_f64() * 10.0).round() / 10.0;
        node.serialize_field("seconds_since_heartbeat", &age)?;
        node.end()
    }
}

/// The record of a function on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EdgeDeployment {
    /// The function.
    pub function_id: Text,
    /// The node.
    pub node_id: Text,
    /// When it was deployed.
    pub deployed_at: Timestamp,
    /// Whether the deployment is in use.
    pub active: bool,
    /// The calls that the holder of this record has counted. The cluster counts calls in its metrics.
    pub invocations: u64,
}

impl EdgeDeployment {
    /// Creates the record of an active deployment without calls.
    pub fn new(function_id: impl Into<Text>, node_id: impl Into<Text>, deployed_at: Timestamp) -> Self {
        let function_id = function_id.into();
        let node_id = node_id.into();
        Self { function_id, node_id, deployed_at, active: true, invocations: 0 }
    }

    /// Counts a call.
    pub fn record_invocation(&mut self) {
        self.invocations += 1;
    }
}
