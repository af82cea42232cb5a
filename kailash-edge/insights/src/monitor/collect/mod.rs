//! What the machine says of itself: processor, memory, disks, network, temperatures, battery.
//!
//! ```text
//! kernel ──> Collector ──> readings ──> Monitor
//! control group ─┘  (inside a container its limits count, not those of the machine)
//! ```

mod battery;
mod container;
mod system;

use super::MetricType;

pub use system::{Collector, ProcessUse, usable_memory};

/// The tag that tells resources apart.
pub(super) const RESOURCE: &str = "resource";

/// A value that was read.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// What: the name of a metric.
    pub metric: &'static str,
    /// What else tells it from others, such as the disk.
    pub tags: Vec<(&'static str, String)>,
    /// The value.
    pub value: f64,
}

impl Reading {
    fn new(metric: &'static str, value: f64) -> Self {
        Self { metric, tags: Vec::new(), value }
    }

    /// The share of a resource that is used, 0 to 1.
    fn used(resource: &str, value: f64) -> Self {
        Self::new(MetricType::ResourceUsage.name(), value.clamp(0.0, 1.0)).of(RESOURCE, resource)
    }

    fn of(mut self, tag: &'static str, value: impl Into<String>) -> Self {
        self.tags.push((tag, value.into()));
        self
    }
}
