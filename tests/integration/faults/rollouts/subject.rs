//! The kinds of subjects that the tests roll out, and how each is deployed and called.

use reqwest::{Client, RequestBuilder};
use serde_json::{Value as Json, json};

#[derive(Clone, Copy, Debug)]
pub(super) enum SubjectKind {
    Workflow,
    #[cfg(feature = "wasm")]
    Function,
}

/// A version to roll out.
pub(super) struct TestVersion<'a> {
    pub(super) name: &'a str,
    pub(super) number: u64,
    /// What each call returns. With `None`, each call fails.
    pub(super) answer: Option<u64>,
    pub(super) selector: Json,
    pub(super) options: Json,
}

impl SubjectKind {
    pub(super) const ALL: &[Self] = &[
        Self::Workflow,
        #[cfg(feature = "wasm")]
        Self::Function,
    ];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Workflow => "workflow",
            #[cfg(feature = "wasm")]
            Self::Function => "function",
        }
    }

    /// Returns the requests that start the rollout of `version` through the host at `url`, in their order.
    pub(super) fn start_requests(
        self,
        client: &Client,
        url: &str,
        version: &TestVersion<'_>,
    ) -> Vec<RequestBuilder> {
        let TestVersion { name, number, answer, selector, options } = version;
        let number = number.to_string();
        match self {
            Self::Workflow => {
                let expression = answer.map_or_else(|| "1 // 0".to_owned(), |answer| answer.to_string());
                let nodes =
                    json!({ "answer": { "type": "Expression", "config": { "expression": expression } } });
                let body = json!({
                    "kind": "workflow", "name": name, "version": number,
                    "document": { "name": name, "nodes": nodes }, "selector": selector, "options": options,
                });
                vec![client.post(format!("{url}/rollouts")).json(&body)]
            }
            #[cfg(feature = "wasm")]
            Self::Function => {
                // Only this host gets the code. The others fetch it over the faulty links.
                let code = wasm_module(*answer);
                let hash = kailash::artifact::ArtifactHash::of(code.as_bytes());
                let body =
                    json!({ "hash": hash, "version": number, "selector": selector, "rollout": options });
                vec![
                    client.put(format!("{url}/artifacts/{hash}")).body(code),
                    client.put(format!("{url}/functions/{name}")).json(&body),
                ]
            }
        }
    }

    /// Calls `name` on the host at `url`, and returns the answer if the call succeeds.
    pub(super) async fn call(self, client: &Client, url: &str, name: &str) -> Option<u64> {
        let (path, answer) = match self {
            Self::Workflow => (format!("workflows/{name}/execute"), "/outputs/answer/result"),
            #[cfg(feature = "wasm")]
            Self::Function => (format!("functions/{name}/invoke"), "/output"),
        };
        let response = client.post(format!("{url}/{path}")).json(&json!({})).send().await.ok()?;
        response.json::<Json>().await.ok()?.pointer(answer)?.as_u64()
    }
}

/// Returns the text of a module that returns `answer` from address 0, or that traps.
#[cfg(feature = "wasm")]
fn wasm_module(answer: Option<u64>) -> String {
    let output = answer.map(|answer| answer.to_string()).unwrap_or_default();
    let body = answer.map_or_else(|| "unreachable".to_owned(), |_| format!("i64.const {}", output.len()));
    format!(
        r#"(module
             (memory (export "memory") 1)
             (data (i32.const 0) "{output}")
             (func (export "alloc") (param i32) (result i32) i32.const 1024)
             (func (export "call") (param i32 i32) (result i64) {body}))"#
    )
}
