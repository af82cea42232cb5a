//! Collects machine metrics: CPU, memory, disks, network, temperatures and battery.
//!
//! ```text
//! kernel ──> Collector ──> readings ──> Monitor
//! control group ─┘  (inside a container, its limits replace those of the machine)
//! ```

mod battery;
mod container;
mod system;

use super::MetricType;

pub use system::{Collector, ProcessUse, usable_memory};

/// The tag that names the resource.
pub(super) const RESOURCE: &str = "resource";

/// One collected value.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// The metric name.
    pub metric: &'static str,
    /// Tags that identify the source, such as the disk.
    pub tags: Vec<(&'static str, String)>,
    /// The value.
    pub value: f64,
}

impl Reading {
    fn new(metric: &'static str, value: f64) -> Self {
        Self { metric, tags: Vec::new(), value }
    }

    /// Creates a reading of the fraction of a resource in use, 0 to 1.
    fn usage(resource: &str, value: f64) -> Self {
        Self::new(MetricType::ResourceUsage.name(), value.clamp(0.0, 1.0)).with_tag(RESOURCE, resource)
    }

    fn with_tag(mut self, tag: &'static str, value: impl Into<String>) -> Self {
        self.tags.push((tag, value.into()));
        self
    }
}
