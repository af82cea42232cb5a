//! Registers a worker with the broker and sends its heartbeats.

use std::sync::Arc;

use kailash_core::{
    Result,
    exec::{Clock, SystemClock},
};
use tokio::time::MissedTickBehavior;

use super::{WorkerShared, queue::WorkerQueue};
use crate::distributed::{
    broker::server_error,
    fleet::{CHANGES, QUEUES, WORKERS, WorkerInfo},
    format::{current_format, encode},
};

/// The approximate length of the change stream. Any entry makes a reader reload all workers.
const MAX_CHANGE_ENTRIES: usize = 100;

/// Sends a heartbeat three times per lease period until the future is dropped.
pub(super) async fn send_heartbeats(shared: Arc<WorkerShared>) {
    let mut info = shared.worker_info();
    let mut ticker = tokio::time::interval(shared.settings.lease / 3);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut is_registered = false;
    loop {
        ticker.tick().await;
        info.holds = shared.queues.iter().map(WorkerQueue::held_count).sum();
        let result = shared.send_heartbeat(&info, is_registered).await;
        is_registered = result.is_ok();
        if let Err(error) = result {
            tracing::warn!(%error, "cannot send the heartbeat of this worker");
        }
    }
}

impl WorkerShared {
    fn worker_info(&self) -> WorkerInfo {
        let types = self.bodies.registry.types();
        WorkerInfo {
            name: self.name.clone(),
            host: self.settings.host.clone(),
            queues: self.settings.queues.clone(),
            types: types
                .iter()
                .map(|registered| (registered.spec().name.into(), registered.spec().version))
                .collect(),
            holds: 0,
            since: SystemClock::default().now(),
            kailash: env!("CARGO_PKG_VERSION").into(),
            format: current_format(),
            warms: true,
        }
    }

    async fn send_heartbeat(&self, info: &WorkerInfo, is_registered: bool) -> Result<()> {
        let ttl_ms = u64::try_from(self.settings.lease.as_millis()).unwrap_or(u64::MAX).saturating_mul(3);
        let index_key = |name| self.broker.key("known", name);
        let mut commands = redis::pipe();
        commands
            .cmd("SET")
            .arg(self.broker.key("worker", &self.name))
            .arg(encode(info)?)
            .arg("PX")
            .arg(ttl_ms);
        commands.cmd("SADD").arg(index_key(WORKERS)).arg(&self.name);
        commands
            .cmd("SADD")
            .arg(index_key(QUEUES))
            .arg(self.settings.queues.iter().map(|queue| &*queue.name).collect::<Vec<_>>());
        if !is_registered {
            self.add_change_entry(&mut commands);
        }
        self.broker.query(&commands).await?.iter().find_map(server_error).map_or(Ok(()), Err)
    }

    fn add_change_entry(&self, commands: &mut redis::Pipeline) {
        commands
            .cmd("XADD")
            .arg(self.broker.key("known", CHANGES))
            .arg("MAXLEN")
            .arg("~")
            .arg(MAX_CHANGE_ENTRIES);
        commands.arg("*").arg("w").arg(&self.name);
    }

    /// Removes the worker from the broker.
    pub(super) async fn deregister(&self) {
        let mut commands = redis::pipe();
        commands
            .cmd("DEL")
            .arg(self.broker.key("worker", &self.name))
            .arg(self.broker.warmups_key(&self.name));
        commands.cmd("SREM").arg(self.broker.key("known", WORKERS)).arg(&self.name);
        self.add_change_entry(&mut commands);
        if let Err(error) = self.broker.query(&commands).await {
            tracing::debug!(%error, "cannot deregister this worker; its record expires after three lease periods");
        }
    }
}
