//! `EdgeRuntime`, without a listener.

use std::{sync::Arc, time::Duration};

use kailash_core::{Map, RunId, RunStatus, Value, value};
use kailash_edge::monitor::alerts::AlertFilter;
use kailash_host::edge_runtime::{EdgeConfig, EdgeRuntime};
use kailash_host_base::config::DeviceKey;
use kailash_host_devices::device::HubConnection;
use kailash_test_support::wait::wait_until;
use serde_json::{Value as Json, json};
use tokio::{net::TcpListener, sync::mpsc};

use super::{DeviceSite, failing, label, waiting};
use crate::testing::{TestServer, start_host};

fn celsius(degrees: i32) -> Map {
    value!({ "celsius": degrees }).into_map().unwrap()
}

async fn cache(runtime: &EdgeRuntime, name: &str, pipeline: Json) {
    runtime.cache_pipeline(name, Value::from(pipeline), None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn listener_gets_each_stage_and_the_end_of_each_run() {
    let site = DeviceSite::new().await;
    let runtime = EdgeRuntime::start(&site.config()).await.unwrap();
    let (sender, reports) = std::sync::mpsc::channel();
    runtime.on_progress(move |progress| sender.send(progress.clone()).unwrap());
    cache(&runtime, "label", label("C")).await;
    let completed = runtime.execute("label", celsius(4)).await.unwrap().result;
    let failed = runtime.execute_config(failing().into(), celsius(4)).await.unwrap().result;
    assert_eq!((completed.output, failed.status), (value!({ "text": "4 C" }), RunStatus::Failed));
    assert_eq!(runtime.execute("absent", Map::new()).await.unwrap_err().code(), "pipeline.not_cached");
    runtime.stop().await;

    let reports: Vec<_> = reports.iter().collect();
    let steps = |run| {
        let own = reports.iter().filter(|report| report.run_id == run);
        own.map(|report| (report.stage_id.as_deref(), report.status)).collect::<Vec<_>>()
    };
    let ended = |stage, status| [(Some(stage), RunStatus::Running), (Some(stage), status), (None, status)];
    assert_eq!(steps(completed.run_id), ended("label", RunStatus::Completed));
    assert_eq!(steps(failed.run_id), ended("bad", RunStatus::Failed));
    assert!(reports[0].percent < reports[1].percent && reports[1].percent < 100, "{reports:?}");
    assert_eq!(reports[2].percent, 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn cancel_stops_a_running_stage_and_the_result_survives_a_restart() {
    let site = DeviceSite::new().await;
    let runtime = EdgeRuntime::start(&site.config()).await.unwrap();
    let (sender, mut reports) = mpsc::unbounded_channel();
    runtime.on_progress(move |progress| sender.send(progress.clone()).unwrap());
    cache(&runtime, "waiting", waiting()).await;
    let run = runtime.submit("waiting", Map::new()).await.unwrap();
    assert_eq!(reports.recv().await.unwrap().stage_id.unwrap(), "ask");
    assert!(runtime.cancel(run).await.unwrap());
    assert!(!runtime.cancel(run).await.unwrap());
    assert!(!runtime.cancel(RunId::generate()).await.unwrap());
    assert_eq!(EdgeRuntime::start(&site.config()).await.err().unwrap().code(), "log.locked");
    let config = site.config();
    let DeviceSite { root: _root, model_server } = site;
    // A server that closes each connection does not keep the stop waiting for the model to be unloaded.
    tokio::spawn(async move { while model_server.accept().await.is_ok() {} });
    runtime.stop().await;

    let runtime = EdgeRuntime::start(&config).await.unwrap();
    assert_eq!(runtime.device().result(run).await.unwrap().unwrap().status, RunStatus::Cancelled);
    assert_eq!(runtime.list_pipelines()[0].name, "waiting");
}

#[tokio::test(flavor = "multi_thread")]
async fn runtime_works_while_its_hub_and_its_model_server_are_silent() {
    let site = DeviceSite::new().await;
    let hub = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let cloud_url = Some(format!("http://{}", hub.local_addr().unwrap()));
    let config = EdgeConfig { cloud_url, api_key: Some(DeviceKey::new("key")), ..site.config() };
    let runtime = EdgeRuntime::start(&config).await.unwrap();
    let unanswered = hub.accept().await.unwrap();
    let run = runtime.execute_config(label("C").into(), celsius(4)).await.unwrap();
    assert_eq!(run.stages()["label"].status, RunStatus::Completed);
    let status = runtime.status().await.unwrap();
    assert_eq!((status.running, status.llm_available, status.device.pending_results), (true, false, 1));
    assert_eq!((status.cached_models, runtime.list_models().await.unwrap().len()), (0, 0));

    drop(unanswered);
    tokio::spawn(async move { while hub.accept().await.is_ok() {} });
    assert!(!runtime.check_connectivity().await);
    assert_eq!(runtime.sync().await.unwrap_err().code(), "hub.unreachable");
    assert_eq!(runtime.device().status().pending_results, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_link_is_reported_to_the_listener_and_is_an_alert_on_both_sides() {
    let site = DeviceSite::new().await;
    let data = format!("host.data={}", site.root.path().join("hub").display());
    let settings = [data.as_str(), "http.listen=127.0.0.1:0", "devices.silent_alert_after_s=1"];
    let hub = Arc::new(start_host(&settings).await.unwrap());
    let server = TestServer::serve(Arc::clone(&hub), Duration::ZERO).await;
    let added = hub
        .hub
        .as_ref()
        .unwrap()
        .add_device(serde_json::from_value(json!({ "name": "van" })).unwrap())
        .await
        .unwrap();
    let edge = EdgeConfig {
        cloud_url: Some(server.url("")),
        api_key: Some(DeviceKey::new(&*added.key)),
        ..site.config()
    };

    let mut config = edge.host_config().unwrap();
    config.edge.as_mut().unwrap().sync_alert_after_s = 1;
    let runtime = EdgeRuntime::start_with(config, kailash_nodes::catalog()).await.unwrap();
    runtime.sync().await.unwrap();
    let (sender, mut changes) = mpsc::unbounded_channel();
    runtime.on_connection_change(Some(Duration::from_millis(20)), move |connection| {
        sender.send(connection).unwrap();
    });
    assert_eq!(changes.recv().await, Some(HubConnection::Connected));
    server.close_and_wait().await;
    // The next sync is a minute away, so only a ping can notice this.
    assert_eq!(changes.recv().await, Some(HubConnection::Disconnected));

    runtime.sync().await.unwrap_err();
    for (host, text) in
        [(&hub, "device `van` has been silent"), (runtime.host(), "last with hub.unreachable")]
    {
        let alerts = || {
            host.monitoring.with(|monitor, _| format!("{:?}", monitor.get_alerts(&AlertFilter::default())))
        };
        wait_until(text, || alerts().contains(text)).await;
    }
}
