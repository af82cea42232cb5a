//! Runs the warmup tasks that drivers address to this worker. They need no lease, because no other worker can take over.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, Result, Value,
    exec::SystemClock,
    node::{Outcome, Outputs},
};
use tokio::runtime::Handle;

use super::WorkerShared;
use crate::{
    distributed::{
        broker::{StreamEntry, StreamFollower},
        format::encode_for,
        wire::{TaskMessage, TaskReply},
    },
    run::{WarmupScope, run_warmups},
    task,
};

/// The delay before retrying an unreachable broker.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Starts each warmup task as it arrives, until the future is dropped.
pub(super) async fn serve(shared: Arc<WorkerShared>) {
    let mut warmups = StreamFollower::new(&shared.broker, shared.broker.warmups_key(&shared.name));
    loop {
        let entries = match warmups.next_entries().await {
            Ok(entries) => entries,
            Err(error) => {
                tracing::debug!(%error, "cannot read the warmup tasks");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };

        for entry in entries {
            let shared = Arc::clone(&shared);
            task::spawn(async move {
                if let Err(error) = shared.answer_warmup(entry).await {
                    tracing::warn!(%error, "cannot answer a warmup task");
                }
            });
        }
    }
}

impl WorkerShared {
    async fn answer_warmup(&self, entry: StreamEntry) -> Result<()> {
        let mut task = TaskMessage::decode(&entry.body)?;
        let outcome = self.warm(&mut task).await.map(|()| Outcome::Done(Outputs::default()));
        let reply = encode_for(task.format, &TaskReply::for_task(&task, outcome))?;

        // The reply comes first, because a driver repeats a task that is gone without one.
        let mut commands = redis::pipe();
        commands.cmd("XADD").arg(task.reply_to.as_str()).arg("*").arg("r").arg(reply);
        commands.cmd("XDEL").arg(self.broker.warmups_key(&self.name)).arg(&entry.id);
        self.broker.query(&commands).await.map(drop)
    }

    /// Builds and caches the bodies that `task` defines, and runs their warmups.
    async fn warm(&self, task: &mut TaskMessage) -> Result<()> {
        let definitions = task.inputs(&self.blobs).await?;
        let mut warmups = Vec::new();
        for index in 0..definitions.len() {
            let Some(definition) = definitions.get(index).and_then(Value::as_bytes) else {
                return Err(Error::internal("an input of a warmup task is not the definition of a node"));
            };
            warmups.extend(self.bodies.get(definition)?.warmup);
        }

        let scope = WarmupScope { clock: Arc::new(SystemClock::default()), tokio: Handle::current() };
        for report in run_warmups(&warmups, scope).await {
            report.outcome.map_err(|error| error.about(&report.what))?;
        }
        Ok(())
    }
}
