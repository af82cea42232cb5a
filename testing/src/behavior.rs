//! What each node does in a test, resolved from the test's rules.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, Kind, Map, Result, Text, Value, node::Outputs};

use super::node_index::{IndexedNode, NodeIndex, choices, is_type_selector, listed};

/// The only built-in type that waits on the executor's clock and does no I/O.
const TIMER: &str = "Timer";

/// What a faked node returns.
#[derive(Clone)]
pub(crate) enum Fake {
    Outputs(Value),
    Function(Arc<dyn Fn(Map) -> Result<Value> + Send + Sync>),
    Failure(Error),
}

/// One instruction of a test for the nodes that a selector names.
#[derive(Clone)]
pub(crate) enum NodeRule {
    Fake(Fake),
    FailFirst(usize, Error),
    Latency(Duration),
    SkipSleeps,
}

/// What one node does. By default, it runs its real body.
#[derive(Clone, Default)]
pub(crate) struct NodeBehavior {
    pub(crate) fake: Option<Fake>,
    /// The number of first calls that fail, and their error.
    pub(crate) first_failures: Option<(usize, Error)>,
    pub(crate) latency: Duration,
    /// Whether the real body runs on the test clock.
    pub(crate) skips_sleeps: bool,
    /// Whether its probe records no calls, which would pile up in a replay.
    pub(crate) forgets_calls: bool,
}

/// Returns the behavior of each node of `index`. Rules for ids override those for types, and later ones earlier ones.
pub(crate) fn resolve(index: &NodeIndex, rules: &[(Text, NodeRule)]) -> Result<Vec<NodeBehavior>> {
    let default = |node: &Arc<IndexedNode>| NodeBehavior {
        skips_sleeps: node.type_name == TIMER,
        ..NodeBehavior::default()
    };
    let mut behaviors: Vec<NodeBehavior> = index.nodes().iter().map(default).collect();
    let mut rules: Vec<_> = rules.iter().collect();
    rules.sort_by_key(|(selector, _)| !is_type_selector(selector));
    // For each node, the rule that set its fake.
    let mut faked_by = vec![None; behaviors.len()];
    for (number, (selector, rule)) in rules.iter().enumerate() {
        for position in index.select(selector)? {
            let behavior = &mut behaviors[position];
            match rule.clone() {
                NodeRule::Fake(fake) => (behavior.fake, faked_by[position]) = (Some(fake), Some(number)),
                NodeRule::FailFirst(times, error) => behavior.first_failures = Some((times, error)),
                NodeRule::Latency(latency) => behavior.latency = latency,
                NodeRule::SkipSleeps => behavior.skips_sleeps = true,
            }
        }
    }
    for (number, (selector, rule)) in rules.iter().enumerate() {
        let is_failure = matches!(rule, NodeRule::Fake(Fake::Failure(_)));
        if is_failure && is_type_selector(selector) && !faked_by.contains(&Some(number)) {
            let message =
                format!("the failure of `{selector}` has no effect: each such node has a fake of its own");
            return Err(fake_error(message, "select the node by its id"));
        }
    }
    index.nodes().iter().zip(&behaviors).try_for_each(|(node, behavior)| check(node, behavior))?;
    Ok(behaviors)
}

fn check(node: &IndexedNode, behavior: &NodeBehavior) -> Result<()> {
    let name = &node.name;
    match &behavior.fake {
        Some(Fake::Outputs(outputs)) => to_outputs(node, outputs.clone()).map(drop),
        None if !behavior.latency.is_zero() => {
            Err(fake_error(format!("node `{name}` has a latency, but no fake"), "add a fake for it"))
        }
        None if node.holds_workflow && behavior.first_failures.is_some() => Err(fake_error(
            format!("node `{name}` holds a workflow, so it cannot fail for its first calls only"),
            "let a node inside it fail, or add a fake for it",
        )),
        _ => Ok(()),
    }
}

/// Converts the map that the fake of `node` returns to its outputs.
pub(crate) fn to_outputs(node: &IndexedNode, value: Value) -> Result<Outputs> {
    let id = &node.name;
    let ports = &node.ports;
    let names = || ports.outputs.iter().map(|output| output.name.as_str());
    let map = value.into_map().map_err(|other| {
        let message = format!("the fake of node `{id}` must return a map of outputs, not {}", other.kind());
        fake_error(message, format!("its outputs: {}", listed(names())))
    })?;
    let mut outputs = Outputs::none(ports.outputs.len());
    for (name, value) in map {
        let Some(port) = ports.output(&name) else {
            let message = format!("node `{id}` has no output `{name}`");
            return Err(fake_error(message, choices(&name, "its outputs", names())));
        };
        if emits_list(node, port) && value.as_list().is_none() {
            let message = format!("output `{name}` of node `{id}` is a stream, not {}", value.kind());
            return Err(fake_error(message, "let the fake return the list of its items"));
        }
        outputs.set(port, value);
    }
    Ok(outputs)
}

/// Returns whether a stream enters `node` at one input that takes single items. Its fake is then called for each item.
pub(crate) fn takes_single_items(node: &IndexedNode) -> bool {
    let Some(first) = node.streamed_inputs.first() else { return false };
    node.streamed_inputs.iter().all(|input| input == first)
        && node.ports.inputs.get(*first).is_none_or(|input| input.kind != Kind::List)
}

/// Returns whether the fake's value for output `port` is a list whose items enter a stream.
pub(crate) fn emits_list(node: &IndexedNode, port: usize) -> bool {
    node.streamed_outputs.contains(&port) && !takes_single_items(node)
}

fn fake_error(message: String, hint: impl Into<String>) -> Error {
    Error::invalid("test.fake", message).with_hint(hint)
}
