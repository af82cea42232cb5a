//! The actions `replicate` and `sync`, which move entries between hosts at once.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{join_all, try_join_all};
use kailash_core::{Error, Map, Result, Text, Value, value};
use kailash_edge::data::{Collection, SyncOutcome};

use super::{
    failure, in_context,
    lookup::{KeySearch, SearchScope},
    request::{DataRequest, check_key, names},
};
use crate::edge::outputs::OperationOutputs;

const MAX_TARGETS: usize = 256;
const MAX_KEYS: usize = 1000;

/// The number of keys that are looked up at a time. Each may need requests to other hosts.
const CONCURRENT_KEYS: usize = 32;

/// The outcome of the sync of each collection, by name.
type SyncRounds = BTreeMap<Text, Result<SyncOutcome>>;

impl DataRequest {
    pub(super) async fn replicate(&self) -> Result<OperationOutputs> {
        let targets = names(&self.inputs, "target_edges", MAX_TARGETS)?;
        let name = match &self.collection {
            Some(name) if self.inputs.get("key").is_none() => self.scope().await.map(|_| name.clone())?,
            _ => {
                let key = self.key()?;
                let scope = self.scope().await?;
                let search = self.search(&scope, key).await?;
                let (found, _) = search.newest().ok_or_else(|| search.miss(&scope, key))?;
                found.collection.name.clone()
            }
        };
        let results = self.service.replicate(&name, &targets, self.options.timeout).await?;
        let flags: Map =
            results.iter().map(|(host, result)| (host.clone(), Value::from(result.is_ok()))).collect();
        let mut outputs = vec![
            ("collection", name.into()),
            ("source_edge", self.service.host().into()),
            ("replication_results", flags.into()),
        ];
        let failures: Vec<_> =
            results.into_iter().filter_map(|(host, result)| Some((host, result.err()?))).collect();
        if let Some((host, error)) = failures.first() {
            outputs.extend(failure(&in_context(&format!("cannot replicate to `{host}`"), error)));
            outputs.push(("failed_edges", reasons(&failures)));
        }
        Ok(outputs)
    }

    pub(super) async fn sync(&self) -> Result<OperationOutputs> {
        let keys = names(&self.inputs, "keys", MAX_KEYS)?;
        keys.iter().try_for_each(|key| check_key("keys", key))?;
        let scope = self.scope().await?;
        let chosen = self.collections_to_sync(&scope, &keys).await?;
        let outcomes =
            join_all(chosen.iter().map(|name| self.service.sync(name, self.options.timeout))).await;
        let rounds: SyncRounds = chosen.into_iter().zip(outcomes).collect();
        let searches = self.locate_all(&scope, &keys).await?;

        // With keys, only the collections that may have them decide about success.
        let mut first_error = rounds.values().filter(|_| keys.is_empty()).find_map(sync_error);
        let mut results = Map::new();
        for (key, search) in keys.iter().zip(&searches) {
            let (result, error) = key_result(key, search, &scope, &rounds);
            results.insert(key.clone(), result);
            first_error = first_error.or(error);
        }
        let mut outputs = vec![("sync_results", results.into())];
        let failures: Vec<_> = rounds.values().flatten().flat_map(failed_peers).collect();
        outputs.extend((!failures.is_empty()).then(|| ("failed_edges", reasons(&failures))));
        outputs.extend(first_error.iter().flat_map(failure));
        Ok(outputs)
    }

    /// A sync makes this host a replica, so it leaves out the default collections that are elsewhere and lack the keys.
    async fn collections_to_sync(&self, scope: &SearchScope, keys: &[Text]) -> Result<BTreeSet<Text>> {
        let is_due = |collection: &Collection| {
            // A strong collection needs a majority, which the keys of the others must not wait for.
            self.collection.is_some()
                || self.is_local(collection) && (keys.is_empty() || !collection.spec.strong)
        };
        let mut chosen: BTreeSet<_> =
            scope.open.iter().filter(|collection| is_due(collection)).map(|due| due.name.clone()).collect();
        if chosen.len() < scope.open.len() {
            for search in self.locate_all(scope, keys).await? {
                chosen.extend(search.matches.into_iter().map(|found| found.collection.name));
            }
        }
        Ok(chosen)
    }

    async fn locate_all(&self, scope: &SearchScope, keys: &[Text]) -> Result<Vec<KeySearch>> {
        let mut searches = Vec::with_capacity(keys.len());
        for chunk in keys.chunks(CONCURRENT_KEYS) {
            searches.extend(try_join_all(chunk.iter().map(|key| self.locate(scope, key))).await?);
        }
        Ok(searches)
    }
}

/// Describes the state of `key` after the rounds, and returns the reason if it is not known to be in sync.
fn key_result(
    key: &str,
    search: &KeySearch,
    scope: &SearchScope,
    rounds: &SyncRounds,
) -> (Map, Option<Error>) {
    let mut result = Map::new();
    let error = if let Some((found, entry)) = search.newest() {
        let name = &found.collection.name;
        let round = rounds.get(name);
        let peers = round.into_iter().flatten().flat_map(|outcome| &outcome.peers);
        let synced = peers.filter(|(_, round)| round.is_ok()).map(|(host, _)| Value::from(host.clone()));
        result.insert("status", "synced");
        result.insert("winner_edge", entry.host.clone());
        result.insert("winner_version", entry.version);
        result.insert("synced_edges", synced.collect::<Value>());
        result.insert("has_conflict", entry.has_conflict);
        result.insert("collection", name.clone());
        round.and_then(sync_error)
    } else {
        result.insert("status", "not_found");
        // A replica that has not answered may have the key.
        rounds.values().find_map(sync_error).or_else(|| search.doubt(scope, key))
    };
    if let Some(error) = &error {
        result.insert("status", "failed");
        result.insert("error", error.to_string());
    }
    (result, error)
}

fn failed_peers(outcome: &SyncOutcome) -> Vec<(Text, Error)> {
    outcome
        .peers
        .iter()
        .filter_map(|(host, round)| Some((host.clone(), round.as_ref().err()?.clone())))
        .collect()
}

/// Returns why the sync of a collection is incomplete.
fn sync_error(round: &Result<SyncOutcome>) -> Option<Error> {
    match round {
        Ok(outcome) => failed_peers(outcome)
            .first()
            .map(|(host, error)| in_context(&format!("cannot sync with `{host}`"), error)),
        Err(error) => Some(error.clone()),
    }
}

fn reasons(failures: &[(Text, Error)]) -> Value {
    let reasons = failures.iter().map(|(host, error)| (host.clone(), value!(error.to_string())));
    reasons.collect::<Map>().into()
}
