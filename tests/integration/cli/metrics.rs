//! Prometheus metrics of workers, and the queue metrics of a host.

use std::{
    io::Write,
    net::TcpListener,
    time::{Duration, Instant},
};

use kailash_test_support::{redis::RedisServer, wait::Wait};
use serde_json::{Value, json};

use crate::{
    cli::{
        redis::{WorkerProcess, start_host},
        support::{CommandOutput, Folder},
    },
    http_client,
};

/// Limit on the duration of a scrape, well below the Prometheus timeout of 10 s.
const MAX_SCRAPE_DURATION: Duration = Duration::from_secs(5);

/// Scrapes `url`, checks the duration, and returns the samples by name and labels.
async fn scrape(url: &str) -> Vec<(String, f64)> {
    let started = Instant::now();
    let response = http_client::new().get(url).send().await.unwrap();
    assert_eq!(response.status(), 200);
    let text = response.text().await.unwrap();
    assert!(started.elapsed() < MAX_SCRAPE_DURATION, "{:?}", started.elapsed());
    assert!(text.ends_with("# EOF\n"), "{text}");
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    samples
        .map(|line| line.rsplit_once(' ').unwrap())
        .map(|(name, value)| (name.to_owned(), value.parse().unwrap()))
        .collect()
}

fn value(metrics: &[(String, f64)], name: &str) -> f64 {
    let found = metrics.iter().find(|(metric, _)| metric == name);
    found.unwrap_or_else(|| panic!("no {name} in {metrics:#?}")).1
}

/// Parses the call count from a line of `INFO commandstats`.
fn parse_calls(line: &str) -> u64 {
    line.split(['=', ',']).nth(1).unwrap().parse().unwrap()
}

mod needs_redis {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn metrics_report_queues_workers_and_an_unreachable_broker() {
        let folder = Folder::new();
        let redis = RedisServer::start();
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let worker = WorkerProcess::start(&folder, &redis, &["--listen", "127.0.0.1:0"]);
        let workers = || {
            CommandOutput::from_output(
                folder.command(&["workers", "--json"]).env("KAILASH_REDIS", redis.url()).output().unwrap(),
            )
        };
        while workers().json() == json!([]) {}
        let host = start_host(&folder, &redis, &[]);
        let host_url = &host.url;
        let run = async |node: Value| {
            let workflow = json!({"format": "1.0", "name": "one", "nodes": {"node": node}});
            let url = format!("{host_url}/execute");
            http_client::new().post(url).json(&json!({ "workflow": workflow })).send().await.unwrap().status()
        };
        let expression = |text| json!({"type": "Expression", "config": {"expression": text}});
        assert_eq!(run(expression("1 + 1")).await, 200);
        assert_eq!(run(expression("1 + 1")).await, 200);
        assert_ne!(run(expression("nothing.there")).await, 200);

        // One task stays in flight.
        let request_node = json!({"type": "HTTPRequest", "config": {"url": format!("http://{}/", server.local_addr().unwrap())}});
        let mut connection = None;
        let check_metrics = async {
            let accepted = tokio::task::spawn_blocking(move || server.accept().unwrap().0);
            connection = Some(accepted.await.unwrap());
            let worker_url = worker.metrics.as_deref().unwrap();
            let metrics = format!("{host_url}/metrics");
            let samples = scrape(worker_url).await;
            let health = http_client::new()
                .get(worker_url.replace("/metrics", "/health"))
                .send()
                .await
                .unwrap()
                .json::<Value>()
                .await
                .unwrap();
            assert_eq!(health["status"], "healthy");
            for (name, expected) in [
                (r#"kailash_worker_tasks_total{queue="default",outcome="finished"}"#, 2.0),
                (r#"kailash_worker_tasks_total{queue="default",outcome="failed"}"#, 1.0),
                (r#"kailash_worker_in_flight{queue="default"}"#, 1.0),
                (r#"kailash_worker_taken_over_total{queue="default"}"#, 0.0),
            ] {
                assert_eq!(value(&samples, name), expected, "{name}");
            }
            assert!(value(&samples, r#"kailash_worker_busy_seconds_total{queue="default"}"#) > 0.0);
            assert!(value(&samples, "process_resident_memory_bytes") > 1e6);

            let samples = scrape(&metrics).await;
            for (name, expected) in [
                ("kailash_broker_up", 1.0),
                ("kailash_workers", 1.0),
                ("kailash_dead_letters", 0.0),
                (r#"kailash_queue_depth{queue="default"}"#, 1.0),
                (r#"kailash_queue_lag{queue="default"}"#, 0.0),
                (r#"kailash_queue_in_flight{queue="default"}"#, 1.0),
                (r#"kailash_queue_redelivered{queue="default"}"#, 0.0),
                (r#"kailash_queue_workers{queue="default"}"#, 1.0),
            ] {
                assert_eq!(value(&samples, name), expected, "{name}");
            }
            assert!(value(&samples, r#"kailash_queue_oldest_age_seconds{queue="default"}"#) > 0.0);
            let xlen_calls = || {
                redis
                    .query::<String>("INFO commandstats")
                    .lines()
                    .find(|line| line.starts_with("cmdstat_xlen"))
                    .map(parse_calls)
            };
            let before = xlen_calls();
            let started = Instant::now();
            for _ in 0..20 {
                scrape(&metrics).await;
            }
            assert!(
                started.elapsed() > Duration::from_secs(4) || xlen_calls() == before,
                "every scrape queries Redis"
            );
            connection.as_mut().unwrap().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").unwrap();
        };
        assert_eq!(tokio::join!(run(request_node), check_metrics).0, 200);

        drop(redis);
        let metrics = format!("{host_url}/metrics");
        let wait = Wait::new("the host detects that Redis is down").within(Duration::from_secs(20));
        let probe = async || scrape(&metrics).await;
        let samples =
            wait.every_ms(100).value(probe, |samples| value(samples, "kailash_broker_up") == 0.0).await;
        assert!(
            !samples.iter().any(|(name, _)| name.starts_with("kailash_queue_")),
            "queue metrics are omitted while Redis is down"
        );
    }
}
