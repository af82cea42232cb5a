//! What a policy has learnt, to be saved and to go on with after a restart.
//!
//! What was loaded is not part of it: a host that restarts has nothing loaded. Trials are not kept either; the weights they
//! led to are, and new ones are drawn to them.

use std::hash::Hash;

use serde::{Deserialize, Serialize};

use super::clock::Clock;
use super::config::{Config, ConfigError};
use super::habits::Habits;
use super::model::Weights;
use super::policy::{Known, Policy};
use super::pool::{Idles, LEVELS, Pool};
use super::trainer::{STAGES, Trainer};

/// The version written, and the only one read.
const FORMAT: u32 = 1;

/// What a policy has learnt.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Snapshot<K> {
    format: u32,
    clock: Clock,
    /// The key not used for longest first, each with its size.
    keys: Vec<(K, Habits, i64)>,
    learnt: Option<Learnt>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Learnt {
    since: u32,
    pool: [Idles; LEVELS],
    weights: [Weights; STAGES],
}

/// Why a policy can't go on with a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The settings can't be worked with.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Written by another version.
    #[error("the snapshot has format {0}, not {FORMAT}")]
    Format(u32),
    /// It was taken with another tick.
    #[error("the snapshot was taken with another tick")]
    Tick,
    /// Numbers that no policy writes.
    #[error("the snapshot is damaged")]
    Damaged,
}

impl<K: Eq + Hash + Clone> Policy<K> {
    /// What it has learnt.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot<K> {
        let learnt = self.trainer.as_ref().map(|trainer| Learnt {
            since: trainer.since,
            pool: trainer.pool.levels.clone(),
            weights: trainer.weights(),
        });
        let keys = self.keys.by_age().map(|(key, known)| (key.clone(), known.habits.clone(), known.weight));
        Snapshot { format: FORMAT, clock: self.clock.clone(), keys: keys.collect(), learnt }
    }

    /// A policy that goes on with what another learnt. Of more keys than `config` allows, the newest are taken.
    ///
    /// # Errors
    /// When the settings or the snapshot can't be worked with.
    pub fn restore(config: Config, snapshot: Snapshot<K>) -> Result<Self, RestoreError> {
        let mut policy = Self::new(config)?;
        if snapshot.format != FORMAT {
            return Err(RestoreError::Format(snapshot.format));
        }
        if !snapshot.clock.has_tick_of(&policy.clock) {
            return Err(RestoreError::Tick);
        }
        let now = snapshot.clock.now();
        policy.clock = snapshot.clock;
        if let Some(Learnt { since, pool, weights }) = snapshot.learnt {
            if since > now || !weights.iter().all(Weights::is_sound) {
                return Err(RestoreError::Damaged);
            }
            let pool = Pool::resume(pool, &policy.config.tuning, &policy.prior);
            let mut trainer =
                Trainer::resume(since, pool, weights, &policy.prior.precision, &policy.config.tuning);
            // The weights know already what lasted until then.
            trainer.counted = now;
            policy.trainer = Some(trainer);
        }
        let surplus = snapshot.keys.len().saturating_sub(policy.config.keys);
        for (key, habits, weight) in snapshot.keys.into_iter().skip(surplus) {
            if !habits.is_sound(now) || !Known::WEIGHTS.contains(&weight) || policy.keys.get(&key).is_some() {
                return Err(RestoreError::Damaged);
            }
            policy.weight += weight;
            policy.keys.insert(key, Known::new(habits, weight));
        }
        Ok(policy)
    }
}
