//! `MultiCriteriaConvergence`: checks several values for convergence, each with its own criterion.

use std::collections::BTreeMap;

use kailash_core::{
    Kind, Map, Result, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec},
    ports, value,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::convergence::{ConvergenceCriterion, ConvergenceState, number};

/// The number of values stored per metric.
const MAX_HISTORY: usize = 100;

/// Reports whether several values have converged.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MultiCriteriaConvergence {
    /// The criterion of each value, by name: a map of threshold, mode and the other fields of ConvergenceReport's
    /// criterion.
    #[serde(default)]
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    #[schemars(transform = Role::Data)]
    criteria: Map,
    #[serde(skip)]
    parsed: Vec<(Text, ConvergenceCriterion)>,
    /// Whether all criteria must be met; otherwise one is enough.
    #[serde(default = "default_true")]
    require_all: bool,
}

fn default_true() -> bool {
    true
}

ports! {
    inputs In {
        METRICS as Data: with_default(Kind::Map, Map::new(), "The values of this iteration, by name."),
        _CYCLE_STATE as Data: optional(Kind::Map, "The output `_cycle_state` of the previous iteration."),
    }
    outputs Out {
        CONVERGED: new(Kind::Bool, "Whether the criteria are met."),
        REASON: new(Kind::Text, "A human-readable reason."),
        MET_CRITERIA: new(Kind::List, "The names of the values that have converged."),
        FAILED_CRITERIA: new(Kind::List, "The names of the values that have not converged."),
        DETAILED_RESULTS: new(Kind::Map, "The result for each value."),
        ITERATION: new(Kind::Int, "The iteration, from 0."),
        METRICS: new(Kind::Map, "The values of this iteration."),
        _CYCLE_STATE: new(Kind::Map, "The state for the next iteration."),
    }
}

impl NodeType for MultiCriteriaConvergence {
    fn spec() -> Spec {
        Spec::new("MultiCriteriaConvergence", "logic", "Reports whether several values have converged.")
            .ports(In)
            .ports(Out)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(|config| config.keep_state("_cycle_state"))
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        let parse = |(name, criterion): (&Text, &Value)| {
            let criterion = kailash_core::from_value(criterion);
            criterion
                .map(|criterion| (name.clone(), criterion))
                .map_err(|error| error.at(format!("criteria.{name}")))
        };
        self.parsed = self.criteria.iter().map(parse).collect::<Result<_>>()?;
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let criteria = self.parsed.clone();
        let require_all = self.require_all;
        Ok(Body::compute(move |mut inputs: Inputs, _: &Context| {
            evaluate(&criteria, require_all, &mut inputs)
        }))
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MetricsHistory {
    metrics_history: BTreeMap<String, Vec<f64>>,
    iteration: Option<u64>,
}

fn evaluate(
    criteria: &[(Text, ConvergenceCriterion)],
    require_all: bool,
    inputs: &mut Inputs,
) -> Result<Outcome> {
    let metrics = inputs.take(In::METRICS).unwrap_or_default();
    let mut previous: MetricsHistory = match inputs.take(In::_CYCLE_STATE) {
        None | Some(Value::Null) => MetricsHistory::default(),
        Some(state) => kailash_core::from_value(&state)?,
    };
    let iteration = previous.iteration.map_or(0, |last| last + 1);
    for (name, value) in metrics.as_map().into_iter().flatten() {
        let values = previous.metrics_history.entry(name.to_string()).or_default();
        values.push(number(value)?);
        let surplus = values.len().saturating_sub(MAX_HISTORY);
        values.drain(..surplus);
    }
    let mut met = Vec::new();
    let mut failed = Vec::new();
    let mut details = Map::new();
    for (name, criterion) in criteria {
        let Some(value) = metrics.get(name) else {
            let reason = format!("Metric '{name}' not provided");
            details.insert(name.as_str(), value!({"converged": false, "reason": reason, "value": null}));
            failed.push(name.as_str());
            continue;
        };
        // As in the SDK, the history already includes this iteration's value.
        let values = previous.metrics_history.get(name.as_str()).cloned().unwrap_or_default();
        let state =
            ConvergenceState { values, iteration: iteration.checked_sub(1), ..ConvergenceState::default() };
        let verdict = criterion.evaluate(number(value)?, value.as_bool().is_some(), state);
        let list = if verdict.converged { &mut met } else { &mut failed };
        list.push(name.as_str());
        details.insert(
            name.as_str(),
            value!({
                "converged": (verdict.converged),
                "reason": (verdict.reason),
                "value": (value.clone()),
                "metrics": (verdict.metrics),
            }),
        );
    }
    let converged = if require_all { failed.is_empty() } else { !met.is_empty() };
    let reason = match (require_all, converged) {
        (true, true) => format!("All {} criteria met", met.len()),
        (true, false) => format!("{} criteria not met: {}", failed.len(), python_list(&failed)),
        (false, true) => format!("{} criteria met: {}", met.len(), python_list(&met)),
        (false, false) => "No criteria met".to_owned(),
    };
    let names = |names: Vec<&str>| names.into_iter().map(Value::from).collect::<Value>();
    let history: Map = previous
        .metrics_history
        .into_iter()
        .map(|(name, values)| (name.into(), values.into_iter().map(Value::from).collect::<Value>()))
        .collect();
    let outputs = [
        (Out::CONVERGED, converged.into()),
        (Out::REASON, reason.into()),
        (Out::MET_CRITERIA, names(met)),
        (Out::FAILED_CRITERIA, names(failed)),
        (Out::DETAILED_RESULTS, details.into()),
        (Out::ITERATION, iteration.into()),
        (Out::METRICS, metrics),
        (Out::_CYCLE_STATE, value!({"metrics_history": history, "iteration": iteration})),
    ];
    Ok(Outputs::of(outputs).into())
}

/// Formats names the way Python prints a list.
fn python_list(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("'{name}'")).collect();
    format!("[{}]", quoted.join(", "))
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest};

    use super::*;

    #[tokio::test]
    async fn require_all_selects_between_all_and_any() {
        let criteria = value!({"a": {"threshold": 0.9}, "b": {"threshold": 0.5}, "c": {}});
        for (require_all, converged, reason) in
            [(true, false, "2 criteria not met: ['a', 'c']"), (false, true, "1 criteria met: ['b']")]
        {
            let config = value!({"criteria": (criteria.clone()), "require_all": require_all});
            let node = NodeTest::new::<MultiCriteriaConvergence>(config, &Services::default()).unwrap();
            let outputs = node.run(value!({"metrics": {"a": 0.1, "b": 0.6}})).await.unwrap();
            assert_eq!(outputs.get("converged"), Some(&value!(converged)));
            assert_eq!(outputs.get("reason"), Some(&value!(reason)));
        }
    }
}
