//! The decisions of the alarm list. It touches no file and no clock.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, VecDeque},
    time::Duration,
};

use kailash_core::{
    Error, Result, Text, Value,
    exec::{Monotonic, Timestamp},
};
use serde::{Deserialize, Serialize};

use super::alarm::{Acknowledgement, Alarm, AlarmChange, AlarmEvent, Raised, Shelving};

/// The most alarms in the list.
pub const MAX_ALARMS: usize = 10_000;
/// The number of past events that are kept.
pub const MAX_EVENTS: usize = 10_000;
/// The longest time for which an alarm can be shelved.
const MAX_SHELVING: Duration = Duration::from_secs(7 * 86_400);

/// An acknowledged alarm leaves the list when its node has not run for this long, because that may have been removed.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);

/// One replica of a node that raises alarms.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Watcher {
    /// The name of the flow.
    pub flow: Text,
    /// The id of the node.
    pub node: Text,
    /// The name of the replica.
    pub replica: Text,
}

/// The flow, the node, the JSON of the key, and the rule.
type Identity = (Text, Text, String, Option<Text>);

struct Listed {
    alarm: Alarm,
    /// The replica that has last reported it.
    replica: Text,
    unwatched_since: Monotonic,
}

/// What a restart needs to know of an alarm beside what people see.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Source {
    replica: Text,
    /// The JSON of its key, without a mask.
    key: String,
}

pub(super) type Change = (AlarmEvent, Source);

#[derive(Default)]
pub(super) struct AlarmList {
    alarms: BTreeMap<Identity, Listed>,
    /// How many instances of each watcher exist. A new version of a node may start before the old one is dropped.
    watchers: HashMap<Watcher, usize>,
    pub(super) events: VecDeque<AlarmEvent>,
    pub(super) last_number: u64,
    /// The events that are not in the log yet.
    pub(super) unwritten: Vec<Change>,
}

impl AlarmList {
    /// Creates the list from the last state that the log has of each alarm, and from its events.
    pub(super) fn restored(alarms: impl Iterator<Item = (Alarm, Source)>, events: Vec<AlarmEvent>) -> Self {
        let mut list = Self::default();
        for (mut alarm, Source { replica, key }) in alarms.filter(|(alarm, _)| !alarm.is_over()) {
            alarm.is_watched = false;
            let identity = (alarm.flow.clone(), alarm.node.clone(), key, alarm.rule.clone());
            list.alarms.insert(identity, Listed { alarm, replica, unwatched_since: Monotonic::default() });
        }

        for event in events {
            list.last_number = event.number;
            list.remember(event);
        }
        list
    }

    /// Yields each listed alarm.
    pub(super) fn entries(&self) -> impl Iterator<Item = (Alarm, Source)> {
        self.alarms.iter().map(|(identity, listed)| (listed.alarm.clone(), listed.source(identity)))
    }

    /// Gives the alarms that a node had under its `former` names to `watcher`, with what people have done.
    pub(super) fn rename(&mut self, former: &Watcher, watcher: &Watcher, now: Timestamp) {
        let moved: Vec<_> = self.alarms.extract_if(.., |_, listed| listed.belongs_to(former)).collect();
        for ((_, _, key, rule), mut listed) in moved {
            let identity = (watcher.flow.clone(), watcher.node.clone(), key, rule);
            listed.replica = watcher.replica.clone();
            self.alarms.insert(identity.clone(), listed);

            self.change(&identity, AlarmChange::Changed, None, now, |alarm| {
                alarm.flow = watcher.flow.clone();
                alarm.node = watcher.node.clone();
            });
        }
    }

    /// Returns the alarms, the most urgent first.
    pub(super) fn sorted(&self) -> Vec<Alarm> {
        let mut alarms: Vec<Alarm> = self.alarms.values().map(|listed| listed.alarm.clone()).collect();
        alarms.sort_by_key(|alarm| {
            let standing = (alarm.shelved.is_some(), alarm.cleared.is_some(), alarm.acknowledged.is_some());
            (standing, Reverse((alarm.severity, alarm.since, alarm.id)))
        });
        alarms
    }

    pub(super) fn add_watcher(&mut self, watcher: &Watcher) {
        *self.watchers.entry(watcher.clone()).or_default() += 1;
    }

    pub(super) fn remove_watcher(&mut self, watcher: &Watcher, steady: Monotonic) {
        if let Some(count) = self.watchers.remove(watcher).filter(|count| *count > 1) {
            self.watchers.insert(watcher.clone(), count - 1);
            return;
        }

        for listed in self.alarms.values_mut().filter(|listed| listed.belongs_to(watcher)) {
            listed.alarm.is_watched = false;
            listed.unwatched_since = steady;
        }
    }

    /// Makes `raised` the raised alarms of one `key` of the watcher, or else of all its keys. Returns how many of them
    /// the list has no room for.
    pub(super) fn report(
        &mut self,
        watcher: &Watcher,
        key: Option<&Value>,
        raised: Vec<Raised>,
        now: Timestamp,
    ) -> usize {
        let identity_of = |key: String, rule| (watcher.flow.clone(), watcher.node.clone(), key, rule);
        let raised: BTreeMap<Identity, Raised> = raised
            .into_iter()
            .map(|alarm| (identity_of(alarm.key.to_string(), alarm.rule.clone()), alarm))
            .collect();

        let key = key.map(Value::to_string);
        let mut ended = Vec::new();
        for (identity, listed) in self.alarms.range_mut(identity_of(key.clone().unwrap_or_default(), None)..)
        {
            let is_of_the_node = identity.0 == watcher.flow && identity.1 == watcher.node;
            if !is_of_the_node || key.as_ref().is_some_and(|key| *key != identity.2) {
                break;
            }
            if listed.belongs_to(watcher) {
                listed.alarm.is_watched = true;
                if listed.alarm.cleared.is_none() && !raised.contains_key(identity) {
                    ended.push(identity.clone());
                }
            }
        }
        for identity in ended {
            self.change(&identity, AlarmChange::Cleared, None, now, |alarm| alarm.cleared = Some(now));
        }

        let mut refused = 0;
        for (identity, alarm) in raised {
            refused += usize::from(!self.raise(watcher, &identity, alarm, now));
        }
        refused
    }

    /// Returns whether an alarm of the watcher's `key` is acknowledged or shelved.
    pub(super) fn is_silenced(&self, watcher: &Watcher, key: &Value) -> bool {
        let identity = (watcher.flow.clone(), watcher.node.clone(), key.to_string(), None);
        self.alarms
            .get(&identity)
            .is_some_and(|listed| listed.alarm.cleared.is_none() && !listed.alarm.needs_attention())
    }

    /// Acknowledges the alarm `id`. A second acknowledgement changes nothing.
    pub(super) fn acknowledge(&mut self, id: u64, by: &Text, now: Timestamp) -> Result<Alarm> {
        let (identity, alarm) = self.find(id)?;
        if alarm.acknowledged.is_some() {
            return Ok(alarm);
        }

        let acknowledged = Some(Acknowledgement { at: now, by: by.clone() });
        let changed = self.change(&identity, AlarmChange::Acknowledged, Some(by), now, |alarm| {
            alarm.acknowledged = acknowledged;
        });
        Ok(changed.unwrap_or(alarm))
    }

    /// Shelves the alarm `id` for `duration`. Zero ends the shelving.
    pub(super) fn shelve(&mut self, id: u64, duration: Duration, by: &Text, now: Timestamp) -> Result<Alarm> {
        if duration > MAX_SHELVING {
            return Err(Error::invalid("alarm.shelving", "an alarm can be shelved for 7 days at most"));
        }
        let (identity, alarm) = self.find(id)?;

        let changed = if !duration.is_zero() {
            let shelved = Some(Shelving { until: now.after(duration), by: by.clone() });
            self.change(&identity, AlarmChange::Shelved, Some(by), now, |alarm| alarm.shelved = shelved)
        } else if alarm.shelved.is_some() {
            self.change(&identity, AlarmChange::Unshelved, Some(by), now, |alarm| alarm.shelved = None)
        } else {
            None
        };
        Ok(changed.unwrap_or(alarm))
    }

    /// Does what time brings about.
    pub(super) fn pass_time(&mut self, now: Timestamp, steady: Monotonic) {
        let mut unshelved = Vec::new();
        let mut abandoned = Vec::new();
        for (identity, Listed { alarm, unwatched_since, .. }) in &self.alarms {
            if let Some(Shelving { until, .. }) = &alarm.shelved {
                // A clock that was set back must not silence an alarm for years.
                if *until <= now || until.saturating_since(now) > MAX_SHELVING {
                    unshelved.push(identity.clone());
                }
            } else if !alarm.is_watched
                && alarm.acknowledged.is_some()
                && steady.saturating_since(*unwatched_since) >= ABANDONED_AFTER
            {
                abandoned.push(identity.clone());
            }
        }

        for identity in unshelved {
            self.change(&identity, AlarmChange::Unshelved, None, now, |alarm| alarm.shelved = None);
        }
        for identity in abandoned {
            self.change(&identity, AlarmChange::Abandoned, None, now, |alarm| alarm.cleared = Some(now));
        }
    }

    /// Returns false if the list is full. An alarm that is still listed keeps its entry, so that one which comes and goes
    /// does not flood the list.
    fn raise(&mut self, watcher: &Watcher, identity: &Identity, raised: Raised, now: Timestamp) -> bool {
        let Raised { shown_key: key, rule, text, severity, since, is_reworded, .. } = raised;

        if let Some(listed) = self.alarms.get_mut(identity) {
            listed.replica = watcher.replica.clone();
            listed.alarm.is_watched = true;
            if listed.alarm.cleared.is_none() {
                if is_reworded {
                    self.change(identity, AlarmChange::Changed, None, now, |alarm| {
                        alarm.text = text;
                        alarm.severity = severity;
                    });
                }
                return true;
            }
        } else if self.alarms.len() >= MAX_ALARMS {
            return false;
        }

        let earlier = self.alarms.remove(identity).map(|listed| listed.alarm);
        let mut alarm = Alarm {
            id: self.last_number + 1,
            flow: watcher.flow.clone(),
            node: watcher.node.clone(),
            key,
            rule,
            text,
            severity,
            since,
            raised: now,
            count: 1,
            cleared: None,
            acknowledged: None,
            shelved: None,
            is_watched: true,
        };
        if let Some(earlier) = earlier {
            alarm = Alarm { id: earlier.id, count: earlier.count + 1, shelved: earlier.shelved, ..alarm };
        }

        let listed =
            Listed { alarm, replica: watcher.replica.clone(), unwatched_since: Monotonic::default() };
        self.alarms.insert(identity.clone(), listed);
        self.change(identity, AlarmChange::Raised, None, now, |_| ());
        true
    }

    /// Applies `edit` to a listed alarm, records the event, and returns the alarm afterwards.
    fn change(
        &mut self,
        identity: &Identity,
        event: AlarmChange,
        by: Option<&Text>,
        now: Timestamp,
        edit: impl FnOnce(&mut Alarm),
    ) -> Option<Alarm> {
        let listed = self.alarms.get_mut(identity)?;
        edit(&mut listed.alarm);
        let alarm = listed.alarm.clone();
        let source = listed.source(identity);
        if alarm.is_over() {
            self.alarms.remove(identity);
        }

        self.last_number += 1;
        let event =
            AlarmEvent { number: self.last_number, time: now, event, by: by.cloned(), alarm: alarm.clone() };
        self.unwritten.push((event.clone(), source));
        self.remember(event);
        Some(alarm)
    }

    fn remember(&mut self, event: AlarmEvent) {
        if self.events.len() == MAX_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }

    fn find(&self, id: u64) -> Result<(Identity, Alarm)> {
        match self.alarms.iter().find(|(_, listed)| listed.alarm.id == id) {
            Some((identity, listed)) => Ok((identity.clone(), listed.alarm.clone())),
            None => Err(unknown_alarm(id)),
        }
    }
}

impl Listed {
    fn source(&self, identity: &Identity) -> Source {
        Source { replica: self.replica.clone(), key: identity.2.clone() }
    }

    fn belongs_to(&self, watcher: &Watcher) -> bool {
        self.alarm.flow == watcher.flow && self.alarm.node == watcher.node && self.replica == watcher.replica
    }
}

/// Returns the error for an alarm that is not in the list.
#[must_use]
pub fn unknown_alarm(id: u64) -> Error {
    Error::missing("alarm.unknown", format!("the list has no alarm {id}"))
        .with_hint("an alarm leaves the list when it has cleared and is acknowledged")
}
