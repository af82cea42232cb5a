//! Lets the nodes that talk to one machine share a connection. Many machines accept only one.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kailash_core::locks::MutexExt;
use kailash_nodes_kit::policy::MachineAddress;
use tokio::time::{Instant, sleep_until};

use crate::connection::machine_key;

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
        let target = machine_key(address);
        let mut lines = self.0.locked();
        lines.retain(|_, line| line.strong_count() > 0);

        let known = lines.iter().find(|(key, _)| key.1 == channel && machine_key(&key.0) == target);
        let line = known.and_then(|(_, line)| line.upgrade()).unwrap_or_default();
        lines.insert((address.clone(), channel), Arc::downgrade(&line));
        line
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
        self.hold_until(Instant::now() + HOLD_TIME);
    }

    /// Holds a handle at least until `end`.
    pub(crate) fn hold_until(self: &Arc<Self>, end: Instant) {
        let mut held_until = self.held_until.locked();
        if let Some(present_end) = &mut *held_until {
            *present_end = end.max(*present_end);
            return;
        }
        *held_until = Some(end);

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

    #[test]
    fn spellings_of_a_host_share_a_line() {
        let lines = SharedLines::<()>::default();
        let open = |text| lines.open(&MachineAddress::parse(text, None).unwrap(), 0);

        assert!(Arc::ptr_eq(&open("Meter.example:502"), &open("meter.example:502")));
    }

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
