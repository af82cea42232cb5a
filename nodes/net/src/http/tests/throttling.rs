//! Tests against services that report a rate limit with status 403, as GitHub does.

use std::time::Duration;

use kailash_core::{ErrorKind, Retry, Services, testing::NodeTest, value};
use wiremock::{Mock, MockServer, ResponseTemplate, matchers::any};

use super::mock_server::start_mock;
use crate::http::{HttpRequest, RateLimitedApi, RateLimits};

/// Builds a 403 response whose `Date` is the Unix time 1,445,412,480.
fn forbidden(headers: &[(&str, &str)]) -> ResponseTemplate {
    let response = ResponseTemplate::new(403).insert_header("date", "Wed, 21 Oct 2015 07:28:00 GMT");
    headers.iter().fold(response, |response, (name, value)| response.insert_header(*name, *value))
}

#[tokio::test]
async fn status_403_is_a_limit_with_rate_limit_headers_and_a_denial_without() {
    let limit = |seconds| (ErrorKind::Limit, Retry::After(Duration::from_secs(seconds)));
    let exhausted = ("x-ratelimit-remaining", "0");
    for (headers, expected) in [
        (vec![("retry-after", "7")], limit(7)),
        (vec![("retry-after", "Wed, 21 Oct 2015 07:28:09 GMT")], limit(9)),
        (vec![exhausted], limit(0)),
        (vec![exhausted, ("x-ratelimit-reset", "1445412600")], limit(120)),
        (vec![exhausted, ("x-ratelimit-reset", "1445412600000")], limit(120)),
        (vec![exhausted, ("x-ratelimit-reset", "1445412000")], limit(0)),
        (vec![("ratelimit-remaining", "0"), ("ratelimit-reset", "30")], limit(30)),
        (
            vec![("x-ratelimit-remaining", "59"), ("x-ratelimit-reset", "30")],
            (ErrorKind::Denied, Retry::Never),
        ),
        (vec![], (ErrorKind::Denied, Retry::Never)),
    ] {
        let server = start_mock(forbidden(&headers)).await;
        let node =
            NodeTest::new::<HttpRequest>(value!({"raise_for_status": true}), &Services::default()).unwrap();
        let error = node.run(value!({"url": (server.uri()), "method": "POST"})).await.unwrap_err();
        assert_eq!((error.kind(), error.retry()), expected, "{headers:?}");
        assert!(error.message().contains("403"), "{error}");
    }
}

#[tokio::test]
async fn rate_limit_403_is_retried() {
    let server = MockServer::start().await;
    Mock::given(any()).respond_with(forbidden(&[("retry-after", "0")])).up_to_n_times(1).mount(&server).await;
    Mock::given(any()).respond_with(ResponseTemplate::new(200)).mount(&server).await;
    let node = NodeTest::new::<HttpRequest>(value!({"retry_count": 1}), &Services::default()).unwrap();
    let outputs = node.run(value!({"url": (server.uri())})).await.unwrap();
    assert_eq!(outputs.get("status_code"), Some(&value!(200)));
}

#[tokio::test]
async fn rate_limit_403_pauses_requests_until_the_reset() {
    let server =
        start_mock(forbidden(&[("x-ratelimit-remaining", "0"), ("x-ratelimit-reset", "1445414280")])).await;
    let services = Services::builder().with(RateLimits::default()).unwrap().build();
    let node = NodeTest::new::<RateLimitedApi>(value!({"url": (server.uri())}), &services).unwrap();
    assert_eq!(node.run(value!({})).await.unwrap().get("status_code"), Some(&value!(403)));
    let error = node.run(value!({})).await.unwrap_err();
    let Retry::After(wait) = error.retry() else { panic!("{error:?}") };
    assert!((1700..=1800).contains(&wait.as_secs()), "{wait:?}");
    assert_eq!(server.received_requests().await.unwrap().len(), 1);
}
