//! Finds a key in the named collection, or in all default collections.

use std::{cmp::Reverse, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use kailash_core::{Error, ErrorKind, Result, Text};
use kailash_edge::{
    data::{Collection, CollectionSpec, DataConsistency, ReadOutcome},
    sync::{Entry, MergeType},
};
use tokio::time::{Instant, timeout_at};

use super::{
    in_context,
    request::DataRequest,
    settings::{DEFAULT_COLLECTION, default_name, is_default},
    tokens::CausalTokens,
};

/// How long the other collections may take once one has the key. Their replicas may be offline for days.
const GRACE_PERIOD: Duration = Duration::from_millis(250);

/// How long a search that only prepares an access waits for collections that are not known to have the key.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The collections in which a request looks.
pub(super) struct SearchScope {
    pub(super) open: Vec<Collection>,
    /// The reason why this host may not see one of the others.
    pub(super) closed: Option<Error>,
}

/// What one collection has under a key: an entry, a conflict or both.
pub(super) struct KeyMatch {
    pub(super) collection: Collection,
    pub(super) outcome: ReadOutcome,
}

pub(super) struct KeySearch {
    /// The newest entry comes first, and conflicts without an entry come last.
    pub(super) matches: Vec<KeyMatch>,
    /// The reason why a collection has not answered.
    pub(super) unanswered: Option<Error>,
    /// The tokens of the request, with those of the answers.
    pub(super) tokens: CausalTokens,
}

#[derive(Clone, Copy)]
struct PlannedRead<'s> {
    collection: &'s Collection,
    consistency: DataConsistency,
    /// Whether the search fails without its answer.
    is_required: bool,
}

impl KeySearch {
    pub(super) fn newest(&self) -> Option<(&KeyMatch, &Entry)> {
        self.matches.first().and_then(|found| Some((found, found.outcome.entry.as_ref()?)))
    }

    /// Returns why a search without an entry does not prove that there is none.
    pub(super) fn doubt(&self, scope: &SearchScope, key: &str) -> Option<Error> {
        let reason = self.unanswered.as_ref().or(scope.closed.as_ref())?;
        Some(in_context(&format!("`{key}` is in no collection that this host can read"), reason))
    }

    /// Returns the error of a search without an entry.
    pub(super) fn miss(&self, scope: &SearchScope, key: &str) -> Error {
        self.doubt(scope, key)
            .unwrap_or_else(|| Error::missing("sync.missing", format!("there is no entry `{key}`")))
    }
}

impl DataRequest {
    pub(super) async fn scope(&self) -> Result<SearchScope> {
        if let Some(name) = &self.collection {
            let collection = self.service.find(name).await?;
            self.service.check_access(name)?;
            self.settings.check(&collection)?;
            return Ok(SearchScope { open: vec![collection], closed: None });
        }
        self.learn_default_collections().await?;
        let mut scope = SearchScope { open: Vec::new(), closed: None };
        for collection in self.service.collections().into_iter().filter(|known| is_default(&known.name)) {
            match self.service.check_access(&collection.name) {
                Ok(()) => scope.open.push(collection),
                Err(error) if error.kind() == ErrorKind::Denied => scope.closed = Some(error),
                Err(error) if is_unknown(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(scope)
    }

    /// Makes sure that this host knows the default collections on which the guarantee depends. Another host may just
    /// have created them.
    async fn learn_default_collections(&self) -> Result<()> {
        if self.options.consistency == DataConsistency::Causal {
            let names: Vec<_> = self.tokens.collections().filter(|name| is_default(name)).collect();
            for name in names {
                self.service.find(name).await?;
            }
        }
        if !self.is_strong() {
            return Ok(());
        }
        // A definition can lag behind its entries, or be out of reach. Only a read of the log proves that a key is absent.
        for merge in [MergeType::LastWrite, MergeType::Counter] {
            let mut spec = CollectionSpec::new(merge);
            spec.strong = true;
            self.service.ensure(&default_name(&spec), &spec).await?;
        }
        match self.service.find(DEFAULT_COLLECTION).await {
            Err(error) if !is_unknown(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Reads `key` with the consistency of the request.
    ///
    /// A collection that cannot give that guarantee fails the search only if it is known to matter for the key.
    pub(super) async fn search(&self, scope: &SearchScope, key: &str) -> Result<KeySearch> {
        let consistency = self.options.consistency;
        let mut holders = Vec::new();
        if consistency != DataConsistency::Eventual && self.collection.is_none() {
            let probes = plan(scope, |_| (DataConsistency::Eventual, false));
            holders = self.consult(probes, key, Some(PROBE_TIMEOUT)).await?.matches;
        }
        let reads = plan(scope, |collection| {
            let holds_key = holders.iter().any(|holder| holder.collection.name == collection.name);
            (consistency, holds_key || self.depends_on(collection))
        });
        self.consult(reads, key, None).await
    }

    /// Finds the collections that hold `key`, for a change. It waits only briefly for those that may be offline.
    pub(super) async fn locate(&self, scope: &SearchScope, key: &str) -> Result<KeySearch> {
        let reads =
            plan(scope, |collection| (self.consistency_to_locate(collection), self.depends_on(collection)));
        self.consult(reads, key, Some(PROBE_TIMEOUT)).await
    }

    /// Like [`Self::locate`], but every collection must answer.
    pub(super) async fn locate_everywhere(&self, scope: &SearchScope, key: &str) -> Result<KeySearch> {
        self.consult(plan(scope, |collection| (self.consistency_to_locate(collection), true)), key, None)
            .await
    }

    /// Returns whether the request needs the answer of `collection` for every key.
    fn depends_on(&self, collection: &Collection) -> bool {
        self.collection.is_some()
            || match self.options.consistency {
                DataConsistency::Strong => collection.spec.strong,
                DataConsistency::Causal => self.tokens.get(&collection.name).is_some(),
                _ => false,
            }
    }

    fn consistency_to_locate(&self, collection: &Collection) -> DataConsistency {
        match self.options.consistency {
            DataConsistency::Strong if collection.spec.strong => DataConsistency::Strong,
            DataConsistency::Causal if self.depends_on(collection) => DataConsistency::Causal,
            _ => DataConsistency::Eventual,
        }
    }

    /// Returns whether an eventual read of `collection` needs no other host.
    pub(super) fn is_local(&self, collection: &Collection) -> bool {
        collection.spec.strong
            || self.service.status(&collection.name).is_ok_and(|status| status.size.is_some())
    }

    /// Runs the reads concurrently. Those that are not required end after `limit`, or soon after the first entry.
    async fn consult(
        &self,
        mut pending: Vec<PlannedRead<'_>>,
        key: &str,
        limit: Option<Duration>,
    ) -> Result<KeySearch> {
        let mut search = KeySearch { matches: Vec::new(), unanswered: None, tokens: self.tokens.clone() };
        let mut deadline = limit.map(|limit| Instant::now() + limit);
        let mut answers: FuturesUnordered<_> = pending.iter().map(|read| self.answer(*read, key)).collect();
        while !pending.is_empty() {
            let next = match deadline {
                Some(deadline) if !pending.iter().any(|read| self.is_awaited(read)) => {
                    timeout_at(deadline, answers.next()).await.ok().flatten()
                }
                _ => answers.next().await,
            };
            let Some((PlannedRead { collection, is_required, .. }, answer)) = next else { break };
            pending.retain(|read| read.collection.name != collection.name);
            match answer {
                Ok(outcome) => {
                    if outcome.entry.is_some() {
                        let end = Instant::now() + GRACE_PERIOD;
                        deadline = Some(deadline.map_or(end, |deadline| deadline.min(end)));
                    }
                    if !outcome.token.is_empty() {
                        search.tokens.set(collection.name.clone(), outcome.token.clone());
                    }
                    if outcome.entry.is_some() || outcome.conflict.is_some() {
                        search.matches.push(KeyMatch { collection: collection.clone(), outcome });
                    }
                }
                Err(error) if is_required => return Err(error),
                Err(error) if is_unknown(&error) => {}
                Err(error) => search.unanswered = Some(error),
            }
        }
        search.unanswered =
            search.unanswered.or_else(|| pending.first().map(|read| late(&read.collection.name)));
        // The name decides a tie, so that all hosts agree.
        search.matches.sort_by_key(|found| {
            Reverse((
                found.outcome.entry.as_ref().map(|entry| entry.timestamp),
                found.collection.name.clone(),
            ))
        });
        Ok(search)
    }

    fn is_awaited(&self, read: &PlannedRead<'_>) -> bool {
        read.is_required || read.consistency == DataConsistency::Eventual && self.is_local(read.collection)
    }

    async fn answer<'s>(&self, read: PlannedRead<'s>, key: &str) -> (PlannedRead<'s>, Result<ReadOutcome>) {
        let name = &read.collection.name;
        (read, self.service.read(name, key, &self.options_for(name, read.consistency)).await)
    }
}

/// Plans a read of each open collection, with the consistency and the necessity that `decide` returns.
fn plan(
    scope: &SearchScope,
    decide: impl Fn(&Collection) -> (DataConsistency, bool),
) -> Vec<PlannedRead<'_>> {
    let reads = scope.open.iter().map(|collection| {
        let (consistency, is_required) = decide(collection);
        PlannedRead { collection, consistency, is_required }
    });
    reads.collect()
}

pub(super) fn is_unknown(error: &Error) -> bool {
    error.code() == "data.unknown"
}

fn late(collection: &Text) -> Error {
    Error::new(ErrorKind::Unavailable, "data.unreachable", format!("`{collection}` has not answered in time"))
}
