//! `ConvergenceReport`: what the ConvergenceCheckerNode of the SDK says of a value, with its metrics.
//!
//! The values of earlier turns travel over a connection from `_cycle_state` back to the input of the same name.

use kailash_core::{
    Error, Kind, Map, Result, Value,
    node::{Body, BuildContext, Context, Input, Inputs, NodeType, Outcome, Output, Outputs, Spec},
    value,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How many values are kept, and how many of them the metrics show.
const KEPT: usize = 100;
const SHOWN: usize = 10;

/// The fields of [`Criterion`]. Each is also an input, which replaces it.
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
/// The position of the first of these inputs.
const FIRST_FIELD: usize = 3;

/// When a value has converged.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Criterion {
    /// The value to reach.
    pub(super) threshold: f64,
    /// What decides: threshold, stability, improvement or combined (threshold and stability).
    pub(super) mode: Mode,
    /// How many of the last values must be stable.
    pub(super) stability_window: usize,
    /// The largest distance between stable values.
    pub(super) min_variance: f64,
    /// Over how many of the last values improvement is measured.
    pub(super) improvement_window: usize,
    /// The least improvement of a turn.
    pub(super) min_improvement: f64,
    /// The turn at which a value counts as converged in any case.
    pub(super) early_stop_iterations: Option<u64>,
    /// The turns without improvement after which it counts as converged; 0 for never.
    pub(super) patience: u64,
}

impl Default for Criterion {
    fn default() -> Self {
        Self {
            threshold: 0.8,
            mode: Mode::Threshold,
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
pub(super) enum Mode {
    Threshold,
    Stability,
    Improvement,
    Combined,
}

/// What one turn says.
pub(super) struct Verdict {
    pub(super) converged: bool,
    pub(super) reason: String,
    pub(super) metrics: Map,
    pub(super) state: Map,
}

/// What is known of earlier turns.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub(super) values: Vec<f64>,
    pub(super) best_value: Option<f64>,
    pub(super) no_improvement_count: u64,
    pub(super) convergence_start_iteration: Option<u64>,
    pub(super) last_value: Option<f64>,
    pub(super) iteration: Option<u64>,
}

type Part = (bool, String, Vec<(&'static str, Value)>);

impl Criterion {
    /// Judges `value` after the turns of `state`.
    pub(super) fn judge(&self, value: f64, is_bool: bool, state: State) -> Verdict {
        let iteration = state.iteration.map_or(0, |last| last + 1);
        let mut values = state.values;
        values.push(value);
        let values = values.split_off(values.len().saturating_sub(KEPT));
        let is_flag = is_bool
            || (values.len() > 1 && values[values.len() - 2..].iter().all(|v| [0.0, 1.0].contains(v)));
        let mut best = state.best_value.unwrap_or(value);
        let improved =
            if is_flag { state.last_value.is_some_and(|last| last != value) } else { value > best };
        let unimproved = if improved { 0 } else { state.no_improvement_count + 1 };
        if improved && !is_flag {
            best = value;
        }
        let (converged, reason, more) = self.decide(value, &values, iteration, unimproved, is_flag);
        let start = converged.then(|| state.convergence_start_iteration.unwrap_or(iteration));
        let shown: Value =
            values[values.len().saturating_sub(SHOWN)..].iter().copied().map(Value::from).collect();
        let mut metrics = Map::new();
        metrics.insert("value", value);
        metrics.insert("best_value", best);
        metrics.insert("value_history", shown);
        metrics.insert("no_improvement_count", unimproved);
        metrics.insert("iteration", iteration);
        metrics.extend(more.into_iter().map(|(name, value)| (name.into(), value)));
        metrics.insert("convergence_start_iteration", start);
        let all: Value = values.into_iter().map(Value::from).collect();
        let state = value!({
            "values": all, "best_value": best, "no_improvement_count": unimproved,
            "convergence_start_iteration": start, "last_value": value, "iteration": iteration,
        });
        Verdict { converged, reason, metrics, state: state.into_map().unwrap_or_default() }
    }

    fn decide(&self, value: f64, values: &[f64], iteration: u64, unimproved: u64, is_flag: bool) -> Part {
        if let Some(most) = self.early_stop_iterations.filter(|most| *most > 0 && iteration >= *most) {
            return (true, format!("Early stop: reached {most} iterations"), Vec::new());
        }
        if self.patience > 0 && unimproved >= self.patience && !is_flag {
            return (
                true,
                format!("Early stop: no improvement for {} iterations", self.patience),
                Vec::new(),
            );
        }
        match self.mode {
            Mode::Threshold => self.threshold(value),
            Mode::Stability => self.stability(values),
            Mode::Improvement => self.improvement(values),
            Mode::Combined => self.combined(value, values),
        }
    }

    fn threshold(&self, value: f64) -> Part {
        let threshold = self.threshold;
        let reached = value >= threshold;
        let reason = format!("Value {value:.3} {} threshold {threshold:.3}", if reached { '≥' } else { '<' });
        (
            reached,
            reason,
            vec![("threshold", threshold.into()), ("distance_to_threshold", (threshold - value).into())],
        )
    }

    fn stability(&self, values: &[f64]) -> Part {
        let window = self.stability_window;
        if values.len() < window {
            let reason = format!("Need {window} values, have {}", values.len());
            return (false, reason, vec![("variance", Value::Null), ("window_size", values.len().into())]);
        }
        let recent = &values[values.len() - window..];
        let most = recent.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        let range = most - recent.iter().copied().fold(f64::INFINITY, f64::min);
        let stable = range <= self.min_variance;
        let reason =
            format!("Variance {range:.4} {} {:.4}", if stable { '≤' } else { '>' }, self.min_variance);
        (stable, reason, with_window(("variance", range), ("min_variance", self.min_variance), recent))
    }

    fn improvement(&self, values: &[f64]) -> Part {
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
        let ceased = rate < self.min_improvement;
        let sign = if ceased { '<' } else { '≥' };
        let reason = format!("Improvement rate {rate:.4} {sign} {:.4}", self.min_improvement);
        (
            ceased,
            reason,
            with_window(("improvement_rate", rate), ("min_improvement", self.min_improvement), recent),
        )
    }

    fn combined(&self, value: f64, values: &[f64]) -> Part {
        let (reached, first, metrics) = self.threshold(value);
        let (stable, second, more) = self.stability(values);
        let reason = match (reached, stable) {
            (true, true) => format!("Both conditions met: {first} AND {second}"),
            (true, false) => format!("Threshold met but unstable: {second}"),
            (false, _) => format!("Threshold not met: {first}"),
        };
        let met = [("threshold_met", reached.into()), ("stability_met", stable.into())];
        (reached && stable, reason, met.into_iter().chain(metrics).chain(more).collect())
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

/// Says whether a value has converged, with the reason and metrics of the SDK.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConvergenceReport {
    /// When the value has converged.
    #[serde(default)]
    criterion: Criterion,
}

impl NodeType for ConvergenceReport {
    fn spec() -> Spec {
        Spec::new(
            "ConvergenceReport",
            "logic",
            "Says whether a value has converged, with the metrics of the SDK.",
        )
        .inputs(
            [
                Input::with_default(
                    "value",
                    Kind::Any,
                    0.0,
                    "The value of this turn: a number, or true or false.",
                ),
                Input::optional("data", Kind::Any, "Anything to pass on."),
                Input::optional("_cycle_state", Kind::Map, "The output `_cycle_state` of the turn before."),
            ]
            .into_iter()
            .chain(
                FIELDS.map(|name| Input::optional(name, Kind::Any, "Replaces this field of `criterion`.")),
            ),
        )
        .outputs([
            Output::new("converged", Kind::Bool, "Whether the value has converged."),
            Output::new("reason", Kind::Text, "Why, for people."),
            Output::new("value", Kind::Any, "The value of this turn."),
            Output::new("iteration", Kind::Int, "The turn, from 0."),
            Output::new("convergence_metrics", Kind::Map, "What the decision rests on."),
            Output::new("data", Kind::Any, "What came in as `data`."),
            Output::new("_cycle_state", Kind::Map, "What the next turn needs to know."),
        ])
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

/// `criterion` with the fields that inputs replace.
fn replaced(criterion: &Criterion, inputs: &mut Inputs) -> Result<Criterion> {
    let given = FIELDS.into_iter().zip(FIRST_FIELD..).filter_map(|(name, at)| {
        inputs.take(at).filter(|value| !value.is_null()).map(|value| (name.into(), value))
    });
    let given: Map = given.collect();
    if given.is_empty() {
        return Ok(criterion.clone());
    }
    let mut fields = kailash_core::to_value(criterion)?.into_map().unwrap_or_default();
    fields.extend(given);
    kailash_core::from_value(&fields.into())
}

fn report(criterion: &Criterion, inputs: &mut Inputs) -> Result<Outcome> {
    let value = inputs.take(0).unwrap_or_default();
    let state = match inputs.take(2) {
        None | Some(Value::Null) => State::default(),
        Some(state) => kailash_core::from_value(&state)?,
    };
    let verdict = replaced(criterion, inputs)?.judge(number(&value)?, value.as_bool().is_some(), state);
    let iteration = verdict.metrics.get("iteration").cloned();
    let outputs = [
        Some(verdict.converged.into()),
        Some(verdict.reason.into()),
        Some(value),
        iteration,
        Some(verdict.metrics.into()),
        inputs.take(1),
        Some(verdict.state.into()),
    ];
    Ok(outputs.into_iter().collect::<Outputs>().into())
}

/// `value` as a number; true is 1.
pub(super) fn number(value: &Value) -> Result<f64> {
    let number = value.as_f64().or_else(|| value.as_bool().map(f64::from));
    number.ok_or_else(|| {
        Error::invalid(
            "convergence.value",
            format!("a value that converges is a number, not {}", value.kind()),
        )
    })
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest};

    use super::*;

    #[tokio::test]
    async fn the_state_of_a_turn_leads_to_the_next() {
        let config = value!({"criterion": {"mode": "stability", "min_variance": 0.1}});
        let node = NodeTest::new::<ConvergenceReport>(config, &Services::default()).unwrap();
        let mut state: Option<Value> = None;
        for (turn, value, converged) in [(0, 0.2, false), (1, 0.5, false), (2, 0.55, false), (3, 0.58, true)]
        {
            let mut inputs = Map::new();
            inputs.insert("value", value);
            if let Some(state) = state {
                inputs.insert("_cycle_state", state);
            }
            let outputs = node.run(inputs.into()).await.unwrap();
            assert_eq!(outputs.get("converged"), Some(&value!(converged)), "turn {turn}: {outputs:?}");
            assert_eq!(outputs.get("iteration"), Some(&value!(turn)));
            state = outputs.get("_cycle_state").cloned();
        }
    }

    #[test]
    fn a_value_that_no_longer_improves_has_converged() {
        let criterion = Criterion { patience: 2, ..Criterion::default() };
        let first = criterion.judge(0.5, false, State::default());
        assert!(!first.converged);
        let state = kailash_core::from_value(&first.state.into()).unwrap();
        let second = criterion.judge(0.4, false, state);
        assert_eq!(
            (second.converged, second.reason.as_str()),
            (true, "Early stop: no improvement for 2 iterations")
        );
    }
}
