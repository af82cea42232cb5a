//! Runs real exports of the Kailash SDK for Python and compares the results with those that it computed.
//!
//! Each sample produces the same outputs, or is rejected with the name of a node type that is not implemented.
//! Timestamps, ids and keys that start with `_` are ignored; null equals skipped.

use std::path::{Path, PathBuf};

use kailash::{
    ErrorKind, LocalRuntime, ParallelRuntime, Params, Registry, RunError, Value, Workflow, WorkflowBuilder,
    format::{Syntax, read},
    validate::Issues,
    value,
};

fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/kailash")
}

fn registry() -> Registry {
    let mut registry = Registry::new();
    kailash::register_all(&mut registry).expect("the catalog registers");
    registry
}

fn build(name: &str) -> Result<Workflow, Issues> {
    let text = std::fs::read_to_string(data().join(format!("{name}.json"))).expect("the sample exists");
    WorkflowBuilder::from(read(&text, Syntax::Json)?).build(&registry())
}

fn expected(name: &str) -> Value {
    let text =
        std::fs::read_to_string(data().join(format!("{name}.result.json"))).expect("the result file exists");
    Value::from_json(&text).expect("the result is JSON")
}

/// Runs a sample on both runtimes in a folder that contains `in.csv`. The results must agree.
fn run(name: &str) -> Result<Value, RunError> {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::copy(data().join("in.csv"), folder.path().join("in.csv")).expect("in.csv exists");
    let services = kailash::services_in(folder.path()).expect("services");
    let workflow = build(name)?;
    let parameters =
        expected(name).get("parameters").cloned().unwrap_or_default().into_map().unwrap_or_default();
    let params = Params::from_map(parameters, |id| workflow.position(id).is_some());
    let (local, _) = LocalRuntime::new(services.clone()).execute(&workflow, params.clone())?;
    let (parallel, _) = ParallelRuntime::new(services).execute(&workflow, params)?;
    let [local_results, parallel_results] =
        [&local, &parallel].map(|results| normalize(&results.to_map().into()));
    assert_eq!(local_results, parallel_results, "{name}: the runtimes disagree");
    Ok(local.to_map().into())
}

/// Runs a sample with lasting side effects on one runtime only.
fn run_once(name: &str) -> Value {
    let services = kailash::services_in(".").expect("services");
    let workflow = build(name).expect("a workflow");
    let (results, _) = LocalRuntime::new(services).execute(&workflow, Params::new()).expect("it runs");
    results.to_map().into()
}

/// Removes what the comparison ignores: nulls, timestamps, ids and private keys.
fn normalize(value: &Value) -> Value {
    match value {
        Value::Map(map) => {
            let is_compared =
                |key: &str| !key.starts_with('_') && !["timestamp", "run_id", "leader"].contains(&key);
            let entries = map.iter().filter(|(key, value)| is_compared(key) && !value.is_null());
            entries.map(|(key, value)| (key.clone(), normalize(value))).collect::<kailash::Map>().into()
        }
        Value::List(items) => items.iter().map(normalize).collect(),
        other => other.clone(),
    }
}

fn assert_matches_python_sdk(name: &str) {
    let results = run(name).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert_eq!(normalize(&results), normalize(expected(name).get("results").expect("results")), "{name}");
}

macro_rules! samples {
    ($($test:ident: $name:literal;)*) => {$(
        #[test]
        fn $test() {
            assert_matches_python_sdk($name);
        }
    )*};
}

samples! {
    linear_python_workflow_matches_the_sdk: "01_linear";
    fan_out_and_merge_matches_the_sdk: "02_fan";
    boolean_switch_matches_the_sdk: "03_switch_bool";
    converging_cycle_matches_the_sdk: "06_cycle";
    run_parameters_match_the_sdk: "07_params";
    file_pipeline_matches_the_sdk: "08_csv_filter_json";
    async_python_matches_the_sdk: "30_async_python";
    data_transformer_matches_the_sdk: "31_transformer";
    leader_election_matches_the_sdk: "11_edge_coord_elect";
    metric_recording_matches_the_sdk: "14_edge_monitor_record";
    resource_usage_recording_matches_the_sdk: "21_res_analyzer";
    warming_prediction_without_usage_matches_the_sdk: "16_edge_warm_predict";
}

/// Intended difference: `default` has a value only if no case matched.
#[test]
fn switch_with_cases_matches_the_sdk_except_for_its_default() {
    let results = run("05_switch_cases").expect("it runs");
    let mut sdk_results =
        normalize(expected("05_switch_cases").get("results").expect("results")).into_map().expect("a map");
    let mut switch = sdk_results.remove("sw").and_then(|sw| sw.into_map().ok()).expect("the switch");
    assert!(switch.remove("default").is_some(), "Kailash sets the default though a case matched");
    sdk_results.insert("sw", switch);
    assert_eq!(normalize(&results), Value::from(sdk_results));
}

#[test]
fn failing_node_fails_the_run_with_the_same_message() {
    let error = run("09_failure").expect_err("1/0 fails");
    assert_eq!(error.kind(), ErrorKind::Node);
    assert_eq!(error.errors().len(), 1);
    assert_eq!(error.errors()[0].node, "bad");
    assert!(error.to_string().contains("division by zero"), "{error}");
}

#[test]
fn missing_required_input_is_rejected_as_in_the_sdk() {
    let folder = tempfile::tempdir().expect("a folder");
    let services = kailash::services_in(folder.path()).expect("services");
    let outcome = build("33_json_sort")
        .map_err(RunError::from)
        .and_then(|workflow| LocalRuntime::new(services).execute(&workflow, Params::new()));
    let Err(RunError::Refused(issues)) = outcome else { panic!("the run must be rejected") };
    let issue = issues.errors().next().expect("an issue");
    assert_eq!((issue.code.as_str(), issue.node.as_deref()), ("input.missing", Some("w")));
    assert!(issue.message.contains("`text`"), "{issue}");
    assert!(!folder.path().join("t.txt").exists(), "nothing ran");
}

#[test]
fn unimplemented_node_type_is_rejected_by_name() {
    let text = r#"{"format": "1.0", "name": "deploy", "nodes": [{"id": "n", "type": "KubernetesNode"}]}"#;
    let document = read(text, Syntax::Json).expect("a document");
    let issues = WorkflowBuilder::from(document).build(&registry()).expect_err("the type is not implemented");
    let issue = issues.errors().next().expect("an issue");
    assert_eq!(issue.code, "node.type.not_built", "{issue}");
    assert!(issue.message.contains("KubernetesNode"), "{issue}");
}

#[test]
fn setting_edge_state_succeeds_unlike_in_the_sdk() {
    let results = run_once("19_edge_state");
    let outputs = results.get("n").expect("n");
    assert_eq!((outputs.get("success"), outputs.get("value")), (Some(&value!(true)), Some(&value!(1))));
}

#[test]
fn elected_leader_can_propose_unlike_in_the_sdk() {
    let results = run_once("13_edge_coord_chain");
    for node in ["c0", "c1", "c2", "c3"] {
        assert_eq!(
            results.get(node).and_then(|node| node.get("success")),
            Some(&value!(true)),
            "{node}: {results:?}"
        );
    }
    let leader = |node: &str| results.get(node).and_then(|node| node.get("leader")).cloned();
    assert_eq!(leader("c0"), leader("c1"));
    let ordered = results.get("c3").and_then(|node| node.get("ordered_events")).expect("events");
    let types: Vec<_> =
        ordered.as_list().expect("a list").iter().map(|event| event.get("type").cloned()).collect();
    assert_eq!(types, [Some(value!("a")), Some(value!("b"))]);
}

#[test]
fn every_sample_has_a_test() {
    let covered = include_str!("samples.rs");
    for entry in std::fs::read_dir(data()).expect("the samples folder exists") {
        let name = entry.expect("an entry").file_name().into_string().expect("a name");
        if let Some(stem) = name.strip_suffix(".result.json") {
            assert!(covered.contains(&format!("\"{stem}\"")), "{stem} is not run by a test");
        }
    }
}
