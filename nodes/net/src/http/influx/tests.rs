//! Tests `InfluxDBWriter` against InfluxDB, and against the answers of its later releases.

use kailash_core::{
    Retry, Services, Value,
    node::{Item, Streaming},
    testing::NodeTest,
    value,
};
use kailash_nodes_kit::testing::{FlowOutput, flow_context};
use wiremock::{
    Mock, MockServer, Request, ResponseTemplate,
    matchers::{path, query_param},
};

use super::InfluxDbWriter;

/// Passes one batch to the node in a flow, and returns the items that have failed.
async fn write(config: Value, items: &[Value]) -> kailash_core::Result<Vec<Value>> {
    let node = NodeTest::new::<InfluxDbWriter>(config, &Services::default())?;
    let Some(Streaming::Stage(factory)) = &node.body().streaming else { panic!("no stage") };
    let mut stage = factory.open(node.inputs(value!({}))?, &flow_context())?;
    let mut out = FlowOutput::default();
    stage.process(0, Item::all(items.to_vec()), &flow_context(), &mut out).await?;
    Ok(out.failed.into_iter().map(|(item, _)| item).collect())
}

#[tokio::test]
async fn large_batch_is_halved_and_a_refused_token_keeps_the_items() {
    let server = MockServer::start().await;
    let limit = |request: &Request| ResponseTemplate::new(if request.body.len() > 60 { 413 } else { 204 });
    Mock::given(query_param("bucket", "a b"))
        .and(path("/db/api/v2/write"))
        .respond_with(limit)
        .mount(&server)
        .await;
    Mock::given(query_param("bucket", "closed"))
        .respond_with(ResponseTemplate::new(401))
        .mount(&server)
        .await;
    let config = |bucket: &str| value!({"url": (server.uri() + "/db/"), "bucket": bucket, "org": "o", "measurement": "m"});
    let items: Vec<Value> = (1..=8).map(|time| value!({"time": time, "v": 1})).collect();
    assert_eq!(write(config("a b"), &items).await.unwrap(), []);
    let requests = server.received_requests().await.unwrap();
    let stored =
        requests.iter().filter(|request| request.body.len() <= 60).flat_map(|request| request.body.clone());
    assert_eq!(stored.filter(|byte| *byte == b'\n').count(), 8);
    let refusal = write(config("closed"), &items).await.unwrap_err();
    assert!(refusal.code() == "influx.write" && refusal.retry() != Retry::Never, "{refusal}");
}

#[tokio::test]
async fn readings_are_told_apart_by_name_and_a_refused_request_fails_no_point() {
    for response in [
        ResponseTemplate::new(400).set_body_string(r#"{"message": "Please provide either orgID or org"}"#),
        ResponseTemplate::new(200).set_body_string("\n<html>Log in"),
    ] {
        let server = MockServer::start().await;
        Mock::given(path("/write")).respond_with(response).mount(&server).await;
        let config = value!({"url": (server.uri()), "database": "d", "measurement": "m"});
        let refusal = write(config, &[value!({"name": "volts", "value": 1.5, "time": 1})]).await.unwrap_err();
        assert_ne!(refusal.retry(), Retry::Never);
        assert_eq!(server.received_requests().await.unwrap()[0].body, b"m,name=volts value=1.5 1000000000\n");
    }
}

mod needs_influxdb {
    use std::process::Command;

    use kailash_test_support::{free_address, http_client, process::ChildProcess, wait::eventually};

    use super::*;

    #[tokio::test]
    async fn points_are_stored_as_written_and_a_conflicting_one_fails_alone() {
        let folder = tempfile::tempdir().unwrap();
        let address = free_address();
        let config = format!(
            "reporting-enabled = false\nbind-address = '{}'\n[http]\nbind-address = '{address}'\n[meta]\ndir = 'meta'\n\
             [data]\ndir = 'data'\nwal-dir = 'wal'\n[monitor]\nstore-enabled = false\n",
            free_address()
        );
        std::fs::write(folder.path().join("conf"), config).unwrap();
        let mut command = Command::new("influxd");
        let _server = ChildProcess::start(
            command.args(["-config", "conf"]).current_dir(&folder).env("INFLUXDB_REPORTING_DISABLED", "true"),
        );
        let query = async |text: &str| {
            let request = http_client::new()
                .post(format!("http://{address}/query"))
                .query(&[("db", "plant"), ("q", text)]);
            Value::from_json(&request.send().await.ok()?.text().await.ok()?).ok()
        };
        eventually("InfluxDB answers", async || query("show databases").await).await;
        let config = value!({"url": (format!("http://{address}")), "database": "plant", "measurement": "hall 1,a", "tags": ["t"], "integers": ["n"]});
        let point = |second: u64, v: Value| value!({"time": second, "t": "a=b, c\\d ü", "v": v, "n": (i64::MAX), "s": "x\n\"y\"\\"});
        let missing = write(config.clone(), &[point(1, value!(20))]).await.unwrap_err();
        assert!(
            missing.message().contains("database not found") && missing.retry() != Retry::Never,
            "{missing}"
        );
        query("create database plant").await;
        write(config.clone(), &[point(1, value!(20))]).await.unwrap();
        let batch = [point(1, value!(20)), point(2, value!("off")), point(3, value!(20.5))];
        assert_eq!(write(config, &batch).await.unwrap(), [batch[1].clone()]);
        let rows = query("select t, v, n, s from \"hall 1,a\"").await.unwrap();
        let row = |time: &str, v: Value| value!([time, "a=b, c\\d ü", v, (i64::MAX), "x\n\"y\"\\"]);
        let stored = kailash_core::Path::parse("results.0.series.0.values").resolve(&rows).unwrap();
        assert_eq!(
            stored,
            value!([(row("1970-01-01T00:00:01Z", value!(20))), (row("1970-01-01T00:00:03Z", value!(20.5)))])
        );
    }
}
