//! Tests of validation: which issues are found, that all are reported at once, and their messages.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{Issues, Nesting};
use crate::{
    Kind, Registry, Result, Value, WorkflowBuilder,
    exec::{BreakerPolicy, NodeOptions, RetryPolicy},
    node::{Body, BuildContext, Input, NodeType, Output, Outputs, Spec},
    value,
    workflow::{ConnectionDraft, CycleDraft, Dialect, Workflow},
};

/// A node with ports of several kinds and one static parameter.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WorkNode {
    /// A number.
    #[serde(default)]
    #[expect(dead_code, reason = "only its name and type matter")]
    level: u8,
}

impl NodeType for WorkNode {
    fn spec() -> Spec {
        Spec::new("Work", "test", "works")
            .inputs([
                Input::optional("data", Kind::Any, ""),
                Input::optional("text", Kind::Text, ""),
                Input::optional("items", Kind::List, "").streaming(),
            ])
            .outputs([
                Output::new("result", Kind::Any, ""),
                Output::new("count", Kind::Int, ""),
                Output::new("rows", Kind::List, "").streaming(),
                Output::new("dotted.name", Kind::Any, ""),
            ])
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outputs::one(1).into())))
    }
}

/// A node that accepts any input.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OpenNode {}

impl NodeType for OpenNode {
    fn spec() -> Spec {
        Spec::new("Open", "test", "takes anything")
            .outputs([Output::new("result", Kind::Any, "")])
            .open_inputs()
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outputs::one(1).into())))
    }
}

fn build(customize: impl FnOnce(&mut WorkflowBuilder)) -> Result<Workflow, Issues> {
    let mut registry = Registry::new();
    registry.register::<WorkNode>().unwrap();
    registry.register::<OpenNode>().unwrap();
    registry.announce("Quantum", "wait for the far future");
    let mut builder = WorkflowBuilder::new("test");
    customize(&mut builder);
    builder.build(&registry)
}

/// Builds a workflow with `count` nodes named a, b, c and so on, plus what `customize` adds.
fn build_with_nodes(count: usize, customize: impl FnOnce(&mut WorkflowBuilder)) -> Result<Workflow, Issues> {
    build(|builder| {
        for id in ["a", "b", "c", "d", "e"].iter().take(count) {
            builder.add_node("Work", *id, Value::Null);
        }
        customize(builder);
    })
}

fn codes(issues: &Issues) -> Vec<&str> {
    issues.0.iter().map(|issue| issue.code.as_str()).collect()
}

#[test]
fn all_issues_are_reported_with_location_and_code() {
    let issues = build(|builder| {
        builder.add_node("Work", "good", Value::Null).add_node("Wrok", "typo", Value::Null);
        builder.add_node("Quantum", "later", Value::Null).add_node("Work", "field", value!({"levle": 1}));
        builder.add_node("Work", "kind", value!({"level": "high"})).add_node(
            "Work",
            "input",
            value!({"text": 5}),
        );
        builder.add_node("Work", "list", value!([1])).add_node("Work", "", Value::Null);
        let retry = Some(RetryPolicy { max_attempts: 0, ..RetryPolicy::default() });
        builder
            .add_node("Work", "retry", Value::Null)
            .options(NodeOptions { retry, ..NodeOptions::default() });
        builder.add_node("Work", "time", Value::Null);
        builder.options(NodeOptions { timeout_ms: Some(0), ..NodeOptions::default() });
        let breaker = Some(BreakerPolicy { failure_threshold: 0, ..BreakerPolicy::default() });
        builder
            .add_node("Work", "breaker", Value::Null)
            .options(NodeOptions { breaker, ..NodeOptions::default() });
        builder.add_node("Work", "twice", Value::Null).add_node("Work", "twice", Value::Null);
        builder.add_node("Work", "u", Value::Null).add_node("Work", "v", Value::Null);
        builder.connect("god.result", "nobody.data").connect("good.reslt", "u.dta").connect("good", "u.data");
        builder.connect("good.count", "u.text").connect("good.count", "u.items").stream();
        builder
            .connect("good.result", "u.level")
            .connect("typo.any", "u.data")
            .connect("twice.any", "u.data");
        builder.connect("u.result", "v.data").cycle(CycleDraft::new(0));
        builder.connect("u.result", "v.data").cycle(CycleDraft::new(3).until("result >"));
        let orphan = CycleDraft { parent: Some("nowhere".into()), ..CycleDraft::new(3) };
        builder.connect("v.result", "u.data").cycle(orphan);
        builder.connect("v.result", "good.data").connect("good.result", "v.data");
    })
    .unwrap_err();
    let reported: Vec<String> = issues
        .0
        .iter()
        .map(|issue| format!("{} {}", issue.place.as_deref().unwrap_or("-"), issue.code))
        .collect();
    insta::assert_snapshot!(reported.join("\n"));
    insta::assert_snapshot!(issues);
}

#[test]
fn unmarked_cycle_is_reported_as_a_path() {
    let issues = build_with_nodes(5, |builder| {
        builder.connect("a.result", "b.data").connect("b.result", "c.data").connect("c.result", "d.data");
        builder.connect("d.result", "b.text").connect("d.result", "e.data");
    })
    .unwrap_err();
    assert_eq!(codes(&issues), ["cycle.unmarked"]);
    let message = &issues.0[0].message;
    let rotations = ["b -> c -> d -> b", "c -> d -> b -> c", "d -> b -> c -> d"];
    assert!(rotations.iter().any(|path| message.ends_with(path)), "{message}");
}

#[test]
fn self_connection_is_an_unmarked_cycle() {
    let issues = build_with_nodes(1, |builder| {
        builder.connect("a.result", "a.data");
    })
    .unwrap_err();
    assert_eq!(issues.0[0].message, "these nodes wait for each other: a -> a");
    build_with_nodes(1, |builder| {
        builder.connect("a.result", "a.data").cycle(CycleDraft::new(2));
    })
    .expect("a marked cycle is valid");
}

#[test]
fn typos_get_the_nearest_name_as_a_hint() {
    let issues = build_with_nodes(2, |builder| {
        builder.add_node("Wrok", "x", Value::Null).add_node("Work", "reader", value!({"levle": 1}));
        builder.connect("raeder.result", "a.data").connect("a.result", "b.dta");
    })
    .unwrap_err();
    let hints: Vec<&str> = issues.0.iter().filter_map(|issue| issue.hint.as_deref()).collect();
    let suggestions = ["Work", "level", "reader", "data"].map(|name| format!("did you mean `{name}`?"));
    assert_eq!(hints, suggestions);
}

#[test]
fn both_ends_of_a_connection_are_checked() {
    let issues = build_with_nodes(2, |builder| {
        builder.connect("x.result", "y.data").connect("a.nothing", "b.nothing");
    })
    .unwrap_err();
    let expected = [
        "connection.node.unknown",
        "connection.node.unknown",
        "connection.output.unknown",
        "connection.input.unknown",
    ];
    assert_eq!(codes(&issues), expected);
    assert_eq!(issues.0[3].place.as_deref(), Some("connections[1]"));
}

#[test]
fn incompatible_kinds_are_rejected_and_others_are_checked_at_run_time() {
    let connect = |from: &str, to: &str| {
        build_with_nodes(2, |builder| {
            builder.connect(&format!("a.{from}"), &format!("b.{to}"));
        })
    };
    assert_eq!(codes(&connect("count", "text").unwrap_err()), ["connection.kind"]);
    assert_eq!(codes(&connect("rows", "text").unwrap_err()), ["connection.kind"]);
    for (from, to) in [("result", "text"), ("count", "data"), ("rows", "items"), ("rows.0", "text")] {
        connect(from, to).unwrap_or_else(|issues| panic!("{from} -> {to}: {issues}"));
    }
}

#[test]
fn open_node_accepts_any_named_input() {
    let workflow = build(|builder| {
        builder.add_node("Work", "a", Value::Null).add_node("Open", "open", Value::Null);
        builder
            .connect("a.result", "open.first")
            .connect("a.count", "open.second")
            .connect("a.rows", "open.first");
    })
    .unwrap();
    assert_eq!(workflow.nodes()[1].inputs, ["first", "second"]);
    let unnamed = build(|builder| {
        builder
            .add_node("Work", "a", Value::Null)
            .add_node("Open", "open", Value::Null)
            .connect("a.result", "open");
    });
    assert_eq!(codes(&unnamed.unwrap_err()), ["connection.form"]);
}

#[test]
fn static_parameter_cannot_be_connected() {
    let issues = build_with_nodes(2, |builder| {
        builder.connect("a.result", "b.level");
    })
    .unwrap_err();
    assert_eq!(codes(&issues), ["connection.input.static"]);
}

#[test]
fn multiple_connections_to_an_input_are_joined() {
    let workflow = build_with_nodes(4, |builder| {
        builder.connect("a.result", "d.data").connect("b.result", "d.data").connect("c.result", "d.data");
        builder.connect("a.result", "d.text");
    })
    .unwrap();
    assert!(workflow.warnings().is_empty());
    assert!(workflow.edges().iter().all(|edge| edge.joins));
    let with_back_edge = build_with_nodes(2, |builder| {
        builder.connect("a.result", "b.data").connect("b.result", "b.data").cycle(CycleDraft::new(2));
    });
    assert_eq!(
        with_back_edge.unwrap().warnings(),
        [],
        "one forward connection and one back edge are no mistake"
    );
}

#[test]
fn declared_name_with_dots_takes_precedence_over_a_path() {
    let workflow = build_with_nodes(2, |builder| {
        builder.connect("a.dotted.name", "b.data").connect("a.result.deep.0", "b.text");
    })
    .unwrap();
    let edges = workflow.edges();
    assert_eq!((edges[0].output, edges[0].path.is_none()), (3, true));
    assert_eq!(
        (edges[1].output, edges[1].path.as_ref().map(ToString::to_string)),
        (0, Some("deep.0".into()))
    );
}

#[test]
fn stream_cannot_close_a_cycle() {
    let stream = |from: &str, to: &str, cycle: bool| {
        build_with_nodes(2, |builder| {
            builder.connect(from, to).stream();
            if cycle {
                builder.cycle(CycleDraft::new(2));
            }
        })
    };
    // A flow takes all of these. The plan of a run refuses those whose ports do not stream.
    for (from, to) in
        [("a.rows", "b.items"), ("a.result", "b.items"), ("a.rows", "b.data"), ("a.rows.0", "b.items")]
    {
        stream(from, to, false).expect("it is valid");
    }
    assert_eq!(codes(&stream("a.rows", "b.items", true).unwrap_err()), ["connection.stream"]);
}

fn build_with_two_back_edges(first: CycleDraft, second: CycleDraft) -> Result<Workflow, Issues> {
    build_with_nodes(2, |builder| {
        builder.connect("a.result", "b.data");
        let id = || Some("loop".into());
        builder.connect("b.result", "a.data").cycle(CycleDraft { id: id(), ..first });
        builder.connect("b.count", "a.items").cycle(CycleDraft { id: id(), ..second });
        // `items` expects a list. The path defers that check to the run.
        let mut document = builder.document().clone();
        if let Some(ConnectionDraft { output, .. }) = document.connections.last_mut() {
            *output = "result.list".into();
        }
        *builder = document.into();
    })
}

#[test]
fn connections_of_one_cycle_are_merged_and_must_agree() {
    let until = |source: &str| CycleDraft::new(100).until(source);
    for (first, second) in [
        (until("x"), CycleDraft::new(7)),
        (CycleDraft::new(7), until("x")),
        (CycleDraft::new(7).until("x"), until("x")),
    ] {
        let workflow = build_with_two_back_edges(first, second).unwrap();
        let [cycle] = workflow.cycles() else { panic!("one cycle: {:?}", workflow.cycles()) };
        assert_eq!(cycle.max_iterations, 7);
        assert_eq!(cycle.convergence.as_ref().map(|expr| expr.source().as_str()), Some("x"));
    }
    assert_eq!(codes(&build_with_two_back_edges(until("x"), until("y")).unwrap_err()), ["cycle.conflict"]);
}

#[test]
fn mutually_nested_cycles_are_rejected() {
    let in_cycle = |id: &str, parent: &str| CycleDraft {
        id: Some(id.into()),
        parent: Some(parent.into()),
        ..CycleDraft::new(2)
    };
    let issues = build_with_nodes(1, |builder| {
        builder.connect("a.result", "a.data").cycle(in_cycle("one", "two"));
        builder.connect("a.result", "a.text").cycle(in_cycle("two", "one"));
    })
    .unwrap_err();
    assert_eq!(codes(&issues), ["cycle.depth", "cycle.depth"]);
}

#[test]
fn empty_workflow_is_rejected() {
    assert_eq!(codes(&build(|_| ()).unwrap_err()), ["workflow.empty"]);
}

#[test]
fn zero_timeout_is_rejected() {
    let issues = build_with_nodes(1, |builder| {
        let mut document = builder.document().clone();
        document.timeout_ms = Some(0);
        *builder = document.into();
    });
    assert_eq!(codes(&issues.unwrap_err()), ["timeout.zero"]);
}

#[test]
fn nested_workflow_warns_about_policy_and_has_a_depth_limit() {
    let mut registry = Registry::new();
    registry.register::<WorkNode>().unwrap();
    let mut builder = WorkflowBuilder::new("inner");
    builder.add_node("Work", "a", Value::Null).on_failure(crate::exec::FailurePolicy::Continue);
    let outermost = Nesting::default();
    let warnings = |nesting: &Nesting| builder.build_inner(&registry, nesting, &[]).unwrap().warnings().len();
    assert_eq!((warnings(&outermost), warnings(&outermost.inner())), (0, 1));
    let deep = (0..17).fold(outermost, |nesting, _| nesting.inner());
    assert_eq!(codes(&builder.build_inner(&registry, &deep, &[]).unwrap_err()), ["workflow.depth"]);
}

#[test]
fn total_size_of_nested_workflows_is_limited() {
    let mut registry = Registry::new();
    registry.register::<WorkNode>().unwrap();
    let mut builder = WorkflowBuilder::new("inner");
    builder.add_node("Work", "a", Value::Null);
    let inner = Nesting::default().inner();
    let mut built = (0..).map(|_| builder.build_inner(&registry, &inner, &[]));
    let count = built.by_ref().take_while(Result::is_ok).count();
    assert!((1000..100_000).contains(&count), "{count} inner workflows");
    assert_eq!(codes(&built.next().unwrap().unwrap_err()), ["workflow.inner.limit"]);
}

#[test]
fn each_disjoint_unmarked_cycle_is_reported() {
    let issues = build_with_nodes(5, |builder| {
        for (from, to) in [("a", "b"), ("b", "a"), ("b", "c"), ("c", "c"), ("d", "e"), ("e", "d")] {
            builder.add_connection(from, "result", to, "data");
        }
    })
    .unwrap_err();
    let reported: Vec<_> = issues.errors().map(|issue| (&*issue.code, &*issue.message)).collect();
    assert!(
        reported.len() == 3 && reported.iter().all(|(code, _)| *code == "cycle.unmarked"),
        "{reported:?}"
    );
}

#[test]
fn number_of_reported_issues_is_limited() {
    let issues = build_with_nodes(1, |builder| {
        for n in 0..20_000 {
            builder.connect(&format!("x{n}.result"), "a.data");
        }
    })
    .unwrap_err();
    assert_eq!(issues.0.len(), 1000);
}

#[test]
fn non_positive_cycle_limit_is_a_warning() {
    let document = r#"{"nodes": {"a": {"node_type": "Work", "config": {}}}, "connections": [{
        "source_node": "a", "source_output": "result", "target_node": "a", "target_input": "data",
        "cycle": true, "max_iterations": 3, "timeout": 2.5, "memory_limit": 0}]}"#;
    let document = crate::format::read(document, crate::format::Syntax::Json).unwrap();
    let mut registry = Registry::new();
    registry.register::<WorkNode>().unwrap();
    let workflow = WorkflowBuilder::from(document).build(&registry).unwrap();
    let actual: Vec<_> =
        workflow.warnings().iter().map(|issue| (&*issue.code, issue.place.as_deref())).collect();
    assert_eq!(actual, [("cycle.limit", Some("connections[0].memory_limit"))]);
}

#[test]
fn locations_follow_the_document_layout() {
    for (list, place) in [(true, "nodes[1].type"), (false, "nodes.b.type")] {
        let issues = build(|builder| {
            builder.add_node("Work", "a", Value::Null).add_node("Nothing", "b", Value::Null);
            let mut document = builder.document().clone();
            document.nodes_as_list = list;
            document.dialect = Dialect::Builder;
            *builder = document.into();
        })
        .unwrap_err();
        assert_eq!(issues.0[0].place.as_deref(), Some(place));
    }
}

#[test]
fn ring_of_100000_nodes_is_one_issue() {
    let count = 100_000;
    let issues = build(|builder| {
        for n in 0..count {
            builder.add_node("Work", format!("n{n}"), Value::Null);
            builder.connect(&format!("n{n}.result"), &format!("n{}.data", (n + 1) % count));
        }
    })
    .unwrap_err();
    assert_eq!(codes(&issues), ["cycle.unmarked"]);
}
