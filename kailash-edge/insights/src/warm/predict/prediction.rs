//! What a predictor is told and asked, and what it answers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Place, trust::MIXED};

/// What a prediction goes by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// The times of day at which the edge was used, and the pauses between its uses.
    TimeSeries,
    /// When it was used from places near by.
    Geographic,
    /// When this user used it.
    UserBehavior,
    /// When workloads of this type used it.
    Workload,
    /// All of them, each by how good it was.
    #[default]
    Hybrid,
}

impl Strategy {
    /// All of them, in the order of their numbers.
    pub const ALL: [Self; MIXED + 1] =
        [Self::TimeSeries, Self::Geographic, Self::UserBehavior, Self::Workload, Self::Hybrid];

    /// The name in documents.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::TimeSeries => "time_series",
            Self::Geographic => "geographic",
            Self::UserBehavior => "user_behavior",
            Self::Workload => "workload",
            Self::Hybrid => "hybrid",
        }
    }

    /// The strategy called `name`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|strategy| strategy.name() == name)
    }
}

/// A use of an edge.
#[derive(Clone, Copy, Debug)]
pub struct Usage<'a> {
    /// The edge: for a host, the name of a workflow.
    pub edge_node: &'a str,
    /// Who used it, if that is known.
    pub user_id: Option<&'a str>,
    /// Where that was, if it is known.
    pub location: Option<Place>,
    /// What kind of work it was.
    pub workload_type: &'a str,
    /// What it took, by the name of the resource, in any unit.
    pub resource_usage: &'a [(&'a str, f64)],
}

/// What is asked.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    /// What to go by.
    pub strategy: Strategy,
    /// Whose use is asked for; anybody's if it is not given.
    pub user_id: Option<&'a str>,
    /// Near where; anywhere if it is not given.
    pub location: Option<Place>,
    /// For what kind of work; any if it is not given.
    pub workload_type: Option<&'a str>,
    /// How far ahead, in microseconds; a day at most.
    pub horizon: i64,
    /// How far back uses count, in microseconds.
    pub history: i64,
}

/// An edge that may be used soon.
#[derive(Clone, Debug, PartialEq)]
pub struct Prediction {
    /// The edge.
    pub edge_node: Box<str>,
    /// The probability that it is used within the horizon.
    pub confidence: f64,
    /// When, if it is, in microseconds since the epoch.
    pub predicted_time: i64,
    /// What a use takes, by the name of the resource.
    pub resources_needed: BTreeMap<Box<str>, f64>,
    /// What this goes by.
    pub strategy: Strategy,
    /// Why, in figures.
    pub reasoning: String,
}
