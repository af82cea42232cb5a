//! Rollouts to three hosts. The checks share one cluster, and each has its own names.

use reqwest::Method;
use serde_json::{Value as Json, json};

use super::{computing, has_emitted, reason, serving, ticking, ticking_durably};
use crate::testing::{TestServer, start_three};

#[tokio::test(flavor = "multi_thread")]
async fn rollouts_to_three_hosts_end_in_one_version() {
    let data = tempfile::tempdir().unwrap();
    let hosts = start_three(&data).await;
    let all_online = |fleet: &Json| {
        fleet["hosts"].as_array().into_iter().flatten().filter(|host| host["status"] == "online").count() == 3
    };
    for host in &hosts {
        host.poll("/fleet", all_online, async || {}).await;
    }
    tokio::join!(
        Box::pin(each_strategy_completes(&hosts)),
        Box::pin(failing_canary_is_taken_back(&hosts)),
        Box::pin(paused_rollout_resumes_and_is_undone(&hosts)),
        Box::pin(flow_is_reloaded_and_a_failing_one_taken_back(&hosts)),
        Box::pin(flow_keeps_its_state_until_it_is_removed(&hosts)),
        Box::pin(flow_name_is_either_placed_or_local(&hosts)),
        Box::pin(set_brings_its_schedule_and_its_placed_flow_and_takes_them_back(&hosts)),
        Box::pin(pipeline_is_translated_on_each_host(&hosts)),
    );
    Box::pin(slow_canary_is_taken_back(&hosts)).await;
    Box::pin(drained_host_hands_over_its_replica(&hosts)).await;
}

/// Returns the result of workflow `name` on each host.
async fn results(hosts: &[TestServer], name: &str) -> Json {
    let mut results = Vec::new();
    for host in hosts {
        results.push(host.execute(name).await["n"]["result"].clone());
    }
    results.into()
}

/// Rolls out version 1 of a workflow, which returns 1.
async fn start_with_one(host: &TestServer, target: &str) {
    host.start_rollout(target, "1", computing("1"), json!({})).await;
    host.expect_end(target, "completed", &[]).await;
}

fn canary(min_calls: u64, max_latency_ratio: f64) -> Json {
    let options = json!({
        "strategy": "canary", "observe_s": 0, "min_calls": min_calls, "max_latency_ratio": max_latency_ratio,
    });
    json!({ "options": options })
}

async fn each_strategy_completes(hosts: &[TestServer]) {
    for (index, strategy) in ["rolling", "blue_green", "canary"].into_iter().enumerate() {
        let host = &hosts[index];
        let version = index.to_string();
        let options = json!({"options": {"strategy": strategy, "observe_s": 0}});
        host.start_rollout("workflow/each", &version, computing(&version), options).await;
        let status = host.expect_end("workflow/each", "completed", &[]).await;
        assert_eq!(status["strategy"], strategy);
        assert_eq!(results(hosts, "each").await, json!([index, index, index]), "{strategy}");
    }
}

async fn failing_canary_is_taken_back(hosts: &[TestServer]) {
    start_with_one(&hosts[0], "workflow/failing").await;
    hosts[0].start_rollout("workflow/failing", "2", computing("1 // 0"), canary(3, 1e6)).await;
    let status = hosts[0].expect_end("workflow/failing", "rolled_back", hosts).await;
    assert!(reason(&status).contains("error rate"), "{status}");
    assert_eq!(results(hosts, "failing").await, json!([1, 1, 1]));
    let mut untouched = 0;
    for host in hosts {
        untouched +=
            usize::from(host.succeed(Method::GET, "/workflows/failing", &Json::Null).await["version"] == 1);
    }
    assert_eq!(untouched, 2, "only the canary has registered the bad version");
}

async fn slow_canary_is_taken_back(hosts: &[TestServer]) {
    start_with_one(&hosts[0], "workflow/slow").await;
    for _ in 0..20 {
        results(hosts, "slow").await;
    }
    let slow = json!({"format": "1.0", "nodes": {"n": {"type": "Delay", "config": {"seconds": 0.8}}}});
    hosts[0].start_rollout("workflow/slow", "2", slow, canary(1, 1.0)).await;
    let status = hosts[0].expect_end("workflow/slow", "rolled_back", hosts).await;
    assert!(reason(&status).contains("latency"), "{status}");
    assert_eq!(results(hosts, "slow").await, json!([1, 1, 1]));
}

async fn paused_rollout_resumes_and_is_undone(hosts: &[TestServer]) {
    let target = "workflow/steered";
    let path = "/rollouts/workflow/steered";
    start_with_one(&hosts[0], target).await;
    // Without a call, the canary waits.
    hosts[0].start_rollout(target, "2", computing("2"), canary(1, 1e6)).await;
    hosts[0].poll(path, |status| serving(status, "2").len() == 1, async || {}).await;
    assert_eq!(
        hosts[1].succeed(Method::POST, &format!("{path}/pause"), &Json::Null).await["state"],
        "paused"
    );
    let mut during = results(hosts, "steered").await.as_array().unwrap().clone();
    during.sort_by_key(Json::as_u64);
    assert_eq!(during, [1, 1, 2]);
    let has_call = |status: &Json| status["hosts"].as_array().unwrap().iter().all(|host| host["calls"] == 1);
    let status = hosts[1].poll(path, has_call, async || {}).await;
    assert_eq!((&status["state"], serving(&status, "2").len()), (&json!("paused"), 1), "{status}");

    hosts[2].succeed(Method::POST, &format!("{path}/resume"), &Json::Null).await;
    hosts[2].expect_end(target, "completed", &[]).await;
    assert_eq!(results(hosts, "steered").await, json!([2, 2, 2]));
    hosts[0].succeed(Method::POST, &format!("{path}/undo"), &Json::Null).await;
    hosts[0].expect_end(target, "rolled_back", &[]).await;
    assert_eq!(results(hosts, "steered").await, json!([1, 1, 1]));
}

async fn flow_is_reloaded_and_a_failing_one_taken_back(hosts: &[TestServer]) {
    let first = &hosts[0];
    first
        .start_rollout(
            "flow/ticks",
            "1",
            ticking("item.tick"),
            json!({"options": {"strategy": "blue_green"}}),
        )
        .await;
    first.expect_end("flow/ticks", "completed", &[]).await;
    first.start_rollout("flow/ticks", "2", ticking("item.tick + 1"), canary(5, 1e6)).await;
    first.expect_end("flow/ticks", "completed", &[]).await;
    first.start_rollout("flow/ticks", "3", ticking("item.tick // 0"), canary(5, 1e6)).await;
    let status = first.expect_end("flow/ticks", "rolled_back", &[]).await;
    assert!(reason(&status).contains("error rate"), "{status}");
    for host in hosts {
        let flow = host.succeed(Method::GET, "/flows/ticks", &Json::Null).await;
        assert_eq!(flow["status"], "running", "{flow}");
        assert!(flow["notes"].to_string().contains("reloaded as version 2"), "{flow}");
        let workflow = host
            .succeed(Method::GET, &format!("/workflows/ticks?version={}", flow["version"]), &Json::Null)
            .await;
        assert!(workflow["document"].to_string().contains("item.tick + 1"), "{workflow}");
    }
    first.succeed(Method::DELETE, "/rollouts/flow/ticks", &Json::Null).await;
    for host in hosts {
        host.poll("/flows/ticks", |flow| flow["code"] == "flow.unknown", async || {}).await;
    }
}

async fn flow_keeps_its_state_until_it_is_removed(hosts: &[TestServer]) {
    let path = "/flows/kept";
    for (index, left) in [(0, None), (1, Some(0)), (2, Some(1)), (0, Some(2))] {
        let options = json!({"observe_s": 0, "max_latency_ratio": 1e6});
        let rest = json!({"selector": {"hosts": [format!("edge-{}", index + 1)]}, "options": options});
        hosts[0].start_rollout("flow/kept", "1", ticking_durably("item"), rest).await;
        hosts[0].expect_end("flow/kept", "completed", &[]).await;
        hosts[index].poll(path, |flow| flow["status"] == "running" && has_emitted(flow), async || {}).await;
        if let Some(left) = left.map(|left: usize| &hosts[left]) {
            left.poll(path, |flow| flow["status"] == "stopped", async || {}).await;
        }
    }
    hosts[1].succeed(Method::DELETE, path, &Json::Null).await;
    assert_eq!(hosts[2].succeed(Method::GET, path, &Json::Null).await["status"], "stopped");
    hosts[0].succeed(Method::DELETE, "/rollouts/flow/kept", &Json::Null).await;
    for host in hosts {
        host.poll("/workflows/kept", |body| body["code"] == "workflow.unknown", async || {}).await;
        assert_eq!(host.send(Method::GET, path, &Json::Null).await.1["code"], "flow.unknown");
    }
}

async fn flow_name_is_either_placed_or_local(hosts: &[TestServer]) {
    let deploy = async |host: &TestServer, request: Json| {
        host.send(Method::PUT, "/workflows/twice", &ticking("item")).await;
        host.send(Method::PUT, "/flows/twice", &request).await.1
    };
    deploy(&hosts[1], json!({})).await;
    assert_eq!(deploy(&hosts[0], json!({"place": {}})).await["code"], "flow.placed");
    hosts[1].succeed(Method::DELETE, "/flows/twice", &Json::Null).await;
}

async fn set_brings_its_schedule_and_its_placed_flow_and_takes_them_back(hosts: &[TestServer]) {
    let apply = async |number: u32, prune: bool| {
        let mut belt = ticking_durably(&number.to_string());
        belt["format"] = "1.1".into();
        belt["place"] = json!({ "*": {} });
        let mut request = json!({
            "documents": { "member": computing(&number.to_string()) },
            "schedules": { "yearly": { "workflow": "member", "cron": format!("0 0 {number} 1 *") } },
            "prune": prune,
        });
        if !prune {
            request["documents"]["belt"] = belt;
        }
        hosts[1].succeed(Method::POST, "/sets/site/apply", &request).await;
        hosts[2].expect_end("set/site", "completed", &[]).await;
    };
    let assert_serves = async |number: u32| {
        assert_eq!(results(hosts, "member").await, json!([number, number, number]));
        assert_eq!(
            hosts[0].succeed(Method::GET, "/schedules/yearly", &Json::Null).await["cron"],
            format!("0 0 {number} 1 *")
        );
        let layout = hosts[2].succeed(Method::GET, "/flows/belt/layout", &Json::Null).await;
        let node = layout["nodes"].as_array().unwrap().iter().find(|node| node["id"] == "n").unwrap();
        assert_eq!(node["settings"]["expression"], number.to_string());
    };
    apply(1, false).await;
    assert_eq!(hosts[0].poll("/flows/belt", has_emitted, async || {}).await["placed"], true);
    apply(2, false).await;
    assert_serves(2).await;
    hosts[0].succeed(Method::POST, "/rollouts/set/site/undo", &Json::Null).await;
    hosts[0].expect_end("set/site", "rolled_back", &[]).await;
    assert_serves(1).await;
    apply(3, true).await;
    assert_eq!(hosts[2].send(Method::GET, "/flows/belt", &Json::Null).await.1["code"], "flow.unknown");
}

async fn pipeline_is_translated_on_each_host(hosts: &[TestServer]) {
    let stage =
        json!({"id": "set", "component_type": "variable_set", "config": {"name": "x", "value": "hello"}});
    hosts[1]
        .start_rollout("pipeline/greet", "1", json!({"name": "greet", "stages": [stage]}), json!({}))
        .await;
    hosts[1].expect_end("pipeline/greet", "completed", &[]).await;
    for host in hosts {
        assert_eq!(host.execute("greet").await["output"]["value"], "hello");
    }
}

async fn drained_host_hands_over_its_replica(hosts: &[TestServer]) {
    let first = &hosts[0];
    let path = "/rollouts/workflow/pair";
    first.start_rollout("workflow/pair", "1", computing("1"), json!({"selector": {"replicas": 2}})).await;
    first.expect_end("workflow/pair", "completed", &[]).await;
    let before = results(hosts, "pair").await;
    assert_eq!(before.as_array().unwrap().iter().filter(|result| **result == 1).count(), 2, "{before}");
    let index = before.as_array().unwrap().iter().position(|result| *result == 1).unwrap();
    let drained = format!("edge-{}", index + 1);
    let is_draining = async || {
        let fleet = first.succeed(Method::GET, "/fleet", &Json::Null).await;
        fleet["hosts"]
            .as_array()
            .unwrap()
            .iter()
            .any(|host| host["id"] == drained && host["is_draining"] == true)
    };

    first.succeed(Method::PUT, &format!("/fleet/{drained}/drain"), &Json::Null).await;
    assert!(is_draining().await);
    hosts[index].poll("/workflows/pair", |body| body["code"] == "workflow.unknown", async || {}).await;
    let mut expected = json!([1, 1, 1]);
    expected[index] = Json::Null;
    assert_eq!(results(hosts, "pair").await, expected, "the successor served before the host gave up");

    first.succeed(Method::DELETE, &format!("/fleet/{drained}/drain"), &Json::Null).await;
    assert!(!is_draining().await);
    let status = first.poll(path, |status| serving(status, "1").len() == 2, async || {}).await;
    assert!(!serving(&status, "1").contains(&drained.as_str()), "nothing moves back: {status}");
}
