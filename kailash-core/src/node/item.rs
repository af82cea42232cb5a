//! Items: the values that flow over stream connections, with their metadata.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use super::Context;
use crate::{Map, Result, Value, exec::Timestamp};

/// A value in a stream, with its origin and metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Item {
    /// The value.
    pub value: Value,
    /// The identity that the item received at its source. A flow assigns one to items that have none.
    pub origin: Option<Origin>,
    /// Additional metadata. Stages that map one item to another preserve it.
    pub meta: Option<Arc<Map>>,
}

/// The identity and creation time of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The id of the item. Ids from the same source increase.
    pub id: u64,
    /// The time at which the item was created.
    pub at: Timestamp,
}

/// The items that a flow gives a pure body at once. The body owns them, so it changes a value without copying it.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ItemBatch {
    /// The items that the body has yet to work on. After an error, the first is the one that has failed.
    pub open: VecDeque<Item>,
    /// The results so far.
    pub done: Vec<Item>,
}

impl ItemBatch {
    /// Lets `step` change the value of each open item, and keeps those for which it returns true. It also gets the index of
    /// the item in the stream of `cx`.
    ///
    /// # Errors
    /// The first error of `step`, which must leave that value as it was.
    pub fn retain(
        &mut self,
        cx: &Context,
        mut step: impl FnMut(&mut Value, usize) -> Result<bool>,
    ) -> Result<()> {
        self.done.reserve(self.open.len());
        let mut index = cx.first_index(0);
        while let Some(item) = self.open.front_mut() {
            let is_kept = step(&mut item.value, index)?;
            index = cx.first_index(1) + 1;
            if let Some(item) = self.open.pop_front()
                && is_kept
            {
                self.done.push(item);
            }
        }
        Ok(())
    }
}

impl Item {
    /// Wraps `values` in items without origin or metadata.
    #[must_use]
    pub fn all(values: impl IntoIterator<Item = Value>) -> Vec<Self> {
        values.into_iter().map(Self::from).collect()
    }

    /// Unwraps the values of `items`.
    #[must_use]
    pub fn values(items: Vec<Self>) -> Vec<Value> {
        items.into_iter().map(|item| item.value).collect()
    }

    /// Returns an item with the same origin and metadata but a new value, such as the result of a stage.
    #[must_use]
    pub fn with_value(&self, value: impl Into<Value>) -> Self {
        Self { value: value.into(), origin: self.origin, meta: self.meta.clone() }
    }

    /// Sets the metadata entry `key`.
    #[must_use]
    pub fn with_meta(mut self, key: &str, value: impl Into<Value>) -> Self {
        let mut meta = self.meta.take().map(Arc::unwrap_or_clone).unwrap_or_default();
        meta.insert(key, value);
        self.meta = Some(Arc::new(meta));
        self
    }

    /// Asks the nodes of a flow that act outside the host to refuse the item once it is older than `max_age`, even if
    /// their own limit is higher.
    #[must_use]
    pub fn with_max_age(self, max_age: Duration) -> Self {
        self.with_meta(MAX_AGE_KEY, max_age.as_secs_f64())
    }

    /// Returns the limit that [`Item::with_max_age`] has set.
    #[must_use]
    pub fn max_age(&self) -> Option<Duration> {
        let seconds = self.meta.as_ref()?.get(MAX_AGE_KEY)?.as_f64()?;
        Duration::try_from_secs_f64(seconds).ok()
    }

    /// Records that the item may have waited for `wait` before its source received it, for example at a broker. The nodes
    /// that control machines add that to its age.
    #[must_use]
    pub fn with_prior_wait(self, wait: Duration) -> Self {
        self.with_meta(PRIOR_WAIT_KEY, wait.as_secs_f64())
    }

    /// Returns the time that [`Item::with_prior_wait`] has recorded, or zero.
    #[must_use]
    pub fn prior_wait(&self) -> Duration {
        let seconds = self.meta.as_ref().and_then(|meta| meta.get(PRIOR_WAIT_KEY)?.as_f64());
        seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()).unwrap_or_default()
    }

    /// Records in the metadata entry `trace` how many microseconds after its creation the item reached `step`.
    #[must_use]
    pub fn marked(self, step: &str, now: Timestamp) -> Self {
        let age = self.origin.map_or(Duration::ZERO, |origin| now.saturating_since(origin.at));
        let existing = self.meta.as_ref().and_then(|meta| meta.get(TRACE_KEY)?.as_map());
        let mut trace = existing.cloned().unwrap_or_default();
        trace.insert(step, i64::try_from(age.as_micros()).unwrap_or(i64::MAX));
        self.with_meta(TRACE_KEY, trace)
    }
}

/// The metadata key that [`Item::marked`] writes.
const TRACE_KEY: &str = "trace";
/// The metadata key that [`Item::with_max_age`] writes.
const MAX_AGE_KEY: &str = "max_age_s";
/// The metadata key that [`Item::with_prior_wait`] writes.
const PRIOR_WAIT_KEY: &str = "prior_wait_s";

impl<T: Into<Value>> From<T> for Item {
    fn from(value: T) -> Self {
        Self { value: value.into(), origin: None, meta: None }
    }
}
