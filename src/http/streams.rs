//! The limits on open event streams, and their end when a key is revoked or expires.

use std::{
    collections::HashMap,
    num::NonZeroUsize,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;

use super::{
    app::App,
    caller::{Caller, Client},
    connections::InUse,
    problem::Problem,
};

/// How often the key of a stream is checked.
const KEY_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How many streams are open.
#[derive(Default)]
pub(super) struct StreamCounts(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    all: usize,
    by_client: HashMap<Client, usize>,
}

impl StreamCounts {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The right to keep one stream open.
pub(super) struct StreamPermit {
    app: App,
    caller: Caller,
    _connection: InUse,
}

impl StreamPermit {
    /// Counts a stream for the caller's address and key.
    ///
    /// # Errors
    /// Code `http.streams` at the limit of the host, of the address or of the key.
    pub(super) fn take(app: &App, caller: &Caller) -> Result<Self, Problem> {
        let (config, mut counts) = (&app.0.config, app.0.streams.lock());
        let full = |whose: &str, limit: usize| {
            Problem::busy(
                "http.streams",
                format!("{whose} has {limit} open event streams, which is its limit"),
            )
        };
        // The other half is for requests.
        let limit = config.max_connections.div_ceil(2);
        if counts.all >= limit {
            return Err(full("the host", limit));
        }
        let of_key =
            caller.restrictions().and_then(|restrictions| restrictions.max_streams).map(NonZeroUsize::get);
        for client in caller.clients() {
            let (whose, limit) = match client {
                Client::Key(_) => ("this API key", of_key.unwrap_or(config.max_streams_per_client)),
                Client::Address(_) => {
                    ("this address", config.max_streams_per_client.max(of_key.unwrap_or(0)))
                }
            };
            if counts.by_client.get(&client).is_some_and(|count| *count >= limit) {
                return Err(full(whose, limit));
            }
        }
        counts.all += 1;
        caller.clients().for_each(|client| *counts.by_client.entry(client).or_default() += 1);
        Ok(Self { app: app.clone(), caller: caller.clone(), _connection: caller.connection.hold() })
    }

    /// Lets `events` end when the permit expires.
    pub(super) fn limit<S: Stream>(self, events: S) -> impl Stream<Item = S::Item> + use<S> {
        let (expired, dropped) = (CancellationToken::new(), CancellationToken::new());
        let (end, on_drop) = (expired.clone().cancelled_owned(), dropped.clone().drop_guard());
        // In a task of its own, because a stream is not polled while its client does not read.
        tokio::spawn(dropped.run_until_cancelled_owned(async move {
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
    pub(super) async fn expired(&self) {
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
        let mut counts = self.app.0.streams.lock();
        counts.all -= 1;
        for client in self.caller.clients() {
            if let Some(count) = counts.by_client.remove(&client).filter(|count| *count > 1) {
                counts.by_client.insert(client, count - 1);
            }
        }
    }
}
