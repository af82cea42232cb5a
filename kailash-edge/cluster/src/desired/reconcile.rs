//! The loop that makes a host follow the desired state.

use std::time::Duration;

use kailash_core::Result;
use tokio::sync::Notify;

use super::{DesiredState, DesiredStore};

/// The delay before the next attempt to read an unavailable store.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Brings what a host runs in line with the desired state.
pub trait Reconciler: Send {
    /// Acts on the difference between `state` and what runs. It must not wait for long work, and must not rely on
    /// seeing every intermediate state. Returns when to be called again if nothing changes.
    fn reconcile(&mut self, state: &DesiredState) -> impl Future<Output = Result<Option<Duration>>> + Send;
}

/// Calls `reconciler` with the current state, and again after each change and each notification of `wakeup`. It outlasts
/// an unavailable store, and never passes a state older than the previous one.
///
/// # Errors
/// The first error of `reconciler`. Otherwise the loop runs until it is dropped.
pub async fn reconcile(
    store: &dyn DesiredStore,
    reconciler: &mut impl Reconciler,
    wakeup: &Notify,
) -> Result<std::convert::Infallible> {
    loop {
        let error = match store.load().await {
            Ok((mut state, mut position)) => loop {
                let delay = reconciler.reconcile(&state).await?;
                let changes = tokio::select! {
                    // Changes come first, so that a wake-up sees the records that were written before it.
                    biased;
                    changes = store.changes(position) => changes,
                    () = wakeup.notified() => continue,
                    () = tokio::time::sleep(delay.unwrap_or_default()), if delay.is_some() => continue,
                };
                match changes {
                    Ok((changes, next)) => {
                        position = next;
                        for (key, record) in changes {
                            match record {
                                Some(record) => state.insert(key, record),
                                None => state.remove(&key),
                            };
                        }
                    }
                    Err(error) => break error,
                }
            },
            Err(error) => {
                tokio::time::sleep(RETRY_DELAY).await;
                error
            }
        };
        tracing::debug!(target: "kailash_edge::desired", %error, "reading the desired state again");
    }
}
