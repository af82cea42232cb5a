//! What a run may touch and hold: the roles of a program's own node type, the budget of memory, and the timeout.

use std::{path::Path, sync::mpsc, time::Duration};

use kailash::{
    Kind, Registry, Results, RunError, ServiceOptions, Settings, Value,
    format::document_of,
    node::{Body, Outputs, Spec},
    policy::{NodePolicy, PolicySettings},
    ports,
    prelude::*,
};

ports! {
    inputs In {
        FILE as ReadFile: required(Kind::Text, "The file."),
        PIN as Secret: optional(Kind::Text, "Unlocks the file."),
    }
    outputs Out {
        TEXT: new(Kind::Text, "Its content."),
    }
}

/// Returns the catalog with a type that declares its roles, and asks no policy.
fn catalog_with_own_type() -> Registry {
    let mut registry = catalog();
    let spec = Spec::new("Load", "test", "Reads a file.").ports(In).ports(Out);
    let load = |_: &kailash::node::BuildContext<'_>| {
        Ok(Body::compute(|mut inputs, _| {
            let text = std::fs::read_to_string(inputs.text(In::FILE)?.as_str())?;
            Ok(Outputs::of([(Out::TEXT, text.into())]).into())
        }))
    };
    registry.register_body(spec, load).expect("the name is free");
    registry
}

fn build(registry: &Registry, nodes: Value) -> Result<Workflow, kailash::validate::Issues> {
    WorkflowBuilder::from(document_of(&value!({"format": "2.0", "name": "guards", "nodes": nodes}))?)
        .build(registry)
}

fn run_in(
    folder: &Path,
    settings: Settings,
    workflow: &Workflow,
    params: Params,
) -> Result<Results, RunError> {
    let services =
        kailash::services(ServiceOptions { folder: Some(folder.to_owned()), ..ServiceOptions::default() });
    let (results, _) = LocalRuntime::with_settings(services.expect("the folder exists"), settings)
        .expect("the settings are valid")
        .execute(workflow, params)?;
    Ok(results)
}

fn error_of(result: Result<Results, RunError>) -> Error {
    result.map(drop).expect_err("the run fails").into()
}

#[test]
fn own_type_gets_the_guards_from_its_roles() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("in")).unwrap();
    std::fs::write(folder.path().join("in/a.txt"), "listed").unwrap();
    std::fs::write(folder.path().join("b.txt"), "private").unwrap();

    let mut registry = catalog_with_own_type();
    let mut settings = PolicySettings::default();
    settings.read = vec![folder.path().join("in")];
    NodePolicy::new(&settings, None).unwrap().guard(&mut registry, Some(folder.path())).unwrap();

    let refused = build(&registry, value!({"load": {"type": "Load", "config": {"file": "b.txt"}}}));
    assert_eq!(refused.unwrap_err().0[0].code, "policy.file");

    let open = build(&registry, value!({"load": {"type": "Load"}})).unwrap();
    let load = |file: &str| {
        run_in(
            folder.path(),
            Settings::default(),
            &open,
            Params::new().at("load.file", file).at("load.pin", "4711"),
        )
    };
    assert_eq!(load("in/a.txt").unwrap().read::<String>("load.text").unwrap(), "listed");

    let error = error_of(load("in/../b.txt"));
    assert_eq!(error.code(), "policy.file");
    assert_eq!(error.inputs().unwrap().get("pin"), Some(&value!("***")));
}

#[test]
fn declared_secret_under_an_unusual_name_cannot_be_written_in_a_document() {
    let nodes = value!({"load": {"type": "Load", "config": {"file": "a.txt", "pin": "4711"}}});
    let issues = build(&catalog_with_own_type(), nodes).unwrap_err();

    assert_eq!(issues.0[0].code, "config.secret");
    assert!(!issues.to_string().contains("4711"));
}

#[test]
fn item_stays_in_its_folder_also_through_a_nested_workflow() {
    let inner = value!({"nodes": {"load": {"type": "Load"}}});
    let config =
        value!({"workflow": inner, "input_mapping": {"place": "load.file"}, "place": "in/{{ name }}"});
    let workflow =
        build(&catalog_with_own_type(), value!({"nested": {"type": "Workflow", "config": config}})).unwrap();

    let params = Params::new().at("nested.name", "../b.txt");
    let error = error_of(run_in(Path::new("."), Settings::default(), &workflow, params));
    assert_eq!(error.code(), "input.computed");
}

#[test]
fn sum_of_computed_values_counts_in_the_limit_of_a_run() {
    let tags = Value::list(vec!["{{ 'a' * n }}".into(); 20]);
    let split = value!({"list": "['a' * n]", "data": (Value::list(vec![value!({"n": 1_000_000}); 20]))});
    for (node, params, subject) in [
        (
            value!({"type": "Sort", "config": {"data": tags}}),
            Params::new().at("node.n", 1_000_000),
            "the computed inputs",
        ),
        (value!({"type": "Split", "config": split}), Params::new(), "the elements"),
    ] {
        let workflow = build(&catalog(), value!({"node": node})).unwrap();
        let settings = Settings { max_value_bytes: 8 << 20, ..Settings::default() };

        let error = error_of(run_in(Path::new("."), settings, &workflow, params));
        assert!(error.message().contains(subject), "{error}");
    }
}

#[test]
fn open_windows_and_collected_items_count_in_the_limit_of_a_run() {
    let many_keys: Value = (0..100).map(|key| value!({"k": key, "t": 1_700_000_000})).collect();
    let one_key: Value = (0..20).map(|hour| value!({"k": 0, "t": (1_700_000_000 + 3600 * hour)})).collect();

    for (data, subject) in [(many_keys, "the state of the keys"), (one_key, "the collected items")] {
        let config = value!({"length": "1h", "every": "1s", "key": "k", "time": "t", "data": data});
        let workflow = build(&catalog(), value!({"window": {"type": "Window", "config": config}})).unwrap();

        let settings = Settings { max_value_bytes: 2 << 20, ..Settings::default() };
        let error = error_of(run_in(Path::new("."), settings, &workflow, Params::new()));
        assert_eq!(error.code(), "value.memory");
        assert!(error.message().contains(subject), "{error}");
    }
}

/// Returns a workflow whose asynchronous node evaluates for many minutes without a pause.
fn costly_workflow() -> Workflow {
    let update = "(['a' * 1000] * 3000)|map('regex_replace', 'a', 'b')|list|length";
    let config = value!({"update": update, "data": (vec![value!({"n": 1}); 1000])});
    build(&catalog(), value!({"state": {"type": "State", "config": config}})).expect("the document is valid")
}

#[test]
fn expression_ends_at_the_timeout_of_its_run() {
    let settings = Settings { timeout: Some(Duration::from_millis(50)), ..Settings::default() };

    let error = error_of(run_in(Path::new("."), settings, &costly_workflow(), Params::new()));
    assert_eq!(error.kind(), ErrorKind::Timeout);
}

#[test]
fn costly_expression_holds_up_no_other_task() {
    kailash_runtime::task::keep_executor_responsive();
    let executor =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (events, received) = mpsc::channel();

    // The only thread runs the task first that it has spawned last.
    executor.spawn(async move {
        let other = events.clone();
        tokio::spawn(async move { other.send("other task") });
        tokio::spawn(async move {
            let expression = kailash::expr::Expr::compile(
                "(['a' * 1000] * 1000)|map('regex_replace', 'a', 'b')|list|length",
            );
            expression.unwrap().eval(Map::new()).unwrap();
            events.send("expression")
        });
    });

    assert_eq!(received.recv().unwrap(), "other task");
}
