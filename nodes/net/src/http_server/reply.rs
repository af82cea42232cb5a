//! `HTTPReply`: sends items as the responses to the requests of `HTTPRequests`.

use std::{error::Error as StdError, io, time::Duration};

use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Outputs, Setup, Spec, Stage},
    ports,
    validate::Issue,
};
use reqwest::{StatusCode, header::CONTENT_TYPE};
use schemars::JsonSchema;
use serde::Deserialize;

use super::REPLY_TO;
use crate::http::{
    HttpClient, PolicyClient, error,
    parts::{encode_body, parse_url},
};

/// The maximum number of replies in flight.
const MAX_CONCURRENT_REPLIES: usize = 16;

/// The timeout for one reply, which travels no further than to another process.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Responds to the requests that `HTTPRequests` received. Each item goes to the caller of the request that it derives
/// from. Text and bytes are sent unchanged, all other values as JSON.
///
/// Only the first item derived from a request becomes its response. An item that cannot be sent is dropped.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpReply {
    /// The HTTP status of the responses, 200 to 599.
    status: u16,
}

impl Default for HttpReply {
    fn default() -> Self {
        Self { status: 200 }
    }
}

ports! {
    inputs In {
        DATA as Data: required(
            Kind::List,
            "The responses: items derived from the request items.",
        ).streaming(),
    }
    outputs Out {
        ANSWERED: new(Kind::Int, "The number of callers that received a response."),
        TOO_LATE: new(
            Kind::Int,
            "The number of responses that arrived after their caller had stopped waiting.",
        ),
    }
}

impl NodeType for HttpReply {
    fn spec() -> Spec {
        Spec::new(
            "HTTPReply",
            "http",
            "Responds to the requests of `HTTPRequests` with the items derived from them.",
        )
        .ports(In)
        .ports(Out)
        .effect(Effect::Idempotent)
        .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if !(200..600).contains(&self.status) {
            let issue = Issue::error(
                "reply.status",
                format!("status {} is not in the range 200 to 599", self.status),
            );
            setup.issues.push(issue.at("config.status"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let client = HttpClient::from_services(cx.services);
        let status = self.status;
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            Ok(Box::new(ReplyStage::new(client.clone(), status)) as Box<dyn Stage>)
        }))
    }
}

/// The stage of `HTTPReply`, with its counters.
pub(super) struct ReplyStage {
    client: HttpClient,
    status: u16,
    answered: usize,
    too_late: usize,
}

impl ReplyStage {
    pub(super) fn new(client: HttpClient, status: u16) -> Self {
        Self { client, status, answered: 0, too_late: 0 }
    }
}

#[async_trait]
impl Stage for ReplyStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let client = self.client.loopback(cx).await?;
        let status = self.status;
        let replies = items.into_iter().map(|item| reply(&client, status, item));
        let results: Vec<(Item, Result<bool>)> =
            stream::iter(replies).buffer_unordered(MAX_CONCURRENT_REPLIES).collect().await;
        for (item, delivered) in results {
            match delivered {
                Ok(true) => self.answered += 1,
                Ok(false) => self.too_late += 1,
                // A retry would delay the other items, whose callers are waiting.
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::of([(Out::ANSWERED, self.answered.into()), (Out::TOO_LATE, self.too_late.into())]))
    }
}

/// As [`send`], but also returns the item.
async fn reply(client: &PolicyClient, status: u16, item: Item) -> (Item, Result<bool>) {
    let delivered = send(client, status, &item).await;
    (item, delivered)
}

/// Sends the value of `item` to its reply URL. Returns whether the caller was still waiting.
async fn send(client: &PolicyClient, status: u16, item: &Item) -> Result<bool> {
    let address = item.meta.as_ref().and_then(|meta| meta.get(REPLY_TO)).and_then(Value::as_str);
    let Some(address) = address else {
        let error =
            Error::invalid("reply.none", "the item does not derive from a request, so it has no reply URL");
        return Err(error.with_hint(
            "connect a node that derives each of its items from a single item of `HTTPRequests`",
        ));
    };
    let mut url = parse_url(address)?;
    url.query_pairs_mut().append_pair("status", &status.to_string());
    let (media_type, content) = encode_body(item.value.clone())?;
    let request =
        client.post_to_listener(&url)?.header(CONTENT_TYPE, media_type).body(content).timeout(REPLY_TIMEOUT);
    match request.send().await {
        Ok(response) if response.status().is_success() => Ok(true),
        Ok(response) if response.status() == StatusCode::NOT_FOUND => Ok(false),
        Ok(response) => Err(error::status(response.status(), response.headers(), &url, None, true, false)),
        Err(error) if is_connection_refused(&error) => {
            let hint = "the flow has stopped, or `HTTPRequests` runs on another machine";
            tracing::debug!(
                target: "kailash_nodes::http_server::reply",
                address,
                hint,
                "reply URL refused the connection"
            );
            Ok(false)
        }
        Err(error) => Err(error::from_reqwest(error, &url, true)),
    }
}

/// Returns whether `error` was caused by a refused connection.
fn is_connection_refused(error: &reqwest::Error) -> bool {
    let mut cause = error.source();
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return error.kind() == io::ErrorKind::ConnectionRefused;
        }
        cause = error.source();
    }
    false
}
