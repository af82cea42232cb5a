//! `HTTPRequests`: a source that emits incoming HTTP requests while their callers wait.

use std::{net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result,
    node::{
        Backpressure, Body, BuildContext, Context, Effect, Emit, Inputs, NodeType, Outputs, Progress, Role,
        Setup, Source, Spec,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{pull::within_pull, seconds::check_seconds, secret::SecretRef};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{HttpReply, listener::RequestListener, signature::SignatureConfig};
use crate::gateway::web::guard::{check_address, check_policy};

/// Receives HTTP requests. An `HTTPReply` node downstream responds to them. Without one, a request gets status 202 as
/// soon as its item is stored in the durable links, or handed to the others.
///
/// A request whose item does not reach `HTTPReply`, because a node drops it or fails on it, gets status 504 after the
/// timeout. When the flow stops, new requests are rejected, and pending requests can still get their responses.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpRequests {
    /// The address to listen on. Port 0 selects a free port, which is logged.
    #[schemars(transform = Role::Listen)]
    pub(super) listen: SocketAddr,
    /// The token that every request must present, as `env:NAME` or `file:PATH`. Required unless `listen` is a loopback
    /// address (127.0.0.1), or `signature` is set.
    pub(super) token: Option<SecretRef>,
    /// The signature that every request must have, as the webhooks of GitHub or Stripe make it.
    pub(super) signature: Option<SignatureConfig>,
    /// The path to serve, including all paths below it. Other paths get status 404.
    #[schemars(transform = Role::Data)]
    pub(super) path: String,
    /// The timeout for a response in seconds, including the upload of the request body. After it, the caller gets
    /// status 504.
    pub(super) timeout_s: f64,
    /// The maximum number of pending requests. Further requests get status 503. Each holds a connection, which counts
    /// as an open file.
    pub(super) max_waiting: u16,
    /// The maximum size of a request body in bytes, also after decompression. Larger bodies get status 413.
    pub(super) max_bytes: usize,
}

impl Default for HttpRequests {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8091)),
            token: None,
            signature: None,
            path: "/".into(),
            timeout_s: 30.0,
            max_waiting: 1000,
            max_bytes: 1 << 20,
        }
    }
}

ports! {
    outputs Out {
        REQUESTS: new(
            Kind::List,
            "Maps of method, path, query (a map) and body: parsed JSON for a JSON media type, a map for a \
             form, else text, else bytes; null if it is empty. With `signature`, also event: the header \
             X-GitHub-Event, which is not signed.",
        ).streaming(),
    }
}

impl NodeType for HttpRequests {
    fn spec() -> Spec {
        let description = "Receives HTTP requests, whose callers wait until `HTTPReply` responds.";
        Spec::new("HTTPRequests", "http", description).ports(Out).effect(Effect::Idempotent).host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let secret = self.signature.as_ref().map(|signature| &signature.secret);
        check_address(setup, self.listen, self.token.as_ref().or(secret));
        check_seconds(setup, "timeout_s", self.timeout_s);
        if !self.path.starts_with('/') {
            let issue = Issue::error("requests.path", format!("`{}` does not start with `/`", self.path));
            setup.issues.push(issue.at("config.path"));
        }
        if self.max_waiting == 0 {
            let issue = Issue::warning(
                "requests.max_waiting",
                "`max_waiting` is 0, so every request gets status 503",
            );
            setup.issues.push(issue.at("config.max_waiting").hint("set it to at least 1"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        check_policy(cx, self.listen, self.token.as_ref())?;
        check_policy(cx, self.listen, self.signature.as_ref().map(|signature| &signature.secret))?;
        let config = Arc::new(self.clone());
        Ok(Body::source(move |_: Inputs, cx: &Context| {
            let answers_itself = cx.leads_to(HttpReply::spec().name) == Some(false);
            let source = RequestSource { config: Arc::clone(&config), answers_itself, listener: None };
            Ok(Box::new(source) as Box<dyn Source>)
        }))
    }
}

/// The source of `HTTPRequests`. It starts to listen on its first pull.
struct RequestSource {
    config: Arc<HttpRequests>,
    /// Whether no `HTTPReply` gets the items.
    answers_itself: bool,
    listener: Option<RequestListener>,
}

#[async_trait]
impl Source for RequestSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some(listener) = &mut self.listener else {
            self.listener = Some(RequestListener::open(&self.config).await?);
            return Ok(Progress::More);
        };
        let requests = within_pull(out, listener.next()).await.transpose()?.unwrap_or_default();
        if requests.is_empty() {
            return Ok(Progress::More);
        }

        let (ids, items): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        out.emit(Out::REQUESTS, items).await?;
        if self.answers_itself {
            out.flush().await?;
            for id in ids {
                listener.accept(id);
            }
        }
        Ok(Progress::More)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        if let Some(listener) = &mut self.listener {
            listener.close().await;
        }
        Ok(Outputs::default())
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kailash_core::{Registry, Services, node::Item, testing::NodeTest, validate::Nesting, value};
    use kailash_nodes_kit::testing::flow_context;
    use tokio::time::timeout;

    use super::*;
    use crate::http_server::pending::PendingRequests;

    #[test]
    fn config_rejects_public_address_without_token_relative_path_and_zero_timeout() {
        for (config, expected) in [
            (value!({"listen": "0.0.0.0:0"}), "no token is set"),
            (value!({"path": "orders"}), "does not start with `/`"),
            (value!({"timeout_s": 0}), "timeout_s"),
        ] {
            let error = NodeTest::new::<HttpRequests>(config, &Services::default()).err().unwrap();
            assert!(error.message().contains(expected), "{error}");
        }
        let config = value!({"listen": "0.0.0.0:0", "token": "env:TOKEN", "path": "/orders"});
        assert!(NodeTest::new::<HttpRequests>(config, &Services::default()).is_ok());
    }

    /// Checks that callers still wait while their items are being stored.
    struct StoringOutput {
        pending: Arc<PendingRequests>,
        stored: usize,
        emitted: usize,
    }

    #[async_trait]
    impl Emit for StoringOutput {
        async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
            self.emitted += items.len();
            Ok(())
        }

        async fn flush(&mut self) -> Result<()> {
            let answered = timeout(Duration::from_millis(50), self.pending.wait_until_empty()).await;
            assert!(answered.is_err(), "the caller has its answer before its item is durable");
            self.stored = self.emitted;
            Ok(())
        }
    }

    #[tokio::test]
    async fn request_that_no_node_answers_gets_202_once_its_item_is_durable() {
        let config = Arc::new(HttpRequests { listen: ([127, 0, 0, 1], 0).into(), ..HttpRequests::default() });
        let listener = RequestListener::open(&config).await.unwrap();
        let mut out = StoringOutput { pending: Arc::clone(&listener.pending), stored: 0, emitted: 0 };
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let caller = tokio::spawn(client.post(format!("http://{}/", listener.address)).body("7").send());

        let mut source = RequestSource { config, answers_itself: true, listener: Some(listener) };
        while out.emitted == 0 {
            source.pull(&flow_context(), &mut out).await.unwrap();
        }
        assert_eq!(out.stored, 1);
        assert_eq!(caller.await.unwrap().unwrap().status(), 202);
    }

    #[test]
    fn zero_max_waiting_is_accepted_with_a_warning() {
        let mut registry = Registry::new();
        registry.register::<HttpRequests>().unwrap();
        for (max_waiting, expected) in [(0, vec!["requests.max_waiting"]), (1, vec![])] {
            let config = value!({"max_waiting": max_waiting}).into_map().unwrap();
            let node =
                registry.get("HTTPRequests").unwrap().configure(&config, &registry, &Nesting::default());
            let codes: Vec<String> =
                node.unwrap().warnings.iter().map(|issue| issue.code.to_string()).collect();
            assert_eq!(codes, expected);
        }
    }
}
