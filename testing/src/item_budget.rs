//! Bounds the memory of the items that the trial of a flow records, because it runs in the process of a host.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use kailash_core::{Error, ErrorKind, Retry, memory_of, node::Item};
use tokio::sync::Notify;

/// What the record of an item, and that of the call which receives it, take besides its value.
const RECORD_BYTES: u64 = 512;

pub(crate) struct ItemBudget {
    max_bytes: Option<u64>,
    spent: AtomicU64,
    exceeded: Notify,
}

impl ItemBudget {
    pub(crate) fn new(max_bytes: Option<u64>) -> Self {
        Self { max_bytes, spent: AtomicU64::new(0), exceeded: Notify::new() }
    }

    pub(crate) fn spend(&self, items: &[Item]) {
        let Some(max_bytes) = self.max_bytes else { return };
        let bytes =
            memory_of(items.iter().map(|item| &item.value), max_bytes) + items.len() as u64 * RECORD_BYTES;
        if self.spent.fetch_add(bytes, Relaxed) + bytes > max_bytes {
            self.exceeded.notify_one();
        }
    }

    /// Returns only when the items have exceeded the budget.
    pub(crate) async fn exceeded(&self) -> Error {
        self.exceeded.notified().await;
        let message = format!(
            "the trial ends here: its items take more than {} MiB",
            self.max_bytes.unwrap_or(0) >> 20
        );
        Error::new(ErrorKind::Limit, "trial.size", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("shorten it with `until_s`, or give its sources fewer items")
    }
}
