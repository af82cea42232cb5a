//! Drives the rollouts that are not decided yet: reads their devices, takes a step, and stores a change.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kailash_core::{Result, Text};
use tokio::time::{Instant, sleep, timeout};

use super::{ContactWatch, DeviceRollout, RolloutSnapshot, SetPublisher, load};

const STEP_INTERVAL: Duration = Duration::from_millis(250);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// A step reads all devices. In a large fleet, the controller rests this many times as long.
const REST_FACTOR: u32 = 20;
/// In a longer round, the hub or its database was frozen, and could not hear its devices.
const MAX_ROUND_TIME: Duration = Duration::from_secs(20);

impl SetPublisher {
    pub(in crate::hub) async fn control(self: Arc<Self>) {
        let mut watches = HashMap::new();
        let mut listened = Duration::ZERO;
        loop {
            let started = Instant::now();
            if self.step(&mut watches, listened).await.is_err() {
                // The database has logged its failure. No device can sync without it, so this time does not count.
                sleep(IDLE_INTERVAL).await;
                continue;
            }

            if watches.is_empty() {
                drop(timeout(IDLE_INTERVAL, self.changed.notified()).await);
            } else {
                sleep((started.elapsed() * REST_FACTOR).clamp(STEP_INTERVAL, IDLE_INTERVAL)).await;
            }
            listened += started.elapsed().min(MAX_ROUND_TIME);
        }
    }

    /// Advances the rollouts, and keeps a watch for each that has not ended.
    async fn step(&self, watches: &mut HashMap<Text, ContactWatch>, listened: Duration) -> Result<()> {
        let active = self.snapshots(DeviceRollout::needs_steps).await?;
        watches.retain(|name, _| active.iter().any(|set| set.name == *name && !set.rollout.has_ended()));

        for RolloutSnapshot { name, rollout, mut devices } in active {
            let now = self.clock.wall();
            if !rollout.has_ended() {
                watches.entry(name.clone()).or_default().observe(&rollout, &mut devices, now, listened);
            }

            let mut next = rollout.clone();
            next.step(&devices, now);
            if next != rollout {
                let mut transaction = self.database.write().await?;
                if load(&mut transaction, &name).await? == Some(rollout) {
                    self.save(transaction, &name, &next).await?;
                }
            }
        }
        Ok(())
    }
}
