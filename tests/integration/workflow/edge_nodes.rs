//! What holds for all edge node types: they report misspelt inputs, and a refusal that nothing reads fails the run.

use std::sync::Arc;

use kailash::{Journal, RunError, prelude::*};
use kailash_core::{
    RegisteredType,
    exec::{MemoryBlobStore, MemoryRunLog, RunLog},
    format::{Syntax, read},
    workflow::CycleDraft,
};
use kailash_edge::monitor::Monitoring;
use serde_json::{Value as Json, json};

/// Returns the edge node types that report a failure in their outputs.
fn edge_types(registry: &Registry) -> Vec<&RegisteredType> {
    let types = registry.types().into_iter().map(AsRef::as_ref);
    let edge: Vec<&RegisteredType> =
        types.filter(|registered: &&RegisteredType| registered.spec().category == "edge").collect();
    assert!(edge.len() >= 10, "{}", edge.len());
    edge
}

#[test]
fn every_edge_type_with_open_inputs_refuses_a_misspelt_run_parameter() -> Result<()> {
    let registry = catalog();
    let runtime = kailash::runtime()?;
    for registered in
        edge_types(&registry).into_iter().filter(|registered| registered.spec().ports.open_inputs)
    {
        let spec = registered.spec();
        let intended = &spec.ports.inputs.iter().max_by_key(|input| input.name.len()).expect("an input").name;
        let misspelt = format!("{}{}", &intended[..2], &intended[3..]);
        let workflow = WorkflowBuilder::new("edge").add_node(spec.name, "edge", ()).build(&registry)?;
        let issues = |name: &str| {
            runtime.check(&workflow, &Params::new().at(name, 1)).err().map(|error| error.to_string())
        };

        for name in [format!("edge.{misspelt}"), misspelt] {
            let text = issues(&name).unwrap_or_default();
            assert!(text.contains(&format!("did you mean `{intended}`?")), "{}, {name}: {text}", spec.name);
        }
        assert!(!issues("edge.ticket").unwrap_or_default().contains("ticket"), "{}", spec.name);
    }
    Ok(())
}

/// Imports a document with the one node `n`. Without a `format`, it is one of the Python SDK.
fn import(format: Option<&str>, node: &Json) -> Result<WorkflowBuilder> {
    let mut document = json!({"nodes": {"n": node}});
    if let Some(format) = format {
        document["format"] = json!(format);
    }
    Ok(WorkflowBuilder::from(read(&document.to_string(), Syntax::Json)?))
}

fn run(builder: &WorkflowBuilder) -> Result<Results> {
    let runtime = LocalRuntime::new(services_in(".")?);
    Ok(runtime.execute(&builder.build(&catalog())?, Params::new())?.0)
}

/// Returns a node whose operation is refused, because no host runs it.
fn refused_node() -> Json {
    json!({"type": "EdgeMigration", "config": {"operation": "plan_migration", "workloads": ["ticks/count"]}})
}

#[test]
fn every_edge_type_that_reports_failures_declares_that_and_keeps_them_for_the_sdk() -> Result<()> {
    let registry = catalog();
    for registered in edge_types(&registry) {
        let spec = registered.spec();
        let Some(status) = ["status", "success"].into_iter().find(|name| spec.ports.output(name).is_some())
        else {
            continue;
        };

        let report =
            spec.failure_report.unwrap_or_else(|| panic!("{} declares no failure report", spec.name));
        assert!(report.outputs.contains(&status), "{}", spec.name);
        let setting = &registered.schema()["properties"][report.setting];
        assert!(setting["type"].to_string().contains("boolean"), "{}: {setting}", spec.name);

        let mut document = import(None, &json!({"type": spec.name}))?.document().clone();
        kailash_core::import::translate(&mut document, &registry);
        assert_eq!(document.nodes[0].config.get(report.setting), Some(&value!(false)), "{}", spec.name);

        for fail_on_error in [None, Some(true), Some(false)] {
            let config = value!({"fail_on_error": fail_on_error}).into_map().unwrap_or_default();
            let node = registered.configure(&config, &registry, &kailash_core::validate::Nesting::default());
            assert_eq!(node.expect("a valid config").fail_on_error(), fail_on_error, "{}", spec.name);
        }
    }
    Ok(())
}

#[test]
fn refusal_fails_the_run_unless_the_workflow_reads_its_report() -> Result<()> {
    let workflow = |change: fn(&mut WorkflowBuilder)| {
        let mut builder = import(Some("2.0"), &refused_node())?;
        change(&mut builder);
        run(&builder)
    };
    let unread: [fn(&mut WorkflowBuilder); 3] = [
        |_| (),
        |builder| {
            builder.add_node("Expression", "next", value!({"expression": "1"})).after("n");
        },
        |builder| {
            builder.output("plan", "n.plan");
        },
    ];
    let read: [fn(&mut WorkflowBuilder); 3] = [
        |builder| {
            builder.connect("n.plan", "n.last").cycle(CycleDraft::new(2).until("status == 'error'"));
        },
        |builder| {
            builder
                .add_node("Expression", "next", value!({"expression": "status"}))
                .connect("n.status", "next.status");
        },
        |builder| {
            builder.output("reason", "n.error");
        },
    ];

    for change in unread {
        let error = workflow(change).unwrap_err();
        assert_eq!(error.code(), "edge.failed");
        assert!(error.hint().unwrap().contains("Host::builder"), "{error:?}");
    }
    for change in read {
        assert_eq!(workflow(change)?.read::<String>("n.status")?, "error");
    }
    Ok(())
}

#[test]
fn explicit_setting_and_documents_of_the_sdk_keep_their_results() -> Result<()> {
    let with_setting = |fail_on_error: bool| {
        let mut node = refused_node();
        node["config"]["fail_on_error"] = json!(fail_on_error);
        import(Some("2.0"), &node)
    };

    assert_eq!(run(&with_setting(false)?)?.read::<String>("n.status")?, "error");
    assert_eq!(run(&import(None, &refused_node())?)?.read::<String>("n.status")?, "error");

    let mut failing = with_setting(true)?;
    failing.output("status", "n.status");
    assert_eq!(run(&failing).unwrap_err().code(), "edge.failed");
    Ok(())
}

#[test]
fn enclosing_node_reads_a_report_only_through_its_outputs() -> Result<()> {
    let nested = |end: &str| {
        let inner = json!({"format": "1.0", "nodes": {"inner": refused_node()}});
        let config = json!({"workflow": inner, "output_mapping": {"answer": end}});
        run(&import(Some("1.0"), &json!({"type": "Workflow", "config": config}))?)
    };

    assert_eq!(nested("inner.status")?.read::<String>("n.answer")?, "error");
    assert_eq!(nested("inner.plan").unwrap_err().code(), "edge.failed");
    Ok(())
}

/// Returns a node that holds a workflow of the refused node, and names none of its outputs.
fn unmapped_workflow() -> Json {
    let inner = json!({"format": "1.0", "nodes": {"inner": refused_node()}});
    json!({"type": "Workflow", "config": {"workflow": inner}})
}

#[test]
fn workflow_without_a_mapping_passes_a_report_on() -> Result<()> {
    let reading = |end: &str| {
        let mut builder = import(Some("1.0"), &unmapped_workflow())?;
        builder.add_node("Expression", "next", value!({"expression": "x"})).connect(end, "next.x");
        run(&builder)
    };

    assert_eq!(run(&import(Some("1.0"), &unmapped_workflow())?).unwrap_err().code(), "edge.failed");
    assert_eq!(reading("n.inner_plan").unwrap_err().code(), "edge.failed");
    assert_eq!(reading("n.inner_status")?.read::<String>("next.result")?, "error");
    Ok(())
}

#[test]
fn workflow_as_a_step_fails_its_saga() -> Result<()> {
    let steps = json!([{"id": "move", "action": unmapped_workflow()}]);

    let error = run(&import(Some("1.0"), &json!({"type": "SagaCoordinator", "config": {"steps": steps}}))?);

    assert!(error.unwrap_err().to_string().contains("not a host"));
    Ok(())
}

#[test]
fn refused_step_fails_its_saga() -> Result<()> {
    let saga =
        json!({"type": "SagaCoordinator", "config": {"steps": [{"id": "move", "action": refused_node()}]}});

    let error = run(&import(Some("1.0"), &saga)?).unwrap_err();

    assert!(error.to_string().contains("not a host"), "{error}");
    Ok(())
}

/// Runs a workflow until it waits for the signal `go`, and continues it as if `release` had begun it.
pub(super) async fn resume_run_of(release: &str, builder: &WorkflowBuilder) -> Result<Results> {
    let workflow = builder.build(&catalog())?;
    let log = Arc::new(MemoryRunLog::default());
    let journal = Journal::new(log.clone(), Arc::new(MemoryBlobStore::default()));
    let settings = Settings { journal: Some(journal.clone()), park: true, ..Settings::default() };
    let runtime = LocalRuntime::with_settings(services_in(".")?, settings)?;
    let handle = runtime.start(&workflow, Params::new())?;
    let run = handle.id();
    assert!(matches!(handle.await, Err(RunError::Suspended { .. })));

    // In MessagePack, one byte stands before a short text.
    let mut records: Vec<Vec<u8>> =
        log.read(run, 0, 100).await?.iter().map(|entry| entry.body.to_vec()).collect();
    let key = records[0].windows(7).position(|bytes| bytes == b"kailash").expect("the release");
    let stored = key + 7..key + 8 + env!("CARGO_PKG_VERSION").len();
    records[0].splice(stored, [0xa0 | release.len() as u8].into_iter().chain(release.bytes()));
    log.prune(run).await?;
    log.append(run, 0, records.into_iter().map(Into::into).collect()).await?;

    let handle = runtime.resume(&workflow, journal.load(run).await?)?;
    handle.control().signal("go", true).await?;
    Ok(handle.await?.0)
}

#[tokio::test]
async fn open_run_keeps_the_rule_with_which_it_began() -> Result<()> {
    let mut builder = import(Some("2.0"), &json!({"type": "SignalWait", "config": {"signal_name": "go"}}))?;
    builder.add_node("EdgeMigration", "plan", kailash::to_value(&refused_node()["config"])?).after("n");

    assert_eq!(resume_run_of("0.2.0", &builder).await?.read::<String>("plan.status")?, "error");
    assert_eq!(resume_run_of("0.3.0", &builder).await.unwrap_err().code(), "edge.failed");
    Ok(())
}

/// Runs a quick start of the Python SDK on a plain runtime, as a program builds it and as an exported document.
fn quick_start(type_name: &str, config: &Json) -> Result<[Result<Results>; 2]> {
    let mut built = WorkflowBuilder::new("quick_start");
    built.add_node(type_name, "n", kailash::to_value(config)?);
    let exported = import(None, &json!({"type": type_name, "config": config}))?;
    Ok([run(&built), run(&exported)])
}

#[test]
fn quick_starts_of_the_sdk_work_on_a_plain_runtime_or_name_the_way() -> Result<()> {
    let election = json!({"operation": "elect_leader", "coordination_group": "edge_cluster"});
    for results in quick_start("EdgeCoordinationNode", &election)? {
        assert_eq!(results?.read::<String>("n.leader")?, "localhost");
    }

    let monitoring = json!({"operation": "start_monitor", "anomaly_detection": true});
    for results in quick_start("EdgeMonitoringNode", &monitoring)? {
        assert!(results?.read::<bool>("n.monitor_active")?);
    }

    let warming = json!({"operation": "start_auto", "confidence_threshold": 0.7});
    for results in quick_start("EdgeWarmingNode", &warming)? {
        let error = format!("{:?}", results.unwrap_err());
        assert!(error.contains("Host::builder"), "{error}");
        assert!(!error.contains("kailash serve"), "{error}");
    }
    Ok(())
}

#[test]
fn document_of_the_sdk_with_peers_fails_without_a_cluster() -> Result<()> {
    let config = json!({"operation": "elect_leader", "node_id": "a", "peers": ["b", "c"]});

    for results in quick_start("EdgeCoordinationNode", &config)? {
        assert_eq!(results.unwrap_err().code(), "coordination.peers");
    }
    Ok(())
}

#[test]
fn connection_into_a_misspelt_input_refuses_the_run() -> Result<()> {
    let mut builder = WorkflowBuilder::new("edge");
    builder.add_node("Expression", "limit", value!({"expression": "0.9"}));
    builder.add_node("EdgeWarming", "edge", value!({"operation": "predict"}));
    builder.connect("limit.result", "edge.confidence_treshold");

    let workflow = builder.build(&catalog())?;

    assert_eq!(workflow.warnings()[0].hint.as_deref(), Some("did you mean `confidence_threshold`?"));
    assert_eq!(run(&builder).unwrap_err().code(), "connection.misspelt");
    Ok(())
}

#[test]
fn query_with_too_many_results_fails_unless_the_workflow_reads_truncated() -> Result<()> {
    let services = services_in(".")?;
    let monitoring = services.require::<Monitoring>("monitor")?;
    for sensor in 0..=10_000 {
        monitoring.record_tagged("celsius", &[("sensor", &sensor.to_string())], 20.0)?;
    }
    let runtime = LocalRuntime::new(services);
    let mut builder = WorkflowBuilder::new("query");
    builder.add_node("EdgeMonitoring", "query", value!({"operation": "query_metrics"}));

    let outcome = runtime.execute(&builder.build(&catalog())?, Params::new());
    assert_eq!(Error::from(outcome.unwrap_err()).code(), "monitoring.truncated");

    builder.output("truncated", "query.truncated");
    let (results, _) = runtime.execute(&builder.build(&catalog())?, Params::new())?;
    assert!(results.read::<bool>("query.truncated")?);
    assert_eq!(results.read::<usize>("query.count")?, 10_000);
    Ok(())
}
