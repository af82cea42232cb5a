//! Notices when migrations end, and deletes the oldest records.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use kailash_core::{Text, exec::Monotonic};

use crate::orchestration::{ClusterView, Migration, ViewChange};

/// The number of ended migrations that are kept, and also that of plans.
const MAX_RECORDS: usize = 200;

/// How long a record is kept in any case. Clocks differ, so a new record can look like the oldest.
const MIN_AGE: Duration = Duration::from_secs(60);

/// The ages of the migrations that are not active.
#[derive(Clone, Debug, Default)]
pub(super) struct MigrationRetention {
    /// The revision of each, and when this controller first saw it.
    first_seen: BTreeMap<Text, (u64, Monotonic)>,
}

impl MigrationRetention {
    /// Updates the ages. Returns the migrations that have ended since the last call.
    pub(super) fn observe<'a>(&mut self, view: &'a ClusterView, now: Monotonic) -> Vec<&'a Migration> {
        self.first_seen
            .retain(|id, (revision, _)| view.migrations.get(id).is_some_and(|m| m.revision == *revision));
        let mut ended = Vec::new();
        for (id, stored) in &view.migrations {
            if !stored.value.is_active() && !self.first_seen.contains_key(id) {
                self.first_seen.insert(id.clone(), (stored.revision, now));
                ended.extend(stored.value.has_ended().then_some(&*stored.value));
            }
        }
        ended
    }

    /// Returns the deletions of the records beyond the newest ones.
    pub(super) fn deletions(&self, view: &ClusterView, now: Monotonic) -> Vec<ViewChange> {
        let inactive = view.migrations.iter().filter(|(_, stored)| !stored.value.is_active());
        let (ended, plans): (Vec<_>, Vec<_>) = inactive.partition(|(_, stored)| stored.value.has_ended());
        let surplus = [ended, plans].into_iter().flat_map(|mut records| {
            records.sort_by_key(|(id, stored)| Reverse((stored.value.created_at, *id)));
            records.into_iter().skip(MAX_RECORDS)
        });
        surplus
            .filter(|(id, _)| {
                self.first_seen.get(*id).is_some_and(|(_, at)| now.saturating_since(*at) >= MIN_AGE)
            })
            .map(|(id, stored)| ViewChange::Migration {
                id: id.clone(),
                expected: Some(stored.revision),
                value: None,
            })
            .collect()
    }
}
