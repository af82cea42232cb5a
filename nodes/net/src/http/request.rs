//! `HTTPRequest`: sends an HTTP request and returns the response.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Kind, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Setup, Spec},
};
use kailash_nodes_kit::output_form::OutputForm;

use super::{
    ResponseFormat,
    config::{bind_auth, check_seconds, check_url, duration, request_config},
    executor::RequestExecutor,
    input_auth::InputAuth,
    parts::parse_method,
    prepared_request::PreparedRequest,
    sdk_config::{format_bools_as_python, sdk_request},
    status_check::StatusCheck,
};

pub(super) const URL: usize = 0;
pub(super) const METHOD: usize = 1;
pub(super) const HEADERS: usize = 2;
pub(super) const PARAMS: usize = 3;
pub(super) const BODY: usize = 4;
pub(super) const JSON_DATA: usize = 5;
pub(super) const DATA: usize = 6;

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
        /// Whether a status other than 2xx fails the node. If omitted, it fails an item unless a link takes the status.
        #[serde(default)]
        raise_for_status: Option<bool>,
        #[serde(skip)]
        status_check: StatusCheck,
        /// The delay before the request in seconds.
        #[serde(default, alias = "rate_limit_delay")]
        delay_s: f64,
        /// The form of `response`: `own`, or `sdk` to match the Kailash SDK for Python. With `sdk`, header names are
        /// capitalized (`Content-Type`), and invalid JSON is returned as text.
        #[serde(default)]
        outputs: OutputForm,
    }
}

/// Returns the input ports that describe a request.
pub(super) fn inputs() -> [Input; 7] {
    [
        Input::required("url", Kind::Text, "The URL, http or https."),
        Input::with_default("method", Kind::Text, "GET", "GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS"),
        Input::optional("headers", Kind::Map, "Headers by name. Use `auth` for secrets."),
        Input::optional("params", Kind::Map, "Query parameters by name; a list repeats the parameter."),
        Input::optional(
            "body",
            Kind::Any,
            "The request body: text, bytes, or a map, list or other value that is sent as JSON.",
        ),
        Input::optional(
            "json_data",
            Kind::Any,
            "A request body that is always sent as JSON; an alternative to `body`.",
        ),
        Input::optional(
            "data",
            Kind::Any,
            "Text or bytes to send without a media type, or a map or a list of pairs to send as a form; \
             an alternative to `body`.",
        ),
    ]
}

/// Returns the output ports that describe a response.
pub(super) fn outputs() -> [Output; 3] {
    [
        Output::new(
            "response",
            Kind::Map,
            "A map of status_code, headers, content_type, content, response_time_ms (of the last attempt) and url.",
        ),
        Output::new("status_code", Kind::Int, "The status of the response."),
        Output::new("success", Kind::Bool, "Whether the status is 2xx."),
    ]
}

impl NodeType for HttpRequest {
    fn spec() -> Spec {
        Spec::new("HTTPRequest", "http", "Sends an HTTP request and returns the response.")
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
        self.status_check = StatusCheck::from_config(self.raise_for_status);
        self.send_options().validate(setup);
        check_url(setup);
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

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let runner = Arc::new(RequestRunner {
            executor: self.send_options().executor(cx.services)?,
            format: self.response_format,
            status_check: self.status_check,
            idempotent: self.idempotent,
            auth: self.send_options().input_auth(inputs().len())?,
            form: self.outputs,
        });
        let delay = duration(self.delay_s)?;
        Ok(Body::future(move |inputs, cx| {
            let runner = Arc::clone(&runner);
            async move {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                runner.run(inputs, &cx).await.map(|(outputs, _)| outputs.into())
            }
        }))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("json_data", &["body"])]
    }
}

/// Builds a request from inputs, sends it, and converts the response to outputs.
pub(super) struct RequestRunner {
    pub(super) executor: RequestExecutor,
    pub(super) format: ResponseFormat,
    pub(super) status_check: StatusCheck,
    pub(super) idempotent: bool,
    /// The authentication that reads its secrets from inputs, if any.
    pub(super) auth: Option<InputAuth>,
    pub(super) form: OutputForm,
}

impl RequestRunner {
    /// Sends one request. Returns the outputs and the time spent waiting for a rate limit.
    pub(super) async fn run(&self, mut inputs: Inputs, cx: &Context) -> Result<(Outputs, Duration)> {
        if self.form.is_sdk() {
            [PARAMS, DATA].into_iter().for_each(|index| format_bools_as_python(&mut inputs, index));
        }
        let secret = self.auth.as_ref().map(|auth| auth.auth_header(&mut inputs)).transpose()?;
        let mut request = PreparedRequest::from_inputs(inputs)?.with_idempotency_key(self.idempotent, cx);
        request.secret = secret;
        let idempotent = request.idempotent;
        let received = self.executor.send(request, cx).await?;
        let status = received.status;
        if !status.is_success()
            && self.status_check.fails(&["status_code", "success", "response.status_code"], cx)
        {
            return Err(received.status_error(idempotent, cx));
        }
        received.warn_of_unparsed_json(self.format, cx);
        let response = received.to_value_as(self.format, self.form)?;
        let outputs = [response, status.as_u16().into(), status.is_success().into()];
        Ok((outputs.into_iter().map(Some).collect(), received.waited))
    }
}
