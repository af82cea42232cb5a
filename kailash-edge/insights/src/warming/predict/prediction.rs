//! The inputs and outputs of the predictor: uses, queries and predictions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{GeoPoint, strategy_weights::BASE_STRATEGIES};

/// The data that a prediction is based on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// The times of day at which the edge was used, and the pauses between its uses.
    TimeSeries,
    /// The past uses of the edge from nearby locations.
    Geographic,
    /// The past uses of the edge by this user.
    UserBehavior,
    /// The past uses of the edge by workloads of this type.
    Workload,
    /// All strategies, weighted by their past accuracy.
    #[default]
    Hybrid,
}

impl Strategy {
    /// All strategies, in the order of their discriminants.
    pub const ALL: [Self; BASE_STRATEGIES + 1] =
        [Self::TimeSeries, Self::Geographic, Self::UserBehavior, Self::Workload, Self::Hybrid];

    /// Returns the name that documents use for the strategy.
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

    /// Returns the strategy called `name`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|strategy| strategy.name() == name)
    }
}

/// A use of an edge.
#[derive(Clone, Copy, Debug)]
pub struct Usage<'a> {
    /// The edge. On a host, this is the name of a workflow.
    pub edge_node: &'a str,
    /// The user, if known.
    pub user_id: Option<&'a str>,
    /// The location of the use, if known.
    pub location: Option<GeoPoint>,
    /// The type of workload.
    pub workload_type: &'a str,
    /// The amount used of each named resource, in any unit.
    pub resource_usage: &'a [(&'a str, f64)],
}

/// The parameters of a prediction.
#[derive(Clone, Copy, Debug)]
pub struct PredictionQuery<'a> {
    /// The strategy to use.
    pub strategy: Strategy,
    /// The user to predict for; any user if `None`.
    pub user_id: Option<&'a str>,
    /// The location to predict for; any location if `None`.
    pub location: Option<GeoPoint>,
    /// The workload type to predict for; any type if `None`.
    pub workload_type: Option<&'a str>,
    /// How far ahead to predict, in microseconds; at most a day.
    pub horizon: i64,
    /// The maximum age of the uses to consider, in microseconds.
    pub history: i64,
}

/// An edge that may be used soon.
#[derive(Clone, Debug, PartialEq)]
pub struct Prediction {
    /// The edge.
    pub edge_node: Box<str>,
    /// The probability that the edge is used within the horizon.
    pub confidence: f64,
    /// The expected time of the use, in microseconds since the epoch.
    pub predicted_time: i64,
    /// The expected amount of each named resource per use.
    pub resources_needed: BTreeMap<Box<str>, f64>,
    /// The strategy that made the prediction.
    pub strategy: Strategy,
    /// An explanation with the underlying counts.
    pub reasoning: String,
}
