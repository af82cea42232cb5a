//! The one list of a host with the alarms of its plant.
//!
//! ```text
//! raised ──cleared──> cleared, not acknowledged ──acknowledged──> gone
//!    └──acknowledged──> acknowledged ──cleared──────────────────> gone
//! ```
//! The nodes know which alarms are raised, and say so again at each start. The list adds what people have done.
//! The faults of Kailash itself are alerts of the monitor, which resolve without a person.

mod alarm;
mod list;
mod storage;
#[cfg(test)]
mod tests;

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, Result, Text, Value,
    exec::{Clock, Timestamp},
    locks::MutexExt,
};
use tokio::sync::watch;

pub use self::{
    alarm::{Acknowledgement, Alarm, AlarmChange, AlarmEvent, Raised, Shelving},
    list::{MAX_ALARMS, MAX_EVENTS, Watcher, unknown_alarm},
};
use self::{list::AlarmList, storage::AlarmLog};

/// A handle to the alarm list.
#[derive(Clone)]
pub struct Alarms(Arc<Inner>);

struct Inner {
    list: Mutex<AlarmList>,
    /// `None` for a list that is only in memory.
    log: Option<tokio::sync::Mutex<AlarmLog>>,
    clock: Arc<dyn Clock>,
    changes: watch::Sender<()>,
}

impl Alarms {
    /// Opens the list in `folder`, which its first event creates. Returns it with the damage that has cost a part of
    /// it. Blocks.
    ///
    /// # Errors
    /// Code `format.newer` or `log.locked`; a storage failure.
    pub fn open(folder: PathBuf, clock: Arc<dyn Clock>) -> Result<(Self, Option<Error>)> {
        let mut list = AlarmList::default();
        let (log, damage) = AlarmLog::open(folder, &mut list)?;
        Ok((Self::new(list, Some(log), clock), damage))
    }

    /// Creates a list that is only in memory.
    #[must_use]
    pub fn temporary(clock: Arc<dyn Clock>) -> Self {
        Self::new(AlarmList::default(), None, clock)
    }

    fn new(list: AlarmList, log: Option<AlarmLog>, clock: Arc<dyn Clock>) -> Self {
        Self(Arc::new(Inner {
            list: Mutex::new(list),
            log: log.map(tokio::sync::Mutex::new),
            clock,
            changes: watch::Sender::default(),
        }))
    }

    /// Returns the handle through which a node reports. Its alarms count as watched until that is dropped. The node keeps
    /// those that it had under its `former` names.
    #[must_use]
    pub fn reporter(&self, watcher: Watcher, former: Option<&Watcher>) -> Reporter {
        self.update(|list, now| {
            list.add_watcher(&watcher);
            if let Some(former) = former.filter(|former| **former != watcher) {
                list.rename(former, &watcher, now);
            }
        });
        Reporter { alarms: self.clone(), watcher }
    }

    /// Returns the listed alarms, the most urgent first.
    #[must_use]
    pub fn list(&self) -> Vec<Alarm> {
        self.update(|list, _| list.sorted())
    }

    /// Returns the events that follow the one with the number `after`, the oldest first, and the last number.
    #[must_use]
    pub fn events_after(&self, after: u64) -> (Vec<AlarmEvent>, u64) {
        self.update(|list, _| {
            let start = list.events.partition_point(|event| event.number <= after);
            (list.events.range(start..).cloned().collect(), list.last_number)
        })
    }

    /// Records durably that `by` has seen the alarm `id`.
    ///
    /// # Errors
    /// Code `alarm.unknown`. After a storage failure the acknowledgement holds, but a restart may lose it.
    pub async fn acknowledge(&self, id: u64, by: &Text) -> Result<Alarm> {
        let alarm = self.update(|list, now| list.acknowledge(id, by, now))?;
        self.flush().await?;
        Ok(alarm)
    }

    /// Silences the alarm `id` for `duration`. Zero ends that.
    ///
    /// # Errors
    /// Code `alarm.shelving` for more than a week; those of [`Alarms::acknowledge`].
    pub async fn shelve(&self, id: u64, duration: Duration, by: &Text) -> Result<Alarm> {
        let alarm = self.update(|list, now| list.shelve(id, duration, by, now))?;
        self.flush().await?;
        Ok(alarm)
    }

    /// Waits until all changes so far are on disk.
    ///
    /// # Errors
    /// A storage failure. The next call tries again.
    pub async fn flush(&self) -> Result<()> {
        let Some(log) = &self.0.log else {
            self.0.list.locked().unwritten.clear();
            return Ok(());
        };
        let mut log = log.lock().await;

        // The changes stay until they are written, because the caller may be dropped meanwhile.
        let (changes, all_alarms) = {
            let list = self.0.list.locked();
            (list.unwritten.clone(), log.wants_all_alarms().then(|| list.entries().collect()))
        };
        if changes.is_empty() {
            return Ok(());
        }
        let written = log.write(&changes, all_alarms).await;

        let unwritten = &mut self.0.list.locked().unwritten;
        let settled =
            if written.is_ok() { changes.len() } else { unwritten.len().saturating_sub(MAX_EVENTS) };
        unwritten.drain(..settled);
        written
    }

    /// Does what time has brought about, such as the end of a shelving. Reading the list does that too.
    pub fn pass_time(&self) {
        self.update(|_, _| ());
    }

    /// Returns a receiver that is marked whenever the list has changed.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }

    /// Lets the time pass, and then calls `act`.
    fn update<T>(&self, act: impl FnOnce(&mut AlarmList, Timestamp) -> T) -> T {
        let now = self.0.clock.now();
        let mut list = self.0.list.locked();
        let before = list.last_number;

        list.pass_time(now, self.0.clock.monotonic());
        let result = act(&mut list, now);

        if list.last_number != before {
            self.0.changes.send_replace(());
        }
        result
    }
}

/// Reports the alarms of one replica of a node.
pub struct Reporter {
    alarms: Alarms,
    watcher: Watcher,
}

impl Reporter {
    /// Makes `raised` the raised alarms of one `key`, or else of all keys. Returns how many of them the list has no
    /// room for.
    pub fn report(&self, key: Option<&Value>, raised: Vec<Raised>) -> usize {
        let inner = &self.alarms.0;
        let refused = inner.list.locked().report(&self.watcher, key, raised, inner.clock.now());
        inner.changes.send_replace(());
        refused
    }

    /// Returns whether the alarm of `key` is acknowledged or shelved.
    #[must_use]
    pub fn is_silenced(&self, key: &Value) -> bool {
        self.alarms.update(|list, _| list.is_silenced(&self.watcher, key))
    }

    /// Returns the list.
    #[must_use]
    pub fn alarms(&self) -> &Alarms {
        &self.alarms
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let inner = &self.alarms.0;
        inner.list.locked().remove_watcher(&self.watcher, inner.clock.monotonic());
        inner.changes.send_replace(());
    }
}
