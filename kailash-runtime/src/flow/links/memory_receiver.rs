//! The receiving end of an in-memory link.

use std::sync::Arc;

use kailash_core::node::Item;

use super::{memory_link::LinkConsumer, remote::RemoteLinkBuffer};

/// The receiving end of an in-memory link whose producer is in this process or in another.
pub(in crate::flow) enum MemoryReceiver {
    Local(LinkConsumer),
    Remote(Arc<RemoteLinkBuffer>),
}

impl MemoryReceiver {
    /// Removes up to `max` items, and returns them with the number of items dropped before them. Returns `None` if the
    /// link is empty.
    pub(in crate::flow) fn take(&self, max: usize) -> Option<(Vec<Item>, u64)> {
        match self {
            Self::Local(link) => link.take(max),
            Self::Remote(buffer) => buffer.take(max),
        }
    }

    /// Whether the producer is on the same cycle.
    pub(in crate::flow) fn is_on_cycle(&self) -> bool {
        matches!(self, Self::Local(link) if link.is_on_cycle())
    }

    /// Whether the link is empty and its producers have ended.
    pub(in crate::flow) fn has_ended(&self) -> bool {
        match self {
            Self::Local(link) => link.has_ended(),
            Self::Remote(buffer) => buffer.has_ended(),
        }
    }
}
