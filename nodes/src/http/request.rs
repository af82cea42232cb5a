//! Sends an HTTP request and gives the answer.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Setup, Spec},
};

use super::{
    ResponseFormat,
    config::{bind, check_seconds, check_url, duration, request_config},
    exchange::Exchange,
    input_auth::InputAuth,
    message::Message,
    parts::method,
    sdk_config::{as_python, sdk_request},
    status_check::StatusCheck,
};
use crate::sdk::OutputForm;

pub(super) const URL: usize = 0;
pub(super) const METHOD: usize = 1;
pub(super) const HEADERS: usize = 2;
pub(super) const PARAMS: usize = 3;
pub(super) const BODY: usize = 4;
pub(super) const JSON_DATA: usize = 5;
pub(super) const DATA: usize = 6;

request_config! {
    /// Sends an HTTP request and gives the answer.
    ///
    /// Its method may come with a run, so it always counts as effectful: after a crash a request in doubt is repeated
    /// only if `idempotent` is set. Methods that are not idempotent carry an `Idempotency-Key` that is the same for
    /// every attempt.
    pub struct HttpRequest {
        /// What the content of the answer becomes.
        #[serde(default)]
        response_format: ResponseFormat,
        /// Whether a status other than 2xx fails the node.
        #[serde(default)]
        raise_for_status: bool,
        #[serde(skip)]
        status_check: StatusCheck,
        /// Seconds to wait before the request.
        #[serde(default, alias = "rate_limit_delay")]
        delay_s: f64,
        /// Which form `response` has: `own`, or `sdk` as the Kailash SDK for Python gives it, with header names such as
        /// `Content-Type`, and text as content that is not the JSON it should be.
        #[serde(default)]
        outputs: OutputForm,
    }
}

/// The inputs that make a request.
pub(super) fn inputs() -> [Input; 7] {
    [
        Input::required("url", Kind::Text, "The address, http or https."),
        Input::with_default("method", Kind::Text, "GET", "GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS"),
        Input::optional("headers", Kind::Map, "Headers by name; not for secrets, which `auth` is for."),
        Input::optional("params", Kind::Map, "Query parameters by name; a list repeats the parameter."),
        Input::optional(
            "body",
            Kind::Any,
            "The content: text, bytes, or a map, list or other value sent as JSON.",
        ),
        Input::optional(
            "json_data",
            Kind::Any,
            "Content that is sent as JSON whatever it is, in place of body.",
        ),
        Input::optional(
            "data",
            Kind::Any,
            "Text or bytes that are sent without a media type, or a map or a list of pairs that is sent as a form, in \
             place of body.",
        ),
    ]
}

/// The outputs that an answer makes.
pub(super) fn outputs() -> [Output; 3] {
    [
        Output::new(
            "response",
            Kind::Map,
            "Status_code, headers, content_type, content, response_time_ms (of the last attempt) and url.",
        ),
        Output::new("status_code", Kind::Int, "The status of the answer."),
        Output::new("success", Kind::Bool, "Whether the status is 2xx."),
    ]
}

impl NodeType for HttpRequest {
    fn spec() -> Spec {
        Spec::new("HTTPRequest", "http", "Sends an HTTP request and gives the answer.")
            .inputs(inputs())
            .outputs(outputs())
            .effect(Effect::Effectful)
            .aliases(&["AsyncHTTPRequest"])
    }

    fn sdk(_: &str) -> SdkNode {
        sdk_request().set("outputs", "sdk")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.honours_key = self.idempotent;
        self.status_check = StatusCheck::of(self.raise_for_status, setup);
        self.how().check(setup);
        check_url(setup);
        self.home = bind(setup, self.auth.as_ref(), "url", crate::http::parts::url);
        check_seconds(setup, "delay_s", self.delay_s, 0.0);
        match setup.config.get("method").and_then(Value::as_str) {
            Some(name) => method(name).map(drop).map_err(|error| error.at("method")),
            None => Ok(()),
        }
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let requester = Arc::new(Requester {
            exchange: self.how().exchange(cx.services)?,
            format: self.response_format,
            raise: self.status_check,
            idempotent: self.idempotent,
            auth: self.how().input_auth(inputs().len())?,
            form: self.outputs,
        });
        let delay = duration(self.delay_s)?;
        Ok(Body::future(move |inputs, cx| {
            let requester = Arc::clone(&requester);
            async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                requester.run(inputs, &cx).await.map(|(outputs, _)| outputs.into())
            }
        }))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("json_data", &["body"])]
    }
}

/// Makes requests of inputs and outputs of answers.
pub(super) struct Requester {
    pub(super) exchange: Exchange,
    pub(super) format: ResponseFormat,
    pub(super) raise: StatusCheck,
    pub(super) idempotent: bool,
    /// Who sends requests, if inputs say it.
    pub(super) auth: Option<InputAuth>,
    pub(super) form: OutputForm,
}

impl Requester {
    /// Sends one request; gives the outputs and how long it waited for a rate limit.
    pub(super) async fn run(&self, mut inputs: Inputs, cx: &Context) -> Result<(Outputs, Duration)> {
        if self.form.is_sdk() {
            [PARAMS, DATA].into_iter().for_each(|at| as_python(&mut inputs, at));
        }
        let secret = self.auth.as_ref().map(|auth| auth.secret(&mut inputs)).transpose()?;
        let mut message = Message::read(inputs)?.keyed(self.idempotent, cx);
        message.secret = secret;
        let harmless = message.harmless;
        let answer = self.exchange.send(message, cx).await?;
        let status = answer.status;
        if !status.is_success() && self.raise.fails(&["status_code", "success", "response.status_code"], cx) {
            return Err(answer.failure(harmless, cx));
        }
        let response = answer.describe_as(self.format, self.form)?;
        let outputs = [response, status.as_u16().into(), status.is_success().into()];
        Ok((outputs.into_iter().map(Some).collect(), answer.waited))
    }
}
