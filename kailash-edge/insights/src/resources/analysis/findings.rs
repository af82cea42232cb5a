//! The result types of an analysis. Each finding has measurements and a one-sentence explanation.

use serde::{Deserialize, Serialize};

use crate::resources::ResourceKey;

/// The shape of a resource's utilization over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PatternKind {
    /// Utilization repeats with a fixed period.
    Periodic,
    /// Utilization has short peaks far above its usual level.
    Bursty,
    /// Utilization is nearly constant.
    Steady,
    /// Utilization rises.
    Growing,
}

/// A usage pattern of one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pattern {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The kind of pattern.
    pub pattern_type: PatternKind,
    /// The confidence, from 0 to 1.
    pub confidence: f64,
    /// The length of the period, if the pattern is periodic.
    pub period_minutes: Option<f64>,
    /// A one-sentence explanation with the measurements.
    pub reason: String,
}

/// A resource that is close to its capacity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bottleneck {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The median utilization of the last few minutes, from 0 to 1.
    pub utilization: f64,
    /// The fraction of the time with a utilization above 0.8.
    pub share_above: f64,
    /// The severity, from 0 (utilization 0.8) to 1 (full).
    pub severity: f64,
    /// The hours until the resource is full, if its growth continues.
    pub hours_until_full: Option<f64>,
    /// A one-sentence explanation with the measurements.
    pub reason: String,
}

/// Several related resources that are bottlenecks at the same time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Contention {
    /// The name of the edge node or resource type that they have in common.
    pub shared: String,
    /// The affected resources.
    pub members: Vec<ResourceKey>,
    /// A one-sentence explanation with the measurements.
    pub reason: String,
}

/// A resource type with enough free capacity in total, but too little on any single edge node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fragmentation {
    /// The resource type.
    pub resource_type: String,
    /// The free amount on all edge nodes together, in the unit of the resource.
    pub free: f64,
    /// The largest free amount on one edge node.
    pub largest_free: f64,
    /// The largest single request.
    pub requested: f64,
    /// A one-sentence explanation with the measurements.
    pub reason: String,
}

/// A resource type that is busy on some edge nodes and idle on others.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Imbalance {
    /// The resource type.
    pub resource_type: String,
    /// The edge node with the highest utilization.
    pub busiest: String,
    /// The edge node with the lowest utilization.
    pub idlest: String,
    /// The difference between their utilizations, from 0 to 1.
    pub difference: f64,
    /// A one-sentence explanation with the measurements.
    pub reason: String,
}

/// A utilization far from the usual level.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Anomaly {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The time, in microseconds since the Unix epoch.
    pub at: i64,
    /// The observed utilization, from 0 to 1.
    pub utilization: f64,
    /// The median utilization.
    pub expected: f64,
    /// The distance from the median, in robust standard deviations.
    pub deviations: f64,
    /// A one-sentence explanation with the measurements.
    pub reason: String,
}

/// The utilization trend of one resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trend {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// The change in utilization per hour.
    pub per_hour: f64,
    /// How consistent the direction is across the window, from 0 to 1.
    pub confidence: f64,
    /// The hours until the resource is full, if that is expected within thirty days.
    pub hours_until_full: Option<f64>,
}

/// A recommended action.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recommendation {
    /// A short description of the action.
    pub action: String,
    /// The edge node or resource that the action applies to.
    pub target: String,
    /// The urgency, from 0 to 1. Lists are sorted by descending urgency.
    pub urgency: f64,
    /// The finding that the action is based on.
    pub reason: String,
}

/// All findings of one analysis.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Analysis {
    /// The patterns that reach the confidence threshold.
    pub patterns: Vec<Pattern>,
    /// The bottlenecks, most severe first.
    pub bottlenecks: Vec<Bottleneck>,
    /// Groups of simultaneous bottlenecks.
    pub contention: Vec<Contention>,
    /// Resource types whose free capacity is split into parts that are too small.
    pub fragmentation: Vec<Fragmentation>,
    /// Resource types that are used unevenly across edge nodes.
    pub imbalance: Vec<Imbalance>,
    /// Unusual values, at most five per resource, newest first.
    pub anomalies: Vec<Anomaly>,
    /// Totals over all resources.
    pub analysis_summary: Summary,
}

/// The totals of an analysis.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// The number of resources with records in the window.
    pub resources: usize,
    /// Their mean utilization, from 0 to 1.
    pub mean_utilization: f64,
    /// The number of bottlenecks.
    pub short: usize,
}
