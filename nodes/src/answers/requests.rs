//! `HTTPRequests`: the requests of callers, who wait for what the flow makes of them.

use std::{net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result,
    node::{
        Backpressure, Body, BuildContext, Context, Effect, Emit, Inputs, NodeType, Output, Outputs, Progress,
        Setup, Source, Spec,
    },
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::listener::Listener;
use crate::{
    gateway::web::guard::{check_address, check_policy},
    seconds::check_seconds,
    secret::SecretRef,
};

/// Takes requests over HTTP. `HTTPReply`, further on in the flow, answers them.
///
/// A request of which nothing comes, because a node leaves it out or fails with it, is answered with 504 once its time is over.
/// When the flow stops, whoever comes is refused, and whoever waits may still be answered.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpRequests {
    /// The address to listen at. Port 0 takes any that is free; the log says which.
    pub(super) listen: SocketAddr,
    /// Where the token is found that every request then needs: `env:NAME` or `file:PATH`. Only an address of this machine alone
    /// (127.0.0.1) does without.
    pub(super) token: Option<SecretRef>,
    /// Where requests are taken: at this path and all below it. Others are answered with 404.
    pub(super) path: String,
    /// The seconds within which a caller has its answer, or else 504; sending the body of the request counts.
    pub(super) timeout_s: f64,
    /// How many callers wait at a time; others get 503. Each keeps a connection open, which counts as an open file.
    pub(super) max_waiting: u16,
    /// The most bytes that the body of a request may have; longer ones get 413.
    pub(super) max_bytes: usize,
}

impl Default for HttpRequests {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8091)),
            token: None,
            path: "/".into(),
            timeout_s: 30.0,
            max_waiting: 1000,
            max_bytes: 1 << 20,
        }
    }
}

impl NodeType for HttpRequests {
    fn spec() -> Spec {
        let about = "Takes requests over HTTP, whose callers wait until `HTTPReply` answers.";
        Spec::new("HTTPRequests", "http", about)
            .outputs([Output::new(
                "requests",
                Kind::List,
                "Maps of method, path, query (a map) and body: read as JSON if its type says so, else text, else \
                 bytes; null if it is empty.",
            )
            .streaming()])
            .effect(Effect::Idempotent)
            .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_address(setup, self.listen, self.token.as_ref());
        check_seconds(setup, "timeout_s", self.timeout_s);
        if !self.path.starts_with('/') {
            let issue = Issue::error("requests.path", format!("`{}` does not begin with `/`", self.path));
            setup.issues.push(issue.at("config.path"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        check_policy(cx, self.listen, self.token.as_ref())?;
        let config = Arc::new(self.clone());
        Ok(Body::source(move |_: Inputs, _: &Context| {
            Ok(Box::new(Answering { config: Arc::clone(&config), listener: None }) as Box<dyn Source>)
        }))
    }
}

/// The source, which listens from its first pull on.
struct Answering {
    config: Arc<HttpRequests>,
    listener: Option<Listener>,
}

#[async_trait]
impl Source for Answering {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some(listener) = &mut self.listener else {
            self.listener = Some(Listener::open(&self.config).await?);
            return Ok(Progress::More);
        };
        let requests = listener.next().await?;
        if !requests.is_empty() {
            out.emit(0, requests).await?;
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
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    #[test]
    fn an_address_that_others_can_reach_needs_a_token_and_a_path_begins_with_a_slash() {
        for (config, wrong) in [
            (value!({"listen": "0.0.0.0:0"}), "there is no token"),
            (value!({"path": "orders"}), "does not begin with `/`"),
            (value!({"timeout_s": 0}), "timeout_s"),
        ] {
            let error = NodeTest::new::<HttpRequests>(config, &Services::default()).err().unwrap();
            assert!(error.message().contains(wrong), "{error}");
        }
        let config = value!({"listen": "0.0.0.0:0", "token": "env:TOKEN", "path": "/orders"});
        assert!(NodeTest::new::<HttpRequests>(config, &Services::default()).is_ok());
    }
}
