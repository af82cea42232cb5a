//! Functions in Python, which every build has. They also cover what does not depend on the language.

use futures_util::future::select_all;
use kailash_core::{artifact::ArtifactHash, value};
use kailash_host_base::keys::Restrictions;
use kailash_host_fleet::functions::{FunctionDeployment, FunctionLanguage};
use kailash_test_support::{free_address, wait::Wait};
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::testing::{
    TestServer,
    functions::{deploy, invoke, send, start_rollout, wait_for},
    inputs, listen, read_response, start_host,
};

const CONVERT: &str = "def handler(celsius):\n    return celsius * 9 / 5 + 32\n";

const PROBE: &str = r#"
import os
def handler(action):
    while action == "loop":
        pass
    if action == "allocate":
        return len(bytearray(200 << 20))
    if action == "flood":
        return "x" * 5000
    print("hello \x1b[2J")
    return dict(os.environ)
"#;

fn python(spec: &Json) -> Json {
    json!({ "language": "python", "spec": spec })
}

#[tokio::test(flavor = "multi_thread")]
async fn handler_with_one_parameter_gets_an_object_whose_keys_do_not_fit() {
    let data = tempfile::tempdir().unwrap();
    let host = TestServer::member(&data, "one", &[]).await;
    deploy(&host, "sensor", "def handler(data):\n    return [data]\n", python(&json!({}))).await;
    assert_eq!(invoke(&host, "sensor", json!({"temp": 25})).await["output"], json!([{"temp": 25}]));
    assert_eq!(invoke(&host, "sensor", json!({"data": 25})).await["output"], json!([25]));
}

#[tokio::test(flavor = "multi_thread")]
async fn entry_names_the_handler_and_its_imports_do_not_count_against_the_timeout() {
    let data = tempfile::tempdir().unwrap();
    let host = TestServer::member(&data, "one", &[]).await;
    let slow_import =
        "import time\ntime.sleep(1.2)\ndef process_sensor(seconds):\n    time.sleep(seconds)\n    return 7\n";
    let spec = json!({"entry": "process_sensor", "timeout_seconds": 1});
    assert_eq!(deploy(&host, "sensor", slow_import, python(&spec)).await["state"], "completed");

    assert_eq!(invoke(&host, "sensor", json!([0])).await["output"], 7);
    assert_eq!(invoke(&host, "sensor", json!([60])).await["code"], "function.timeout");

    let unnamed = deploy(&host, "unnamed", "def process_sensor(): pass\n", python(&json!({}))).await;
    assert!(unnamed.to_string().contains("name one with `--entry`: process_sensor"), "{unnamed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn python_function_has_its_limits_and_environment_also_after_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let host = TestServer::member(&data, "one", &[]).await;
    let environment = json!({ "TOKEN": "hunter2" });
    let spec =
        json!({ "memory_mb": 16, "timeout_seconds": 3, "max_output_kb": 1, "environment": environment });
    assert_eq!(deploy(&host, "probe", PROBE, python(&spec)).await["state"], "completed");

    for (action, code) in [("loop", "timeout"), ("allocate", "memory_limit"), ("flood", "output_limit")] {
        assert_eq!(invoke(&host, "probe", json!([action])).await["code"], format!("function.{code}"));
    }
    assert_eq!(invoke(&host, "probe", json!({ "action": "read" })).await["output"], environment);
    let logs = send(&host, Method::GET, "/functions/probe/logs", Json::Null).await.1;
    assert_eq!(logs["lines"][3]["text"], "hello ?[2J", "{logs}");
    for path in ["/functions", "/functions/probe", "/rollouts", "/rollouts/function/probe", "/cluster/map"] {
        let body = send(&host, Method::GET, path, Json::Null).await.1.to_string();
        assert!(!body.contains("hunter2"), "{path}: {body}");
    }
    let metrics = host.request(Method::GET, "/metrics").send().await.unwrap().text().await.unwrap();
    for (metric, count) in [("calls_total", 4), ("errors_total", 3), ("duration_seconds_count", 1)] {
        assert!(
            metrics.contains(&format!("kailash_function_{metric}{{function=\"probe\"}} {count}\n")),
            "{metrics}"
        );
    }
    let artifact = format!("/artifacts/{}", ArtifactHash::of(PROBE.as_bytes()));
    assert_eq!(send(&host, Method::DELETE, &artifact, Json::Null).await.1["code"], "artifact.in_use");

    host.stop_host().await;
    let host = TestServer::member(&data, "one", &[]).await;
    let first = invoke(&host, "probe", json!(["read"])).await;
    assert_eq!(first["output"], environment);
    let listed = send(&host, Method::GET, "/functions/probe", Json::Null).await.1;
    let startup_ms = first["duration_ms"].as_f64().unwrap() - listed["avg_latency_ms"].as_f64().unwrap();
    assert!(startup_ms > 1.0, "the latency includes the start of the process: {listed}");
    let (status, run) =
        send(&host, Method::POST, "/functions/probe/invoke?mode=async", json!(["read"])).await;
    assert_eq!(status, 202, "{run}");
    let path = format!("/runs/{}", run["run_id"].as_str().unwrap());
    assert_eq!(
        wait_for(&host, &path, |run| run["ended"].is_string()).await["outputs"]["output"],
        environment
    );
    assert_eq!(send(&host, Method::DELETE, "/functions/probe", Json::Null).await.0, 204);
    assert_eq!(send(&host, Method::DELETE, &artifact, Json::Null).await.0, 204);
    host.stop_host().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_is_refused_if_it_is_invalid_or_the_policy_forbids_it() {
    let data = tempfile::tempdir().unwrap();
    let host = TestServer::member(&data, "one", &["nodes.types=[\"Function\"]".to_owned()]).await;
    for (name, deployment, code) in [
        ("f", python(&json!({ "memory_mb": 0 })), "function.invalid"),
        ("a%20b", python(&json!({})), "function.invalid"),
        ("f", python(&json!({ "environment": { "PIN": 987_654 } })), "http.json"),
        #[cfg(not(feature = "wasm"))]
        ("f", json!({ "language": "wasm" }), "function.not_built"),
    ] {
        let problem = start_rollout(&host, name, CONVERT, deployment).await.1;
        assert!(problem["code"] == code && !problem.to_string().contains("987654"), "{problem}");
    }
    let absent = json!({ "language": "python", "hash": ArtifactHash::of(b"absent") });
    assert_eq!(send(&host, Method::PUT, "/functions/f", absent).await.1["code"], "artifact.missing");
    for (spec, cause) in [(json!({}), "PythonCode"), (json!({ "memory_mb": 2048 }), "1024 MiB")] {
        let rollout = deploy(&host, "f", CONVERT, python(&spec)).await;
        assert!(rollout["state"] == "rolled_back" && rollout.to_string().contains(cause), "{rollout}");
    }
    assert_eq!(invoke(&host, "f", json!([25])).await["code"], "function.not_found");
    host.stop_host().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dispatched_call_returns_its_result_or_its_error() {
    let data = tempfile::tempdir().unwrap();
    let folder = format!("host.data={}", data.path().display());
    let host = start_host(&[folder]).await.unwrap();
    let hash = host.artifacts.store().unwrap().put(CONVERT.as_bytes()).unwrap().hash;
    let functions = &host.functions;
    functions.deploy("convert", FunctionDeployment::new(hash, FunctionLanguage::Python)).await.unwrap();

    let good = functions.dispatch("convert", value!([25])).await.unwrap();
    let bad = functions.dispatch("convert", value!([])).await.unwrap();
    assert_eq!(functions.retrieve_result(good).await.unwrap(), value!(77.0));
    let error = functions.retrieve_result(bad).await.unwrap_err();
    assert_eq!(error.code(), "function.failed");
    assert!(error.message().contains("TypeError: handler() missing"), "it names no line: {error}");
    assert_eq!(functions.dispatch("other", value!([])).await.unwrap_err().code(), "function.not_found");
    host.shutdown().await;
    host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_adopts_the_functions_and_schedules_of_a_joining_host_once() {
    let data = tempfile::tempdir().unwrap();
    let address = free_address();
    let founder = TestServer::member(&data, "founder", &[listen(&address)]).await;
    wait_for(&founder, "/fleet", |fleet| fleet["hosts"][0]["status"] == "online").await;
    let single = TestServer::member(&data, "single", &["identity.id=former".to_owned()]).await;
    for (host, name, version) in [(&founder, "both", "1"), (&single, "both", "2"), (&single, "own", "3")] {
        let deployment = json!({ "language": "python", "version": version });
        assert_eq!(deploy(host, name, CONVERT, deployment).await["state"], "completed");
    }
    let schedule = json!({ "function": "own", "input": [25], "cron": "0 0 1 1 *" });
    assert_eq!(send(&single, Method::PUT, "/schedules/yearly", schedule).await.0, 201);
    single.stop_host().await;

    let joining = [listen(&free_address()), format!("cluster.join=[\"{address}\"]")];
    let joined = TestServer::member(&data, "single", &joining).await;
    for (name, version) in [("both", "1"), ("own", "3")] {
        let serves = |host: &&Json| host["serving"] == version;
        let is_on_both =
            |rollout: &Json| rollout["hosts"].as_array().into_iter().flatten().filter(serves).count() == 2;
        wait_for(&joined, &format!("/rollouts/function/{name}"), is_on_both).await;
        let call = invoke(&joined, name, json!([25])).await;
        assert!(call["version"] == version && call["host"] == "single", "{call}");
    }

    wait_for(&founder, "/schedules/yearly", |schedule| schedule["function"] == "own").await;

    assert_eq!(send(&founder, Method::DELETE, "/functions/own", Json::Null).await.0, 204);
    joined.stop_host().await;
    let joined = TestServer::member(&data, "single", &joining).await;
    // A removal succeeds only with a current view, which comes after the adoption.
    let mut removed = 503;
    while removed >= 500 {
        removed = send(&joined, Method::DELETE, "/functions/own", Json::Null).await.0;
    }
    assert_eq!(removed, 404, "a restart does not bring a removed function back");
    joined.stop_host().await;
    founder.stop_host().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn synchronous_calls_and_runs_share_the_limit_of_a_key() {
    let server = TestServer::new().await;
    let hash = server.host.artifacts.store().unwrap().put(PROBE.as_bytes()).unwrap().hash;
    let deployment = FunctionDeployment::new(hash, FunctionLanguage::Python);
    server.host.functions.deploy("probe", deployment).await.unwrap();
    let has_ended =
        async || server.host.rollouts.status("function", "probe").await.unwrap().state.has_ended();
    Wait::new("the rollout ends").until(has_ended).await;
    let mut restrictions = Restrictions::default();
    restrictions.max_runs = 1.try_into().ok();
    let key =
        server.host.keys.add_restricted("one", "read,execute".parse().unwrap(), restrictions).unwrap().1;
    let post = |path: &str, body: Json| {
        let request = server.request(Method::POST, path).bearer_auth(&key).json(&body);
        Box::pin(async move { read_response(request.send().await.unwrap()).await.1 })
    };
    let call = |action: &str| post("/functions/probe/invoke", json!([action]));

    let (refused, _, running) = select_all([call("loop"), call("loop")]).await;
    assert_eq!(refused["code"], "key.runs", "{refused}");
    assert_eq!(post("/workflows/count/execute", inputs(1)).await["code"], "key.runs");
    // The call ends with its connection.
    drop(running);
    Wait::new("the call ends").until(async || call("read").await["code"] != "key.runs").await;
    assert_eq!(post("/workflows/wait/execute", json!({})).await["status"], "suspended");
    assert_eq!(call("read").await["code"], "key.runs");
}
