//! `SDKHealthCheck`: asks services whether they are well, by name.

use std::time::Duration;

use futures_util::future::join_all;
use kailash_core::{
    Error, Kind, Map, Result, Value,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, Output, Outputs, Spec},
    value,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::parameter::{number, truth};
use crate::policy::NodePolicy;

/// The SDK's parameters.
pub(super) const KEYS: &[&str] = &["services", "timeout", "parallel", "fail_fast", "retries", "retry_delay"];

pub(super) fn spec() -> Spec {
    Spec::new("SDKHealthCheck", "sdk", "Asks services by HTTP or Redis whether they are well.")
        .inputs([
            Input::required("services", Kind::List, "Maps of name, type (http or redis), url and, for http, method, headers and expected_status (200 if not given)."),
            Input::with_default("timeout", Kind::Number, 30.0, "Seconds that one service may take."),
            Input::with_default("parallel", Kind::Bool, true, "Whether all are asked at once."),
            Input::with_default("fail_fast", Kind::Bool, false, "Whether the first that is not well ends the check, if they are asked one after the other."),
            Input::optional("retries", Kind::Int, "Has no effect: a service that answers is asked once, as in the SDK."),
            Input::optional("retry_delay", Kind::Number, "Has no effect, as `retries`."),
        ])
        .outputs([
            Output::new("overall_status", Kind::Text, "Healthy, unhealthy, or degraded if only some are well."),
            Output::new("services", Kind::Map, "Each service by name: status, latency in seconds, and status_code or error."),
            Output::new("healthy_count", Kind::Int, "How many are well."),
            Output::new("unhealthy_count", Kind::Int, "How many are not."),
            Output::new("total_latency", Kind::Number, "How long it took, in seconds."),
            Output::new("timestamp", Kind::Text, "When it was done (RFC 3339)."),
        ])
        .effect(Effect::Idempotent)
}

pub(super) fn build(cx: &BuildContext<'_>) -> Result<Body> {
    #[cfg(feature = "http")]
    let client = crate::http::HttpClient::from_services(cx.services);
    #[cfg(not(feature = "http"))]
    let client = cx.node.clone();
    let policy = NodePolicy::of(cx.services);
    Ok(Body::future(move |inputs, cx| {
        let prober = Prober { client: client.clone(), policy: policy.clone() };
        async move { run(&prober, inputs, &cx).await.map(Into::into) }
    }))
}

async fn run(prober: &Prober, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
    let services = inputs.list(0)?;
    let limit = Duration::try_from_secs_f64(number(&inputs, 1, 30.0))
        .map_err(|_| Error::invalid("health.timeout", "`timeout` is no number of seconds").at("timeout"))?;
    let names: Vec<String> = services.iter().enumerate().map(name).collect::<Result<_>>()?;
    let began = cx.clock().monotonic();
    let mut found = Map::new();
    if truth(&inputs, 2, true) {
        let checks = services.iter().map(|service| prober.check(service, limit, cx));
        found.extend(names.into_iter().map(Into::into).zip(join_all(checks).await));
    } else {
        for (name, service) in names.into_iter().zip(&services) {
            let told = prober.check(service, limit, cx).await;
            let is_well = is_healthy(&told);
            found.insert(name, told);
            if !is_well && truth(&inputs, 3, false) {
                break;
            }
        }
    }
    let healthy = found.values().filter(|told| is_healthy(told)).count();
    let unhealthy = found.len() - healthy;
    let status = match (healthy, unhealthy) {
        (_, 0) => "healthy",
        (0, _) => "unhealthy",
        _ => "degraded",
    };
    let took = cx.clock().monotonic().saturating_since(began).as_secs_f64();
    let time = cx.clock().now().to_string();
    let outputs =
        [status.into(), found.into(), healthy.into(), unhealthy.into(), took.into(), Value::from(time)];
    Ok(outputs.into_iter().map(Some).collect())
}

fn name((index, service): (usize, &Value)) -> Result<String> {
    service.get("name").and_then(Value::as_str).map(str::to_owned).ok_or_else(|| {
        Error::missing("health.service", "a service needs a `name`").at(format!("services[{index}]"))
    })
}

fn is_healthy(told: &Value) -> bool {
    told.get("status").and_then(Value::as_str) == Some("healthy")
}

/// What is needed to ask.
struct Prober {
    policy: NodePolicy,
    #[cfg(feature = "http")]
    client: crate::http::HttpClient,
    #[cfg(not(feature = "http"))]
    #[expect(dead_code, reason = "this build has no HTTP")]
    client: kailash_core::Text,
}

impl Prober {
    async fn check(&self, service: &Value, limit: Duration, cx: &Context) -> Value {
        let began = cx.clock().monotonic();
        let told = match tokio::time::timeout(limit, self.ask(service, cx)).await {
            Ok(Ok(told)) => told,
            Ok(Err(error)) => value!({"status": "unhealthy", "error": (error.message())}),
            Err(_) => value!({"status": "unhealthy", "error": (format!("no answer within {limit:?}"))}),
        };
        let mut told = told.into_map().unwrap_or_default();
        told.insert("latency", cx.clock().monotonic().saturating_since(began).as_secs_f64());
        told.into()
    }

    async fn ask(&self, service: &Value, cx: &Context) -> Result<Value> {
        let url = service.get("url").and_then(Value::as_str);
        match service.get("type").and_then(Value::as_str).unwrap_or("http") {
            "http" => {
                let url = url.ok_or_else(|| Error::missing("health.service", "a service needs a `url`"))?;
                self.ask_http(service, url, cx).await
            }
            "redis" => ping(url.unwrap_or("redis://localhost:6379"), &self.policy).await,
            other => {
                let message = format!("services of type `{other}` cannot be asked");
                Err(Error::invalid("health.service", message))
            }
        }
    }

    #[cfg(feature = "http")]
    async fn ask_http(&self, service: &Value, url: &str, cx: &Context) -> Result<Value> {
        let method = service.get("method").and_then(Value::as_str).unwrap_or("GET");
        let nothing = Map::new();
        let headers = service.get("headers").and_then(Value::as_map).unwrap_or(&nothing);
        let (status, time) = crate::http::fetch_status(&self.client, method, url, headers, cx).await?;
        let expected = match service.get("expected_status") {
            None | Some(Value::Null) => vec![200],
            Some(Value::List(several)) => several.iter().filter_map(Value::as_u64).collect(),
            Some(one) => one.as_u64().into_iter().collect(),
        };
        Ok(if expected.contains(&u64::from(status)) {
            value!({"status": "healthy", "status_code": status, "response_time": time})
        } else {
            let error = format!("Unexpected status code: {status}");
            value!({"status": "unhealthy", "status_code": status, "error": error})
        })
    }

    #[cfg(not(feature = "http"))]
    async fn ask_http(&self, _: &Value, _: &str, _: &Context) -> Result<Value> {
        Err(Error::invalid("health.http", "this build has no HTTP"))
    }
}

/// Asks a server of Redis whether it is there. One that wants a password says so, which is an answer.
async fn ping(url: &str, policy: &NodePolicy) -> Result<Value> {
    let wrong = || Error::invalid("health.service", "not an address of the form redis://HOST:PORT");
    let place = url.strip_prefix("redis://").ok_or_else(wrong)?;
    let place = place.rsplit('@').next().and_then(|place| place.split('/').next()).ok_or_else(wrong)?;
    let failed = |error: std::io::Error| Error::invalid("health.connect", format!("cannot connect: {error}"));
    let mut stream = policy.connect(place, 6379).await?.map_err(failed)?;
    stream.write_all(b"PING\r\n").await.map_err(failed)?;
    let mut answer = [0; 64];
    let count = stream.read(&mut answer).await.map_err(failed)?;
    if answer[..count].starts_with(b"+PONG") || answer[..count].starts_with(b"-NOAUTH") {
        return Ok(value!({"status": "healthy"}));
    }
    Err(Error::invalid("health.redis", "the server does not answer as Redis does"))
}
