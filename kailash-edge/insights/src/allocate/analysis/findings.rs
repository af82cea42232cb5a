//! What an analysis finds. Each finding has its figures and a reason in a sentence.

use serde::{Deserialize, Serialize};

use crate::allocate::ResourceKey;

/// How a resource is used over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PatternKind {
    /// It repeats.
    Periodic,
    /// Short peaks far above the usual.
    Bursty,
    /// It hardly changes.
    Steady,
    /// It rises.
    Growing,
}

/// A pattern of use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pattern {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// Which pattern.
    pub pattern_type: PatternKind,
    /// From 0 to 1.
    pub confidence: f64,
    /// The length of a period, if it repeats.
    pub period_minutes: Option<f64>,
    /// The figures, in a sentence.
    pub reason: String,
}

/// A resource that is short.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bottleneck {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// Median utilisation of the last minutes, from 0 to 1.
    pub utilization: f64,
    /// The part of the time above 0.8, from 0 to 1.
    pub share_above: f64,
    /// From 0 (at 0.8) to 1 (full).
    pub severity: f64,
    /// Hours until it is full, if it goes on growing.
    pub hours_until_full: Option<f64>,
    /// The figures, in a sentence.
    pub reason: String,
}

/// Several resources short at the same time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Contention {
    /// What they share: the name of an edge node, or of a resource.
    pub shared: String,
    /// The resources that are short.
    pub members: Vec<ResourceKey>,
    /// The figures, in a sentence.
    pub reason: String,
}

/// Free in total, but nowhere enough at once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fragmentation {
    /// Which resource.
    pub resource_type: String,
    /// Free on all edge nodes, in the resource's unit.
    pub free: f64,
    /// The most that is free on one.
    pub largest_free: f64,
    /// The most that was asked for at once.
    pub requested: f64,
    /// The figures, in a sentence.
    pub reason: String,
}

/// Some edge nodes busy while others idle.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Imbalance {
    /// Which resource.
    pub resource_type: String,
    /// The busiest edge node.
    pub busiest: String,
    /// The idlest edge node.
    pub idlest: String,
    /// The difference between their utilisations, from 0 to 1.
    pub difference: f64,
    /// The figures, in a sentence.
    pub reason: String,
}

/// A value far from the usual.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Anomaly {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// When, in microseconds since the Unix epoch.
    pub at: i64,
    /// Utilisation, from 0 to 1.
    pub utilization: f64,
    /// The usual utilisation.
    pub expected: f64,
    /// How far away it is, in deviations of the robust scale.
    pub deviations: f64,
    /// The figures, in a sentence.
    pub reason: String,
}

/// Where utilisation is going.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trend {
    /// The resource.
    #[serde(flatten)]
    pub key: ResourceKey,
    /// Change of utilisation in an hour.
    pub per_hour: f64,
    /// From 0 to 1: how much of the window agrees on the direction.
    pub confidence: f64,
    /// Hours until it is full, if that is foreseeable within thirty days.
    pub hours_until_full: Option<f64>,
}

/// Something to do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recommendation {
    /// What to do, in a few words.
    pub action: String,
    /// Which edge node or resource it is about.
    pub target: String,
    /// From 0 to 1; the most urgent come first.
    pub urgency: f64,
    /// The finding behind it.
    pub reason: String,
}

/// Everything found at one time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Analysis {
    /// Patterns with enough confidence.
    pub patterns: Vec<Pattern>,
    /// Resources that are short, the worst first.
    pub bottlenecks: Vec<Bottleneck>,
    /// Resources that are short together.
    pub contention: Vec<Contention>,
    /// Resources that are free in too small parts.
    pub fragmentation: Vec<Fragmentation>,
    /// Resources that are used unevenly.
    pub imbalance: Vec<Imbalance>,
    /// Unusual values, at most five for each resource, the newest first.
    pub anomalies: Vec<Anomaly>,
    /// Counts over all.
    pub analysis_summary: Summary,
}

/// Counts over an analysis.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// Resources with records in the window.
    pub resources: usize,
    /// Their mean utilisation, from 0 to 1.
    pub mean_utilization: f64,
    /// How many are short.
    pub short: usize,
}
