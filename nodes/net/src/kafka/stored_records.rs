//! Remembers which records of a failed batch the brokers have stored, so that a flow does not send them twice.
//!
//! A flow offers every item of a failed batch again, as a whole or one by one, and to a new stage. So the records are
//! recognised by their content. Equal records stand in for each other, and only their number matters.

use std::{collections::HashMap, sync::Mutex};

use kailash_core::locks::MutexExt;

use super::record::KafkaRecord;

/// The stored records that a flow has yet to offer again, each with its number.
#[derive(Default)]
pub(super) struct StoredRecords(Mutex<HashMap<KafkaRecord, usize>>);

impl StoredRecords {
    /// Splits `records` into those that are stored and those that must be sent, and forgets the former.
    pub(super) fn split<'r>(
        &self,
        records: &'r [KafkaRecord],
    ) -> (Vec<&'r KafkaRecord>, Vec<&'r KafkaRecord>) {
        let mut counts = self.0.locked();
        let mut stored = Vec::new();
        let mut unsent = Vec::with_capacity(records.len());

        for record in records {
            let Some(count) = counts.get_mut(record) else {
                unsent.push(record);
                continue;
            };
            stored.push(record);
            *count -= 1;
            if *count == 0 {
                counts.remove(record);
            }
        }
        (stored, unsent)
    }

    /// Adds the stored `records` of a batch that has failed.
    pub(super) fn remember(&self, records: &[&KafkaRecord]) {
        let mut counts = self.0.locked();
        for &record in records {
            *counts.entry(record.clone()).or_default() += 1;
        }
    }
}
