//! Property tests: on random graphs, both runtimes agree with a naive sequential interpreter.
#![expect(clippy::expect_used, reason = "a test panics if its setup fails")]

use std::sync::{Arc, Mutex};

use kailash_core::{Error, Text, Value, exec::FailurePolicy, node::Outputs, workflow::Params};
use kailash_runtime::{
    LocalRuntime, NodeStatus, OutputRetention, ParallelRuntime, Results, RunError,
    testing::{FLAVOURS, Harness, RuntimeFactory, TestNode, runtime_factory},
};
use proptest::prelude::*;

const INPUTS: [&str; 3] = ["a", "b", "c"];
const OUTPUTS: [&str; 2] = ["out", "alt"];

/// A connection from the output `output` of the earlier node `from` to the input `input`.
#[derive(Clone, Copy, Debug)]
struct GeneratedEdge {
    from: usize,
    output: usize,
    input: usize,
}

/// A random node: its required inputs, the outputs that it emits, whether it fails, and where its body runs.
#[derive(Clone, Debug)]
struct GeneratedNode {
    edges: Vec<GeneratedEdge>,
    required: [bool; 3],
    emits: [bool; 2],
    fails: bool,
    flavour: usize,
}

fn generated_node() -> impl Strategy<Value = GeneratedNode> {
    let edge = (any::<prop::sample::Index>(), 0..2_usize, 0..3_usize);
    let emits = prop_oneof![3 => Just([true, true]), 3 => Just([true, false]), 1 => Just([false, true]), 1 => Just([false, false])];
    (prop::collection::vec(edge, 0..4), any::<[bool; 3]>(), emits, prop::bool::weighted(0.1), 0..4_usize)
        .prop_map(|(edges, required, emits, fails, flavour)| {
            // The source node is chosen later, when the position of this node is known.
            let edges = edges.into_iter().map(|(from, output, input)| GeneratedEdge {
                from: from.index(1 << 20),
                output,
                input,
            });
            GeneratedNode { edges: edges.collect(), required, emits, fails, flavour }
        })
}

fn graph() -> impl Strategy<Value = Vec<GeneratedNode>> {
    prop::collection::vec(generated_node(), 1..60).prop_map(|mut nodes| {
        for (index, node) in nodes.iter_mut().enumerate() {
            if index == 0 {
                node.edges.clear();
            }
            // Several numbers for one input would fail the node before its body runs.
            node.edges.sort_by_key(|edge| edge.input);
            node.edges.dedup_by_key(|edge| edge.input);
            // Mostly nodes nearby, so that the graph is deep, but some far away.
            for edge in &mut node.edges {
                edge.from =
                    if edge.from % 3 == 0 { edge.from % index } else { index - 1 - edge.from % index.min(4) };
            }
            // A required input without a connection would be rejected.
            for input in 0..INPUTS.len() {
                node.required[input] &= node.edges.iter().any(|edge| edge.input == input);
            }
        }
        nodes
    })
}

fn compute(index: usize, inputs: &[Option<i64>]) -> i64 {
    let start = i64::try_from(index).unwrap_or(0) + 1;
    inputs.iter().enumerate().fold(start, |sum, (input, value)| {
        let factor = [3, 5, 7][input];
        (sum * 31 + value.map_or(11, |value| value * factor)) % 1_000_000_007
    })
}

/// The naive interpreter. Returns the status and outputs of each node.
fn reference(nodes: &[GeneratedNode], policy: FailurePolicy) -> Vec<(NodeStatus, [Option<i64>; 2])> {
    let mut done: Vec<(NodeStatus, [Option<i64>; 2])> = Vec::new();
    let mut poisoned = vec![false; nodes.len()];
    for (index, node) in nodes.iter().enumerate() {
        let failed = |edge: &GeneratedEdge| done[edge.from].0 == NodeStatus::Failed;
        if policy == FailurePolicy::SkipDependents
            && node.edges.iter().any(|edge| failed(edge) || poisoned[edge.from])
        {
            poisoned[index] = true;
            done.push((NodeStatus::Skipped, [None; 2]));
            continue;
        }
        let mut inputs = [None; 3];
        for edge in &node.edges {
            inputs[edge.input] = done[edge.from].1[edge.output];
        }
        let alive = |edge: &GeneratedEdge| done[edge.from].1[edge.output].is_some() || failed(edge);
        let missing_input = (0..INPUTS.len()).any(|input| node.required[input] && inputs[input].is_none());
        let dead = !node.edges.is_empty() && !node.edges.iter().any(alive);
        let value = compute(index, &inputs);
        done.push(match node.fails {
            _ if missing_input || dead => (NodeStatus::Skipped, [None; 2]),
            true => (NodeStatus::Failed, [None; 2]),
            false => (NodeStatus::Done, node.emits.map(|emits| emits.then_some(value))),
        });
    }
    done
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum BodyEvent {
    Started(usize),
    Ended(usize),
}

/// Builds a workflow of the generated nodes, whose bodies log when they start and end.
fn build_harness(
    make: &RuntimeFactory,
    nodes: &[GeneratedNode],
    policy: FailurePolicy,
    log: &Arc<Mutex<Vec<BodyEvent>>>,
) -> Harness {
    let mut harness = Harness::new(make);
    harness.settings.on_failure = policy;
    for (index, node) in nodes.iter().enumerate() {
        // Required inputs come first among a node's inputs.
        let (required, optional): (Vec<usize>, Vec<usize>) =
            (0..INPUTS.len()).partition(|input| node.required[*input]);
        let order: Vec<usize> = required.iter().chain(&optional).copied().collect();
        let log = Arc::clone(log);
        let fails = node.fails;
        let emits = node.emits;
        let body = move |inputs: kailash_core::node::Inputs, _: &kailash_core::node::Context| {
            log.lock().expect("no panic").push(BodyEvent::Started(index));
            let mut values = [None; 3];
            for (position, input) in order.iter().enumerate() {
                values[*input] = inputs.int(position)?;
            }
            log.lock().expect("no panic").push(BodyEvent::Ended(index));
            if fails {
                return Err(Error::node("test.drawn", "generated to fail"));
            }
            let value = compute(index, &values);
            Ok(emits.map(|emits| emits.then(|| Value::from(value))).into_iter().collect::<Outputs>().into())
        };
        let names = |inputs: &[usize]| inputs.iter().map(|input| INPUTS[*input]).collect::<Vec<_>>();
        let node_body = TestNode::with(FLAVOURS[node.flavour], body)
            .required(&names(&required))
            .optional(&names(&optional));
        harness.node(&format!("n{index}"), node_body.outputs(&OUTPUTS));
        for GeneratedEdge { from, output, input } in &node.edges {
            harness.wire(&format!("n{from}.{}", OUTPUTS[*output]), &format!("n{index}.{}", INPUTS[*input]));
        }
    }
    harness
}

fn check(
    make: &RuntimeFactory,
    nodes: &[GeneratedNode],
    policy: FailurePolicy,
    keep: OutputRetention,
) -> Result<(), TestCaseError> {
    let log = Arc::default();
    let mut harness = build_harness(make, nodes, policy, &log);
    harness.settings.keep = keep;
    let has_reader = |index: usize| nodes.iter().any(|node| node.edges.iter().any(|edge| edge.from == index));
    let (runtime, workflow) = harness.ready();
    let outcome = runtime.execute(&workflow, Params::new());
    let expected = reference(nodes, policy);
    let (results, mut failed): (Results, Vec<Text>) = match outcome {
        Ok((results, _)) => (results, Vec::new()),
        Err(RunError::Unfinished(ended)) => {
            (ended.results, ended.errors.iter().map(|error| error.node.clone()).collect())
        }
        Err(error) => return Err(TestCaseError::fail(error.to_string())),
    };
    for (index, (status, outputs)) in expected.iter().enumerate() {
        let id = format!("n{index}");
        prop_assert_eq!(results.status(&id), Some(*status), "{}", id);
        for (name, value) in OUTPUTS.iter().zip(outputs) {
            let actual = results.get(&id, name).and_then(Value::as_i64);
            // An output that has readers may be dropped once it is read.
            let dropped = keep == OutputRetention::Leaves && has_reader(index) && actual.is_none();
            prop_assert!(dropped || actual == *value, "{}.{} is {:?}, not {:?}", id, name, actual, value);
        }
    }
    let mut expected_failures: Vec<Text> = (0..nodes.len())
        .filter(|index| expected[*index].0 == NodeStatus::Failed)
        .map(|index| format!("n{index}").into())
        .collect();
    failed.sort();
    expected_failures.sort();
    prop_assert_eq!(failed, expected_failures, "exactly the expected failures are reported");
    let log = log.lock().expect("no panic");
    for (index, node) in nodes.iter().enumerate() {
        let starts: Vec<usize> = log
            .iter()
            .enumerate()
            .filter(|(_, step)| **step == BodyEvent::Started(index))
            .map(|(i, _)| i)
            .collect();
        let ran = expected[index].0 != NodeStatus::Skipped;
        prop_assert_eq!(starts.len(), usize::from(ran), "n{} runs once if it runs", index);
        for edge in &node.edges {
            let ended = log.iter().position(|step| *step == BodyEvent::Ended(edge.from));
            if let (Some(start), Some(ended)) = (starts.first(), ended) {
                prop_assert!(ended < *start, "n{} started before n{} ended", index, edge.from);
            }
        }
    }
    Ok(())
}

fn policy() -> impl Strategy<Value = FailurePolicy> {
    prop_oneof![Just(FailurePolicy::SkipDependents), Just(FailurePolicy::Continue)]
}

fn keep() -> impl Strategy<Value = OutputRetention> {
    prop_oneof![Just(OutputRetention::All), Just(OutputRetention::Leaves)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn local_runtime_matches_a_naive_interpreter(nodes in graph(), policy in policy(), keep in keep()) {
        check(&runtime_factory(LocalRuntime::with_settings), &nodes, policy, keep)?;
    }

    #[test]
    fn parallel_runtime_matches_a_naive_interpreter(nodes in graph(), policy in policy(), keep in keep()) {
        check(&runtime_factory(ParallelRuntime::with_settings), &nodes, policy, keep)?;
    }
}
