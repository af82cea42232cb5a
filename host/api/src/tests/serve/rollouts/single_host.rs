//! Rollouts on a host without a cluster: what they own, what they return to, and who may see them.

use kailash_host_base::keys::Restrictions;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use super::{computing, has_emitted, reason, ticking, ticking_durably};
use crate::testing::{TestServer, read_response};

fn code((status, body): &(StatusCode, Json)) -> (u16, &str) {
    (status.as_u16(), body["code"].as_str().unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn first_rollout_owns_its_name_across_a_restart_and_returns_to_the_hosts_document() {
    let folder = tempfile::tempdir().unwrap();
    let mut own = computing("1");
    own["name"] = "price".into();
    std::fs::write(folder.path().join("price.json"), own.to_string()).unwrap();
    let setting = format!("workflows.folder={}", folder.path().display());
    let server = TestServer::with(&[&setting]).await;
    server.start_rollout("workflow/price", "2", computing("2"), json!({})).await;
    server.expect_end("workflow/price", "completed", &[]).await;
    let copy = server.succeed(Method::GET, "/workflows/price", &Json::Null).await["document"].clone();

    let server = server.restarted(&[&setting]).await;
    assert_eq!(server.execute("price").await["n"]["result"], 2);
    let as_flow = json!({"kind": "flow", "name": "price", "document": ticking("1")});
    for (method, path, body) in [
        (Method::PUT, "/workflows/price", computing("3")),
        (Method::DELETE, "/workflows/price", Json::Null),
        (Method::PUT, "/flows/price", json!({})),
        (Method::POST, "/rollouts", as_flow),
    ] {
        assert_eq!(code(&server.send(method, path, &body).await), (409, "workflow.rolled_out"), "{path}");
    }

    server.succeed(Method::DELETE, "/rollouts/workflow/price", &Json::Null).await;
    server.poll("/workflows/price", |workflow| workflow["version"] == 1, async || {}).await;
    assert_eq!(server.execute("price").await["n"]["result"], 1);
    // A copy of a rollout's document is an ordinary version.
    assert_eq!(server.send(Method::PUT, "/workflows/price", &copy).await.0, StatusCode::CREATED);
    server.succeed(Method::DELETE, "/workflows/price", &Json::Null).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_in_flight_keeps_its_version_and_does_not_count_for_the_next() {
    let server = TestServer::new().await;
    let run = server.start_run("hold").await;
    server.probe.wait_for_held(1).await;
    server.start_rollout("workflow/hold", "2", computing("2"), json!({})).await;
    server.expect_end("workflow/hold", "completed", &[]).await;
    server.probe.release(1);
    assert_eq!(server.wait_for_status(&run, "completed").await["outputs"]["hold"]["out"], 1);
    assert_eq!(server.execute("hold").await["n"]["result"], 2);
    let has_calls = |status: &Json| status["hosts"][0]["calls"] != 0;
    assert_eq!(server.poll("/rollouts/workflow/hold", has_calls, async || {}).await["hosts"][0]["calls"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_first_rollout_of_a_flow_restores_the_hosts_deployment() {
    let server = TestServer::new().await;
    server.send(Method::PUT, "/workflows/ticks", &ticking("item.tick // divisor")).await;
    let (status, flow) =
        server.send(Method::PUT, "/flows/ticks", &json!({"parameters": {"n": {"divisor": 1}}})).await;
    assert_eq!(status, StatusCode::OK, "{flow}");

    // A workflow without a source is valid, and only a host that stages it finds that it cannot run as a flow.
    server.start_rollout("flow/ticks", "unfit", computing("1"), json!({})).await;
    let status = server.expect_end("flow/ticks", "rolled_back", &[]).await;
    assert!(reason(&status).contains("source"), "{status}");

    let rest = json!({"parameters": {"n": {"divisor": 0}}, "options": {"min_calls": 5}});
    server.start_rollout("flow/ticks", "zero", ticking("item.tick // divisor"), rest).await;
    let status = server.expect_end("flow/ticks", "rolled_back", &[]).await;
    assert!(reason(&status).contains("error rate"), "{status}");
    let emitted = |flow: &Json| {
        flow["nodes"].as_array().unwrap().iter().find(|node| node["node"] == "n").unwrap()["given"].as_u64()
    };
    let restored = server.succeed(Method::GET, "/flows/ticks", &Json::Null).await;
    assert_eq!((&restored["status"], &restored["version"]), (&json!("running"), &json!(1)), "{restored}");
    server.poll("/flows/ticks", |flow| emitted(flow) > emitted(&restored), async || {}).await;
    server.succeed(Method::DELETE, "/flows/ticks", &Json::Null).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_request_starts_no_rollout() {
    let server = TestServer::new().await;
    let unknown_type = json!({"nodes": {"n": {"type": "NoSuchType"}}});
    for (field, value, expected) in [
        ("kind", json!("function"), "rollout.request"),
        ("kind", json!("pipeline"), "workflow.invalid"),
        ("name", json!("../up"), "workflow.name"),
        ("document", unknown_type, "workflow.invalid"),
        ("document", json!({"name": "other", "nodes": computing("1")["nodes"]}), "workflow.invalid"),
        ("parameters", json!({"x": 1}), "rollout.request"),
        ("options", json!({"canary_percent": 0}), "rollout.options"),
        ("selector", json!({"host": "a"}), "http.json"),
    ] {
        let mut request = json!({"kind": "workflow", "name": "price", "document": computing("1")});
        request[field] = value;
        assert_eq!(code(&server.post("/rollouts", &request).await), (422, expected), "{request}");
    }
    assert_eq!(server.get("/rollouts").await.1["rollouts"], json!([]));
    assert_eq!(server.get("/rollouts/workflow/price").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_see_only_their_rollouts_and_no_document() {
    let server = TestServer::new().await;
    for target in ["workflow/listed", "workflow/other"] {
        server.start_rollout(target, "1", computing("'hunter2'"), json!({})).await;
        assert!(!server.expect_end(target, "completed", &[]).await.to_string().contains("hunter2"));
    }
    let mut restrictions = Restrictions::default();
    restrictions.workflows = Some(["listed".into()].into());
    let key =
        server.host.keys.add_restricted("reader", "read,execute".parse().unwrap(), restrictions).unwrap().1;
    let send = async |method: Method, path: &str| {
        read_response(server.request(method, path).bearer_auth(&key).json(&json!({})).send().await.unwrap())
            .await
    };
    let listing = send(Method::GET, "/rollouts").await.1;
    assert_eq!(listing["rollouts"].as_array().unwrap().len(), 1, "{listing}");
    assert_eq!(listing["rollouts"][0]["name"], "listed");
    assert!(!listing.to_string().contains("hunter2"));
    for path in ["/rollouts/workflow/other", "/rollouts/function/listed", "/fleet"] {
        assert_eq!(code(&send(Method::GET, path).await), (403, "key.workflow"), "{path}");
    }
    for (method, path) in [
        (Method::POST, "/rollouts"),
        (Method::POST, "/rollouts/workflow/listed/undo"),
        (Method::DELETE, "/rollouts/workflow/listed"),
        (Method::PUT, "/fleet/any/drain"),
        (Method::POST, "/fleet/rebalance"),
    ] {
        assert_eq!(code(&send(method, path).await), (403, "key.scope"), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_host_keeps_its_rollouts_under_another_id() {
    let server = TestServer::new().await;
    server.start_rollout("workflow/price", "2", computing("2"), json!({})).await;
    server.expect_end("workflow/price", "completed", &[]).await;

    let server = server.restarted(&["identity.id=renamed"]).await;
    let is_ready = |host: &Json| host["id"] == "renamed" && host["ready"] == true;
    let is_served = |status: &Json| status["hosts"].as_array().unwrap().iter().any(is_ready);
    server.poll("/rollouts/workflow/price", is_served, async || {}).await;
    assert_eq!(server.execute("price").await["n"]["result"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn version_whose_runs_do_not_end_is_taken_back() {
    let server = TestServer::new().await;
    let hanging = server.succeed(Method::GET, "/workflows/hold", &Json::Null).await["document"].clone();
    server.start_rollout("workflow/hold", "quick", computing("1"), json!({})).await;
    server.expect_end("workflow/hold", "completed", &[]).await;
    for _ in 0..20 {
        server.execute("hold").await;
    }

    let path = "/rollouts/workflow/hold";
    server.start_rollout("workflow/hold", "hanging", hanging, json!({"options": {"deadline_s": 10}})).await;
    server.poll(path, |status| status["hosts"][0]["serving"] == "hanging", async || {}).await;
    server.start_run("hold").await;
    server.poll(path, |status| status["hosts"][0]["running"] == 1, async || {}).await;
    let status = server.expect_end("workflow/hold", "rolled_back", &[]).await;
    assert!(reason(&status).contains("1 of 1 calls have not ended"), "{status}");
    assert_eq!(server.execute("hold").await["n"]["result"], 1);
    server.probe.release(1);
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_that_delays_its_items_is_taken_back() {
    let server = TestServer::new().await;
    let delaying = |seconds: f64| {
        let mut flow = ticking("item");
        flow["nodes"]["delay"] = json!({"type": "Delay", "config": {"seconds": seconds}});
        let link = |from: &str, to: &str| json!({"from": from, "to": to, "stream": "balanced"});
        flow["connections"] = json!([link("tick.ticks", "delay.data"), link("delay.data", "n.item")]);
        flow
    };
    let path = "/rollouts/flow/ticks";
    server.start_rollout("flow/ticks", "quick", delaying(0.0), json!({})).await;
    server.expect_end("flow/ticks", "completed", &[]).await;
    server.poll(path, |status| status["hosts"][0]["calls"].as_u64() >= Some(100), async || {}).await;

    // The source emits enough items for a verdict long before the first one has passed the delay.
    server.start_rollout("flow/ticks", "slow", delaying(3.0), json!({})).await;
    let status = server.expect_end("flow/ticks", "rolled_back", &[]).await;
    assert!(reason(&status).contains("p95 latency"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unproven_version_is_taken_back_for_errors_but_not_for_rejected_inputs() {
    let server = TestServer::new().await;
    let path = "/rollouts/workflow/price";
    let rejecting = json!({"format": "1.0", "nodes": {"n": {"type": "Reject", "config": {"when": "true", "message": "no"}}}});
    server.start_rollout("workflow/price", "1", rejecting, json!({})).await;
    server.expect_end("workflow/price", "completed", &[]).await;
    assert_eq!(server.execute("price").await["code"], "input.rejected");
    assert_eq!(server.succeed(Method::GET, path, &Json::Null).await["hosts"][0]["calls"], 0);

    server.start_rollout("workflow/price", "2", computing("1 // 0"), json!({})).await;
    assert_eq!(server.expect_end("workflow/price", "completed", &[]).await["unproven"], true);
    server
        .poll(path, |status| status["state"] == "rolled_back", async || drop(server.execute("price").await))
        .await;

    // The host's own document is a version to return to, although it has had no calls.
    server.send(Method::PUT, "/workflows/own", &computing("1")).await;
    server.start_rollout("workflow/own", "2", computing("1 // 0"), json!({})).await;
    server.expect_end("workflow/own", "completed", &[]).await;
    let call = async || drop(server.execute("own").await);
    server.poll("/rollouts/workflow/own", |status| status["state"] == "rolled_back", call).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_that_is_taken_back_loses_no_item_of_a_durable_link() {
    let server = TestServer::new().await;
    // The node `check` fails on every item after a gap.
    let checking = |expression: &str| {
        let mut flow = ticking(expression);
        flow["nodes"]["count"] = json!({"type": "Counter"});
        flow["nodes"]["check"] =
            computing("1 // (1 if item.tick == item['count'] else 0)")["nodes"]["n"].take();
        let links = [("tick.ticks", "n.item"), ("n.result", "count.data"), ("count.counts", "check.item")];
        flow["connections"] =
            json!(links.map(|(from, to)| json!({"from": from, "to": to, "stream": "durable"})));
        flow
    };
    server.start_rollout("flow/ticks", "1", checking("item"), json!({})).await;
    server.expect_end("flow/ticks", "completed", &[]).await;
    server.start_rollout("flow/ticks", "2", checking("item.tick // 0"), json!({})).await;
    let status =
        server.poll("/rollouts/flow/ticks", |status| status["state"] == "rolled_back", async || {}).await;
    assert!(reason(&status).contains("stays in its durable link"), "{status}");
    let has_checked = |node: &Json| node["node"] == "check" && node["given"].as_u64() > Some(20);
    server
        .poll("/flows/ticks", |flow| flow["nodes"].as_array().unwrap().iter().any(has_checked), async || {})
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_that_has_added_its_first_durable_links_returns_without_a_dead_letter() {
    let server = TestServer::new().await;
    server.start_rollout("flow/ticks", "1", ticking("item"), json!({})).await;
    server.expect_end("flow/ticks", "completed", &[]).await;
    server
        .start_rollout(
            "flow/ticks",
            "2",
            ticking_durably("item.tick // 0"),
            json!({"options": {"observe_s": 60}}),
        )
        .await;

    let status = server.expect_end("flow/ticks", "rolled_back", &[]).await;

    assert_eq!(status["hosts"][0]["serving"], "1");
    let flow = server.poll("/flows/ticks", has_emitted, async || {}).await;
    assert_eq!(flow["dead_letters"], 0, "{flow}");
}

#[tokio::test(flavor = "multi_thread")]
async fn edited_workflow_file_is_a_new_version() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("inner.json");
    let config = json!({"workflow_file": file, "output_mapping": {"answer": "n.result"}});
    let document = json!({"format": "1.0", "nodes": {"inner": {"type": "Workflow", "config": config}}});
    let request = json!({"kind": "workflow", "name": "price", "document": document});
    let server = TestServer::new().await;

    for answer in [1, 2] {
        std::fs::write(&file, computing(&answer.to_string()).to_string()).unwrap();
        server.succeed(Method::POST, "/rollouts", &request).await;
        server.expect_end("workflow/price", "completed", &[]).await;

        assert_eq!(server.execute("price").await["inner"]["answer"], answer);
    }
}
