//! Snapshots of a policy, which preserve its learned state across a restart.
//!
//! A snapshot omits the loaded keys, because a restarted host has nothing loaded. It also omits the trials. It stores
//! the weights fitted to them, which become the prior for later updates.

use std::hash::Hash;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::clock::TickClock;
use super::config::{Config, ConfigError};
use super::key_history::KeyHistory;
use super::model::ModelWeights;
use super::policy::{KeyState, Policy};
use super::pool::{IdleHistogram, IdleTimePool, LEVELS};
use super::prior::Prior;
use super::trainer::{ModelTrainer, STAGES};

/// The format version that is written, and the only one that is read.
const FORMAT: u32 = 1;

/// The learned state of a policy.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Snapshot<K> {
    format: u32,
    clock: TickClock,
    /// The keys with their history and size, least recently used first.
    keys: Vec<(K, KeyHistory, i64)>,
    #[serde(rename = "learnt")]
    trainer: Option<TrainerSnapshot>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct TrainerSnapshot {
    since: u32,
    pool: [IdleHistogram; LEVELS],
    weights: [ModelWeights; STAGES],
}

/// The reason why a snapshot cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The settings are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The snapshot has a different format version.
    #[error("the snapshot has format {0}, not {FORMAT}")]
    Format(u32),
    /// The snapshot has a different tick length.
    #[error("the snapshot was taken with a different tick length")]
    Tick,
    /// The snapshot contains invalid values.
    #[error("the snapshot is damaged")]
    Damaged,
}

impl<K: Eq + Hash + Clone> Policy<K> {
    /// Returns a snapshot of the learned state.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot<K> {
        let trainer = self.trainer.as_ref().map(|trainer| TrainerSnapshot {
            since: trainer.since,
            pool: trainer.pool.levels.clone(),
            weights: trainer.weights(),
        });
        let keys = self.keys.by_age().map(|(key, state)| (key.clone(), state.history.clone(), state.weight));
        Snapshot { format: FORMAT, clock: self.clock.clone(), keys: keys.collect(), trainer }
    }

    /// Restores a policy from a snapshot. If the snapshot has more keys than `config` allows, retains the most recently
    /// used ones.
    ///
    /// # Errors
    /// The settings or the snapshot are invalid.
    pub fn restore(config: Config, snapshot: Snapshot<K>) -> Result<Self, RestoreError> {
        Self::restore_with_prior(config, snapshot, Arc::default())
    }

    /// Like [`Policy::restore`], for a policy whose prior was `prior`.
    pub(super) fn restore_with_prior(
        config: Config,
        snapshot: Snapshot<K>,
        prior: Arc<Prior>,
    ) -> Result<Self, RestoreError> {
        let mut policy = Self::with_prior(config, prior)?;
        if snapshot.format != FORMAT {
            return Err(RestoreError::Format(snapshot.format));
        }
        if !snapshot.clock.has_same_tick(&policy.clock) {
            return Err(RestoreError::Tick);
        }
        let now = snapshot.clock.now();
        policy.clock = snapshot.clock;
        if let Some(TrainerSnapshot { since, pool, weights }) = snapshot.trainer {
            if since > now || !weights.iter().all(ModelWeights::is_valid) {
                return Err(RestoreError::Damaged);
            }
            let pool = IdleTimePool::resume(pool, &policy.config.tuning, &policy.prior);
            let mut trainer =
                ModelTrainer::resume(since, pool, weights, &policy.prior.precision, &policy.config.tuning);
            // The weights already include the idle times up to the snapshot.
            trainer.counted_until = now;
            policy.trainer = Some(trainer);
        }
        let surplus = snapshot.keys.len().saturating_sub(policy.config.keys);
        for (key, history, weight) in snapshot.keys.into_iter().skip(surplus) {
            if !history.is_valid(now)
                || !KeyState::WEIGHT_RANGE.contains(&weight)
                || policy.keys.get(&key).is_some()
            {
                return Err(RestoreError::Damaged);
            }
            policy.weight += weight;
            policy.keys.insert(key, KeyState::new(history, weight));
        }
        Ok(policy)
    }
}
