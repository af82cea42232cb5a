//! A host in the process of the test, on a free port.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use kailash_core::{Registry, Result, Services, Value};
use kailash_edge::{coordination::Coordination, data::DataService};
use kailash_host::lifecycle::Host;
use kailash_host_base::config::Layers;
use kailash_runtime::task;
use kailash_test_support::{
    http_client,
    wait::{TEST_TIMEOUT, Wait},
};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::nodes::{AgingNode, BrokenNode, CountNode, HoldNode, NodeProbe};
use crate::Listener;

/// Time that in-flight responses may take when a host stops.
pub const RESPONSE_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// The workflows of every test host: name, node type and config. Each has one node, named after the workflow.
const WORKFLOWS: [(&str, &str, &str); 5] = [
    ("count", "Count", "{}"),
    ("hold", "Hold", "{}"),
    ("broken", "Broken", "{}"),
    ("wait", "SignalWait", r#"{"signal_name": "go"}"#),
    ("aging", "Aging", "{}"),
];

/// A host that serves on a free port.
pub struct TestServer {
    /// The host behind the API.
    pub host: Arc<Host>,
    /// The address of the API.
    pub address: SocketAddr,
    /// Controls the test nodes. Only a host from [`Self::with_data`] and its shorthands has them.
    pub probe: NodeProbe,
    /// Sends the requests. A test of TLS replaces it.
    pub client: reqwest::Client,
    url: String,
    stop: CancellationToken,
    serving: JoinHandle<()>,
    /// The data folder, unless the test keeps it.
    data: Option<Arc<TempDir>>,
}

impl TestServer {
    /// A host with these settings.
    pub async fn with(settings: &[&str]) -> Self {
        Self::with_data::<1>(Arc::new(tempfile::tempdir().unwrap()), settings).await
    }

    /// A host with the default settings.
    pub async fn new() -> Self {
        Self::with(&[]).await
    }

    /// Starts a host on an existing data folder, with this version of the node type `Aging`.
    pub async fn with_data<const VERSION: u32>(data: Arc<TempDir>, settings: &[&str]) -> Self {
        let folder = format!("host.data={}", data.path().display());
        // Every test must also pass with journals in the cluster; see CONTRIBUTING.md.
        let storage =
            format!("journal.place={}", std::env::var("KAILASH_JOURNAL_PLACE").unwrap_or("host".into()));
        let defaults = [folder.as_str(), "http.listen=127.0.0.1:0", "host.drain_s=20", storage.as_str()];
        let settings = defaults.iter().chain(settings).copied();
        let config = Layers::new().settings(settings).unwrap().config().unwrap();
        let mut registry = Registry::new();
        kailash_nodes::register_all(&mut registry).unwrap();
        registry.register::<HoldNode>().unwrap();
        registry.register::<CountNode>().unwrap();
        registry.register::<BrokenNode>().unwrap();
        registry.register::<AgingNode<VERSION>>().unwrap();
        let probe = NodeProbe::default();
        let services = Services::builder().with(probe.clone()).unwrap();
        let services = services.with(DataService::temporary(Coordination::temporary())).unwrap();
        let services = services.with(kailash_nodes::ops::NodeMetrics::default()).unwrap().build();
        let host = Arc::new(Host::with(config, registry, services).await.unwrap());
        for (name, node, config) in WORKFLOWS {
            let text = format!(
                r#"{{"format": "1.0", "name": "{name}", "nodes": [{{"id": "{name}", "type": "{node}", "config": {config}}}]}}"#
            );
            let document = kailash_core::format::read(&text, kailash_core::format::Syntax::Json).unwrap();
            host.workflows.register(host.workflows.build(document).unwrap()).await.unwrap();
        }

        Self { probe, data: Some(data), ..Self::serve(host, RESPONSE_GRACE_PERIOD).await }
    }

    /// Starts the host `id` with the built-in node types only, and with its data in the folder `id` of `data`.
    pub async fn member(data: &TempDir, id: &str, settings: &[String]) -> Self {
        let mut all = vec![
            format!("host.data={}", data.path().join(id).display()),
            format!("identity.id={id}"),
            "http.listen=127.0.0.1:0".to_owned(),
        ];
        if settings.iter().any(|setting| setting.starts_with("cluster.listen=")) {
            all.push("cluster.bootstrap_wait_ms=0".to_owned());
        }
        all.extend_from_slice(settings);

        Self::serve(Arc::new(start_host(&all).await.unwrap()), Duration::ZERO).await
    }

    /// Serves the API of a host that the test has started. Responses may take `grace_period` once the API closes.
    pub async fn serve(host: Arc<Host>, grace_period: Duration) -> Self {
        let listener = Listener::bind(Arc::clone(&host)).await.unwrap();
        let address = listener.address();
        let url = listener.url();

        let stop = CancellationToken::new();
        let serving = task::spawn(listener.serve(stop.clone(), grace_period));
        let client = http_client::new();
        Self { host, address, probe: NodeProbe::default(), client, url, stop, serving, data: None }
    }

    /// Closes the API, and returns the host, which keeps running.
    pub fn close(self) -> Arc<Host> {
        self.stop.cancel();
        self.host
    }

    /// Closes the API, and waits for its last response.
    pub async fn close_and_wait(self) {
        self.stop.cancel();
        self.serving.await.unwrap();
    }

    /// Closes the API, drains the runs, and returns the host.
    pub async fn shutdown(self) -> Arc<Host> {
        let host = self.close();
        host.shutdown().await;
        host
    }

    /// Stops the host, which stays a member of its cluster.
    pub async fn stop_host(self) {
        stop(self.shutdown().await).await;
    }

    /// Stops the host as SIGTERM does, and starts another one on the same data.
    pub async fn restarted(self, settings: &[&str]) -> Self {
        self.restarted_with_version::<1>(settings).await
    }

    /// [`Self::restarted`], with this version of the node type `Aging`.
    pub async fn restarted_with_version<const VERSION: u32>(self, settings: &[&str]) -> Self {
        self.host.shutdown().await;
        self.stop.cancel();
        wait_until(|| Arc::strong_count(&self.host) == 1).await;
        self.host.stop().await;
        let data = self.data.clone().unwrap();
        drop(self);
        Self::with_data::<VERSION>(data, settings).await
    }

    /// Returns the URL of `path`.
    pub fn url(&self, path: &str) -> String {
        format!("{}{path}", self.url)
    }

    /// Starts a request, which the caller completes and sends.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client.request(method, self.url(path))
    }

    /// Sends a request, and returns what [`read_response`] does. A null `body` is not sent.
    pub async fn send(&self, method: Method, path: &str, body: &Json) -> (StatusCode, Json) {
        let mut request = self.request(method, path);
        if !body.is_null() {
            request = request.json(body);
        }
        read_response(request.send().await.unwrap()).await
    }

    /// Sends a request that must succeed, and returns the body of the response. A null `body` is not sent.
    pub async fn succeed(&self, method: Method, path: &str, body: &Json) -> Json {
        let (status, response) = self.send(method, path, body).await;
        assert!(status.is_success(), "{path}: {status} {response}");
        response
    }

    /// Sends a `GET`.
    pub async fn get(&self, path: &str) -> (StatusCode, Json) {
        read_response(self.request(Method::GET, path).send().await.unwrap()).await
    }

    /// Sends a `POST`, also with a null `body`.
    pub async fn post(&self, path: &str, body: &Json) -> (StatusCode, Json) {
        read_response(self.request(Method::POST, path).json(body).send().await.unwrap()).await
    }

    /// Starts an asynchronous run of a workflow and returns the run id.
    pub async fn start_run(&self, workflow: &str) -> String {
        let (status, body) =
            self.post(&format!("/workflows/{workflow}/execute"), &json!({"mode": "async"})).await;
        assert_eq!(status, StatusCode::ACCEPTED, "{body}");
        body["run_id"].as_str().unwrap().to_owned()
    }

    /// Waits until a run has this `status`, and returns the status response.
    pub async fn wait_for_status(&self, run: &str, status: &str) -> Json {
        let get = async || self.get(&format!("/status/{run}")).await.1;
        Wait::new(status).every_ms(5).value(get, |body| body["status"] == status).await
    }
}

/// Starts a host with these settings, and without an API.
///
/// # Errors
/// The settings are invalid, or the host cannot start.
pub async fn start_host(settings: &[impl AsRef<str>]) -> Result<Host> {
    let config = Layers::new().settings(settings.iter().map(AsRef::as_ref))?.config()?;
    Box::pin(Host::start(config)).await
}

/// Waits until all other references to a host are dropped, then stops it.
pub async fn stop(mut host: Arc<Host>) {
    loop {
        match Arc::try_unwrap(host) {
            Ok(owned) => return owned.stop().await,
            Err(shared) => {
                host = shared;
                tokio::task::yield_now().await;
            }
        }
    }
}

/// Polls until `condition` holds.
pub async fn wait_until(condition: impl Fn() -> bool) {
    Wait::new("a state of the host").within(TEST_TIMEOUT).every_ms(5).until(async || condition()).await;
}

/// Returns the status and the JSON body of a response. Asserts that every error is a well-formed problem document.
pub async fn read_response(response: Response) -> (StatusCode, Json) {
    let status = response.status();
    let is_problem =
        response.headers().get("content-type").is_some_and(|media| media == "application/problem+json");
    let text = response.text().await.unwrap();
    let body: Json = if text.is_empty() { Json::Null } else { serde_json::from_str(&text).unwrap() };
    if is_problem {
        assert_eq!(body["status"], status.as_u16(), "a problem document repeats its status: {body}");
        assert!(
            body["code"].is_string() && body["detail"].is_string() && body["title"].is_string(),
            "{body}"
        );
    } else {
        assert!(status.is_success(), "every error is a problem document: {status} {body}");
    }
    (status, body)
}

/// Returns a request body that sets the input `x`.
pub fn inputs(x: impl Into<Value>) -> Json {
    let x: Value = x.into();
    json!({ "inputs": { "x": serde_json::to_value(x).unwrap() } })
}
