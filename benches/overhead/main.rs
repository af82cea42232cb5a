//! Benchmark of the runtime's overhead per node, compared with a floor measured in the same process.
//!
//! The floor is a sequential loop in topological order over boxed async nodes with `Arc<dyn Any>` slots. That is
//! about the minimum cost of a dynamic graph of futures. Each round runs the floor and all candidates once, and every
//! result is the median over rounds. Ratios are computed within a round, so that machine load affects both sides. Times
//! are the CPU time of the whole process (all threads) and wall time.
//!
//! `bench-overhead [FILTER]`. To count the instructions of one candidate: `valgrind --tool=callgrind
//! BENCH FILTER --only NAME --rounds N`

#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a benchmark prints its results and panics on errors"
)]

mod floor;
mod functions;
mod measure;
mod nodes;
mod process;

use std::sync::Arc;

use kailash::{
    LocalRuntime, OutputRetention, ParallelRuntime, Params, Services, Settings, Value, Workflow,
    WorkflowBuilder, value,
};
use measure::{Comparison, report};

fn chain(kind: &str, length: usize) -> Workflow {
    let mut builder = WorkflowBuilder::new("chain");
    for i in 0..length {
        builder.add_node(kind, format!("n{i}"), Value::Null);
        if i > 0 {
            builder.add_connection(format!("n{}", i - 1), "out", format!("n{i}"), "a");
        }
    }
    build_workflow(&builder)
}

fn fan(width: usize) -> Workflow {
    let mut builder = WorkflowBuilder::new("fan");
    builder.add_node("Add", "first", Value::Null).add_node("Sum", "last", Value::Null);
    for i in 0..width {
        builder.add_node("Add", format!("n{i}"), Value::Null);
        builder.add_connection("first", "out", format!("n{i}"), "a");
        builder.add_connection(format!("n{i}"), "out", "last", format!("x{i}"));
    }
    build_workflow(&builder)
}

/// Builds 100 layers of 100 nodes, each with three inputs from the previous layer.
fn layered(kind: &str) -> (Workflow, Vec<Vec<usize>>) {
    let mut builder = WorkflowBuilder::new("layered");
    let mut edges: Vec<Vec<usize>> = Vec::new();
    let mut random = 0x9E37_79B9_7F4A_7C15_u64;
    for i in 0..10_000 {
        builder.add_node(kind, format!("n{i}"), Value::Null);
        let mut from = Vec::new();
        if i >= 100 {
            for port in ["a", "b", "c"] {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                let source = (i / 100 - 1) * 100 + (random % 100) as usize;
                builder.add_connection(format!("n{source}"), "out", format!("n{i}"), port);
                from.push(source);
            }
        }
        edges.push(from);
    }
    (build_workflow(&builder), edges)
}

fn build_workflow(builder: &WorkflowBuilder) -> Workflow {
    builder.build(&nodes::registry()).expect("a bench workflow is valid")
}

struct Runtimes {
    tokio: tokio::runtime::Runtime,
    local: LocalRuntime,
    parallel: ParallelRuntime,
}

impl Runtimes {
    fn local(&self, workflow: &Workflow) {
        let outcome = self.tokio.block_on(self.local.execute_async(workflow, Params::new()));
        std::hint::black_box(outcome.expect("a bench workflow runs"));
    }

    fn parallel(&self, workflow: &Workflow) {
        let outcome = self.tokio.block_on(self.parallel.execute_async(workflow, Params::new()));
        std::hint::black_box(outcome.expect("a bench workflow runs"));
    }
}

fn main() {
    let filter = std::env::args().skip(1).find(|arg| !arg.starts_with('-')).unwrap_or_default();
    let is_selected = |name: &str| name.contains(&filter);
    let is_selected_graph = |name: &str| filter == "graphs" || is_selected(name);
    let services = Services::default;
    let runtimes = Runtimes {
        tokio: tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("an executor"),
        local: LocalRuntime::new(services()),
        parallel: ParallelRuntime::new(services()),
    };
    println!("{}", measure::machine());
    for (name, length) in [("chain 100", 100), ("chain 10,000", 10_000)] {
        if is_selected_graph(name) {
            overhead(&runtimes, name, &chain("Add", length), &floor::chain(length), Some("AddAsync"));
        }
    }
    if is_selected_graph("fan 1,000") {
        overhead(&runtimes, "fan 1,000", &fan(1000), &floor::fan(1000), None);
    }
    if is_selected_graph("layered 10,000") {
        let (workflow, edges) = layered("Add3");
        overhead(&runtimes, "layered 10,000", &workflow, &floor::layered(&edges), None);
    }
    if is_selected("functions") {
        functions::run(&runtimes);
    }
    if is_selected("compute") {
        compute(&runtimes);
    }
    if is_selected("payload") {
        payload(&runtimes);
    }
    if is_selected("document") {
        document();
    }
    if is_selected("process") && !measure::is_counting() {
        process::run();
    }
}

fn overhead(
    runtimes: &Runtimes,
    name: &str,
    workflow: &Workflow,
    floor: &floor::FloorGraph,
    async_kind: Option<&str>,
) {
    let count = workflow.nodes().len();
    let repeats = (20_000 / count).max(2);
    let mut rounds = Comparison::new(name, count * repeats);
    let async_workflow = async_kind.map(|kind| chain(kind, count));
    rounds.run(21, |round| {
        round.measure("floor", || (0..repeats).for_each(|_| runtimes.tokio.block_on(floor.run())));
        round.measure("Local", || (0..repeats).for_each(|_| runtimes.local(workflow)));
        round.measure("Parallel", || (0..repeats).for_each(|_| runtimes.parallel(workflow)));
        round.measure("planning", || {
            (0..repeats)
                .for_each(|_| drop(kailash::Plan::new(workflow, &Services::default()).expect("a plan")));
        });
        if let Some(workflow) = &async_workflow {
            round.measure("Local, async bodies", || (0..repeats).for_each(|_| runtimes.local(workflow)));
            round
                .measure("Parallel, async bodies", || (0..repeats).for_each(|_| runtimes.parallel(workflow)));
        }
    });
    rounds.report_cpu();
}

/// Measures the per-node overhead of Parallel and its speedup on two cores, with nodes of about 101 µs.
fn compute(runtimes: &Runtimes) {
    let mut builder = WorkflowBuilder::new("compute");
    builder.add_node("Add", "first", Value::Null);
    let count = 2000;
    for i in 0..count {
        builder.add_node("Spin", format!("n{i}"), Value::Null);
        builder.add_connection("first", "out", format!("n{i}"), "a");
    }
    let workflow = build_workflow(&builder);
    let (layered, _) = layered("Spin3");
    let spins = nodes::calibrate(101.0);
    let mut rounds = Comparison::new("compute nodes of 101 µs, wide", count);
    rounds.run(41, |round| {
        round.measure("sequential loop", || {
            (0..count).for_each(|i| {
                std::hint::black_box(nodes::spin(i as u64, spins));
            });
        });
        round.measure("static split over threads", || {
            let threads = std::thread::available_parallelism().map_or(1, usize::from);
            std::thread::scope(|scope| {
                for t in 0..threads {
                    scope.spawn(move || {
                        (t..count).step_by(threads).for_each(|i| {
                            std::hint::black_box(nodes::spin(i as u64, spins));
                        });
                    });
                }
            });
        });
        round.measure("Parallel", || runtimes.parallel(&workflow));
    });
    report(&rounds, "sequential loop");
    let mut rounds = Comparison::new("compute nodes of 101 µs, layered 10,000", 10_000);
    rounds.run(9, |round| {
        round.measure("sequential loop", || {
            (0..10_000).for_each(|i| {
                std::hint::black_box(nodes::spin(i as u64, spins));
            });
        });
        round.measure("Parallel", || runtimes.parallel(&layered));
    });
    report(&rounds, "sequential loop");
}

/// Passes a 1 MiB payload through 100 nodes.
fn payload(runtimes: &Runtimes) {
    let mut builder = WorkflowBuilder::new("payload");
    builder.add_node("Pass", "n0", value!({"a": (Value::bytes(vec![7_u8; 1 << 20]))}));
    for i in 1..100 {
        builder.add_node("Pass", format!("n{i}"), Value::Null);
        builder.add_connection(format!("n{}", i - 1), "out", format!("n{i}"), "a");
    }
    let workflow = build_workflow(&builder);
    let settings = Settings { keep: OutputRetention::Leaves, ..Settings::default() };
    let leaves = LocalRuntime::with_settings(Services::default(), settings).expect("settings");
    let mut rounds = Comparison::new("1 MiB through 100 nodes", 100 * 50);
    let blob = Arc::new(vec![7_u8; 1 << 20]);
    rounds.run(31, |round| {
        round.measure("clone at every node, freed", || {
            for _ in 0..50 {
                let mut current = (*blob).clone();
                for _ in 0..99 {
                    current = std::hint::black_box(current.clone());
                }
            }
        });
        round.measure("Local, all outputs kept", || (0..50).for_each(|_| runtimes.local(&workflow)));
        round.measure("Local, only leaves kept", || {
            for _ in 0..50 {
                let outcome = runtimes.tokio.block_on(leaves.execute_async(&workflow, Params::new()));
                drop(std::hint::black_box(outcome));
            }
        });
    });
    report(&rounds, "clone at every node, freed");
}

/// Measures each step from the text of a 10,000-node document to its plan.
fn document() {
    let registry = nodes::registry();
    let mut text = String::from(r#"{"format": "1.0", "name": "long", "nodes": {"#);
    for i in 0..10_000 {
        text += &format!(
            r#"{}"n{i}": {{"type": "Add", "config": {{"step": {i}}}}}"#,
            if i == 0 { "" } else { "," }
        );
    }
    text += r#"}, "connections": ["#;
    for i in 1..10_000 {
        text += &format!(r#"{}{{"from": "n{}.out", "to": "n{i}.a"}}"#, if i == 1 { "" } else { "," }, i - 1);
    }
    text += "]}";
    let read = || kailash::format::read(&text, kailash::format::Syntax::Json).expect("a document");
    let document = read();
    let workflow = WorkflowBuilder::from(document.clone()).build(&registry).expect("a workflow");
    let plan = |workflow: &Workflow| kailash::Plan::new(workflow, &Services::default()).expect("a plan");
    let mut rounds = Comparison::new("document of 10,000 nodes", 10_000);
    rounds.run(31, |round| {
        round.measure("serde_json parse alone", || drop(serde_json::from_str::<serde_json::Value>(&text)));
        round.measure("text -> document", || drop(read()));
        let builder = WorkflowBuilder::from(document.clone());
        round.measure("document -> workflow", || drop(builder.build(&registry)));
        round.measure("workflow -> plan", || drop(plan(&workflow)));
        round.measure("text -> plan", || {
            drop(plan(&WorkflowBuilder::from(read()).build(&registry).expect("a workflow")));
        });
    });
    report(&rounds, "serde_json parse alone");
}
