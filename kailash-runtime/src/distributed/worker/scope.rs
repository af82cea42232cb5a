//! The `RunScope` of a body that runs on a worker while its run is driven remotely.

use std::sync::Arc;

use kailash_core::{
    Error, FormatVersion, Text, UnitId,
    event::EventKind,
    exec::{Clock, SystemClock, Timestamp},
    node::{RunScope, UnitKey},
};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::WorkerShared;
use crate::{
    distributed::{
        format::encode_for,
        wire::{ReplyBody, TaskReply},
    },
    run::WarningLog,
};

/// The view that a body has of its task.
pub(super) struct TaskScope {
    pub(super) shared: Arc<WorkerShared>,
    pub(super) reply_to: String,
    pub(super) call: u64,
    pub(super) format: FormatVersion,
    pub(super) unit: UnitId,
    pub(super) cancelled: CancellationToken,
    pub(super) logical_time: Timestamp,
    pub(super) clock: SystemClock,
    pub(super) unread: Vec<Text>,
    pub(super) warnings: WarningLog,
    pub(super) tokio: Handle,
}

impl RunScope for TaskScope {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        self.unit.clone()
    }

    fn is_cancelled(&self) -> bool {
        self.cancelled.is_cancelled()
    }

    fn clock(&self) -> &dyn Clock {
        &self.clock
    }

    fn logical_time(&self) -> Timestamp {
        self.logical_time
    }

    fn is_unread(&self, _: UnitKey, output: &str) -> bool {
        self.unread.iter().any(|unread| unread == output)
    }

    fn emit(&self, _: UnitKey, _: u32, what: EventKind) {
        let call = self.call;
        let format = self.format;
        match encode_for(
            format,
            &TaskReply { call, body: ReplyBody::Event(what), chained: Vec::new(), format },
        ) {
            Ok(event) => self.shared.replies.push_event(&self.reply_to, event),
            Err(error) => tracing::debug!(%error, "cannot encode an event"),
        }
    }

    fn warn(&self, _: UnitKey, code: &str, count: u64, example: Box<dyn FnOnce() -> Error + '_>) {
        self.warnings.add(&self.unit, self.clock.monotonic(), code, count, example);
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(self.tokio.spawn_blocking(job));
    }
}
