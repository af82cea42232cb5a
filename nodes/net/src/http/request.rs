//! `HTTPRequest`: sends an HTTP request and returns the response.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Setup, Spec},
    ports,
    secrets::MASK,
};
use kailash_nodes_kit::{
    output_form::OutputForm,
    policy::NodePolicy,
    poll::{self, Fetch, Poll, PollConfig, Position},
    secret::SecretRef,
    signal_link::sending_links,
};

use super::{
    ResponseFormat,
    config::{bind_auth, check_seconds, check_url, duration, request_config, secret_url},
    executor::RequestExecutor,
    input_auth::InputAuth,
    parts::parse_method,
    prepared_request::PreparedRequest,
    response::BufferedResponse,
    sdk_config::{format_bools_as_python, sdk_request},
};

request_config! {
    /// Sends an HTTP request and returns the response.
    ///
    /// A run can supply the method, so the node always counts as having side effects. After a crash, a request in doubt
    /// is repeated only if `idempotent` is set. Non-idempotent methods carry an `Idempotency-Key` that is the same for
    /// every attempt.
    pub struct HttpRequest {
        /// The format in which the response body is decoded. `auto` gives a value for JSON, text for text,
        /// and else bytes, after it has unpacked gzip or deflate. JSON may have a byte order mark, UTF-16,
        /// duplicate keys (the last counts), closing zero bytes, `007.5` and `+21.5`; `nan` and `Infinity`
        /// become null. Truncated JSON is an error. Other invalid JSON, and a map or list that is labelled
        /// `text/html` or not at all, stay text with a warning; `json` fails on the former and parses the
        /// latter. The character set is that of the byte order mark, the header, or the HTML or XML document,
        /// in that order, or else UTF-8. Text that is invalid in it becomes bytes, or with `text` an error.
        #[serde(default)]
        response_format: ResponseFormat,
        /// Whether a status other than 2xx fails the node. If omitted, it does unless the workflow reads the status.
        #[serde(default)]
        raise_for_status: Option<bool>,
        #[serde(skip)]
        secret_url: Option<SecretRef>,
        /// The delay before the request in seconds.
        #[serde(default, alias = "rate_limit_delay")]
        delay_s: f64,
        /// The form of `response`: `own`, or `sdk` to match the Kailash SDK for Python. With `sdk`, header names are
        /// capitalized (`Content-Type`), and invalid JSON is returned as text.
        #[serde(default)]
        outputs: OutputForm,
        /// Makes the node a source of a flow that repeats its request, and emits each new item once. Its only output is
        /// then `items`.
        #[serde(default)]
        poll: Option<PollConfig>,
        #[serde(skip)]
        checked_poll: Option<Poll>,
    }
}

ports! {
    pub(super) inputs In {
        URL as SecretUrl: required(
            Kind::Text,
            "The URL, http or https. In the config, it may be a secret: `env:NAME` or `file:PATH`.",
        ),
        METHOD as Selector: with_default(Kind::Text, "GET", "GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS"),
        HEADERS as Selector: optional(Kind::Map, "Headers by name. Use `auth` for secrets."),
        PARAMS as Selector: optional(Kind::Map, "Query parameters by name; a list repeats the parameter."),
        BODY as Data: optional(
            Kind::Any,
            "The request body: text, bytes, or a map, list or other value that is sent as JSON.",
        ),
        JSON_DATA as Data: optional(
            Kind::Any,
            "A request body that is always sent as JSON; an alternative to `body`.",
        ),
        DATA as Data: optional(
            Kind::Any,
            "Text or bytes to send without a media type, or a map or a list of pairs to send as a form; \
             an alternative to `body`.",
        ),
    }
    pub(super) outputs Out {
        RESPONSE: new(
            Kind::Map,
            "A map of status_code, headers, content_type, content, response_time_ms (of the last attempt) and url.",
        ),
        STATUS_CODE: new(Kind::Int, "The status of the response."),
        SUCCESS: new(Kind::Bool, "Whether the status is 2xx."),
    }
}

/// The outputs that report the status of the response.
pub(super) const STATUS_REPORTS: &[&str] = &["status_code", "success", "response.status_code"];

impl NodeType for HttpRequest {
    fn spec() -> Spec {
        Spec::new("HTTPRequest", "http", "Sends an HTTP request and returns the response.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .reports_in(STATUS_REPORTS)
            .effect(Effect::Effectful)
            .aliases(&["AsyncHTTPRequest"])
    }

    fn sdk(_: &str) -> SdkNode {
        sdk_request().set("outputs", "sdk")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.idempotent |= self.read_only;
        setup.honours_key = self.idempotent;
        if let Some(poll) = &self.poll {
            self.checked_poll = Some(poll.configure(setup)?);
            // A poll only reads, whatever its method, and the page of an error holds no items.
            self.idempotent = true;
            self.raise_for_status = Some(true);
        }
        self.send_options().validate(setup);
        check_url(setup);
        self.secret_url = secret_url(setup);
        self.bound_url = bind_auth(setup, self.auth.as_ref(), "url", crate::http::parts::parse_url);
        check_seconds(setup, "delay_s", self.delay_s, 0.0);
        match setup.config.get("method").and_then(Value::as_str) {
            Some(name) => parse_method(name).map(drop).map_err(|error| error.at("method")),
            None => Ok(()),
        }
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn is_endless(&self) -> bool {
        self.poll.is_some()
    }

    fn poll_fields(&self) -> Option<&'static [&'static str]> {
        self.poll.as_ref().map(|_| poll::FIELDS)
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        self.read_only
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let runner = RequestRunner {
            executor: self.send_options().executor(cx.services)?,
            format: self.response_format,
            raise_for_status: self.raise_for_status,
            idempotent: self.idempotent,
            auth: self.send_options().input_auth(In::LEN)?,
            form: self.outputs,
            secret_url: checked_reference(self.secret_url.as_ref(), cx)?,
        };
        if let Some(poll) = self.checked_poll.clone() {
            return Ok(poll.body(runner));
        }

        let runner = Arc::new(runner);
        let delay = duration(self.delay_s)?;
        let body = Body::future(move |inputs, cx| {
            let runner = Arc::clone(&runner);
            async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                runner.run(inputs, &cx).await.map(|(outputs, _)| outputs.into())
            }
        });
        Ok(sending_links(body, cx.services))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("json_data", &["body"])]
    }
}

/// Builds a request from inputs, sends it, and converts the response to outputs.
pub(super) struct RequestRunner {
    pub(super) executor: RequestExecutor,
    pub(super) format: ResponseFormat,
    pub(super) raise_for_status: Option<bool>,
    pub(super) idempotent: bool,
    /// The authentication that reads its secrets from inputs, if any.
    pub(super) auth: Option<InputAuth>,
    pub(super) form: OutputForm,
    /// The reference that the config has as its `url`. No other is read, because a caller or an item could name any.
    pub(super) secret_url: Option<SecretRef>,
}

/// Returns a copy of the reference in `url`, if the policy allows it.
pub(super) fn checked_reference(url: Option<&SecretRef>, cx: &BuildContext<'_>) -> Result<Option<SecretRef>> {
    if let Some(secret) = url {
        NodePolicy::of(cx.services).check_secret(secret)?;
    }
    Ok(url.cloned())
}

impl RequestRunner {
    /// Puts the secret URL into `inputs`, unless a run has set another. Returns whether it has.
    async fn read_secret_url(&self, inputs: &mut Inputs, cx: &Context) -> Result<bool> {
        let Some(secret) = &self.secret_url else { return Ok(false) };
        if inputs.get(In::URL).and_then(Value::as_str).and_then(SecretRef::parse).as_ref() != Some(secret) {
            return Ok(false);
        }

        inputs.set(In::URL, secret.read("http.secret", cx).await?.trim().into());
        Ok(true)
    }

    /// Binds `auth` to the URL of `request`, which only the deployment has chosen, and keeps it out of the response.
    async fn send_to_secret_url(&self, request: PreparedRequest, cx: &Context) -> Result<BufferedResponse> {
        let executor = RequestExecutor { bound_url: Some(request.url.clone()), ..self.executor.clone() };
        let mut response = executor.send(request, cx).await?;

        response.url.set_path(MASK);
        response.url.set_query(None);
        response.has_secret_url = true;
        Ok(response)
    }

    /// Sends one request. Returns the outputs and the time spent waiting for a rate limit.
    pub(super) async fn run(&self, mut inputs: Inputs, cx: &Context) -> Result<(Outputs, Duration)> {
        if self.form.is_sdk() {
            [In::PARAMS, In::DATA].into_iter().for_each(|index| format_bools_as_python(&mut inputs, index));
        }
        let secret = self.auth.as_ref().map(|auth| auth.auth_header(&mut inputs)).transpose()?;
        let has_secret_url = self.read_secret_url(&mut inputs, cx).await?;
        let mut request = PreparedRequest::from_inputs(inputs)?.with_idempotency_key(self.idempotent, cx);
        request.secret = secret;
        let idempotent = request.idempotent;

        let received = if has_secret_url {
            self.send_to_secret_url(request, cx).await?
        } else {
            self.executor.send(request, cx).await?
        };
        let status = received.status;
        let is_unread = || STATUS_REPORTS.iter().all(|report| cx.is_unread(report));
        if !status.is_success() && self.raise_for_status.unwrap_or_else(is_unread) {
            return Err(received.status_error(idempotent, cx));
        }
        received.warn_of_unparsed_json(self.format, cx);
        let response = received.to_value_as(self.format, self.form)?;
        let outputs = [
            (Out::RESPONSE, response),
            (Out::STATUS_CODE, status.as_u16().into()),
            (Out::SUCCESS, status.is_success().into()),
        ];
        Ok((Outputs::of(outputs), received.waited))
    }
}

#[async_trait]
impl Fetch for RequestRunner {
    async fn fetch(&self, inputs: Inputs, _: Position, cx: Context) -> Result<Value> {
        let (outputs, _) = self.run(inputs, &cx).await?;
        let response = outputs.get(Out::RESPONSE);
        Ok(response.and_then(|response| response.get("content")).cloned().unwrap_or_default())
    }
}
