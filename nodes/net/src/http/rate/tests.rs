//! Property tests of the limiters, and tests of shared limits on a paused clock.

use std::time::Duration;

use futures_util::future::join_all;
use kailash_core::{
    ErrorKind, Map, Result, Retry, Services, Value, exec::Monotonic, testing::NodeTest, value,
};
use proptest::prelude::*;
use reqwest::StatusCode;
use tokio::time::Instant;
use wiremock::ResponseTemplate;

use super::{
    RateLimitedApi, RateLimits, Strategy as Counting,
    limiter::{RateLimit, RateLimiter},
};
use crate::http::tests::mock_server::start_mock;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn limit(strategy: Counting, max_requests: u32, window: Duration, burst: u32) -> RateLimit {
    RateLimit { strategy, max_requests, window, burst }
}

fn at(nanos: u64) -> Monotonic {
    Monotonic::from_nanos(nanos)
}

#[test]
fn token_bucket_admits_a_burst_then_one_request_per_interval() {
    let mut limiter = RateLimiter::new(limit(Counting::TokenBucket, 10, SECOND, 3));
    let start = at(5_000_000_000);
    for _ in 0..3 {
        limiter.try_acquire(start).unwrap();
    }
    assert_eq!(limiter.try_acquire(start), Err(SECOND / 10));
    assert_eq!(limiter.try_acquire(start.after(SECOND / 20)), Err(SECOND / 20));
    limiter.try_acquire(start.after(SECOND / 10)).unwrap();
    assert_eq!(limiter.wait_time(start.after(SECOND / 10), 4), SECOND / 2);
    assert!(!limiter.is_idle(start.after(SECOND / 10)) && limiter.is_idle(start.after(SECOND)));
}

#[test]
fn sliding_window_blocks_until_its_oldest_request_expires() {
    let mut limiter = RateLimiter::new(limit(Counting::SlidingWindow, 2, SECOND, 1));
    limiter.try_acquire(at(0)).unwrap();
    limiter.try_acquire(at(600_000_000)).unwrap();
    assert_eq!(limiter.try_acquire(at(700_000_000)), Err(Duration::from_millis(300)));
    limiter.try_acquire(at(1_000_000_000)).unwrap();
    assert_eq!(limiter.try_acquire(at(1_000_000_000)), Err(Duration::from_millis(600)));
    assert!(!limiter.is_idle(at(1_999_999_999)) && limiter.is_idle(at(2_000_000_000)));
}

proptest! {
    #[test]
    fn no_window_exceeds_its_limit(
        sliding: bool,
        max_requests in 1_u32..12,
        burst in 1_u32..12,
        window in 1_u64..1000,
        steps in prop::collection::vec(0_u64..200, 1..200),
    ) {
        let strategy = if sliding { Counting::SlidingWindow } else { Counting::TokenBucket };
        let mut limiter = RateLimiter::new(limit(strategy, max_requests, Duration::from_nanos(window), burst));
        let mut now = 0;
        let mut sent: Vec<u64> = Vec::new();
        for step in steps {
            now += step;
            match limiter.try_acquire(at(now)) {
                Ok(()) => sent.push(now),
                // The reported wait is exact.
                Err(wait) => {
                    let wait = u64::try_from(wait.as_nanos()).unwrap();
                    prop_assert_eq!(limiter.wait_time(at(now + wait), 0), Duration::ZERO);
                    prop_assert!(limiter.wait_time(at(now + wait - 1), 0) > Duration::ZERO);
                }
            }
        }
        for (first, from) in sent.iter().enumerate() {
            for (last, to) in sent.iter().enumerate().skip(first) {
                let seen = (last - first + 1) as u64;
                let length = to - from;
                if sliding {
                    prop_assert!(length >= window || seen <= u64::from(max_requests), "{seen} within {length}");
                } else {
                    let allowed = u64::from(burst) + length * u64::from(max_requests) / window;
                    prop_assert!(seen <= allowed, "{seen} within {length}, {allowed} allowed");
                }
            }
        }
    }

    #[test]
    fn predicted_wait_in_a_queue_matches_the_actual_wait(
        sliding: bool,
        max_requests in 1_u32..6,
        burst in 1_u32..6,
        window in 1_u64..100,
        steps in prop::collection::vec(0_u64..50, 0..20),
        ahead in 0_usize..20,
    ) {
        let strategy = if sliding { Counting::SlidingWindow } else { Counting::TokenBucket };
        let mut limiter = RateLimiter::new(limit(strategy, max_requests, Duration::from_nanos(window), burst));
        let mut now = 0;
        let mut admitted = 0;
        for step in steps {
            now += step;
            admitted += u32::from(limiter.try_acquire(at(now)).is_ok());
        }
        prop_assert!(now == 0 || admitted > 0);
        let predicted = limiter.wait_time(at(now), ahead);
        let mut then = at(now);
        for _ in 0..=ahead {
            while let Err(wait) = limiter.try_acquire(then) {
                then = then.after(wait);
            }
        }
        prop_assert_eq!(predicted, then.saturating_since(at(now)));
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_runs_share_a_limit_in_fifo_order() {
    let limits = RateLimits::default();
    let limit = limit(Counting::SlidingWindow, 2, SECOND, 1);
    let started = Instant::now();
    let admitted_at = join_all((0..6).map(|_| async {
        limits.clone().acquire("api", limit, MINUTE).await.unwrap();
        started.elapsed().as_secs()
    }));
    assert_eq!(admitted_at.await, [0, 0, 1, 1, 2, 2]);
}

#[tokio::test(start_paused = true)]
async fn different_keys_and_limits_are_independent() {
    let limits = RateLimits::default();
    let one = limit(Counting::TokenBucket, 1, MINUTE, 1);
    let two = limit(Counting::TokenBucket, 2, MINUTE, 1);
    for (key, limit) in [("a", one), ("b", one), ("a", two)] {
        assert_eq!(limits.acquire(key, limit, Duration::ZERO).await.unwrap(), Duration::ZERO);
    }
    assert!(limits.acquire("a", one, Duration::ZERO).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn long_queue_fails_immediately_with_the_expected_wait() {
    let limits = RateLimits::default();
    let limit = limit(Counting::TokenBucket, 1, SECOND, 1);
    limits.acquire("api", limit, Duration::ZERO).await.unwrap();
    let (first, second) = tokio::join!(limits.acquire("api", limit, 3 * SECOND / 2), async {
        let started = Instant::now();
        let error = limits.acquire("api", limit, 3 * SECOND / 2).await.unwrap_err();
        assert_eq!(started.elapsed(), Duration::ZERO);
        error
    });
    assert!(first.unwrap() <= SECOND + Duration::from_millis(2));
    assert_eq!((second.kind(), second.code()), (ErrorKind::Limit, "http.rate_limited"));
    assert_eq!(second.retry(), Retry::After(2 * SECOND));
}

#[tokio::test(start_paused = true)]
async fn cancelled_request_consumes_no_capacity() {
    let limits = RateLimits::default();
    let limit = limit(Counting::TokenBucket, 1, SECOND, 1);
    limits.acquire("api", limit, Duration::ZERO).await.unwrap();
    let cancelled = tokio::time::timeout(SECOND / 2, limits.acquire("api", limit, MINUTE)).await;
    assert!(cancelled.is_err());
    let waited = limits.acquire("api", limit, MINUTE).await.unwrap();
    assert!(waited <= SECOND / 2 + Duration::from_millis(2), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn status_429_pauses_all_requests_with_the_key() {
    let limits = RateLimits::default();
    let generous = limit(Counting::TokenBucket, 1000, SECOND, 1000);
    limits.record_response("api", StatusCode::TOO_MANY_REQUESTS, Some(10 * SECOND));
    let (api, other) =
        tokio::join!(limits.acquire("api", generous, MINUTE), limits.acquire("other", generous, MINUTE));
    assert_eq!((api.unwrap().as_secs(), other.unwrap()), (10, Duration::ZERO));
    limits.record_response("api", StatusCode::TOO_MANY_REQUESTS, Some(MINUTE));
    let error = limits.acquire("api", generous, SECOND).await.unwrap_err();
    assert_eq!(error.retry(), Retry::After(MINUTE));
    // The pause is capped at one hour.
    limits.record_response("api", StatusCode::TOO_MANY_REQUESTS, Some(Duration::MAX));
    assert_eq!(limits.acquire("api", generous, 100 * MINUTE).await.unwrap().as_secs(), 3600);
}

#[tokio::test(start_paused = true)]
async fn pause_doubles_without_retry_after() {
    let limits = RateLimits::default();
    let generous = limit(Counting::TokenBucket, 1000, SECOND, 1000);
    let mut waits = Vec::new();
    for status in [429, 429, 429, 200, 429] {
        limits.record_response("api", StatusCode::from_u16(status).unwrap(), None);
        waits.push(limits.acquire("api", generous, MINUTE).await.unwrap().as_secs());
    }
    assert_eq!(waits, [1, 2, 4, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn pause_during_a_wait_fails_the_request_within_max_wait() {
    let limits = RateLimits::default();
    let limit = limit(Counting::TokenBucket, 1, SECOND, 1);
    limits.acquire("api", limit, Duration::ZERO).await.unwrap();
    let started = Instant::now();
    let waiting = join_all((0..2).map(|_| limits.acquire("api", limit, 3 * SECOND)));
    let pause = async {
        tokio::time::sleep(SECOND / 2).await;
        limits.record_response("api", StatusCode::TOO_MANY_REQUESTS, Some(MINUTE));
    };
    let (results, ()) = tokio::join!(waiting, pause);
    assert!(
        results.iter().all(|result| result.as_ref().is_err_and(|error| error.code() == "http.rate_limited"))
    );
    assert!(started.elapsed() <= 3 * SECOND);
}

fn node(config: Value, limits: &RateLimits) -> NodeTest {
    let services = Services::builder().with(limits.clone()).unwrap().build();
    NodeTest::new::<RateLimitedApi>(config, &services).unwrap()
}

async fn run(config: Value, inputs: Value) -> Result<Map> {
    node(config, &RateLimits::default()).run(inputs).await
}

#[tokio::test]
async fn two_plans_share_the_limit_of_an_origin() {
    let server = start_mock(ResponseTemplate::new(200)).await;
    let limits = RateLimits::default();
    let config = value!({"max_requests": 1, "time_window_s": 0.2, "strategy": "sliding_window"});
    let plans = [node(config.clone(), &limits), node(config, &limits)];
    let started = std::time::Instant::now();
    let runs = plans.iter().flat_map(|plan| {
        ["/a", "/b"].map(|path| plan.run(value!({"url": (format!("{}{path}", server.uri()))})))
    });
    let outputs: Vec<Map> = join_all(runs).await.into_iter().map(Result::unwrap).collect();
    let elapsed = started.elapsed();
    assert!(
        elapsed >= Duration::from_millis(600),
        "four requests, the last three windows later: {elapsed:?}"
    );
    let mut waits: Vec<f64> =
        outputs.iter().map(|outputs| outputs.get("waited_ms").and_then(Value::as_f64).unwrap()).collect();
    waits.sort_by(f64::total_cmp);
    // With separate limits, neither plan would wait for more than one window.
    assert!(waits[0] < 200.0 && waits[3] >= 300.0, "{waits:?}");
    assert_eq!(server.received_requests().await.unwrap().len(), 4);
}

#[tokio::test]
async fn retries_count_towards_the_limit() {
    let server = start_mock(ResponseTemplate::new(503)).await;
    let config = value!({"max_requests": 2, "time_window_s": 60, "max_wait_s": 0, "retry_count": 5, "retry_backoff_s": 0});
    let error = run(config, value!({"url": (server.uri())})).await.unwrap_err();
    assert_eq!(error.code(), "http.rate_limited");
    assert_eq!(server.received_requests().await.unwrap().len(), 2);
}

#[tokio::test]
async fn redirects_count_towards_the_limit() {
    let server = start_mock(ResponseTemplate::new(302).insert_header("location", "/again")).await;
    let config = value!({"max_requests": 3, "time_window_s": 60, "max_wait_s": 0});
    let error = run(config, value!({"url": (server.uri())})).await.unwrap_err();
    assert_eq!(error.code(), "http.rate_limited");
    assert_eq!(server.received_requests().await.unwrap().len(), 3);
}

#[tokio::test]
async fn status_429_in_one_run_pauses_the_next() {
    let server = start_mock(ResponseTemplate::new(429).insert_header("retry-after", "3600")).await;
    let limits = RateLimits::default();
    let inputs = value!({"url": (server.uri())});
    let config = value!({"limit_key": "shop"});
    let first = node(config.clone(), &limits).run(inputs.clone()).await.unwrap();
    assert_eq!(first.get("status_code"), Some(&value!(429)));
    let error = node(config, &limits).run(inputs.clone()).await.unwrap_err();
    let Retry::After(wait) = error.retry() else { panic!("{error:?}") };
    assert!(wait > 59 * MINUTE && wait <= 60 * MINUTE, "{wait:?}");
    assert_eq!(error.place(), Some("shop"));
    assert_eq!(server.received_requests().await.unwrap().len(), 1);
    assert!(node(value!({"limit_key": "else"}), &limits).run(inputs).await.is_ok());
}

#[test]
fn invalid_limits_are_all_reported() {
    let config =
        value!({"max_requests": 0, "time_window_s": 0, "max_wait_s": (-1), "burst_limit": 0, "timeout_s": 0});
    let error = NodeTest::new::<RateLimitedApi>(config, &Services::default()).err().unwrap();
    let text = format!("{error:?} {error}");
    for name in ["max_requests", "time_window_s", "max_wait_s", "burst_limit", "timeout_s"] {
        assert!(text.contains(name), "{name}: {text}");
    }
    let config = value!({"strategy": "sliding_window", "burst_limit": 5});
    assert!(NodeTest::new::<RateLimitedApi>(config, &Services::default()).is_err());
}

#[test]
fn idle_keys_are_evicted_and_active_keys_are_retained() {
    let limits = RateLimits::default();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let hour = limit(Counting::SlidingWindow, 1, 60 * MINUTE, 1);
        limits.acquire("kept", hour, Duration::ZERO).await.unwrap();
        for n in 0..5000 {
            limits.record_response(&n.to_string(), StatusCode::OK, None);
        }
        assert!(limits.key_count() <= 4097, "{}", limits.key_count());
        assert!(limits.acquire("kept", hour, Duration::ZERO).await.is_err());
    });
}
