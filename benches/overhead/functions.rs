//! Function nodes and handles beside the forms that they replace: node types and names.

use kailash::{
    Graph, Kind, Registry, Result, Value, Workflow, WorkflowBuilder,
    node::{Body, BuildContext, Input, NodeType, Output, Outputs, Spec},
};

use crate::{
    Runtimes,
    measure::{Comparison, report},
};

const LENGTH: usize = 1000;
const REPEATS: usize = 20;

/// The argument of the functions.
#[kailash::data]
struct Addend {
    a: i64,
}

macro_rules! node_type {
    ($type:ident, $body:expr) => {
        #[kailash::data]
        struct $type {}

        impl NodeType for $type {
            fn spec() -> Spec {
                Spec::new(stringify!($type), "bench", "a bench node")
                    .inputs([Input::required("a", Kind::Int, "a number")])
                    .outputs([Output::new("result", Kind::Int, "a number")])
            }

            fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
                Ok($body)
            }
        }
    };
}

node_type!(SyncType, Body::compute(|inputs, _| Ok(Outputs::one(inputs.int(0)?.unwrap_or(0) + 1).into())));
node_type!(
    AsyncType,
    Body::future(|inputs, _| async move { Ok(Outputs::one(inputs.int(0)?.unwrap_or(0) + 1).into()) })
);

fn registry() -> Result<Registry> {
    let mut registry = Registry::new();
    registry.register::<SyncType>()?;
    registry.register::<AsyncType>()?;
    registry.function("SyncFn", |Addend { a }: Addend| a + 1)?;
    registry.function("AsyncFn", async |Addend { a }: Addend| a + 1)?;
    Ok(registry)
}

fn by_names(kind: &str, registry: &Registry) -> Workflow {
    let mut builder = WorkflowBuilder::new("chain");
    builder.add_node(kind, "n0", kailash::value!({"a": 0}));
    for i in 1..LENGTH {
        builder.add_node(kind, format!("n{i}"), Value::Null);
        builder.add_connection(format!("n{}", i - 1), "result", format!("n{i}"), "a");
    }
    builder.build(registry).expect("a bench workflow is valid")
}

fn by_handles(kind: &str, registry: &Registry) -> Workflow {
    let first = Graph::with_registry("chain", registry.clone()).add(kind, ()).set("a", 0);
    (1..LENGTH).fold(first, |last, _| last.then(kind, ())).build().expect("a bench workflow is valid")
}

pub(crate) fn run(runtimes: &Runtimes) {
    let registry = registry().expect("names are distinct");
    for (title, kinds) in [("sync", ["SyncType", "SyncFn"]), ("async", ["AsyncType", "AsyncFn"])] {
        let [node_type, function] = kinds.map(|kind| by_names(kind, &registry));
        let mut rounds = Comparison::new(&format!("chain of 1,000 {title} nodes"), LENGTH * REPEATS);
        rounds.run(201, |round| {
            round.measure("node type", || (0..REPEATS).for_each(|_| runtimes.local(&node_type)));
            round.measure("function", || (0..REPEATS).for_each(|_| runtimes.local(&function)));
        });
        report(&rounds, "node type");
    }
    let mut rounds = Comparison::new("building a chain of 1,000 nodes", LENGTH * REPEATS);
    rounds.run(61, |round| {
        round.measure("WorkflowBuilder", || (0..REPEATS).for_each(|_| drop(by_names("SyncType", &registry))));
        round.measure("Graph", || (0..REPEATS).for_each(|_| drop(by_handles("SyncType", &registry))));
    });
    report(&rounds, "WorkflowBuilder");
}
