//! Versions, test runs, publishing and assignments.

use kailash_core::{RunStatus, value};
use kailash_host_devices::hub::{DeviceQuery, DraftError, PipelineDraft, TestRequest};

use crate::tests::hub::{
    simulated_device::SimulatedDevice,
    support::{Backend, HubScenario, code, pipeline, request},
};

on_both_databases!(
    second_editor_of_a_version_gets_a_conflict,
    only_a_tested_version_is_published_and_can_be_rolled_back,
    devices_get_what_is_assigned_to_them,
    test_run_reads_the_settings_of_one_device,
    unreadable_row_hides_no_other_and_devices_keep_their_version,
);

fn draft(greeting: &str, base_version: u32) -> PipelineDraft {
    let mut draft = PipelineDraft::new(pipeline("greet", greeting));
    draft.base_version = Some(base_version);
    draft
}

async fn second_editor_of_a_version_gets_a_conflict(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    assert_eq!(hub.put_pipeline("greet", draft("hello", 0)).await.unwrap().version, 1);
    let edits = tokio::join!(
        hub.put_pipeline("greet", draft("hei", 1)),
        hub.put_pipeline("greet", draft("hallo", 1))
    );
    let (winner, version, error) = match edits {
        (Ok(version), Err(DraftError::Hub(error))) => ("hei", version, error),
        (Err(DraftError::Hub(error)), Ok(version)) => ("hallo", version, error),
        other => panic!("{other:?}"),
    };
    assert_eq!((version.version, error.code()), (2, "hub.base_version"));
    assert_eq!(hub.put_pipeline("greet", draft(winner, 1)).await.unwrap(), version, "a repeat adds nothing");
    let details = hub.pipeline("greet", None).await.unwrap();
    assert_eq!((details.versions.len(), details.document), (2, pipeline("greet", winner)));
    assert_eq!(hub.pipeline("greet", Some(1)).await.unwrap().document, pipeline("greet", "hello"));

    for document in [
        value!({"name": "bad", "stages": [{"id": "a", "component_type": "teleport"}]}),
        value!({"name": "bad", "nodes": {"a": {"type": "Teleport"}}}),
    ] {
        let refused = hub.put_pipeline("bad", PipelineDraft::new(document)).await;
        assert!(matches!(refused, Err(DraftError::Document(_))), "{refused:?}");
    }
    for (name, draft, code) in
        [("../x", draft("hi", 0), "hub.name"), ("big", draft(&"x".repeat(1 << 20), 0), "hub.input")]
    {
        let refused = hub.put_pipeline(name, draft).await;
        assert!(matches!(&refused, Err(DraftError::Hub(error)) if error.code() == code), "{refused:?}");
    }
    assert_eq!(hub.pipelines().await.unwrap(), [details.summary]);
}

async fn only_a_tested_version_is_published_and_can_be_rolled_back(backend: Backend) {
    let mut hub = HubScenario::start(backend, &[]).await;
    let mut device = SimulatedDevice::add(&hub, "pi").await;
    hub.release("greet", "hello").await;
    assert_eq!(code(hub.rollback("greet").await), "hub.rollback");
    hub.put_pipeline("greet", draft("hei", 1)).await.unwrap();
    assert_eq!(code(hub.publish("greet", None).await), "hub.untested");
    assert_eq!(code(hub.publish("greet", Some(3)).await), "hub.version_unknown");

    let failed = hub.test_pipeline("greet", request(&value!({"inputs": {"other": 1}}))).await.unwrap();
    assert_eq!((failed.passed, failed.test.status), (false, RunStatus::Failed));
    assert!(failed.test.error.is_some());
    assert_eq!(code(hub.publish("greet", None).await), "hub.untested");
    let passed = hub.test_pipeline("greet", TestRequest::default()).await.unwrap();
    assert_eq!((passed.version, passed.output.get("value")), (2, Some(&value!("hei Ada"))));
    device.sync(&hub).await.unwrap();
    assert_eq!(device.greeting("greet").unwrap(), "hello");

    hub.restart().await.unwrap();
    assert!(!device.has_news(&hub).await, "a restart changes no revision");
    for _ in 0..2 {
        let published = hub.publish("greet", None).await.unwrap();
        assert_eq!((published.published, published.previous), (Some(2), Some(1)));
    }
    assert!(device.has_news(&hub).await);
    device.sync(&hub).await.unwrap();
    assert_eq!(device.greeting("greet").unwrap(), "hei");
    assert_eq!(hub.rollback("greet").await.unwrap().published, Some(1));
    assert!(device.has_news(&hub).await);
    device.sync(&hub).await.unwrap();
    assert_eq!(device.greeting("greet").unwrap(), "hello");
    assert_eq!(device.get("pipelines/greet").unwrap().get("version"), Some(&value!("1")));
}

async fn devices_get_what_is_assigned_to_them(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    let mut north = SimulatedDevice::add(&hub, "north").await;
    let mut south = SimulatedDevice::add(&hub, "south").await;
    hub.release("greet", "hello").await;
    let assign = async |body| hub.assign("greet", request(&body)).await;
    assert_eq!(code(assign(value!({"devices": ["west"]})).await), "hub.device_unknown");
    assert_eq!(code(assign(value!({"all": true, "devices": ["north"]})).await), "hub.input");

    south.sync(&hub).await.unwrap();
    assign(value!({"devices": ["south", "north"]})).await.unwrap();
    assert!(!south.has_news(&hub).await, "its pipelines are the same");
    assign(value!({"labels": {"site": "oslo"}})).await.unwrap();
    north.sync(&hub).await.unwrap();
    assert_eq!(north.greeting("greet"), None);
    let labelled = hub.update_device("north", request(&value!({"labels": {"site": "oslo"}}))).await.unwrap();
    assert_eq!(labelled.assigned["greet"], 1);
    for device in [&mut north, &mut south] {
        assert!(device.has_news(&hub).await);
        device.sync(&hub).await.unwrap();
        assert!(!device.has_news(&hub).await);
    }
    assert_eq!((north.greeting("greet").as_deref(), south.greeting("greet")), (Some("hello"), None));

    assert_eq!(hub.flowmason_pipelines(&north.identity).await.unwrap(), ["greet"]);
    assert_eq!(hub.flowmason_pipeline(&north.identity, "greet").await.unwrap(), pipeline("greet", "hello"));
    assert_eq!(code(hub.flowmason_pipeline(&south.identity, "greet").await), "hub.pipeline_unknown");

    // Version 1 again, with another content.
    hub.remove_pipeline("greet").await.unwrap();
    hub.release("greet", "hei").await;
    assert!(north.has_news(&hub).await);
    north.sync(&hub).await.unwrap();
    assert_eq!(north.greeting("greet").unwrap(), "hei");
}

async fn test_run_reads_the_settings_of_one_device(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    for (device, key) in [("a", "settings/OTHER"), ("b", "settings/WORD"), ("c", "settings/WORD")] {
        SimulatedDevice::add(&hub, device).await;
        hub.set_entry(device, key, device.into()).await.unwrap();
    }
    hub.put_pipeline("greet", draft("{{env.WORD}}", 0)).await.unwrap();
    for (body, greeting) in [
        (value!({}), Some("b Ada")),
        (value!({"device": "c"}), Some("c Ada")),
        (value!({"device": "a"}), None),
    ] {
        let report = hub.test_pipeline("greet", request(&body)).await.unwrap();
        assert_eq!(report.output.get("value").and_then(kailash_core::Value::as_str), greeting, "{report:?}");
    }
}

async fn unreadable_row_hides_no_other_and_devices_keep_their_version(backend: Backend) {
    let hub = HubScenario::start(backend, &[]).await;
    SimulatedDevice::add(&hub, "north").await;
    let mut south = SimulatedDevice::add(&hub, "south").await;
    let names = ["bad-content", "bad-target", "intact"];
    for name in names {
        hub.release(name, "hello").await;
    }
    south.sync(&hub).await.unwrap();
    for name in names {
        hub.release(name, "hei").await;
    }
    hub.sql("UPDATE hub_devices SET labels = '{' WHERE name = 'north'").await;
    hub.sql("UPDATE hub_pipelines SET target = '{' WHERE name = 'bad-target'").await;
    hub.sql("UPDATE hub_versions SET content = SUBSTR(content, 1, 9) WHERE pipeline = 'bad-content'").await;
    // A background task may have cached the catalog while it was still intact.
    hub.sql("UPDATE hub_state SET catalog_token = 1").await;

    south.set("state/door", value!("open")).await;
    south.sync(&hub).await.unwrap();
    assert_eq!(names.map(|name| south.greeting(name).unwrap()), ["hello", "hello", "hei"]);
    assert_eq!(hub.pipelines().await.unwrap().len(), 2);
    let mut query = DeviceQuery::default();
    query.limit = Some(1);
    let first = hub.devices(&query).await.unwrap();
    assert!(first.devices.is_empty() && first.unreadable.contains_key("north"), "{first:?}");
    query.after = first.next;
    assert_eq!(hub.devices(&query).await.unwrap().devices[0].name, "south");

    for name in ["bad-content", "bad-target"] {
        hub.remove_pipeline(name).await.unwrap();
        hub.release(name, "hola").await;
    }
    south.sync(&hub).await.unwrap();
    assert_eq!(names.map(|name| south.greeting(name).unwrap()), ["hola", "hola", "hei"]);
}
