//! Tests of the metrics export from a real host to a mock collector.

use kailash_test_support::otlp::{ProtoMessage, attributes, collector};

use super::export::config;
use crate::lifecycle::Host;

#[tokio::test]
async fn the_collector_receives_all_metrics_when_the_host_stops() {
    let (url, received) = collector();
    let folder = tempfile::tempdir().unwrap();
    let mut config = config(&url);
    config.host.data = folder.path().join("data");
    let host = Host::start(config).await.unwrap();
    for seconds in [0.003, 0.004, 1000.0] {
        host.metrics.record_request("GET", "/runs/{id}", 200, seconds);
    }
    host.shutdown().await;
    host.stop().await;
    let request = received.try_recv().unwrap();
    assert_eq!(
        (request.path.as_str(), request.content_type.as_str()),
        ("/v1/metrics", "application/x-protobuf")
    );
    assert_eq!(request.resource["service.name"], "pump-7");
    assert_eq!(request.resource["service.instance.id"], host.identity.id);
    let named = |name: &str| -> &ProtoMessage {
        let found = request.metrics.iter().find(|metric| metric.text(1) == name);
        found.unwrap_or_else(|| panic!("{name} is missing"))
    };

    let sum = &named("kailash_http_requests_total").messages(7)[0];
    assert_eq!((sum.number(2), sum.number(3)), (2, 1), "cumulative, and monotonic");
    let point = &sum.messages(1)[0];
    assert_eq!((attributes(point, 7)["route"].as_str(), point.number(6)), ("/runs/{id}", 3));
    assert!(
        0 < point.number(2) && point.number(2) < point.number(3),
        "the start time precedes the sample time"
    );

    let duration = named("kailash_http_request_duration_seconds");
    let histogram = &duration.messages(9)[0];
    let point = &histogram.messages(1)[0];
    assert_eq!((duration.text(3).as_str(), histogram.number(2), point.number(4)), ("s", 2, 3));
    assert_eq!(f64::from_bits(point.number(5)).round(), 1000.0);
    let fixed64s = |field| -> Vec<u64> {
        let bytes = point.bytes(field);
        bytes.chunks_exact(8).map(|chunk| u64::from_le_bytes(chunk.try_into().unwrap())).collect()
    };
    assert_eq!(fixed64s(6), [0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 1], "bucket counts are not cumulative");
    let bounds: Vec<f64> = fixed64s(7).into_iter().map(f64::from_bits).collect();
    assert_eq!((bounds.len(), bounds[3], bounds[11]), (12, 0.005, 300.0), "the last bucket has no bound");

    let pending = &named("kailash_runs_pending").messages(5)[0].messages(1)[0];
    assert_eq!(pending.number(6), 0);
}
