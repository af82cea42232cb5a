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
use crate::http::tests::mock_server::start_mock;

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

/// Writes three points to a server that answers each request with the second of them with `status` and `reason`.
async fn write_with_refusal(status: u16, reason: &'static str) -> kailash_core::Result<Vec<Value>> {
    let server = start_mock(move |request: &Request| {
        if !String::from_utf8_lossy(&request.body).contains("odd") {
            return ResponseTemplate::new(204);
        }
        ResponseTemplate::new(status).set_body_json(serde_json::json!({"message": reason}))
    })
    .await;

    let items = ["first", "odd", "last"].map(|name| value!({"name": name, "value": 1, "time": 1}));
    write(value!({"url": (server.uri()), "bucket": "b", "measurement": "m"}), &items).await
}

#[tokio::test]
async fn refused_point_fails_alone_whatever_the_status() {
    for (status, reason) in [
        (400, "line 1: the time is outside of the retention period"),
        (403, "the data is outside of the retention period"),
        (500, "partial write: points beyond retention policy dropped=1"),
        (400, "a reason of a later release"),
        (422, "field type conflict: input field \"errno\" is type float dropped=1"),
        (400, "unable to parse 'm note=\"out of memory': unbalanced quotes"),
    ] {
        let failed = write_with_refusal(status, reason).await.unwrap();
        assert_eq!(failed, [value!({"name": "odd", "value": 1, "time": 1})], "{reason}");
    }
}

#[tokio::test]
async fn fault_of_the_server_fails_no_point() {
    for (status, reason) in [
        (500, "failed to parse line protocol: write error, errno: 28"),
        (400, "failed to parse line protocol: No space left on device"),
        (500, "partial write"),
        (500, "conflict with a running compaction"),
        (422, "Adding a new database would exceed limit of 5 databases"),
        (402, "the plan has ended"),
        (405, "method not allowed"),
        (503, "starting"),
    ] {
        let error = write_with_refusal(status, reason).await.unwrap_err();
        assert_ne!(error.retry(), Retry::Never, "{reason}");
    }
}

#[tokio::test]
async fn token_is_sent_under_the_scheme_that_the_server_takes() {
    let token = tempfile::NamedTempFile::new().unwrap();
    let auth = value!({"bearer": (format!("file:{}", token.path().display()))});
    let config =
        |url: String| value!({"url": url, "bucket": "b", "measurement": "m", "auth": (auth.clone())});
    let points = [value!({"time": 1, "v": 1})];

    let unused = format!("http://{}", kailash_test_support::free_address());
    let empty = write(config(unused), &points).await.unwrap_err();
    assert_eq!(empty.code(), "http.secret");
    assert_ne!(empty.retry(), Retry::Never);

    std::fs::write(&token, "t0ken-4711").unwrap();
    for (header, requests) in [("Bearer t0ken-4711", 2), ("Token t0ken-4711", 3)] {
        let server = start_mock(move |request: &Request| {
            ResponseTemplate::new(if request.headers["authorization"] == header { 204 } else { 401 })
        })
        .await;
        let node = NodeTest::new::<InfluxDbWriter>(config(server.uri()), &Services::default()).unwrap();

        for _ in 0..2 {
            node.run(value!({"data": (points.to_vec())})).await.unwrap();
        }

        assert_eq!(server.received_requests().await.unwrap().len(), requests, "{header}");
    }
}

mod needs_influxdb {
    use std::process::Command;

    use kailash_test_support::{free_address, http_client, process::ChildProcess, wait::eventually};

    use super::*;

    #[tokio::test]
    async fn points_of_all_types_are_stored_as_written_and_a_conflicting_one_fails_alone() {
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

        let config = value!({"url": (format!("http://{address}")), "database": "plant", "measurement_field": "machine", "time": "at"});
        let reading = |at: i64, value: Value| value!({"machine": "oven 1", "name": "n", "value": value, "at": (10_i64.pow(18) + at), "time": "early"});
        let readings = [reading(1, value!(true)), reading(2, value!(230.5)), reading(3, value!("idle"))];
        assert_eq!(write(config, &readings).await.unwrap(), []);

        let rows = query("select value, value_bool, value_text, item_time from \"oven 1\"").await.unwrap();
        let stored = kailash_core::Path::parse("results.0.series.0.values").resolve(&rows).unwrap();
        let expected = value!([
            ["2001-09-09T01:46:40.000000001Z", null, true, null, "early"],
            ["2001-09-09T01:46:40.000000002Z", 230.5, null, null, "early"],
            ["2001-09-09T01:46:40.000000003Z", null, null, "idle", "early"],
        ]);
        assert_eq!(stored, expected);
    }
}
