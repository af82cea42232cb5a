//! The predictor: records uses, predicts which edges are used next, and learns from the outcomes.

use std::collections::BTreeMap;

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{
    Prediction, PredictionQuery, Score, Strategy, Usage,
    calibration::IsotonicCalibration,
    group::GroupHistories,
    location::LocationClusters,
    strategy_weights::{BASE_STRATEGIES, StrategyWeights},
    use_history::{DAY, PredictionWindow, UseEstimate, UseHistory},
};

/// The maximum number of tracked edges. The least recently used one is evicted.
pub const MAX_EDGES: usize = 1024;
/// The maximum length of a name.
const MAX_NAME_BYTES: usize = 128;
/// The maximum number of resources tracked per edge.
const MAX_RESOURCES_PER_EDGE: usize = 16;
/// The largest amount of a resource.
const MAX_AMOUNT: f64 = 1e30;
/// The weight of the newest use in the moving average of an edge's resource usage.
const RESOURCE_SMOOTHING: f64 = 0.2;

const HYBRID: usize = Strategy::Hybrid as usize;

/// The uncalibrated probability of a use according to each strategy, with the hybrid strategy last.
type RawProbabilities = [Option<f64>; BASE_STRATEGIES + 1];

/// A prediction whose outcome is not known yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PendingPrediction {
    from: i64,
    until: i64,
    #[serde(rename = "said")]
    raw: RawProbabilities,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct EdgeState {
    #[serde(rename = "habit")]
    history: UseHistory,
    resources: BTreeMap<Box<str>, f64>,
    #[serde(rename = "open")]
    pending: Option<PendingPrediction>,
}

/// Predicts the uses of edges from their history by time, user, location and workload type.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Predictor {
    edges: BTreeMap<Box<str>, EdgeState>,
    users: GroupHistories,
    workloads: GroupHistories,
    #[serde(rename = "places")]
    locations: LocationClusters,
    #[serde(rename = "by_place")]
    by_location: GroupHistories,
    #[serde(rename = "trust")]
    mixer: StrategyWeights,
    calibrations: [IsotonicCalibration; BASE_STRATEGIES + 1],
    scores: [Score; BASE_STRATEGIES + 1],
    patterns: u64,
}

impl Predictor {
    /// Records a use at `at`, in microseconds since the epoch. Returns the number of uses recorded so far.
    ///
    /// # Errors
    /// Kind `Invalid`: code `warming.name` if a name is empty or too long, and code `warming.amount` if a resource
    /// amount is invalid.
    pub fn record(&mut self, usage: &Usage<'_>, at: i64) -> Result<u64> {
        let Usage { edge_node, user_id, location, workload_type, resource_usage } = *usage;
        check_name("edge_node", edge_node)?;
        check_name("workload_type", workload_type)?;
        user_id.map_or(Ok(()), |user| check_name("user_id", user))?;
        for (name, amount) in resource_usage {
            check_name("resource_usage", name)?;
            if !(0.0..=MAX_AMOUNT).contains(amount) {
                let message = format!("{amount} is not a valid amount of `{name}`");
                let error = Error::invalid("warming.amount", message).at("resource_usage");
                return Err(error.with_hint("use a finite number that is not negative"));
            }
        }
        if !self.edges.contains_key(edge_node) && self.edges.len() >= MAX_EDGES {
            self.evict_oldest();
        }
        self.expire_pending(edge_node, at);
        let pending = self.edges.get(edge_node).and_then(|edge| edge.pending.as_ref());
        // A use that started before the prediction does not confirm it.
        if pending.is_some_and(|pending| pending.from <= at) {
            self.evaluate(edge_node, true);
        }
        let edge = self.edges.entry(edge_node.into()).or_default();
        edge.history.record_use(at);
        for (name, amount) in resource_usage {
            if let Some(mean) = edge.resources.get_mut(*name) {
                *mean += RESOURCE_SMOOTHING * (amount - *mean);
            } else if edge.resources.len() < MAX_RESOURCES_PER_EDGE {
                edge.resources.insert((*name).into(), *amount);
            }
        }
        self.workloads.record_use(edge_node, workload_type, at);
        if let Some(user) = user_id {
            self.users.record_use(edge_node, user, at);
        }
        if let Some(point) = location {
            let cluster = self.locations.record_use(point, at);
            self.by_location.record_use(edge_node, &cluster, at);
        }
        self.patterns = self.patterns.saturating_add(1);
        Ok(self.patterns)
    }

    /// Returns up to `limit` edges whose probability of a use within the horizon after `now` is at least
    /// `min_confidence`, most likely first. The predictor learns from the outcomes, unless the query filters by user,
    /// location or workload. An arbitrary use cannot confirm a filtered prediction.
    pub fn predict(
        &mut self,
        query: &PredictionQuery<'_>,
        now: i64,
        min_confidence: f64,
        limit: usize,
    ) -> Vec<Prediction> {
        let horizon = query.horizon.clamp(1, DAY);
        let window = PredictionWindow { now, horizon, history: query.history.max(0) };
        let unfiltered = query.user_id.is_none() && query.location.is_none() && query.workload_type.is_none();
        let names: Vec<Box<str>> = self.edges.keys().cloned().collect();
        let mut predictions = Vec::new();
        for name in names {
            self.expire_pending(&name, now);
            let Some((prediction, raw)) = self.predict_edge(&name, query, window) else { continue };
            if unfiltered && let Some(edge) = self.edges.get_mut(&name) {
                // Track one prediction per edge at a time: overlapping predictions would all share the same outcome.
                edge.pending.get_or_insert(PendingPrediction {
                    from: now,
                    until: now.saturating_add(horizon),
                    raw,
                });
            }
            if prediction.confidence >= min_confidence {
                predictions.push(prediction);
            }
        }
        predictions.sort_by(|left, right| right.confidence.total_cmp(&left.confidence));
        predictions.truncate(limit);
        predictions
    }

    /// Resolves the pending prediction for an edge, if there is one, and learns from the outcome. Returns the
    /// confidence of the hybrid strategy.
    pub fn evaluate(&mut self, edge_node: &str, used: bool) -> Option<f64> {
        let PendingPrediction { raw, .. } = self.edges.get_mut(edge_node)?.pending.take()?;
        let mixed = raw[HYBRID].map(|raw| self.calibrations[HYBRID].calibrate(raw));
        for ((raw, calibration), score) in raw.iter().zip(&mut self.calibrations).zip(&mut self.scores) {
            if let Some(raw) = *raw {
                score.record(calibration.calibrate(raw), used);
                calibration.record(raw, used);
            }
        }
        self.mixer.record(&without_hybrid(&raw), used);
        mixed
    }

    /// Returns the score of each strategy and its weight in the hybrid strategy.
    #[must_use]
    pub fn scores(&self) -> Vec<(Strategy, Score, Option<f64>)> {
        let weights = self.mixer.weights(&[Some(0.5); BASE_STRATEGIES]);
        let all = Strategy::ALL.into_iter().zip(self.scores).enumerate();
        all.map(|(index, (strategy, score))| (strategy, score, weights.get(index).copied())).collect()
    }

    /// Returns the number of recorded uses and the number of tracked edges.
    #[must_use]
    pub fn size(&self) -> (u64, usize) {
        (self.patterns, self.edges.len())
    }

    /// Returns whether a deserialized predictor is within the limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let valid =
            |edge: &EdgeState| edge.resources.values().all(|amount| (0.0..=MAX_AMOUNT).contains(amount));
        self.edges.len() <= MAX_EDGES
            && self.edges.values().all(valid)
            && self.mixer.is_valid()
            && self.calibrations.iter().all(IsotonicCalibration::is_valid)
    }

    /// Resolves a pending prediction as "not used" if its horizon ended before `now`.
    fn expire_pending(&mut self, edge_node: &str, now: i64) {
        let pending = self.edges.get(edge_node).and_then(|edge| edge.pending.as_ref());
        if pending.is_some_and(|pending| pending.until < now) {
            self.evaluate(edge_node, false);
        }
    }

    fn predict_edge(
        &self,
        name: &str,
        query: &PredictionQuery<'_>,
        window: PredictionWindow,
    ) -> Option<(Prediction, RawProbabilities)> {
        let edge = self.edges.get(name)?;
        let nearby = query.location.map(|point| self.locations.lookup(point));
        let estimates: [Option<(UseEstimate, String)>; BASE_STRATEGIES] = [
            edge.history.estimate(window).map(|estimate| (estimate, estimate.to_string())),
            match nearby {
                Some(None) => None,
                cluster => self.by_location.estimate("place", name, cluster.flatten(), window),
            },
            self.users.estimate("user", name, query.user_id, window),
            self.workloads.estimate("workload", name, query.workload_type, window),
        ];
        let individual =
            estimates.each_ref().map(|estimate| estimate.as_ref().map(|(estimate, _)| estimate.probability));
        let mut raw = [None; BASE_STRATEGIES + 1];
        raw[..BASE_STRATEGIES].copy_from_slice(&individual);
        raw[HYBRID] = self.mixer.mix(&individual);
        let strategy = query.strategy;
        let confidence = self.calibrations[strategy as usize].calibrate(raw[strategy as usize]?);
        let weights = self.mixer.weights(&individual);
        let leading = match strategy {
            Strategy::Hybrid => {
                (0..BASE_STRATEGIES).rev().max_by(|left, right| weights[*left].total_cmp(&weights[*right]))?
            }
            single => single as usize,
        };
        let (estimate, explanation) = estimates[leading].as_ref()?;
        let mut reasoning = String::new();
        if strategy == Strategy::Hybrid {
            for ((strategy, raw), weight) in Strategy::ALL.iter().zip(individual).zip(weights) {
                if let Some(raw) = raw {
                    reasoning += &format!("{} {raw:.2} (weight {weight:.2}), ", strategy.name());
                }
            }
        }
        reasoning.push_str(explanation);
        let prediction = Prediction {
            edge_node: name.into(),
            confidence,
            predicted_time: estimate.expected,
            resources_needed: edge.resources.clone(),
            strategy,
            reasoning,
        };
        Some((prediction, raw))
    }

    fn evict_oldest(&mut self) {
        let oldest = self.edges.iter().min_by_key(|(_, edge)| edge.history.last_use());
        let Some(name) = oldest.map(|(name, _)| name.clone()) else { return };
        self.edges.remove(&name);
        for groups in [&mut self.users, &mut self.workloads, &mut self.by_location] {
            groups.remove_edge(&name);
        }
    }
}

/// Returns the probabilities of the individual strategies.
fn without_hybrid(raw: &RawProbabilities) -> [Option<f64>; BASE_STRATEGIES] {
    std::array::from_fn(|index| raw[index])
}

fn check_name(field: &'static str, name: &str) -> Result<()> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) {
        return Ok(());
    }
    let message = format!("`{field}` must have 1 to {MAX_NAME_BYTES} bytes, but has {}", name.len());
    Err(Error::invalid("warming.name", message).at(field).with_hint("use a short, non-empty name"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000_000;
    const NINE: i64 = 20_000 * DAY + 540 * MINUTE;

    const ADA: Usage<'_> = Usage {
        edge_node: "report",
        user_id: Some("ada"),
        location: None,
        workload_type: "general",
        resource_usage: &[("memory", 2.0)],
    };

    const SOON: PredictionQuery<'_> = PredictionQuery {
        strategy: Strategy::Hybrid,
        user_id: None,
        location: None,
        workload_type: None,
        horizon: 5 * MINUTE,
        history: 7 * DAY,
    };

    /// Predicts shortly before nine on each day, then records a use at nine if `used` is true. Returns the confidences.
    fn simulate_days(predictor: &mut Predictor, days: std::ops::Range<i64>, used: bool) -> Vec<f64> {
        let day = |day: i64| {
            let nine = NINE + day * DAY;
            let predictions = predictor.predict(&SOON, nine - 2 * MINUTE, 0.0, 10);
            if used {
                predictor.record(&ADA, nine).unwrap();
            }
            predictions.first().map_or(0.0, |prediction| prediction.confidence)
        };
        days.map(day).collect()
    }

    #[test]
    fn daily_pattern_is_predicted_and_loses_confidence_when_it_stops() {
        let mut predictor = Predictor::default();
        let regular = simulate_days(&mut predictor, 0..10, true);
        assert!(regular[9] > 0.7, "{regular:?}");
        let predictions = predictor.predict(&SOON, NINE + 10 * DAY - 2 * MINUTE, 0.7, 10);
        assert_eq!(predictions.len(), 1);
        assert_eq!(predictions[0].predicted_time, NINE + 10 * DAY);
        assert_eq!(predictions[0].resources_needed["memory"], 2.0);
        assert!(predictions[0].reasoning.contains("days before"), "{}", predictions[0].reasoning);
        let broken = simulate_days(&mut predictor, 11..17, false);
        assert!(broken[5] < 0.4 && broken[5] < broken[0], "{broken:?}");
        assert!(predictor.is_valid());
    }

    #[test]
    fn strategy_predicts_only_from_matching_history() {
        let mut predictor = Predictor::default();
        simulate_days(&mut predictor, 0..5, true);
        let now = NINE + 5 * DAY - 2 * MINUTE;
        let mut count = |query: PredictionQuery<'_>| predictor.predict(&query, now, 0.0, 10).len();
        assert_eq!(
            count(PredictionQuery { strategy: Strategy::UserBehavior, user_id: Some("ada"), ..SOON }),
            1
        );
        assert_eq!(
            count(PredictionQuery { strategy: Strategy::UserBehavior, user_id: Some("bob"), ..SOON }),
            0
        );
        assert_eq!(
            count(PredictionQuery { strategy: Strategy::Workload, workload_type: Some("video"), ..SOON }),
            0
        );
        assert_eq!(count(PredictionQuery { strategy: Strategy::Geographic, ..SOON }), 0);
    }

    #[test]
    fn outcome_counts_once() {
        let mut predictor = Predictor::default();
        predictor.record(&ADA, NINE).unwrap();
        assert_eq!(predictor.evaluate("report", true), None, "nothing was predicted");
        predictor.predict(&PredictionQuery { user_id: Some("ada"), ..SOON }, NINE + MINUTE, 0.0, 10);
        assert_eq!(predictor.evaluate("report", true), None, "a prediction for one user is not evaluated");
        predictor.predict(&SOON, NINE + MINUTE, 0.0, 10);
        assert!(predictor.evaluate("report", false).is_some());
        predictor.record(&ADA, NINE + 2 * MINUTE).unwrap();
        assert_eq!(predictor.scores()[HYBRID].1.evaluated, 1);
    }

    #[test]
    fn invalid_uses_are_rejected_and_edge_count_is_bounded() {
        let mut predictor = Predictor::default();
        let long = "x".repeat(129);
        let invalid = [
            Usage { edge_node: "", ..ADA },
            Usage { user_id: Some(&long), ..ADA },
            Usage { resource_usage: &[("cpu", f64::NAN)], ..ADA },
            Usage { resource_usage: &[("cpu", f64::INFINITY)], ..ADA },
        ];
        for usage in invalid {
            assert!(predictor.record(&usage, NINE).is_err(), "{usage:?}");
        }
        for edge in 0..1100_i64 {
            predictor.record(&Usage { edge_node: &edge.to_string(), ..ADA }, NINE + edge).unwrap();
        }
        assert_eq!(predictor.size(), (1100, MAX_EDGES));
        assert!(!predictor.edges.contains_key("0") && predictor.edges.contains_key("1099"));
    }
}
