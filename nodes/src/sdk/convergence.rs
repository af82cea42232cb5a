//! `ConvergenceReport`: the result and metrics of the SDK's ConvergenceCheckerNode.
//!
//! The values of earlier iterations travel over a connection from the output `_cycle_state` to the input of the same
//! name.

use kailash_core::{
    Error, Kind, Map, Result, Value,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Outputs, Spec},
    ports, value,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The number of values that the state stores, and the number that the metrics report.
const MAX_HISTORY: usize = 100;
const MAX_REPORTED_HISTORY: usize = 10;

/// The fields of [`ConvergenceCriterion`]. Each is also an input that overrides the field.
pub(super) const FIELDS: [&str; 8] = [
    "threshold",
    "mode",
    "stability_window",
    "min_variance",
    "improvement_window",
    "min_improvement",
    "early_stop_iterations",
    "patience",
];

/// The condition under which a value has converged.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ConvergenceCriterion {
    /// The value to reach.
    pub(super) threshold: f64,
    /// The test to apply: threshold, stability, improvement or combined (threshold and stability).
    pub(super) mode: ConvergenceMode,
    /// The number of recent values that must be stable.
    pub(super) stability_window: usize,
    /// The maximum difference between stable values.
    pub(super) min_variance: f64,
    /// The number of recent values over which improvement is measured.
    pub(super) improvement_window: usize,
    /// The minimum improvement per iteration.
    pub(super) min_improvement: f64,
    /// The iteration at which the value counts as converged regardless of the test.
    pub(super) early_stop_iterations: Option<u64>,
    /// The number of iterations without improvement after which the value counts as converged; 0 disables this.
    pub(super) patience: u64,
}

impl Default for ConvergenceCriterion {
    fn default() -> Self {
        Self {
            threshold: 0.8,
            mode: ConvergenceMode::Threshold,
            stability_window: 3,
            min_variance: 0.01,
            improvement_window: 3,
            min_improvement: 0.01,
            early_stop_iterations: None,
            patience: 5,
        }
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ConvergenceMode {
    Threshold,
    Stability,
    Improvement,
    Combined,
}

/// The result of one iteration.
pub(super) struct ConvergenceVerdict {
    pub(super) converged: bool,
    pub(super) reason: String,
    pub(super) metrics: Map,
    pub(super) state: Map,
}

/// The state carried over from earlier iterations.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ConvergenceState {
    pub(super) values: Vec<f64>,
    pub(super) best_value: Option<f64>,
    pub(super) no_improvement_count: u64,
    pub(super) convergence_start_iteration: Option<u64>,
    pub(super) last_value: Option<f64>,
    pub(super) iteration: Option<u64>,
}

type Decision = (bool, String, Vec<(&'static str, Value)>);

impl ConvergenceCriterion {
    /// Evaluates `value` against the earlier iterations in `state`.
    pub(super) fn evaluate(&self, value: f64, is_bool: bool, state: ConvergenceState) -> ConvergenceVerdict {
        let iteration = state.iteration.map_or(0, |last| last + 1);
        let mut values = state.values;
        values.push(value);
        let values = values.split_off(values.len().saturating_sub(MAX_HISTORY));
        let is_flag = is_bool
            || (values.len() > 1 && values[values.len() - 2..].iter().all(|v| [0.0, 1.0].contains(v)));
        let mut best = state.best_value.unwrap_or(value);
        let improved =
            if is_flag { state.last_value.is_some_and(|last| last != value) } else { value > best };
        let unimproved = if improved { 0 } else { state.no_improvement_count + 1 };
        if improved && !is_flag {
            best = value;
        }
        let (converged, reason, mode_metrics) = self.decide(value, &values, iteration, unimproved, is_flag);
        let start = converged.then(|| state.convergence_start_iteration.unwrap_or(iteration));
        let reported: Value = values[values.len().saturating_sub(MAX_REPORTED_HISTORY)..]
            .iter()
            .copied()
            .map(Value::from)
            .collect();
        let mut metrics = Map::new();
        metrics.insert("value", value);
        metrics.insert("best_value", best);
        metrics.insert("value_history", reported);
        metrics.insert("no_improvement_count", unimproved);
        metrics.insert("iteration", iteration);
        metrics.extend(mode_metrics.into_iter().map(|(name, value)| (name.into(), value)));
        metrics.insert("convergence_start_iteration", start);
        let all: Value = values.into_iter().map(Value::from).collect();
        let state = value!({
            "values": all, "best_value": best, "no_improvement_count": unimproved,
            "convergence_start_iteration": start, "last_value": value, "iteration": iteration,
        });
        ConvergenceVerdict { converged, reason, metrics, state: state.into_map().unwrap_or_default() }
    }

    fn decide(&self, value: f64, values: &[f64], iteration: u64, unimproved: u64, is_flag: bool) -> Decision {
        if let Some(max) = self.early_stop_iterations.filter(|max| *max > 0 && iteration >= *max) {
            return (true, format!("Early stop: reached {max} iterations"), Vec::new());
        }
        if self.patience > 0 && unimproved >= self.patience && !is_flag {
            return (
                true,
                format!("Early stop: no improvement for {} iterations", self.patience),
                Vec::new(),
            );
        }
        match self.mode {
            ConvergenceMode::Threshold => self.threshold(value),
            ConvergenceMode::Stability => self.stability(values),
            ConvergenceMode::Improvement => self.improvement(values),
            ConvergenceMode::Combined => self.combined(value, values),
        }
    }

    fn threshold(&self, value: f64) -> Decision {
        let threshold = self.threshold;
        let reached = value >= threshold;
        let reason = format!("Value {value:.3} {} threshold {threshold:.3}", if reached { '≥' } else { '<' });
        (
            reached,
            reason,
            vec![("threshold", threshold.into()), ("distance_to_threshold", (threshold - value).into())],
        )
    }

    fn stability(&self, values: &[f64]) -> Decision {
        let window = self.stability_window;
        if values.len() < window {
            let reason = format!("Need {window} values, have {}", values.len());
            return (false, reason, vec![("variance", Value::Null), ("window_size", values.len().into())]);
        }
        let recent = &values[values.len() - window..];
        let max = recent.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let range = max - recent.iter().copied().fold(f64::INFINITY, f64::min);
        let stable = range <= self.min_variance;
        let reason =
            format!("Variance {range:.4} {} {:.4}", if stable { '≤' } else { '>' }, self.min_variance);
        (stable, reason, with_window(("variance", range), ("min_variance", self.min_variance), recent))
    }

    fn improvement(&self, values: &[f64]) -> Decision {
        let window = self.improvement_window;
        if values.len() < window {
            let reason = format!("Need {window} values for improvement calculation");
            return (false, reason, vec![("improvement_rate", Value::Null)]);
        }
        let recent = &values[values.len() - window..];
        #[expect(clippy::cast_precision_loss, reason = "a window has at most 100 values")]
        let rate = match recent {
            [first, .., last] => (last - first) / (recent.len() - 1) as f64,
            _ => 0.0,
        };
        let stalled = rate < self.min_improvement;
        let sign = if stalled { '<' } else { '≥' };
        let reason = format!("Improvement rate {rate:.4} {sign} {:.4}", self.min_improvement);
        (
            stalled,
            reason,
            with_window(("improvement_rate", rate), ("min_improvement", self.min_improvement), recent),
        )
    }

    fn combined(&self, value: f64, values: &[f64]) -> Decision {
        let (reached, first, metrics) = self.threshold(value);
        let (stable, second, stability_metrics) = self.stability(values);
        let reason = match (reached, stable) {
            (true, true) => format!("Both conditions met: {first} AND {second}"),
            (true, false) => format!("Threshold met but unstable: {second}"),
            (false, _) => format!("Threshold not met: {first}"),
        };
        let met = [("threshold_met", reached.into()), ("stability_met", stable.into())];
        (reached && stable, reason, met.into_iter().chain(metrics).chain(stability_metrics).collect())
    }
}

fn with_window(
    measured: (&'static str, f64),
    limit: (&'static str, f64),
    recent: &[f64],
) -> Vec<(&'static str, Value)> {
    let window: Value = recent.iter().copied().map(Value::from).collect();
    vec![(measured.0, measured.1.into()), (limit.0, limit.1.into()), ("window_values", window)]
}

/// Reports whether a value has converged, with the SDK's reason and metrics.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConvergenceReport {
    /// The condition under which the value has converged.
    #[serde(default)]
    criterion: ConvergenceCriterion,
}

const OVERRIDE_DOC: &str = "Overrides this field of `criterion`.";

ports! {
    inputs In {
        VALUE as Data: with_default(Kind::Any, 0.0, "The value of this iteration: a number or a boolean."),
        DATA as Data: optional(Kind::Any, "Any value to pass through."),
        _CYCLE_STATE as Data: optional(Kind::Map, "The output `_cycle_state` of the previous iteration."),
        // These follow the order of `FIELDS`.
        THRESHOLD as Data: optional(Kind::Any, OVERRIDE_DOC),
        MODE as Data: optional(Kind::Any, OVERRIDE_DOC),
        STABILITY_WINDOW as Data: optional(Kind::Any, OVERRIDE_DOC),
        MIN_VARIANCE as Data: optional(Kind::Any, OVERRIDE_DOC),
        IMPROVEMENT_WINDOW as Data: optional(Kind::Any, OVERRIDE_DOC),
        MIN_IMPROVEMENT as Data: optional(Kind::Any, OVERRIDE_DOC),
        EARLY_STOP_ITERATIONS as Data: optional(Kind::Any, OVERRIDE_DOC),
        PATIENCE as Data: optional(Kind::Any, OVERRIDE_DOC),
    }
    outputs Out {
        CONVERGED: new(Kind::Bool, "Whether the value has converged."),
        REASON: new(Kind::Text, "A human-readable reason."),
        VALUE: new(Kind::Any, "The value of this iteration."),
        ITERATION: new(Kind::Int, "The iteration, from 0."),
        CONVERGENCE_METRICS: new(Kind::Map, "The metrics behind the decision."),
        DATA: new(Kind::Any, "The input `data`, unchanged."),
        _CYCLE_STATE: new(Kind::Map, "The state for the next iteration."),
    }
}

impl NodeType for ConvergenceReport {
    fn spec() -> Spec {
        Spec::new(
            "ConvergenceReport",
            "logic",
            "Reports whether a value has converged, with the SDK's metrics.",
        )
        .ports(In)
        .ports(Out)
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let criterion = self.criterion.clone();
        Ok(Body::compute(move |mut inputs: Inputs, _: &Context| report(&criterion, &mut inputs)))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[
            ("threshold", &["criterion"]),
            ("mode", &["criterion"]),
            ("stability_window", &["criterion"]),
            ("min_variance", &["criterion"]),
            ("improvement_window", &["criterion"]),
            ("min_improvement", &["criterion"]),
            ("early_stop_iterations", &["criterion"]),
            ("patience", &["criterion"]),
        ]
    }
}

/// Returns `criterion` with the overrides from `inputs` applied.
fn with_overrides(criterion: &ConvergenceCriterion, inputs: &mut Inputs) -> Result<ConvergenceCriterion> {
    let overrides = FIELDS.into_iter().zip(In::THRESHOLD..).filter_map(|(name, index)| {
        inputs.take(index).filter(|value| !value.is_null()).map(|value| (name.into(), value))
    });
    let overrides: Map = overrides.collect();
    if overrides.is_empty() {
        return Ok(criterion.clone());
    }
    let mut fields = kailash_core::to_value(criterion)?.into_map().unwrap_or_default();
    fields.extend(overrides);
    kailash_core::from_value(&fields.into())
}

fn report(criterion: &ConvergenceCriterion, inputs: &mut Inputs) -> Result<Outcome> {
    let value = inputs.take(In::VALUE).unwrap_or_default();
    let state = match inputs.take(In::_CYCLE_STATE) {
        None | Some(Value::Null) => ConvergenceState::default(),
        Some(state) => kailash_core::from_value(&state)?,
    };
    let verdict =
        with_overrides(criterion, inputs)?.evaluate(number(&value)?, value.as_bool().is_some(), state);
    let iteration = verdict.metrics.get("iteration").cloned();
    let outputs = Outputs::of_optional([
        (Out::CONVERGED, Some(verdict.converged.into())),
        (Out::REASON, Some(verdict.reason.into())),
        (Out::VALUE, Some(value)),
        (Out::ITERATION, iteration),
        (Out::CONVERGENCE_METRICS, Some(verdict.metrics.into())),
        (Out::DATA, inputs.take(In::DATA)),
        (Out::_CYCLE_STATE, Some(verdict.state.into())),
    ]);
    Ok(outputs.into())
}

/// Converts `value` to a number; true is 1.
pub(super) fn number(value: &Value) -> Result<f64> {
    let number = value.as_f64().or_else(|| value.as_bool().map(f64::from));
    number.ok_or_else(|| {
        Error::invalid(
            "convergence.value",
            format!("the value must be a number or a boolean, not {}", value.kind()),
        )
    })
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest};

    use super::*;

    #[tokio::test]
    async fn state_carries_over_to_the_next_iteration() {
        let config = value!({"criterion": {"mode": "stability", "min_variance": 0.1}});
        let node = NodeTest::new::<ConvergenceReport>(config, &Services::default()).unwrap();
        let mut state: Option<Value> = None;
        for (iteration, value, converged) in
            [(0, 0.2, false), (1, 0.5, false), (2, 0.55, false), (3, 0.58, true)]
        {
            let mut inputs = Map::new();
            inputs.insert("value", value);
            if let Some(state) = state {
                inputs.insert("_cycle_state", state);
            }
            let outputs = node.run(inputs.into()).await.unwrap();
            assert_eq!(
                outputs.get("converged"),
                Some(&value!(converged)),
                "iteration {iteration}: {outputs:?}"
            );
            assert_eq!(outputs.get("iteration"), Some(&value!(iteration)));
            state = outputs.get("_cycle_state").cloned();
        }
    }

    #[test]
    fn value_converges_when_it_stops_improving() {
        let criterion = ConvergenceCriterion { patience: 2, ..ConvergenceCriterion::default() };
        let first = criterion.evaluate(0.5, false, ConvergenceState::default());
        assert!(!first.converged);
        let state = kailash_core::from_value(&first.state.into()).unwrap();
        let second = criterion.evaluate(0.4, false, state);
        assert_eq!(
            (second.converged, second.reason.as_str()),
            (true, "Early stop: no improvement for 2 iterations")
        );
    }
}
