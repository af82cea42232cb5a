//! Rollouts of workflows, flows and pipelines through the HTTP API.

mod cluster;
mod single_host;

use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::TestServer;

impl TestServer {
    /// Starts a rollout. `rest` has further fields of the request.
    async fn start_rollout(&self, target: &str, version: &str, document: Json, mut rest: Json) {
        let (kind, name) = target.split_once('/').unwrap();
        (rest["kind"], rest["name"], rest["version"]) = (kind.into(), name.into(), version.into());
        rest["document"] = document;
        let (status, body) = self.send(Method::POST, "/rollouts", &rest).await;
        assert_eq!((status, &body["version"]), (StatusCode::ACCEPTED, &json!(version)), "{body}");
    }

    /// Runs a workflow, and returns its outputs or else its problem.
    async fn execute(&self, name: &str) -> Json {
        let (status, body) = self.send(Method::POST, &format!("/workflows/{name}/execute"), &json!({})).await;
        if status.is_success() { body["outputs"].clone() } else { body }
    }

    /// Polls `path` until its JSON satisfies `condition`, and runs `between` after each miss.
    async fn poll(&self, path: &str, condition: impl Fn(&Json) -> bool, between: impl AsyncFn()) -> Json {
        let wait = Wait::new(path).every_ms(10);
        loop {
            let body = self.send(Method::GET, path, &Json::Null).await.1;
            if condition(&body) {
                return body;
            }
            between().await;
            wait.pause(&body).await;
        }
    }

    /// Waits for the end of a rollout, which must be `state`. Meanwhile, the hosts `called` run its workflow.
    async fn expect_end(&self, target: &str, state: &str, called: &[TestServer]) -> Json {
        let has_ended =
            |status: &Json| ["completed", "rolled_back", "failed"].iter().any(|end| status["state"] == *end);
        let call = async || {
            for host in called {
                host.execute(target.split_once('/').unwrap().1).await;
            }
        };
        let status = self.poll(&format!("/rollouts/{target}"), has_ended, call).await;
        assert_eq!(status["state"], state, "{status}");
        status
    }
}

/// Returns a workflow whose node `n` evaluates `expression`.
fn computing(expression: &str) -> Json {
    json!({"format": "1.0", "nodes": {"n": {"type": "Expression", "config": {"expression": expression}}}})
}

/// Returns a flow whose node `n` evaluates `expression` for each tick.
fn ticking(expression: &str) -> Json {
    let mut flow = computing(expression);
    flow["nodes"]["tick"] = json!({"type": "Timer", "config": {"every": 0.01}});
    flow["connections"] = json!([{"from": "tick.ticks", "to": "n.item", "stream": "reliable"}]);
    flow
}

/// As [`ticking`], with a durable link.
fn ticking_durably(expression: &str) -> Json {
    let mut flow = ticking(expression);
    flow["connections"][0]["stream"] = "durable".into();
    flow
}

/// Returns whether the node `n` of a flow has emitted an item.
fn has_emitted(flow: &Json) -> bool {
    let mut nodes = flow["nodes"].as_array().into_iter().flatten();
    nodes.any(|node| node["node"] == "n" && node["given"] != 0)
}

/// Returns the hosts that serve `version` according to the status of a rollout.
fn serving<'s>(status: &'s Json, version: &str) -> Vec<&'s str> {
    let hosts = status["hosts"].as_array().into_iter().flatten();
    hosts.filter(|host| host["serving"] == version).map(|host| host["id"].as_str().unwrap()).collect()
}

fn reason(status: &Json) -> &str {
    status["reason"].as_str().unwrap_or_default()
}
