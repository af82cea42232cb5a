//! Limits the number of open event streams, and ends a stream when its key is revoked or expires.

use std::{num::NonZeroUsize, time::Duration};

use futures_util::{Stream, StreamExt};
use kailash_core::locks::MutexExt;
use kailash_runtime::task;
use tokio_util::sync::CancellationToken;

use crate::{
    caller::{Caller, ClientId},
    connections::InUseGuard,
    problem::Problem,
    state::App,
};

/// How often the key of a stream is checked.
const KEY_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A permit for one open stream.
pub(crate) struct StreamPermit {
    app: App,
    caller: Caller,
    _connection: InUseGuard,
}

impl StreamPermit {
    /// Counts a stream for the caller's address and key.
    ///
    /// # Errors
    /// Code `http.streams` at the limit of the host, of the address or of the key.
    pub(crate) fn acquire(app: &App, caller: &Caller) -> Result<Self, Problem> {
        let config = &app.0.config;
        let mut counts = app.0.streams.locked();
        let limit_reached = |subject: &str, limit: usize, setting: &str| {
            Problem::busy(
                "http.streams",
                format!("{subject} has {limit} open streams and transfers, which is its limit"),
                Some(setting),
            )
        };
        // The other half is for requests.
        let limit = config.max_connections.div_ceil(2);
        if counts.total >= limit {
            return Err(limit_reached("the host", limit, "http.max_connections"));
        }
        let key_limit =
            caller.restrictions().and_then(|restrictions| restrictions.max_streams).map(NonZeroUsize::get);
        for client in caller.clients() {
            let (subject, limit) = match client {
                ClientId::Key(_) => ("this API key", key_limit.unwrap_or(config.max_streams_per_client)),
                ClientId::Address(_) => {
                    ("this address", config.max_streams_per_client.max(key_limit.unwrap_or(0)))
                }
            };
            if counts.by_client.get(&client).is_some_and(|count| *count >= limit) {
                let setting =
                    key_limit.map_or("http.max_streams_per_client", |_| "kailash keys add --max-streams");
                return Err(limit_reached(subject, limit, setting));
            }
        }
        counts.total += 1;
        caller.clients().for_each(|client| *counts.by_client.entry(client).or_default() += 1);
        Ok(Self { app: app.clone(), caller: caller.clone(), _connection: caller.connection.hold() })
    }

    /// Wraps `events` in a stream that ends when the permit expires.
    pub(crate) fn until_expired<S: Stream>(self, events: S) -> impl Stream<Item = S::Item> + use<S> {
        let expired = CancellationToken::new();
        let dropped = CancellationToken::new();
        let end = expired.clone().cancelled_owned();
        let on_drop = dropped.clone().drop_guard();
        // Use a separate task, because a stream is not polled while its client does not read.
        task::spawn(dropped.run_until_cancelled_owned(async move {
            self.expired().await;
            expired.cancel();
            tokio::time::sleep(KEY_CHECK_INTERVAL).await;
            self.caller.connection.abort();
        }));
        events.take_until(async move {
            end.await;
            drop(on_drop);
        })
    }

    /// Waits until the host stops or the caller is no longer authorised.
    pub(crate) async fn expired(&self) {
        let revoked = async {
            while self.app.0.guard.is_still_authorised(&self.app.0.host.keys, &self.caller) {
                tokio::time::sleep(KEY_CHECK_INTERVAL).await;
            }
        };
        self.app.0.stopping.run_until_cancelled(revoked).await;
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut counts = self.app.0.streams.locked();
        counts.total -= 1;
        for client in self.caller.clients() {
            if let Some(count) = counts.by_client.remove(&client).filter(|count| *count > 1) {
                counts.by_client.insert(client, count - 1);
            }
        }
    }
}
