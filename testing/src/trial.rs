//! The trial run of a host's editor: a test in which every node with a side effect is faked.

use std::time::Duration;

use kailash_core::{
    Error, Map, Services, Value, Workflow,
    exec::{Clock, SystemClock},
    node::Effect,
    validate::Issues,
    workflow::Params,
};
use kailash_host::lifecycle::Host;
use kailash_host_api::{
    runs::RunNodeError,
    workflows::{TrialNode, TrialReport, TrialRequest},
};

use super::{
    WorkflowTest, flow_test::FlowScript, node_index::NodeIndex, probe::CallState, test_run::NodeHistory,
};

const TIME_LIMIT: Duration = Duration::from_secs(30);
const DEFAULT_FLOW_SECONDS: u32 = 10;
const MAX_ITEM_BYTES: u64 = 64 << 20;

/// The types that are safe to repeat because they only read files. Others of that kind may overwrite something.
const FILE_READERS: [&str; 10] = [
    "CSVReader",
    "DirectoryReader",
    "DocumentProcessor",
    "FileDiscovery",
    "FileReader",
    "FileSearch",
    "JSONLinesReader",
    "JSONReader",
    "TextReader",
    "VideoReader",
];

/// Runs `workflow` with `services` that are not those of `host`, so that it leaves nothing in them. They bring the
/// limits of its memory.
pub fn run(
    host: &Host,
    services: Services,
    workflow: &Workflow,
    request: &TrialRequest,
) -> Result<TrialReport, Issues> {
    let mut test = WorkflowTest::new(workflow)
        .services(services)
        .time_limit(TIME_LIMIT)
        .start_at(SystemClock::default().now());
    for (index, node) in workflow.nodes().iter().enumerate() {
        let is_decided = request.real.contains(&node.id)
            || request.fakes.get(&node.id).is_some()
            || request.items.contains_key(&node.id);
        if !is_decided && has_side_effect(workflow, index) {
            test = test.fake(node.id.clone(), Map::new());
        }
    }
    test = request.fakes.iter().fold(test, |test, (node, outputs)| test.fake(node, outputs.clone()));
    test = request.inputs.iter().fold(test, |test, (name, value)| test.param(name, value.clone()));
    let is_flow = request.until_s.is_some()
        || !request.items.is_empty()
        || host.flows.get(workflow.name()).is_ok()
        || host.placement.has_flow(workflow.name())
        || host.runs.check_not_flow(workflow, &Params::default()).is_err();
    if is_flow { run_flow(&test, workflow, request) } else { run_once(&test) }
}

pub(crate) fn has_side_effect(workflow: &Workflow, index: usize) -> bool {
    let node = &workflow.nodes()[index];
    let config = workflow.config_of(index);
    if let Some(scope) = node.config.scope() {
        return (0..scope.workflow.nodes().len()).any(|inner| has_side_effect(&scope.workflow, inner));
    }
    let leaves_sandbox = config.get("sandbox_mode").and_then(Value::as_str) == Some("trusted")
        || config.get("grants").is_some();
    let opens_camera = node.registered.spec().name == "VideoReader"
        && (config.get("url").is_some() || config.get("device").is_some());
    leaves_sandbox
        || opens_camera
        || node.config.effect != Effect::Pure && !only_reads_files(node.registered.spec().name, config)
}

/// Returns whether a node of the type `type_name` reaches nothing but local files, which it reads.
fn only_reads_files(type_name: &str, config: &Map) -> bool {
    match type_name {
        "Forecast" => true,
        "Lookup" | "Rules" => match config.get("table").and_then(|table| table.get("type")?.as_str()) {
            Some(reader) => FILE_READERS.contains(&reader.trim_end_matches("Node")),
            None => true,
        },
        _ => FILE_READERS.contains(&type_name),
    }
}

fn run_once(test: &WorkflowTest) -> Result<TrialReport, Issues> {
    let run = test.run_or_refuse()??;
    let errors = run.error().map(|error| RunNodeError::from(&Error::from(error.clone())));
    Ok(TrialReport {
        errors: errors.into_iter().collect(),
        nodes: describe_nodes(&run.index, &run.histories),
    })
}

fn run_flow(test: &WorkflowTest, workflow: &Workflow, request: &TrialRequest) -> Result<TrialReport, Issues> {
    let until = request.until_s.unwrap_or(DEFAULT_FLOW_SECONDS);
    let mut script = FlowScript::new(Duration::from_secs(until.into()));
    script.max_bytes = Some(MAX_ITEM_BYTES);
    for (node, items) in &request.items {
        script.add(workflow, node, items.iter().map(|item| (Duration::ZERO, item.clone())).collect())?;
    }
    let run = test.run_flow(&script)??;
    let mut nodes = describe_nodes(&run.index, &run.histories);
    for (node, indexed) in nodes.iter_mut().zip(run.index.nodes()) {
        let items = |output: &str| {
            run.items(&format!("{}.{output}", indexed.name)).ok().filter(|items| !items.is_empty())
        };
        let outputs = indexed.ports.outputs.iter().filter_map(|output| {
            Some((output.name.clone(), items(&output.name)?.iter().map(|(_, item)| item.clone()).collect()))
        });
        node.outputs = outputs.collect::<Map>().preview();
    }
    Ok(TrialReport { errors: run.errors.iter().map(RunNodeError::from).collect(), nodes })
}

fn describe_nodes(index: &NodeIndex, histories: &[NodeHistory]) -> Vec<TrialNode> {
    let nodes = index.nodes().iter().zip(histories).map(|(node, history)| {
        let last = history.calls.last();
        TrialNode {
            node: node.name.clone(),
            faked: history.is_faked,
            calls: history.calls.len(),
            inputs: last.map(|call| call.inputs.preview()).unwrap_or_default(),
            outputs: last.map(|call| call.outputs.preview()).unwrap_or_default(),
            error: last.and_then(|call| match &call.state {
                CallState::Failed(error) => Some(error.message().to_owned()),
                _ => None,
            }),
        }
    });
    nodes.collect()
}
