//! The background work of a host: keeps tables current without queries, and erases those of withdrawn models.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use kailash_core::{Error, Result, Text, exec::RetryDelays};
use kailash_edge::sync::{Cursor, Store};
use tokio::{sync::watch, time::sleep};

use super::{
    ModelService, boxed,
    projection::{self, Projection, is_withdrawn},
    replicated::{COLLECTION_PREFIX, stored_definition},
    table::{ModelTable, TableLock},
};

/// How often a table is checked although nothing has changed. The database may have been restored from a backup.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_DELAYS: RetryDelays = RetryDelays::from_millis(100, 10_000);

impl ModelService {
    /// Makes this host a replica of every model that it may see, and keeps their tables current. A model whose table
    /// cannot be written is retried, and does not hold up the others.
    pub async fn follow_all(&self) -> Infallible {
        let mut changes = self.data.watch_collections();
        let mut followed = BTreeSet::new();
        let mut followers = FuturesUnordered::new();
        loop {
            for collection in self.data.collections() {
                if let Some(name) = collection.name.strip_prefix(COLLECTION_PREFIX).map(Text::from)
                    && !is_withdrawn(&self.data, &name)
                    && followed.insert(name.clone())
                {
                    followers.push(self.follow(name));
                }
            }
            tokio::select! {
                () = next_change(&mut changes) => {}
                Some(name) = followers.next() => {
                    followed.remove(&name);
                }
            }
        }
    }

    /// Erases the table of each model that is dropped, or that this host may no longer see.
    pub async fn erase_withdrawn(&self) -> Infallible {
        let mut changes = self.data.watch_collections();
        let mut failures = FailureStreak::default();
        loop {
            match boxed(self.erase_once()).await {
                Ok(()) => {
                    failures = FailureStreak::default();
                    next_change(&mut changes).await;
                }
                Err(error) => {
                    if failures.is_new(&error) {
                        tracing::warn!(
                            target: "kailash_nodes::model::follower",
                            %error,
                            "cannot check the tables of models; retrying"
                        );
                    }
                    failures.wait().await;
                }
            }
        }
    }

    async fn erase_once(&self) -> Result<()> {
        if self.database.is_absent().await? {
            return Ok(());
        }
        let mut result = Ok(());
        for name in ModelTable::projections(&self.database).await? {
            if is_withdrawn(&self.data, &name) {
                result = result.and(projection::erase(&self.data, &self.database, &name).await);
            }
        }
        result
    }

    /// Follows the model `name` until it is withdrawn, and returns the name.
    async fn follow(&self, name: Text) -> Text {
        let mut changes = self.data.watch_collections();
        let mut failures = FailureStreak::default();
        while !is_withdrawn(&self.data, &name) {
            match boxed(self.catch_up(&name)).await {
                Ok(Some((store, head))) => {
                    if std::mem::take(&mut failures).last.is_some() {
                        tracing::info!(
                            target: "kailash_nodes::model::follower",
                            model = %name,
                            "the table of a model is current again"
                        );
                    }
                    tokio::select! {
                        () = store.wait_until(|| store.replica().head() != head) => {}
                        () = next_change(&mut changes) => {}
                    }
                }
                Ok(None) => next_change(&mut changes).await,
                Err(error) => {
                    if failures.is_new(&error) {
                        tracing::warn!(
                            target: "kailash_nodes::model::follower",
                            model = %name,
                            %error,
                            "cannot update the table of a model; retrying"
                        );
                    }
                    failures.wait().await;
                }
            }
        }
        name
    }

    /// Updates the table. Returns the replica with a position that the table includes, unless there is no definition.
    async fn catch_up(&self, name: &Text) -> Result<Option<(Store, Cursor)>> {
        let collection = projection::accessible(&self.data, name)?;
        let Some(definition) = stored_definition(name, &collection)? else { return Ok(None) };
        let store = boxed(self.data.store(&collection.name)).await?;
        let head = store.replica().head();
        let source = Projection { data: &self.data, definition: &definition };
        let (table, _) = ModelTable::open(&self.database, name, TableLock::Shared, &source).await?;
        table.finish(Ok(Some((store, head)))).await
    }
}

/// Waits until a collection has changed, or a check is due.
async fn next_change(changes: &mut watch::Receiver<()>) {
    tokio::select! {
        Ok(()) = changes.changed() => {}
        () = sleep(CHECK_INTERVAL) => {}
    }
}

/// Consecutive failures: spaces the attempts, and keeps an outage from flooding the log.
#[derive(Default)]
struct FailureStreak {
    last: Option<String>,
    delays: Option<RetryDelays>,
}

impl FailureStreak {
    /// Records `error`, and returns whether the previous failure had another code.
    fn is_new(&mut self, error: &Error) -> bool {
        self.last.replace(error.code().to_owned()).as_deref() != Some(error.code())
    }

    async fn wait(&mut self) {
        sleep(self.delays.get_or_insert(RETRY_DELAYS).next_delay()).await;
    }
}
