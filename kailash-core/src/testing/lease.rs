//! The conformance suite for [`Lease`] implementations.

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use super::{
    Check,
    checks::{checks, join_all},
};
use crate::{
    Error, ErrorKind, Text,
    exec::{FencingToken, Grant, Lease},
};

/// A lease service without grants, and a way to advance its time.
#[derive(Clone)]
pub struct LeaseFixture {
    /// The service under test.
    pub lease: Arc<dyn Lease>,
    /// Advances the time of the service.
    pub advance_time: AdvanceTime,
    /// A time to live that is much longer than a round trip, but short enough to wait for.
    pub ttl: Duration,
}

/// Advances time for a lease service, by moving its clock or by sleeping.
pub type AdvanceTime = Arc<dyn Fn(Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send + Sync>;

/// All checks. Each needs a service without grants.
pub const CHECKS: &[Check<LeaseFixture>] = checks![
    LeaseFixture:
    grant_names_key_and_holder,
    held_key_is_rejected_for_every_holder,
    exactly_one_concurrent_acquire_succeeds,
    keys_are_independent,
    lease_expires_after_its_ttl,
    renewal_extends_a_lease,
    renewal_can_shorten_a_lease,
    expired_lease_cannot_be_renewed_even_if_the_key_is_free,
    released_key_is_free_immediately,
    released_lease_cannot_be_renewed,
    tokens_increase_with_every_grant,
    stale_token_neither_renews_nor_releases,
];

/// Runs every check on a new fixture.
///
/// # Panics
/// If the service violates a rule.
pub async fn conformance(make: impl AsyncFn() -> LeaseFixture) {
    for (_, check) in CHECKS {
        check(make().await).await;
    }
}

impl LeaseFixture {
    async fn acquire(&self, holder: &str) -> Grant {
        self.lease.acquire("key", holder, self.ttl).await.expect("a free key is granted")
    }

    async fn advance(&self, ttl_fraction: f64) {
        (self.advance_time)(self.ttl.mul_f64(ttl_fraction)).await;
    }

    async fn holder(&self) -> Option<Grant> {
        self.lease.holder("key").await.expect("querying the holder succeeds")
    }
}

fn assert_code(result: Result<(), Error>, code: &str, rule: &str) {
    let error = result.expect_err(rule);
    assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, code), "{rule}: {error}");
}

async fn grant_names_key_and_holder(fixture: LeaseFixture) {
    assert_eq!(fixture.holder().await, None, "a key that was never acquired has no holder");
    let grant = fixture.acquire("a").await;
    assert_eq!((&*grant.key, &*grant.holder), ("key", "a"), "a grant names its key and holder");
    assert_eq!(fixture.holder().await, Some(grant), "the active grant is the returned one");
}

async fn held_key_is_rejected_for_every_holder(fixture: LeaseFixture) {
    let grant = fixture.acquire("a").await;
    for holder in ["b", "a"] {
        let result = fixture.lease.acquire("key", holder, fixture.ttl).await;
        assert_code(result.map(drop), "lease.held", "a held key is rejected, even for its holder");
    }
    assert_eq!(fixture.holder().await, Some(grant), "a rejected attempt changes nothing");
}

async fn exactly_one_concurrent_acquire_succeeds(fixture: LeaseFixture) {
    let holders: Vec<Text> = (0..8).map(|n| Text::from(format!("holder-{n}"))).collect();
    let results =
        join_all(holders.iter().map(|holder| fixture.lease.acquire("key", holder, fixture.ttl))).await;
    let granted: Vec<Grant> = results.into_iter().filter_map(Result::ok).collect();
    assert_eq!(granted.len(), 1, "exactly one of 8 holders is granted the key");
    assert_eq!(fixture.holder().await.as_ref(), granted.first(), "the winner is the holder");
}

async fn keys_are_independent(fixture: LeaseFixture) {
    let grant = fixture.acquire("a").await;
    let other = fixture.lease.acquire("other", "b", fixture.ttl).await.expect("another key is free");
    fixture.lease.release(&other).await.expect("releasing succeeds");
    assert_eq!(fixture.holder().await, Some(grant), "another key's release changes nothing");
}

async fn lease_expires_after_its_ttl(fixture: LeaseFixture) {
    fixture.acquire("a").await;
    fixture.advance(0.5).await;
    assert!(fixture.holder().await.is_some(), "a lease is active until its time to live has elapsed");
    fixture.advance(0.6).await;
    assert_eq!(fixture.holder().await, None, "an expired lease is not active");
    assert_eq!(&*fixture.acquire("b").await.holder, "b", "an expired key is free");
}

async fn renewal_extends_a_lease(fixture: LeaseFixture) {
    let grant = fixture.acquire("a").await;
    for _ in 0..3 {
        fixture.advance(0.6).await;
        fixture.lease.renew(&grant, fixture.ttl).await.expect("an active lease is renewed");
    }
    assert_eq!(fixture.holder().await, Some(grant), "a renewed lease keeps its token and stays active");
}

async fn renewal_can_shorten_a_lease(fixture: LeaseFixture) {
    let grant = fixture.acquire("a").await;
    fixture.lease.renew(&grant, fixture.ttl.mul_f64(0.2)).await.expect("an active lease is renewed");
    fixture.advance(0.4).await;
    assert_eq!(fixture.holder().await, None, "a renewal replaces the remaining time");
}

async fn expired_lease_cannot_be_renewed_even_if_the_key_is_free(fixture: LeaseFixture) {
    let grant = fixture.acquire("a").await;
    fixture.advance(1.2).await;
    assert_code(fixture.lease.renew(&grant, fixture.ttl).await, "lease.lost", "an expired lease is lost");
    assert_eq!(fixture.holder().await, None, "a failed renewal does not restore the lease");
    fixture.lease.release(&grant).await.expect("releasing a lost lease succeeds");
}

async fn released_key_is_free_immediately(fixture: LeaseFixture) {
    let grant = fixture.acquire("a").await;
    fixture.lease.release(&grant).await.expect("releasing succeeds");
    assert_eq!(fixture.holder().await, None, "a released key has no holder");
    fixture.acquire("b").await;
    fixture.lease.release(&grant).await.expect("releasing twice succeeds");
    assert!(fixture.holder().await.is_some(), "releasing twice does not end another holder's lease");
}

async fn released_lease_cannot_be_renewed(fixture: LeaseFixture) {
    let grant = fixture.acquire("a").await;
    fixture.lease.release(&grant).await.expect("releasing succeeds");
    assert_code(fixture.lease.renew(&grant, fixture.ttl).await, "lease.lost", "a released lease is lost");
}

async fn tokens_increase_with_every_grant(fixture: LeaseFixture) {
    let mut last = FencingToken(0);
    for round in 0..4 {
        let grant = fixture.acquire("a").await;
        assert!(
            round == 0 || grant.token > last,
            "a token is greater than all earlier ones: {:?}",
            grant.token
        );
        last = grant.token;
        if round % 2 == 0 {
            fixture.lease.release(&grant).await.expect("releasing succeeds");
        } else {
            fixture.advance(1.2).await;
        }
    }
}

async fn stale_token_neither_renews_nor_releases(fixture: LeaseFixture) {
    let stale = fixture.acquire("a").await;
    fixture.advance(1.2).await;
    let current = fixture.acquire("a").await;
    assert_code(
        fixture.lease.renew(&stale, fixture.ttl).await,
        "lease.lost",
        "a stale token is never renewed",
    );
    fixture.lease.release(&stale).await.expect("releasing a lost lease succeeds");
    assert_eq!(
        fixture.holder().await,
        Some(current),
        "a stale token does not affect the same holder's new lease"
    );
}
