//! `HTTPReply`: answers callers with what came of their requests.

use std::{error::Error as StdError, io, time::Duration};

use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use kailash_core::{
    Error, Kind, Result, Value,
    node::{
        Body, BuildContext, Context, Effect, Emit, Input, Inputs, Item, NodeType, Output, Outputs, Setup,
        Spec, Stage,
    },
    validate::Issue,
};
use reqwest::{StatusCode, header::CONTENT_TYPE};
use schemars::JsonSchema;
use serde::Deserialize;

use super::REPLY_TO;
use crate::http::{
    Client, HttpClient, error,
    parts::{encode, url},
};

/// How many answers are on their way at a time.
const AT_ONCE: usize = 16;

/// How long one may be on its way, which leads no further than to another process.
const LIMIT: Duration = Duration::from_secs(10);

/// Answers the requests that `HTTPRequests` took: each item goes to the caller of the request that it came of. Text and bytes are
/// sent as they are, all else as JSON.
///
/// Only the first item that comes of a request answers it. One that cannot be sent is left out.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HttpReply {
    /// The HTTP status of the answers, 200 to 599.
    status: u16,
}

impl Default for HttpReply {
    fn default() -> Self {
        Self { status: 200 }
    }
}

impl NodeType for HttpReply {
    fn spec() -> Spec {
        Spec::new("HTTPReply", "http", "Answers the requests of `HTTPRequests` with what came of them.")
            .inputs([
                Input::required("data", Kind::List, "The answers, made of the requests' items.").streaming()
            ])
            .outputs([
                Output::new("answered", Kind::Int, "How many callers got an answer."),
                Output::new(
                    "too_late",
                    Kind::Int,
                    "How many answers came when nobody waited for them any more.",
                ),
            ])
            .effect(Effect::Idempotent)
            .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if !(200..600).contains(&self.status) {
            let issue = Issue::error("reply.status", format!("{} is not within 200 to 599", self.status));
            setup.issues.push(issue.at("config.status"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let client = HttpClient::of(cx.services);
        let status = self.status;
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            Ok(Box::new(Replying::new(client.clone(), status)) as Box<dyn Stage>)
        }))
    }
}

/// The stage, with what became of the answers so far.
pub(super) struct Replying {
    client: HttpClient,
    status: u16,
    answered: usize,
    too_late: usize,
}

impl Replying {
    pub(super) fn new(client: HttpClient, status: u16) -> Self {
        Self { client, status, answered: 0, too_late: 0 }
    }
}

#[async_trait]
impl Stage for Replying {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let (client, status) = (self.client.loopback(cx).await?, self.status);
        let replies = items.into_iter().map(|item| reply(&client, status, item));
        let replied: Vec<(Item, Result<bool>)> =
            stream::iter(replies).buffer_unordered(AT_ONCE).collect().await;
        for (item, in_time) in replied {
            match in_time {
                Ok(true) => self.answered += 1,
                Ok(false) => self.too_late += 1,
                // To try it again would hold up the others, whose callers wait.
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok([self.answered, self.too_late].map(|count| Some(Value::from(count))).into_iter().collect())
    }
}

/// As [`send`], with the item.
async fn reply(client: &Client, status: u16, item: Item) -> (Item, Result<bool>) {
    let in_time = send(client, status, &item).await;
    (item, in_time)
}

/// Sends the value of `item` to whoever asked for it. Gives whether that still waited.
async fn send(client: &Client, status: u16, item: &Item) -> Result<bool> {
    let address = item.meta.as_ref().and_then(|meta| meta.get(REPLY_TO)).and_then(Value::as_str);
    let Some(address) = address else {
        let error = Error::invalid("reply.none", "the item came of no request: nobody waits for it");
        return Err(error.with_hint("lead here what nodes make of each single item of `HTTPRequests`"));
    };
    let mut url = url(address)?;
    url.query_pairs_mut().append_pair("status", &status.to_string());
    let (media, content) = encode(item.value.clone())?;
    let request = client.post_to_listener(&url)?.header(CONTENT_TYPE, media).body(content).timeout(LIMIT);
    match request.send().await {
        Ok(response) if response.status().is_success() => Ok(true),
        Ok(response) if response.status() == StatusCode::NOT_FOUND => Ok(false),
        Ok(response) => Err(error::status(response.status(), response.headers(), &url, None, true, false)),
        Err(error) if is_refused(&error) => {
            let hint = "the flow has stopped, or `HTTPRequests` works on another machine";
            tracing::debug!(address, hint, "nobody listens where an answer goes");
            Ok(false)
        }
        Err(error) => Err(error::sending(error, &url, true)),
    }
}

/// Whether nobody listens at an address.
fn is_refused(error: &reqwest::Error) -> bool {
    let mut cause = error.source();
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return error.kind() == io::ErrorKind::ConnectionRefused;
        }
        cause = error.source();
    }
    false
}
