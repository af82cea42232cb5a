//! The rate limit of each API key, which its requests and the runs of its schedules share.

use std::{
    collections::HashMap,
    num::NonZeroU32,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::locks::MutexExt;

use super::Restrictions;

/// The rate limiters of a host, by key id.
#[derive(Clone)]
pub struct KeyRates {
    default_rate: Option<NonZeroU32>,
    by_key: Arc<Mutex<HashMap<String, Arc<KeyRate>>>>,
}

struct KeyRate {
    #[cfg(feature = "serve")]
    limiter: governor::DefaultDirectRateLimiter,
    #[cfg(not(feature = "serve"))]
    interval: Duration,
    /// A fair queue, so that frequent schedules cannot starve a rare one.
    turn: tokio::sync::Mutex<()>,
}

#[cfg(feature = "serve")]
impl KeyRate {
    /// How long the schedules of a key wait at its limit. Meanwhile the key can send requests, such as to delete them.
    const SCHEDULE_PAUSE: Duration = Duration::from_secs(1);

    fn new(per_s: NonZeroU32) -> Self {
        Self { limiter: governor::RateLimiter::direct(governor::Quota::per_second(per_s)), turn: ().into() }
    }

    async fn count_run(&self) {
        while self.limiter.check().is_err() {
            tokio::time::sleep(Self::SCHEDULE_PAUSE).await;
        }
    }
}

/// Without the HTTP API, the schedules of a key have its whole rate.
#[cfg(not(feature = "serve"))]
impl KeyRate {
    fn new(per_s: NonZeroU32) -> Self {
        Self { interval: Duration::from_secs(1) / per_s.get(), turn: ().into() }
    }

    async fn count_run(&self) {
        tokio::time::sleep(self.interval).await;
    }
}

impl KeyRates {
    /// `default_per_s` applies to keys without a rate of their own; 0 is no limit.
    pub fn new(default_per_s: u32) -> Self {
        Self { default_rate: NonZeroU32::new(default_per_s), by_key: Arc::default() }
    }

    /// Counts a request, and returns whether it is within the limit.
    #[cfg(feature = "serve")]
    pub fn admit(&self, key: &str, restrictions: &Restrictions) -> bool {
        self.of(key, restrictions).is_none_or(|rate| rate.limiter.check().is_ok())
    }

    /// Waits until the limit allows a scheduled run, and counts it.
    pub async fn wait_for_turn(&self, key: &str, restrictions: &Restrictions) {
        let Some(rate) = self.of(key, restrictions) else { return };
        let _turn = rate.turn.lock().await;
        rate.count_run().await;
    }

    fn of(&self, key: &str, restrictions: &Restrictions) -> Option<Arc<KeyRate>> {
        let per_s = restrictions.rate_per_s.or(self.default_rate)?;
        let new = || Arc::new(KeyRate::new(per_s));
        let mut by_key = self.by_key.locked();
        Some(Arc::clone(by_key.entry(key.to_owned()).or_insert_with(new)))
    }
}
