//! What a body may ask of its run, where that runs elsewhere.

use std::sync::Arc;

use kailash_core::{
    FormatVersion, UnitId,
    event::EventKind,
    exec::{Clock, SystemClock},
    node::{RunScope, UnitKey},
};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::Shared;
use crate::distributed::{
    format::encode_for,
    wire::{Reply, Told},
};

/// One task, as its body sees it.
pub(super) struct TaskScope {
    pub(super) shared: Arc<Shared>,
    pub(super) reply_to: String,
    pub(super) call: u64,
    pub(super) format: FormatVersion,
    pub(super) unit: UnitId,
    pub(super) cancelled: CancellationToken,
    pub(super) clock: SystemClock,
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

    fn emit(&self, _: UnitKey, _: u32, what: EventKind) {
        let (call, format) = (self.call, self.format);
        match encode_for(format, &Reply { call, told: Told::Event(what), ahead: Vec::new(), format }) {
            Ok(event) => self.shared.answers.tell(&self.reply_to, event),
            Err(error) => tracing::debug!(%error, "an event does not travel"),
        }
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        drop(self.tokio.spawn_blocking(job));
    }
}
