//! What a further start or a new version keeps of a flow, and what its plan says about the rest.

use std::{io, path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Map, Registry, RunId, Text, Value, Workflow, WorkflowBuilder,
    exec::{FlowOptions, NodeOptions},
    value,
    workflow::Params,
};
use kailash_runtime::{
    DeadLetters, FlowChange, FlowRuntime, LinkTransport, NodeHealth, NodeStats, PeerConnector,
    standby::{FormerDeployment, PartCopy},
    testing::{TestNode, TestWorkflow, one},
};

use super::{
    bodies::{ItemLog, count, record_items},
    durable::{expected_sums, steps, sums},
    writers::{DURABLE, with_writers},
};

fn runtime(flow: &TestWorkflow, folder: &Path) -> FlowRuntime {
    FlowRuntime::new(flow.services()).in_folder(folder)
}

/// Returns a flow whose `sources` have positions and feed one sum.
fn summing(sources: &[(&str, i64)]) -> TestWorkflow {
    let mut flow = TestWorkflow::new();
    flow.node("sums", sums(-1));
    for (id, to) in sources {
        flow.node(id, steps(*to));
        flow.builder.connect(&format!("{id}.out"), "sums.items").link(DURABLE);
    }
    flow
}

/// Runs `flow` to its end, and leaves its ledgers for a next version.
async fn run_and_keep(flow: &TestWorkflow, folder: &Path) -> Map {
    let running = runtime(flow, folder).retain_ledgers().start(&with_writers(flow), &Params::new());
    running.expect("it starts").wait().await.expect("it runs")
}

/// Returns the line about `node` in the plan of the change to `flow`.
fn planned(flow: &TestWorkflow, folder: &Path, node: &str) -> String {
    let change = runtime(flow, folder).plan_change(&with_writers(flow), &Params::new()).expect("it fits");
    change.nodes.iter().find(|change| change.node == node).expect("the plan has the node").to_string()
}

#[tokio::test]
async fn plan_names_the_file_that_a_writer_starts_anew() {
    let writing = |id: &str, config: Value, options: FlowOptions| {
        let mut flow = TestWorkflow::new();
        flow.node("steps", steps(3));
        flow.builder
            .add_node("Writer", id, config)
            .options(NodeOptions { flow: Some(options), ..NodeOptions::default() });
        flow.builder.connect("steps.out", &format!("{id}.data")).link(DURABLE);
        flow
    };
    let folder = tempfile::tempdir().expect("a folder");
    let plain = FlowOptions::default;
    run_and_keep(&writing("save", value!({"file": "a.csv"}), plain()), folder.path()).await;

    let renamed = FlowOptions { former_id: Some("save".into()), ..plain() };
    let reset = FlowOptions { state_version: 1, ..plain() };
    for (id, config, options, expected) in [
        ("save", value!({"file": "a.csv"}), plain(), "save: kept"),
        ("store", value!({"file": "a.csv"}), renamed, "store: kept; it was `save`"),
        ("store", value!({"file": "a.csv", "append": true}), plain(), "store: new"),
        ("store", value!({"file": "a.csv"}), plain(), "store: new; it may replace what is in `a.csv`"),
        ("save", value!({"file": "b.csv"}), plain(), "save: kept; it may replace what is in `b.csv`"),
        (
            "save",
            value!({"file": "a.csv"}),
            reset,
            "save: reset; `state_version` is raised; it may replace what is in `a.csv`",
        ),
    ] {
        assert_eq!(planned(&writing(id, config, options), folder.path(), id), expected);
    }
}

#[tokio::test]
async fn plan_names_the_states_that_were_set_aside_and_are_deleted() {
    let folder = tempfile::tempdir().expect("a folder");
    let ids: Vec<String> = (0..18).map(|number| format!("line{number}")).collect();
    let from = |first: usize| summing(&ids[first..].iter().map(|id| (id.as_str(), 1)).collect::<Vec<_>>());
    run_and_keep(&from(0), folder.path()).await;
    run_and_keep(&from(16), folder.path()).await;

    assert_eq!(
        planned(&from(17), folder.path(), "line0"),
        "line0: removed; the state that an earlier change has set aside is deleted"
    );

    let mut reusing = from(16);
    reusing.builder.add_node("Writer", "line5", value!({"file": "a.csv", "append": true}));
    reusing.builder.connect("line16.out", "line5.data").link(DURABLE);
    assert_eq!(
        planned(&reusing, folder.path(), "line5"),
        "line5: new; the state that was set aside for its id is deleted"
    );
}

/// Returns a flow in which one source feeds `count` sums, and these feed one more.
fn instances(count: usize) -> TestWorkflow {
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(1));
    flow.node("total", sums(-1));
    for number in 0..count {
        let id = format!("line{number}");
        flow.node(&id, sums(-1));
        flow.builder.connect("steps.out", &format!("{id}.items")).link(DURABLE);
        flow.builder.connect(&format!("{id}.out"), "total.items").link(DURABLE);
    }
    flow
}

#[tokio::test]
async fn one_more_instance_leaves_all_others_as_they_are() {
    let folder = tempfile::tempdir().expect("a folder");
    run_and_keep(&instances(20), folder.path()).await;

    let next = instances(21);
    let change =
        runtime(&next, folder.path()).plan_change(&with_writers(&next), &Params::new()).expect("it fits");

    let changed: Vec<String> =
        change.nodes.iter().map(ToString::to_string).filter(|line| !line.ends_with(": kept")).collect();
    assert_eq!(changed, ["line20: new"]);
    assert!(change.changes_links);
}

#[test]
fn former_id_belongs_to_one_node_and_is_no_longer_in_use() {
    for (former_ids, expected) in [
        (["steps", "gone"], "the node `steps` still exists"),
        (["gone", "gone"], "the node `first` has the same former id, `gone`"),
    ] {
        let mut builder = WorkflowBuilder::new("renamed");
        let mut registry = Registry::new();
        registry.function("Double", |item: i64| item * 2).expect("a new type");
        builder.add_node("Double", "steps", Map::new());
        for (id, former_id) in ["first", "second"].into_iter().zip(former_ids) {
            let flow = FlowOptions { former_id: Some(former_id.into()), ..FlowOptions::default() };
            builder
                .add_node("Double", id, Map::new())
                .options(NodeOptions { flow: Some(flow), ..NodeOptions::default() });
        }

        let issues = builder.build(&registry).expect_err("it is refused");

        let messages: Vec<_> = issues.errors().map(|issue| issue.message.as_str()).collect();
        assert_eq!(messages, [expected]);
    }
}

#[tokio::test]
async fn reader_that_has_ended_continues_at_its_position_once_it_follows() {
    let folder = tempfile::tempdir().expect("a folder");
    let reading = |reader: TestNode| {
        let mut flow = TestWorkflow::new();
        flow.node("read", reader).node("sums", sums(-1));
        flow.builder.connect("read.out", "sums.items").link(DURABLE);
        flow
    };
    run_and_keep(&reading(steps(20)), folder.path()).await;

    let results = run_and_keep(&reading(steps(30).set("follow", true)), folder.path()).await;
    assert_eq!(results.get("sums"), Some(&value!({"out": (expected_sums(30))})));
}

#[tokio::test]
async fn start_after_the_end_processes_only_the_letters_that_were_sent_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let run = async |bad: i64| {
        let seen = ItemLog::default();
        let mut flow = TestWorkflow::new();
        flow.node("count", count(5, Duration::ZERO)).node("picky", sums(bad));
        flow.node("pass", TestNode::inline(|inputs, _| one(inputs.int(0)?)).required(&["x"]));
        flow.node("see", record_items(&seen, Duration::ZERO));
        flow.builder.connect("count.out", "picky.items").link(DURABLE);
        flow.builder.connect("picky.out", "pass.x").link(DURABLE);
        flow.stream("pass.out", "see.items");

        let running = runtime(&flow, folder.path()).start(&flow.workflow(), &Params::new());
        running.expect("it starts").wait().await.expect("it runs");
        seen.numbers()
    };
    let letters = DeadLetters::in_folder(folder.path());

    assert_eq!(run(3).await, [1, 2, 4, 5]);
    assert_eq!(run(4).await, [1, 2, 3, 5], "a letter that stays where it is changes nothing");

    for id in letters.ids().expect("the letters are readable") {
        letters.resend(&id).expect("it is sent");
    }
    let mut resent = run(-1).await;
    resent.sort_unstable();
    assert_eq!(resent, [3, 4]);
    assert_eq!(run(-1).await, [1, 2, 3, 4, 5], "the flow has ended once more");
}

/// A deployment of a placed flow with one part, which has stopped.
#[derive(Clone)]
struct Deployment {
    workflow: Workflow,
    copy: PartCopy,
    is_heir: bool,
    /// The statistics at its end.
    nodes: Vec<(NodeStats, NodeHealth)>,
}

#[async_trait]
impl PeerConnector for Deployment {
    async fn reach(&self, _: &str) -> io::Result<Box<dyn LinkTransport>> {
        let (near, far) = tokio::io::duplex(1 << 16);
        let copy = self.copy.clone();
        tokio::spawn(async move { copy.serve_heir(Box::new(far)).await });
        Ok(Box::new(near))
    }
}

/// Runs `flow` to its end as the successor of `former`. Returns it with the number of items that each node has emitted.
async fn deploy(flow: &TestWorkflow, former: Option<Deployment>, folder: &Path) -> (Deployment, Map) {
    let id = RunId::generate();
    let workflow = flow.workflow();
    let nodes: Vec<Text> = workflow.nodes().iter().map(|node| node.id.clone()).collect();
    let runtime = FlowRuntime::new(flow.services());
    let mut part = runtime.plan_part(&workflow, &Params::new(), &nodes).expect("it is a flow");
    if former.is_some() {
        part = part.into_heir();
    }

    let folder = folder.join(id.to_string());
    let copy = PartCopy::open(&folder, id, &part.ledgers()).expect("it opens");
    let mut deployment =
        Deployment { workflow, copy: copy.clone(), is_heir: former.is_some(), nodes: Vec::new() };
    if let Some(former) = former {
        let former = FormerDeployment {
            workflow: former.workflow.clone(),
            params: Params::new(),
            is_heir: former.is_heir,
            unstarted: Vec::new(),
            owners: Arc::new(former),
        };
        let inherit = move || part.inherit(&copy, &former, &folder.join("letters")).map(|_| part);
        part = tokio::task::spawn_blocking(inherit).await.expect("no panic").expect("it inherits");
    }

    let primary = deployment.copy.lead(1).await.expect("it leads");
    let running = part.start(id, &primary, Arc::new(deployment.clone())).expect("it starts");
    let control = running.control();
    running.wait().await.expect("it runs");
    deployment.nodes = control.stats().into_iter().zip(control.health()).collect();
    (deployment, control.stats().into_iter().map(|node| (node.node, node.given.into())).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn placed_flow_keeps_the_state_of_a_removed_node_through_later_changes() {
    let folder = tempfile::tempdir().expect("a folder");
    let (first, _) = deploy(&summing(&[("hall", 5), ("cellar", 7)]), None, folder.path()).await;
    let (second, _) = deploy(&summing(&[("hall", 5)]), Some(first), folder.path()).await;

    // The node that carries the states is removed too.
    let mut other = TestWorkflow::new();
    other.node("roof", steps(1)).node("total", sums(-1));
    other.builder.connect("roof.out", "total.items").link(DURABLE);
    let (third, _) = deploy(&other, Some(second), folder.path()).await;

    let (_, emitted) = deploy(&summing(&[("hall", 6), ("cellar", 10)]), Some(third), folder.path()).await;
    assert_eq!(emitted.get("hall"), Some(&value!(1)));
    assert_eq!(emitted.get("cellar"), Some(&value!(3)));
}

fn planned_after(present: &Deployment, flow: &TestWorkflow) -> FlowChange {
    let params = Params::new();
    FlowRuntime::new(flow.services())
        .compare_versions(&present.nodes, (&present.workflow, &params), (&with_writers(flow), &params))
        .expect("it fits")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plan_of_a_placed_flow_knows_the_states_that_were_set_aside() {
    let folder = tempfile::tempdir().expect("a folder");
    let both = summing(&[("hall", 5), ("cellar", 7)]);
    let (first, _) = deploy(&both, None, folder.path()).await;
    let (second, _) = deploy(&summing(&[("hall", 5)]), Some(first), folder.path()).await;
    let line_of_cellar = |flow: &TestWorkflow| {
        let change = planned_after(&second, flow);
        change.nodes.iter().find(|node| node.node == "cellar").expect("it is named").to_string()
    };
    assert_eq!(
        line_of_cellar(&both),
        "cellar: kept; it returns with the state that it had when it was removed"
    );

    let mut reusing = summing(&[("hall", 5)]);
    reusing.builder.add_node("Writer", "cellar", value!({"file": "a.csv", "append": true}));
    reusing.builder.connect("hall.out", "cellar.data").link(DURABLE);
    assert_eq!(line_of_cellar(&reusing), "cellar: new; the state that was set aside for its id is deleted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn placed_reader_that_has_ended_gets_new_links_once_it_follows() {
    let reading = |reader: TestNode| {
        let mut flow = TestWorkflow::new();
        flow.node("read", reader).node("sums", sums(-1));
        flow.builder.connect("read.out", "sums.items").link(DURABLE);
        flow
    };
    let folder = tempfile::tempdir().expect("a folder");
    let (first, _) = deploy(&reading(steps(20)), None, folder.path()).await;
    assert!(!planned_after(&first, &reading(steps(20))).changes_links);

    let following = reading(steps(30).set("follow", true));
    assert!(planned_after(&first, &following).changes_links);
    let (_, emitted) = deploy(&following, Some(first), folder.path()).await;
    assert_eq!(emitted.get("read"), Some(&value!(10)));
}
