//! Records who started a run: in its journal and in the run count of the API key.

use std::{
    borrow::Cow,
    net::IpAddr,
    sync::{Arc, Mutex},
};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, RunId, Text, exec::Timestamp, locks::MutexExt};
use kailash_host_base::keys::Key;
use kailash_runtime::{CarriedResults, Summary};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{RunFacts, RunsState, scheduled_runs::ROUTE_PREFIX};

/// Labels in the first record of a journal.
const KEY: &str = "api_key";
const ADDRESS: &str = "address";
const ROUTE: &str = "route";
const RETRY_OF: &str = "retry_of";

/// The route of the runs that the program starts which embeds the host.
pub(super) const LIBRARY: &str = "library";

/// The caller that submits a run.
pub struct Submitter {
    /// The caller's API key.
    pub key: Option<Arc<Key>>,
    /// The caller's address.
    pub address: Option<IpAddr>,
    /// The route that the audit log names.
    pub route: Cow<'static, str>,
    /// What the run is for.
    pub occasion: RunOccasion,
}

/// What a run is for.
pub enum RunOccasion {
    /// The moment of its start.
    Now,
    /// This time of a schedule.
    For(Timestamp),
    /// An earlier run, which it repeats.
    Retry {
        /// The earlier run.
        of: RunId,
        /// The time that the earlier run was for.
        logical_time: Timestamp,
        /// The results that the retry may reuse.
        carried: CarriedResults,
    },
}

impl RunOccasion {
    pub(super) fn logical_time(&self) -> Option<Timestamp> {
        match self {
            Self::Now => None,
            Self::For(logical_time) | Self::Retry { logical_time, .. } => Some(*logical_time),
        }
    }

    pub(super) fn carried(&self) -> Option<CarriedResults> {
        match self {
            Self::Retry { carried, .. } => Some(carried.clone()),
            Self::Now | Self::For(_) => None,
        }
    }
}

impl Submitter {
    /// Returns a submitter inside this process, such as a schedule.
    pub fn internal(route: impl Into<Cow<'static, str>>) -> Self {
        Self { key: None, address: None, route: route.into(), occasion: RunOccasion::Now }
    }

    pub(super) fn facts(&self) -> RunFacts {
        let trigger = trigger_of(&self.route, matches!(self.occasion, RunOccasion::Retry { .. }));
        RunFacts { trigger, logical_time: self.occasion.logical_time(), error: None }
    }

    pub(super) fn add_labels(&self, labels: &mut Map) {
        labels.insert(ROUTE, &*self.route);
        if let Some(key) = &self.key {
            labels.insert(KEY, key.id.as_str());
        }
        if let Some(address) = self.address {
            labels.insert(ADDRESS, address.to_string());
        }
        if let RunOccasion::Retry { of, .. } = self.occasion {
            labels.insert(RETRY_OF, of.to_string());
        }
    }
}

/// The caller that started a run, as recorded in its journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RunOrigin {
    /// The id of the caller's key, if there was one.
    pub key: Option<Text>,
    /// The address that the request came from.
    pub address: Option<Text>,
    /// Method and route, `schedule NAME` or `library`.
    #[schemars(extend("examples" = ["POST /execute", "schedule morning"]))]
    pub route: Text,
    /// The run that this one retries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_of: Option<RunId>,
}

impl RunOrigin {
    /// Reads the origin from the labels of a journal. Returns `None` if no host started the run, or a host of release
    /// 0.1.0 did.
    #[must_use]
    pub fn from_labels(labels: &Map) -> Option<Self> {
        let text = |name: &str| labels.get(name)?.as_str().map(Text::from);
        let retry_of = text(RETRY_OF).and_then(|run| run.parse().ok());
        Some(Self { key: text(KEY), address: text(ADDRESS), route: text(ROUTE)?, retry_of })
    }

    /// Returns what started the run: `api`, `retry`, `schedule NAME`, `alert`, `node StartRun` or `library`.
    #[must_use]
    pub fn trigger(&self) -> Text {
        trigger_of(&self.route, self.retry_of.is_some())
    }
}

fn trigger_of(route: &str, is_retry: bool) -> Text {
    match route {
        // A schedule finds the runs of its times by this trigger, also after the failed one was deleted.
        _ if is_retry && !route.starts_with(ROUTE_PREFIX) => "retry".into(),
        _ if route.starts_with("POST ") => "api".into(),
        _ => route.into(),
    }
}

impl RunsState {
    /// Indexes a run that was loaded from its journal into the table, and counts it against the limit of its key.
    pub(super) fn track_journaled(&mut self, summary: &Summary) {
        if let Some(facts) = self.table.facts_mut(summary.run) {
            facts.trigger =
                RunOrigin::from_labels(&summary.labels).map(|origin| origin.trigger()).unwrap_or_default();
            facts.logical_time = summary.logical_time();
        }
        self.table.set_error(summary.run, summary.end.as_ref().and_then(|end| end.error.as_ref()));
        self.track_scheduled(summary);
        let key = summary.labels.get(KEY).and_then(|key| key.as_str()).filter(|_| summary.end.is_none());
        let Some(runs) = key.map(|key| self.runs_by_key.entry(key.into()).or_default()) else { return };
        // Prune before the set grows: the sets of keys without a limit are pruned nowhere else.
        if runs.len() == runs.capacity() {
            runs.retain(|run| self.table.is_open(*run));
            runs.reserve(runs.len());
        }
        runs.insert(summary.run);
    }

    /// Counts `run` against the limit of the submitter's key.
    ///
    /// # Errors
    /// Kind `Limit`, code `key.runs`, at that limit.
    pub(super) fn count_for_key(&mut self, run: RunId, submitter: &Submitter) -> Result<()> {
        if let Some(id) = self.check_key_limit(submitter.key.as_deref())? {
            self.runs_by_key.entry(id).or_default().insert(run);
        }
        Ok(())
    }

    /// Checks that `key` may start another run or call. Returns its id if it has a limit.
    fn check_key_limit(&mut self, key: Option<&Key>) -> Result<Option<Text>> {
        let Some((key, limit)) = key.and_then(|key| Some((key, key.restrictions.max_runs?))) else {
            return Ok(None);
        };
        let id = Text::from(key.id.as_str());
        let calls = self.calls_by_key.get(&id).copied().unwrap_or_default();
        let runs = self.runs_by_key.entry(id.clone()).or_default();
        if runs.len() + calls >= limit.get() {
            runs.retain(|run| self.table.is_open(*run));
        }
        if runs.len() + calls >= limit.get() {
            let message = format!("this API key has {limit} runs that have not ended, which is its limit");
            return Err(Error::new(ErrorKind::Limit, "key.runs", message)
                .with_retry(Retry::After(std::time::Duration::from_secs(1)))
                .with_hint("wait for one to end, cancel one, or use a key with a higher `--max-runs`"));
        }
        Ok(Some(id))
    }
}

/// Counts a synchronous function call against the limit of its key until it is dropped.
pub struct KeyCallPermit<'r> {
    state: &'r Mutex<RunsState>,
    key: Text,
}

impl<'r> KeyCallPermit<'r> {
    pub(super) fn acquire(state: &'r Mutex<RunsState>, key: &Key) -> Result<Option<Self>> {
        let mut locked = state.locked();
        let Some(key) = locked.check_key_limit(Some(key))? else { return Ok(None) };
        *locked.calls_by_key.entry(key.clone()).or_default() += 1;
        Ok(Some(Self { state, key }))
    }
}

impl Drop for KeyCallPermit<'_> {
    fn drop(&mut self) {
        if let Some(calls) = self.state.locked().calls_by_key.get_mut(&self.key) {
            *calls -= 1;
        }
    }
}
