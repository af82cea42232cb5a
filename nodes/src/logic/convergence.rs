//! The `ConvergenceChecker` node: checks whether an iteratively computed value has converged.
//!
//! Nodes hold no state between the iterations of a cycle. Earlier values arrive in the input `history`, which the cycle
//! feeds from the output `history`.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Value,
    comparison::not_a_number,
    data_warnings::reporting,
    expr::Expr,
    import::SdkNode,
    node::{Body, BuildContext, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
    reading::as_number,
};
use schemars::JsonSchema;
use serde::Deserialize;

/// Checks whether a value has converged: it reached a threshold, is stable, stopped improving, or meets a condition.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConvergenceChecker {
    /// The condition for mode `expression`. It can use `value`, `threshold`, `history` (current value last) and `data`.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    expression: Option<String>,
    #[serde(skip)]
    compiled: Option<Arc<Expr>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConvergenceMode {
    Threshold,
    Stability,
    Improvement,
    Combined,
    Expression,
}

impl std::str::FromStr for ConvergenceMode {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        Ok(match name {
            "threshold" => Self::Threshold,
            "stability" => Self::Stability,
            "improvement" => Self::Improvement,
            "combined" => Self::Combined,
            "expression" | "custom" => Self::Expression,
            other => {
                return Err(Error::invalid("convergence.mode", format!("unknown mode `{other}`"))
                    .with_hint("one of: threshold stability improvement combined expression"));
            }
        })
    }
}

ports! {
    inputs In {
        VALUE: required(Kind::Number, "The value of the current iteration."),
        THRESHOLD: with_default(
            Kind::Number,
            0.8,
            "For mode `threshold`: the minimum value that counts as converged.",
        ),
        MODE as Data: with_default(
            Kind::Text,
            "threshold",
            "The criterion: threshold, stability, improvement, combined (threshold and stability) or expression (alias: custom).",
        ),
        HISTORY as Data: optional(
            Kind::List,
            "The values of earlier iterations. Connect it to the output `history`.",
        ),
        STABILITY_WINDOW: with_default(
            Kind::Int,
            3_i64,
            "The number of recent values that must be stable, at least 2.",
        ),
        MIN_VARIANCE: with_default(
            Kind::Number,
            0.001,
            "For mode `stability`: the maximum variance that counts as stable.",
        ),
        IMPROVEMENT_WINDOW: with_default(
            Kind::Int,
            5_i64,
            "The number of recent values over which change is measured, at least 2.",
        ),
        MIN_IMPROVEMENT: with_default(
            Kind::Number,
            0.01,
            "For mode `improvement`: the value has converged if the first and last values of the window differ by less than this.",
        ),
        DATA as Data: optional(Kind::Any, "Any value to pass through."),
    }
    outputs Out {
        CONVERGED: new(Kind::Bool, "Whether the value has converged."),
        REASON: new(Kind::Text, "A human-readable explanation."),
        VALUE: new(Kind::Number, "The value of the current iteration."),
        HISTORY: new(
            Kind::List,
            "The most recent values, current value last, up to the size of the larger window.",
        ),
        DATA: new(Kind::Any, "The input `data`, or null."),
    }
}

impl NodeType for ConvergenceChecker {
    fn spec() -> Spec {
        Spec::new("ConvergenceChecker", "logic", "Checks whether a value computed in a cycle has converged.")
            .ports(In)
            .ports(Out)
    }

    fn sdk(_: &str) -> SdkNode {
        crate::sdk::convergence_checker()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(source) = &self.expression {
            self.compiled = Some(Arc::new(setup.expression("expression", source)?));
        }
        if let Some(mode) = setup.config.get("mode").and_then(Value::as_str) {
            let mode = mode.parse::<ConvergenceMode>().map_err(|error| error.at("mode"))?;
            if mode == ConvergenceMode::Expression && self.compiled.is_none() {
                return Err(missing_expression_error());
            }
        }
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let expression = self.compiled.clone();
        Ok(Body::compute(move |inputs: Inputs, cx| {
            let mut iteration = Iteration::from_inputs(&inputs)?;
            let (converged, reason) = reporting(cx, || iteration.check(expression.as_deref()))?;
            let history_len = iteration.stability_window.max(iteration.improvement_window);
            let history = iteration.history.split_off(iteration.history.len().saturating_sub(history_len));
            let outputs = [
                (Out::CONVERGED, Value::Bool(converged)),
                (Out::REASON, reason.into()),
                (Out::VALUE, inputs.get(In::VALUE).and_then(as_number).into()),
                (Out::HISTORY, history.into_iter().map(Value::from).collect()),
                (Out::DATA, iteration.data),
            ];
            Ok(Outputs::of(outputs).into())
        }))
    }
}

/// The inputs of one iteration.
struct Iteration {
    value: f64,
    threshold: f64,
    mode: ConvergenceMode,
    /// The values so far, current value last.
    history: Vec<f64>,
    stability_window: usize,
    min_variance: f64,
    improvement_window: usize,
    min_improvement: f64,
    data: Value,
}

impl Iteration {
    fn from_inputs(inputs: &Inputs) -> Result<Self> {
        let number = |index, default| Ok::<_, Error>(inputs.number(index)?.unwrap_or(default));
        let window = |index, name: &str, default| {
            let size = inputs.int(index)?.unwrap_or(default);
            usize::try_from(size).ok().filter(|window| (2..=10_000).contains(window)).ok_or_else(|| {
                Error::invalid("convergence.window", format!("{name} is {size}, but must be 2 to 10000"))
            })
        };
        let value = number_of(inputs.get(In::VALUE).unwrap_or(&Value::Null))?;
        let mut history = match inputs.get(In::HISTORY) {
            None | Some(Value::Null) => Vec::new(),
            Some(Value::Array(array)) => {
                (0..array.len()).filter_map(|i| array.numbers().get(i)?.as_f64()).collect()
            }
            Some(list) => list.as_list().unwrap_or_default().iter().map(number_of).collect::<Result<_>>()?,
        };
        history.push(value);
        Ok(Self {
            value,
            threshold: number(In::THRESHOLD, 0.8)?,
            mode: inputs
                .get(In::MODE)
                .and_then(Value::as_str)
                .map_or(Ok(ConvergenceMode::Threshold), str::parse)?,
            history,
            stability_window: window(In::STABILITY_WINDOW, "stability_window", 3)?,
            min_variance: number(In::MIN_VARIANCE, 0.001)?,
            improvement_window: window(In::IMPROVEMENT_WINDOW, "improvement_window", 5)?,
            min_improvement: number(In::MIN_IMPROVEMENT, 0.01)?,
            data: inputs.get(In::DATA).cloned().unwrap_or_default(),
        })
    }

    fn check(&self, expression: Option<&Expr>) -> Result<(bool, String)> {
        Ok(match self.mode {
            ConvergenceMode::Threshold => self.threshold(),
            ConvergenceMode::Stability => self.stability(),
            ConvergenceMode::Improvement => self.improvement(),
            ConvergenceMode::Combined => {
                let (reached, first) = self.threshold();
                let (stable, second) = self.stability();
                (reached && stable, format!("{first}; {second}"))
            }
            ConvergenceMode::Expression => {
                let expression = expression.ok_or_else(missing_expression_error)?;
                let mut variables = Map::new();
                variables.insert("value", self.value);
                variables.insert("threshold", self.threshold);
                variables.insert("history", self.history.iter().copied().map(Value::from).collect::<Value>());
                variables.insert("data", self.data.clone());
                let holds = expression.holds(variables)?;
                (
                    holds,
                    format!("`{}` {}", expression.source(), if holds { "holds" } else { "does not hold" }),
                )
            }
        })
    }

    fn threshold(&self) -> (bool, String) {
        let reached = self.value >= self.threshold;
        let sign = if reached { ">=" } else { "<" };
        (reached, format!("value {} {sign} threshold {}", self.value, self.threshold))
    }

    fn stability(&self) -> (bool, String) {
        let Some(window) = self.window(self.stability_window) else {
            return (false, self.too_few(self.stability_window));
        };
        #[expect(clippy::cast_precision_loss, reason = "a window has at most 10000 values")]
        let count = window.len() as f64;
        let mean = window.iter().sum::<f64>() / count;
        let variance = window.iter().map(|x| (x - mean).powi(2)).sum::<f64>() / count;
        let stable = variance <= self.min_variance;
        let sign = if stable { "<=" } else { ">" };
        (stable, format!("variance {variance} {sign} {} over {} values", self.min_variance, window.len()))
    }

    fn improvement(&self) -> (bool, String) {
        let Some([first, .., last]) = self.window(self.improvement_window) else {
            return (false, self.too_few(self.improvement_window));
        };
        let change = (last - first).abs();
        let stalled = change < self.min_improvement;
        let sign = if stalled { "<" } else { ">=" };
        (
            stalled,
            format!(
                "change {change} {sign} {} over {} values",
                self.min_improvement, self.improvement_window
            ),
        )
    }

    fn window(&self, length: usize) -> Option<&[f64]> {
        self.history.len().checked_sub(length).map(|start| &self.history[start..])
    }

    fn too_few(&self, required: usize) -> String {
        format!("{} of {required} values so far", self.history.len())
    }
}

fn number_of(value: &Value) -> Result<f64> {
    as_number(value).and_then(|number| number.as_f64()).ok_or_else(|| not_a_number("input.kind", value))
}

fn missing_expression_error() -> Error {
    Error::invalid("convergence.expression", "mode expression needs `expression`")
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn run(config: Value, inputs: Value) -> Result<Map> {
        NodeTest::new::<ConvergenceChecker>(config, &Services::default())?.run(inputs).await
    }

    /// Feeds `values` one by one as a cycle would, and returns the index at which the node converged.
    async fn cycle(config: Value, values: &[f64]) -> Option<usize> {
        let node = NodeTest::new::<ConvergenceChecker>(config, &Services::default()).unwrap();
        let mut history = value!([]);
        for (index, value) in values.iter().enumerate() {
            let outputs = node.run(value!({"value": (*value), "history": history})).await.unwrap();
            history = outputs.get("history").cloned().unwrap();
            if outputs.get("converged") == Some(&value!(true)) {
                return Some(index);
            }
        }
        None
    }

    #[tokio::test]
    async fn a_value_at_the_threshold_has_converged() {
        let outputs = run(value!({}), value!({"value": 0.8, "data": [1]})).await.unwrap();
        assert_eq!(outputs.get("converged"), Some(&value!(true)));
        assert_eq!(outputs.get("data"), Some(&value!([1])));
        assert_eq!(outputs.get("reason"), Some(&value!("value 0.8 >= threshold 0.8")));
        let outputs = run(value!({}), value!({"value": "0.9"})).await.unwrap();
        assert_eq!(
            (outputs.get("converged"), outputs.get("value")),
            (Some(&value!(true)), Some(&value!(0.9)))
        );
        let error = run(value!({}), value!({"value": 1, "history": [1, "n/a"]})).await.unwrap_err();
        assert_eq!(error.message(), "`n/a` is not a number");
        let outputs = run(value!({"threshold": 2}), value!({"value": 1})).await.unwrap();
        assert_eq!(outputs.get("converged"), Some(&value!(false)));
    }

    #[tokio::test]
    async fn constant_value_becomes_stable() {
        let config = value!({"mode": "stability"});
        assert_eq!(cycle(config.clone(), &[1.0, 0.5, 0.25, 0.25, 0.25]).await, Some(4));
        assert_eq!(cycle(config, &[1.0, 1.0]).await, None, "two values are too few");
    }

    #[tokio::test]
    async fn value_that_stops_improving_has_converged() {
        let config = value!({"mode": "improvement", "improvement_window": 2});
        assert_eq!(cycle(config, &[1.0, 0.5, 0.3, 0.299]).await, Some(3));
    }

    #[tokio::test]
    async fn history_is_no_longer_than_the_larger_window() {
        let inputs = value!({"value": 9, "history": [1, 2, 3, 4, 5, 6, 7, 8]});
        let outputs = run(value!({}), inputs).await.unwrap();
        assert_eq!(outputs.get("history"), Some(&value!([5.0, 6.0, 7.0, 8.0, 9.0])));
    }

    #[tokio::test]
    async fn expression_mode_evaluates_the_condition() {
        let config = value!({"mode": "expression", "expression": "value < 0.1 and history|length > 1"});
        assert_eq!(cycle(config, &[0.05, 0.05]).await, Some(1));
        let error = run(value!({"mode": "custom"}), value!({"value": 1})).await.unwrap_err();
        assert!(error.message().contains("convergence.expression"), "{error}");
    }

    #[tokio::test]
    async fn unknown_mode_and_window_of_one_are_rejected() {
        let error = run(value!({"mode": "magic"}), value!({"value": 1})).await.unwrap_err();
        assert!(error.message().contains("convergence.mode"), "{error}");
        let error = run(value!({"stability_window": 1}), value!({"value": 1})).await.unwrap_err();
        assert_eq!(error.code(), "convergence.window");
    }
}
