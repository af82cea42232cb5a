//! `RateLimitedAPI`: sends HTTP requests under a rate limit that all runs of a host share.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Kind, Result, Text, Value,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Inputs, NodeType, Output, Role, Setup, Spec},
    validate::Issue,
};
use kailash_nodes_kit::output_form::OutputForm;
use kailash_nodes_kit::secret::SecretRef;

use super::{
    limiter::{RateLimit, Strategy},
    limits::{RateLimitGate, RateLimits},
};
use crate::http::{
    ResponseFormat,
    config::{bind_auth, check_seconds, check_url, duration, request_config, secret_url},
    parts::parse_method,
    request::{In, Out, RequestRunner, STATUS_REPORTS, checked_reference},
};

/// The upper bound of `max_requests` and `burst_limit`.
const MAX_REQUEST_LIMIT: u32 = 100_000;

request_config! {
    /// Sends an HTTP request under a rate limit.
    ///
    /// Requests with the same `limit_key` and the same limit are counted together, across all runs and workflows of the
    /// host. Each attempt and each redirect counts. When a server returns 429, or 403 for a rate limit, all requests
    /// with that key wait.
    pub struct RateLimitedApi {
        /// The maximum number of requests per window; an average for `token_bucket`.
        #[serde(default = "max_requests")]
        max_requests: u32,
        /// The length of a window in seconds.
        #[serde(default = "time_window_s", alias = "time_window")]
        time_window_s: f64,
        /// The rate limiting algorithm.
        #[serde(default)]
        strategy: Strategy,
        /// The maximum burst of a `token_bucket`, in requests. Defaults to `max_requests`.
        #[serde(default)]
        burst_limit: Option<u32>,
        /// The maximum time in seconds that a request waits for the rate limit. If the expected wait is longer, the
        /// node fails immediately with a retryable error.
        #[serde(default = "max_wait_s")]
        max_wait_s: f64,
        /// The key under which requests are counted together. Defaults to the origin of the URL.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        limit_key: Option<String>,
        /// The format in which the response body is decoded.
        #[serde(default)]
        response_format: ResponseFormat,
        /// Whether a status other than 2xx fails the node. If omitted, it does unless the workflow reads the status.
        #[serde(default)]
        raise_for_status: Option<bool>,
        #[serde(skip)]
        secret_url: Option<SecretRef>,
    }
}

fn max_requests() -> u32 {
    100
}

fn time_window_s() -> f64 {
    60.0
}

fn max_wait_s() -> f64 {
    60.0
}

/// The output that follows those of a request.
const WAITED_MS: usize = Out::LEN;

impl NodeType for RateLimitedApi {
    fn spec() -> Spec {
        let waited = Output::new(
            "waited_ms",
            Kind::Number,
            "The time that the requests waited for the rate limit, in milliseconds.",
        );
        let spec = Spec::new(
            "RateLimitedAPI",
            "http",
            "Sends an HTTP request under a rate limit that all runs of a host share.",
        )
        .ports(In)
        .checks_access()
        .ports(Out)
        .reports_in(STATUS_REPORTS)
        .effect(Effect::Effectful);

        let outputs = spec.ports.outputs.to_vec();
        spec.outputs(outputs.into_iter().chain([waited]))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.idempotent |= self.read_only;
        setup.honours_key = self.idempotent;
        self.send_options().validate(setup);
        check_url(setup);
        self.secret_url = secret_url(setup);
        self.bound_url = bind_auth(setup, self.auth.as_ref(), "url", crate::http::parts::parse_url);
        check_seconds(setup, "time_window_s", self.time_window_s, 0.001);
        check_seconds(setup, "max_wait_s", self.max_wait_s, 0.0);
        let mut report = |name: &str, message: String| {
            setup.issues.push(Issue::error("config.limit", message).at(format!("config.{name}")));
        };
        if !(1..=MAX_REQUEST_LIMIT).contains(&self.max_requests) {
            report(
                "max_requests",
                format!("max_requests is {}, must be 1 to {MAX_REQUEST_LIMIT}", self.max_requests),
            );
        }
        match (self.strategy, self.burst_limit) {
            (Strategy::SlidingWindow, Some(_)) => {
                report("burst_limit", "burst_limit does not apply to a sliding window".to_owned());
            }
            (_, Some(burst)) if !(1..=MAX_REQUEST_LIMIT).contains(&burst) => {
                report("burst_limit", format!("burst_limit is {burst}, must be 1 to {MAX_REQUEST_LIMIT}"));
            }
            _ => {}
        }
        match setup.config.get("method").and_then(Value::as_str) {
            Some(name) => parse_method(name).map(drop).map_err(|error| error.at("method")),
            None => Ok(()),
        }
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().unsupported(&[
            "rate_limit_config",
            "respect_rate_limits",
            "wait_on_rate_limit",
            "wrapped_node",
        ])
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        self.read_only
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let mut executor = self.send_options().executor(cx.services)?;
        executor.sender.gate = Some(RateLimitGate {
            limits: cx.services.require::<RateLimits>("RateLimits")?.clone(),
            limit: RateLimit {
                strategy: self.strategy,
                max_requests: self.max_requests,
                window: duration(self.time_window_s)?,
                burst: self.burst_limit.unwrap_or(self.max_requests),
            },
            key: self.limit_key.as_deref().map(Text::from),
            max_wait: duration(self.max_wait_s)?,
        });
        let format = self.response_format;
        let raise_for_status = self.raise_for_status;
        let idempotent = self.idempotent;
        let auth = self.send_options().input_auth(In::LEN)?;
        let form = OutputForm::Own;
        let secret_url = checked_reference(self.secret_url.as_ref(), cx)?;
        let runner = Arc::new(RequestRunner {
            executor,
            format,
            raise_for_status,
            idempotent,
            auth,
            form,
            secret_url,
        });
        Ok(Body::future(move |inputs, cx| {
            let runner = Arc::clone(&runner);
            async move {
                let (mut outputs, waited) = runner.run(inputs, &cx).await?;
                outputs.set(WAITED_MS, millis(waited));
                Ok(outputs.into())
            }
        }))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("json_data", &["body"])]
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
