//! `SDKHealthCheck`: probes the health of named services.

use std::time::Duration;

use futures_util::future::join_all;
use kailash_core::{
    Error, Kind, Map, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, Outputs, Role, Spec},
    ports, value,
};
use kailash_nodes_kit::{
    parameter::{boolean, number},
    policy::NodePolicy,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The SDK's parameters.
pub(super) const KEYS: &[&str] = &["services", "timeout", "parallel", "fail_fast", "retries", "retry_delay"];

ports! {
    inputs In {
        SERVICES as Data: required(
            Kind::List,
            "Maps of name, type (http or redis), url and, for http, method, headers and expected_status (default 200).",
        ),
        TIMEOUT: with_default(Kind::Number, 30.0, "Timeout per service, in seconds."),
        PARALLEL: with_default(Kind::Bool, true, "Whether all services are checked concurrently."),
        FAIL_FAST: with_default(
            Kind::Bool,
            false,
            "Whether a sequential check stops at the first unhealthy service.",
        ),
        RETRIES: optional(
            Kind::Int,
            "Has no effect: a service that responds is checked once, as in the SDK.",
        ),
        RETRY_DELAY: optional(Kind::Number, "Has no effect, like `retries`."),
    }
    outputs Out {
        OVERALL_STATUS: new(
            Kind::Text,
            "One of healthy, unhealthy, or degraded if only some services are healthy.",
        ),
        SERVICES: new(
            Kind::Map,
            "Each service by name: status, latency in seconds, and status_code or error.",
        ),
        HEALTHY_COUNT: new(Kind::Int, "The number of healthy services."),
        UNHEALTHY_COUNT: new(Kind::Int, "The number of unhealthy services."),
        TOTAL_LATENCY: new(Kind::Number, "The duration, in seconds."),
        TIMESTAMP: new(Kind::Text, "The completion time (RFC 3339)."),
    }
}

pub(super) fn spec() -> Spec {
    Spec::new("SDKHealthCheck", "sdk", "Checks the health of HTTP and Redis services.")
        .ports(In)
        .role("services.url", Role::Url)
        .checks_access()
        .seconds(&["timeout", "retry_delay"])
        .ports(Out)
        .effect(Effect::Idempotent)
}

pub(super) fn build(cx: &BuildContext<'_>) -> Result<Body> {
    #[cfg(feature = "http")]
    let client = crate::http::HttpClient::from_services(cx.services);
    #[cfg(not(feature = "http"))]
    let client = cx.node.clone();
    let policy = NodePolicy::of(cx.services);
    Ok(Body::future(move |inputs, cx| {
        let prober = ServiceProber { client: client.clone(), policy: policy.clone() };
        async move { run(&prober, inputs, &cx).await.map(Into::into) }
    }))
}

async fn run(prober: &ServiceProber, mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
    let services = inputs.list(In::SERVICES)?;
    let limit = Duration::try_from_secs_f64(number(&inputs, In::TIMEOUT, 30.0)).map_err(|_| {
        Error::invalid("health.timeout", "`timeout` must be a non-negative number of seconds").at("timeout")
    })?;
    let names: Vec<String> = services.iter().enumerate().map(service_name).collect::<Result<_>>()?;
    let started = cx.clock().monotonic();
    let mut results = Map::new();
    if boolean(&inputs, In::PARALLEL, true) {
        let checks = services.iter().map(|service| prober.check(service, limit, cx));
        results.extend(names.into_iter().map(Into::into).zip(join_all(checks).await));
    } else {
        for (name, service) in names.into_iter().zip(&services) {
            let result = prober.check(service, limit, cx).await;
            let passed = is_healthy(&result);
            results.insert(name, result);
            if !passed && boolean(&inputs, In::FAIL_FAST, false) {
                break;
            }
        }
    }
    let healthy = results.values().filter(|result| is_healthy(result)).count();
    let unhealthy = results.len() - healthy;
    let status = match (healthy, unhealthy) {
        (_, 0) => "healthy",
        (0, _) => "unhealthy",
        _ => "degraded",
    };
    let elapsed = cx.clock().monotonic().saturating_since(started).as_secs_f64();
    let time = cx.clock().now().to_string();
    let outputs = [
        (Out::OVERALL_STATUS, status.into()),
        (Out::SERVICES, results.into()),
        (Out::HEALTHY_COUNT, healthy.into()),
        (Out::UNHEALTHY_COUNT, unhealthy.into()),
        (Out::TOTAL_LATENCY, elapsed.into()),
        (Out::TIMESTAMP, Value::from(time)),
    ];
    Ok(Outputs::of(outputs))
}

fn service_name((index, service): (usize, &Value)) -> Result<String> {
    service.get("name").and_then(Value::as_str).map(str::to_owned).ok_or_else(|| {
        Error::missing("health.service", "a service needs a `name`").at(format!("services[{index}]"))
    })
}

fn is_healthy(result: &Value) -> bool {
    result.get("status").and_then(Value::as_str) == Some("healthy")
}

/// The policy and client that probes use.
struct ServiceProber {
    policy: NodePolicy,
    #[cfg(feature = "http")]
    client: crate::http::HttpClient,
    #[cfg(not(feature = "http"))]
    #[expect(dead_code, reason = "this build has no HTTP support")]
    client: kailash_core::Text,
}

impl ServiceProber {
    async fn check(&self, service: &Value, limit: Duration, cx: &Context) -> Value {
        let started = cx.clock().monotonic();
        let result = match tokio::time::timeout(limit, self.probe(service, cx)).await {
            Ok(Ok(result)) => result,
            Ok(Err(error)) => value!({"status": "unhealthy", "error": (error.message())}),
            Err(_) => value!({"status": "unhealthy", "error": (format!("no response within {limit:?}"))}),
        };
        let mut result = result.into_map().unwrap_or_default();
        result.insert("latency", cx.clock().monotonic().saturating_since(started).as_secs_f64());
        result.into()
    }

    async fn probe(&self, service: &Value, cx: &Context) -> Result<Value> {
        let url = service.get("url").and_then(Value::as_str);
        match service.get("type").and_then(Value::as_str).unwrap_or("http") {
            "http" => {
                let url = url.ok_or_else(|| Error::missing("health.service", "a service needs a `url`"))?;
                self.probe_http(service, url, cx).await
            }
            "redis" => ping(url.unwrap_or("redis://localhost:6379"), &self.policy).await,
            other => {
                let message = format!("unsupported service type `{other}`");
                Err(Error::invalid("health.service", message))
            }
        }
    }

    #[cfg(feature = "http")]
    async fn probe_http(&self, service: &Value, url: &str, cx: &Context) -> Result<Value> {
        let method = service.get("method").and_then(Value::as_str).unwrap_or("GET");
        let no_headers = Map::new();
        let headers = service.get("headers").and_then(Value::as_map).unwrap_or(&no_headers);
        let (status, time) =
            kailash_nodes_net::http::fetch_status(&self.client, method, url, headers, cx).await?;
        let expected = match service.get("expected_status") {
            None | Some(Value::Null) => vec![200],
            Some(Value::List(codes)) => codes.iter().filter_map(Value::as_u64).collect(),
            Some(code) => code.as_u64().into_iter().collect(),
        };
        Ok(if expected.contains(&u64::from(status)) {
            value!({"status": "healthy", "status_code": status, "response_time": time})
        } else {
            let error = format!("Unexpected status code: {status}");
            value!({"status": "unhealthy", "status_code": status, "error": error})
        })
    }

    #[cfg(not(feature = "http"))]
    async fn probe_http(&self, _: &Value, _: &str, _: &Context) -> Result<Value> {
        Err(Error::invalid("health.http", "this build has no HTTP support"))
    }
}

/// Pings a Redis server. A reply that demands authentication also counts as healthy.
async fn ping(url: &str, policy: &NodePolicy) -> Result<Value> {
    let invalid_url = || Error::invalid("health.service", "not an address of the form redis://HOST:PORT");
    let address = url.strip_prefix("redis://").ok_or_else(invalid_url)?;
    let address =
        address.rsplit('@').next().and_then(|address| address.split('/').next()).ok_or_else(invalid_url)?;
    let failed = |error: std::io::Error| Error::invalid("health.connect", format!("cannot connect: {error}"));
    let mut stream = policy.connect(address, 6379).await?.map_err(failed)?;
    stream.write_all(b"PING\r\n").await.map_err(failed)?;
    let mut reply = [0; 64];
    let count = stream.read(&mut reply).await.map_err(failed)?;
    if reply[..count].starts_with(b"+PONG") || reply[..count].starts_with(b"-NOAUTH") {
        return Ok(value!({"status": "healthy"}));
    }
    Err(Error::invalid("health.redis", "the server's reply is not a Redis reply"))
}
