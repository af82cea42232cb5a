//! The `HealthCheck` node: probes the dependencies of a workflow.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outcome, Outputs, Role, Setup, Spec},
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{
    policy::{FileAccess, NodePolicy},
    seconds::{check_seconds, seconds},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{probe::HealthProber, target::HealthTarget};

/// Checks a list of targets concurrently: servers, ports, file systems and processes.
///
/// An unhealthy target does not fail the node; check the output `status`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HealthCheck {
    /// The default timeout per target, in seconds.
    #[serde(alias = "timeout")]
    timeout_s: f64,
    /// The maximum number of targets that are checked concurrently.
    max_concurrency: usize,
    /// The maximum number of targets.
    max_targets: usize,
}

impl Default for HealthCheck {
    fn default() -> Self {
        Self { timeout_s: 5.0, max_concurrency: 16, max_targets: 1000 }
    }
}

ports! {
    inputs In {
        TARGETS as Data: required(
            Kind::List,
            "Maps of name, type (http, tcp, disk, process), timeout_s, critical and, by type: url and expected_status (a \
             status or a list; default 2xx); address (HOST:PORT); path, min_free_bytes and min_free_percent (default 5); pid or \
             pid_file.",
        ),
    }
    outputs Out {
        STATUS: new(
            Kind::Text,
            "`healthy` if all targets are healthy; `unhealthy` if none is or a `critical` one is not; otherwise `degraded`.",
        ),
        RESULTS: new(
            Kind::List,
            "For each target, in order: name, type, healthy, critical, response_time_ms, and either error and code or the probe details.",
        ),
        HEALTHY_COUNT: new(Kind::Int, "The number of healthy targets."),
        TOTAL_COUNT: new(Kind::Int, "The number of targets."),
    }
}

impl NodeType for HealthCheck {
    fn spec() -> Spec {
        Spec::new(
            "HealthCheck",
            "operations",
            "Checks the health of servers, ports, file systems and processes.",
        )
        .ports(In)
        .role("targets.url", Role::Url)
        .role("targets.address", Role::Servers { default_port: 0 })
        .role("targets.path", Role::ReadFile)
        .role("targets.pid_file", Role::ReadFile)
        .checks_access()
        .ports(Out)
        .effect(Effect::Idempotent)
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(crate::sdk::health_check)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "timeout_s", self.timeout_s);
        if self.max_concurrency == 0 {
            let issue = Issue::error("health.max_concurrency", "max_concurrency must be at least 1");
            setup.issues.push(issue.at("config.max_concurrency"));
        }
        let targets = setup.config.get("targets").and_then(Value::as_list).unwrap_or_default();
        for (index, target) in targets.iter().enumerate() {
            if let Err(error) = HealthTarget::parse(target, Duration::from_secs(1), &FileAccess::default()) {
                setup.issues.push(Issue::from_error(&error).at(format!("config.targets[{index}]")));
            }
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let timeout = seconds(self.timeout_s)?;
        let prober = HealthProber {
            policy: NodePolicy::of(cx.services),
            #[cfg(feature = "http")]
            http: crate::http::HttpClient::from_services(cx.services),
        };
        let body = Arc::new(HealthCheckBody {
            prober,
            timeout,
            files: FileAccess::of(cx),
            max_concurrency: self.max_concurrency,
            max_targets: self.max_targets,
        });
        Ok(Body::future(move |inputs, cx| {
            let body = Arc::clone(&body);
            async move { body.run(inputs, cx).await }
        }))
    }
}

struct HealthCheckBody {
    prober: HealthProber,
    timeout: Duration,
    files: FileAccess,
    max_concurrency: usize,
    max_targets: usize,
}

impl HealthCheckBody {
    async fn run(&self, mut inputs: Inputs, cx: Context) -> Result<Outcome> {
        let items = inputs.list(In::TARGETS)?;
        if items.is_empty() {
            return Err(Error::invalid("health.target", "there is no target to check").at("targets"));
        }
        if items.len() > self.max_targets {
            let message = format!("there are {} targets, more than {}", items.len(), self.max_targets);
            return Err(Error::new(ErrorKind::Limit, "health.max_targets", message)
                .with_retry(kailash_core::Retry::Never)
                .with_hint("raise `max_targets`"));
        }
        let targets = items.iter().enumerate().map(|(index, item)| {
            HealthTarget::parse(item, self.timeout, &self.files)
                .map_err(|error| error.at(format!("targets[{index}]")))
        });
        let targets = targets.collect::<Result<Vec<HealthTarget>>>()?;
        let checks = targets.into_iter().map(|target| self.check(target, &cx));
        let results: Vec<(bool, bool, Value)> =
            stream::iter(checks).buffered(self.max_concurrency).collect().await;
        let healthy = results.iter().filter(|(healthy, ..)| *healthy).count();
        let is_critical = results.iter().any(|(healthy, critical, _)| *critical && !healthy);
        let status = match healthy {
            _ if is_critical => "unhealthy",
            healthy if healthy == results.len() => "healthy",
            0 => "unhealthy",
            _ => "degraded",
        };
        let total = results.len();
        let results: Value = results.into_iter().map(|(_, _, result)| result).collect();
        let outputs = [
            (Out::STATUS, status.into()),
            (Out::RESULTS, results),
            (Out::HEALTHY_COUNT, healthy.into()),
            (Out::TOTAL_COUNT, total.into()),
        ];
        Ok(Outputs::of(outputs).into())
    }

    /// Probes a target. Returns whether it is healthy, whether it is critical, and its result entry.
    async fn check(&self, target: HealthTarget, cx: &Context) -> (bool, bool, Value) {
        let HealthTarget { name, kind, check, timeout, critical } = target;
        let started = cx.clock().monotonic();
        let outcome =
            tokio::time::timeout(timeout, self.prober.probe(check, cx)).await.unwrap_or_else(|_| {
                Err(Error::new(
                    ErrorKind::Timeout,
                    "health.timeout",
                    format!("no response within {timeout:?}"),
                )
                .with_hint("check the target, or raise `timeout_s`"))
            });
        let elapsed = cx.clock().monotonic().saturating_since(started);
        let mut result = Map::with_capacity(8);
        result.insert("name", name);
        result.insert("type", kind);
        result.insert("healthy", outcome.is_ok());
        result.insert("critical", critical);
        result.insert("response_time_ms", elapsed.as_secs_f64() * 1e3);
        let healthy = outcome.is_ok();
        match outcome {
            Ok(details) => {
                for (name, value) in &details {
                    result.insert(name.clone(), value.clone());
                }
            }
            Err(error) => {
                result.insert("error", error.message());
                result.insert("code", error.code());
            }
        }
        (healthy, critical, result.into())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn run(config: Value, targets: Vec<Value>) -> Result<Map> {
        let node = NodeTest::new::<HealthCheck>(config, &Services::default())?;
        node.run(value!({"targets": targets})).await
    }

    fn result(outputs: &Map, index: usize) -> &Value {
        &outputs.get("results").and_then(Value::as_list).unwrap()[index]
    }

    fn codes(outputs: &Map) -> Vec<Option<&str>> {
        let results = outputs.get("results").and_then(Value::as_list).unwrap().iter();
        results.map(|result| result.get("code").and_then(Value::as_str)).collect()
    }

    /// Returns a target for a closed port, a listener, and a target for that listener.
    fn ports() -> (Value, std::net::TcpListener, Value) {
        let free = kailash_core::testing::reserve_address();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let target =
            |address: std::net::SocketAddr| value!({"type": "tcp", "address": (address.to_string())});
        (target(free), listener, target(address))
    }

    #[tokio::test]
    async fn status_depends_on_healthy_and_critical_targets() {
        let (down, _listener, up) = ports();
        let critical = |target: &Value| {
            let mut target = target.clone().into_map().unwrap();
            target.insert("critical", true);
            Value::from(target)
        };
        for (targets, status, healthy) in [
            (vec![up.clone(), up.clone()], "healthy", 2),
            (vec![up.clone(), down.clone()], "degraded", 1),
            (vec![down.clone(), down.clone()], "unhealthy", 0),
            (vec![up.clone(), critical(&down)], "unhealthy", 1),
            (vec![critical(&up), down.clone()], "degraded", 1),
        ] {
            let total = targets.len();
            let outputs = run(value!({}), targets).await.unwrap();
            assert_eq!(outputs.get("status"), Some(&value!(status)));
            assert_eq!(outputs.get("healthy_count"), Some(&value!(healthy)));
            assert_eq!(outputs.get("total_count"), Some(&value!(total)));
        }
        let outputs = run(value!({}), vec![down]).await.unwrap();
        assert_eq!(codes(&outputs), [Some("health.connect")]);
        assert!(result(&outputs, 0).get("response_time_ms").and_then(Value::as_f64).is_some());
    }

    #[cfg(feature = "http")]
    #[tokio::test]
    async fn http_target_is_healthy_with_the_expected_status() {
        use wiremock::{Mock, MockServer, ResponseTemplate, matchers::path};
        let server = MockServer::start().await;
        Mock::given(path("/ok")).respond_with(ResponseTemplate::new(204)).mount(&server).await;
        let slow = ResponseTemplate::new(200).set_delay(Duration::from_secs(20));
        Mock::given(path("/slow")).respond_with(slow).mount(&server).await;
        let url = |path: &str| format!("{}{path}?token=hunter2", server.uri());
        let targets = vec![
            value!({"name": "ok", "url": (url("/ok"))}),
            value!({"name": "gone", "url": (url("/gone"))}),
            value!({"name": "gone as expected", "url": (url("/gone")), "expected_status": [404, 410]}),
            value!({"name": "slow", "url": (url("/slow")), "timeout_s": 0.2}),
            value!({"name": "nowhere", "url": "no address"}),
        ];
        let outputs = run(value!({}), targets).await.unwrap();
        let expected = [None, Some("health.status"), None, Some("health.timeout"), Some("http.url")];
        assert_eq!(codes(&outputs), expected, "in the order of the targets");
        assert_eq!(result(&outputs, 0).get("status_code"), Some(&value!(204)));
        assert!(!format!("{outputs:?}").contains("hunter2"));
    }

    #[tokio::test]
    async fn disk_and_process_targets_are_checked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().display().to_string();
        let file = |name: &str, content: &str| {
            std::fs::write(dir.path().join(name), content).unwrap();
            dir.path().join(name).display().to_string()
        };
        let mut exited = std::process::Command::new("true").spawn().unwrap();
        exited.wait().unwrap();
        let targets = vec![
            value!({"path": (path.clone()), "min_free_percent": 0}),
            value!({"path": (path.clone()), "min_free_bytes": (u64::MAX)}),
            value!({"path": (format!("{path}/none"))}),
            value!({"pid": (i64::from(std::process::id()))}),
            value!({"pid": (i64::from(exited.id()))}),
            value!({"pid_file": (file("pid", &format!("{}\n", std::process::id())))}),
            value!({"pid_file": (file("bad", "nothing"))}),
        ];
        let outputs = run(value!({}), targets).await.unwrap();
        let expected = [
            None,
            Some("health.disk"),
            Some("io.not_found"),
            None,
            Some("health.process"),
            None,
            Some("health.pid"),
        ];
        assert_eq!(codes(&outputs), expected);
        assert!(result(&outputs, 0).get("free_bytes").and_then(Value::as_u64).unwrap() > 0);
    }

    #[tokio::test]
    async fn targets_are_checked_concurrently() {
        // The peer accepts connections but never responds, so each check times out.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let target = value!({"url": (format!("http://{}/", silent.local_addr().unwrap())), "timeout_s": 0.5});
        let started = std::time::Instant::now();
        let outputs = run(value!({}), vec![target; 10]).await.unwrap();
        assert_eq!(outputs.get("status"), Some(&value!("unhealthy")));
        assert!(started.elapsed() < Duration::from_secs(4), "sequential checks would take 5 s");
    }

    #[tokio::test]
    async fn invalid_targets_and_config_are_rejected() {
        let (up, _listener, _) = ports();
        assert_eq!(run(value!({}), vec![]).await.unwrap_err().code(), "health.target");
        let error = run(value!({}), vec![up.clone(), value!({"type": "ftp"})]).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("health.target", Some("targets[1]")));
        let error = run(value!({"max_targets": 1}), vec![up.clone(), up]).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "health.max_targets"));
        let config = value!({"timeout_s": 0, "max_concurrency": 0, "targets": [{"type": "ftp"}]});
        let error = NodeTest::new::<HealthCheck>(config, &Services::default()).err().unwrap();
        for code in ["config.seconds", "health.max_concurrency", "health.target"] {
            assert!(error.message().contains(&format!("[{code}]")), "{error}");
        }
    }
}
