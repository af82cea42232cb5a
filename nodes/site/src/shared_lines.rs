//! Lets the nodes that talk to one machine share a connection. Many machines accept only one.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kailash_core::locks::MutexExt;
use kailash_nodes_kit::policy::MachineAddress;
use tokio::time::{Instant, sleep_until};

/// How long an unused connection stays open: until a flow's next check, but not for long after the flow has stopped.
const HOLD_TIME: Duration = Duration::from_secs(6);

/// An address, and the number that selects one of several connections to it.
type LineKey = (MachineAddress, u16);

/// The service that finds the line to a machine. `S` is what the protocol stores about a line.
pub(crate) struct SharedLines<S>(Arc<Mutex<HashMap<LineKey, Weak<SharedLine<S>>>>>);

impl<S> Default for SharedLines<S> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<S> Clone for SharedLines<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: Default> SharedLines<S> {
    /// Returns a handle of a line. Its connection closes with the last one.
    pub(crate) fn open(&self, address: &MachineAddress, channel: u16) -> Arc<SharedLine<S>> {
        let target = resolved(address);
        let mut lines = self.0.locked();
        lines.retain(|_, line| line.strong_count() > 0);

        let known = lines.iter().find(|(key, _)| key.1 == channel && resolved(&key.0) == target);
        let line = known.and_then(|(_, line)| line.upgrade()).unwrap_or_default();
        lines.insert((address.clone(), channel), Arc::downgrade(&line));
        line
    }
}

/// A link to a device leads elsewhere after it was plugged in again, so it is resolved each time.
fn resolved(address: &MachineAddress) -> MachineAddress {
    match address {
        MachineAddress::Device(path) => {
            MachineAddress::Device(path.canonicalize().unwrap_or_else(|_| path.clone()))
        }
        host => host.clone(),
    }
}

#[derive(Default)]
pub(crate) struct SharedLine<S> {
    /// Locked for each request, so that nodes take turns.
    pub(crate) state: tokio::sync::Mutex<S>,
    /// Set while a task holds a handle of the line.
    held_until: Mutex<Option<Instant>>,
}

impl<S: Send + 'static> SharedLine<S> {
    /// Holds a handle for a few seconds from now. A node cannot do that, because it outlives its runs and flows.
    pub(crate) fn keep_open(self: &Arc<Self>) {
        let was_held = self.held_until.locked().replace(Instant::now() + HOLD_TIME).is_some();
        if was_held {
            return;
        }

        let line = Arc::clone(self);
        tokio::spawn(async move {
            while let Some(end) = line.end_of_hold() {
                sleep_until(end).await;
            }
        });
    }

    fn end_of_hold(&self) -> Option<Instant> {
        let mut held_until = self.held_until.locked();
        held_until.take_if(|end| *end <= Instant::now());
        *held_until
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn line_closes_a_while_after_its_last_use() {
        let lines = SharedLines::<()>::default();
        let address = MachineAddress::parse("plc.example:502", None).unwrap();
        let line = lines.open(&address, 0);
        let watched = Arc::downgrade(&line);
        line.keep_open();
        drop(line);

        sleep(HOLD_TIME / 2).await;
        lines.open(&address, 0).keep_open();
        sleep(HOLD_TIME * 3 / 4).await;
        assert_eq!(watched.strong_count(), 1);

        sleep(HOLD_TIME / 2).await;
        assert_eq!(watched.strong_count(), 0);
    }
}
