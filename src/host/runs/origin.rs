//! Records who started a run: in its journal, in the audit log and in the run count of the API key.

use std::{borrow::Cow, net::IpAddr, sync::Arc};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, RunId, Text, exec::Timestamp};
use kailash_runtime::Summary;
use serde::Serialize;

use super::{Runs, RunsState};
use crate::host::{
    audit::{AuditEntry, Series},
    keys::Key,
};

/// Labels in the first record of a journal.
const KEY: &str = "api_key";
const ADDRESS: &str = "address";
const ROUTE: &str = "route";

/// The caller that submits a run.
pub(crate) struct Submitter {
    pub(crate) key: Option<Arc<Key>>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) route: Cow<'static, str>,
}

impl Submitter {
    /// Returns a submitter inside this process, such as a schedule.
    pub(crate) fn internal(route: impl Into<Cow<'static, str>>) -> Self {
        Self { key: None, address: None, route: route.into() }
    }

    pub(super) fn add_labels(&self, labels: &mut Map) {
        labels.insert(ROUTE, &*self.route);
        if let Some(key) = &self.key {
            labels.insert(KEY, key.id.as_str());
        }
        if let Some(address) = self.address {
            labels.insert(ADDRESS, address.to_string());
        }
    }
}

/// The caller that started a run, as recorded in its journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunOrigin {
    /// The id of the caller's key, if there was one.
    pub key: Option<Text>,
    /// The address that the request came from.
    pub address: Option<Text>,
    /// Method and route, `schedule NAME` or `library`.
    pub route: Text,
}

impl RunOrigin {
    /// Reads the origin from the labels of a journal. Returns `None` if no host started the run, or a host of release
    /// 0.1.0 did.
    #[must_use]
    pub fn from_labels(labels: &Map) -> Option<Self> {
        let text = |name: &str| labels.get(name)?.as_str().map(Text::from);
        Some(Self { key: text(KEY), address: text(ADDRESS), route: text(ROUTE)? })
    }
}

impl RunsState {
    /// Counts a run that was loaded from its journal against the limit of its key.
    pub(super) fn track_journaled(&mut self, summary: &Summary) {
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
        let Some((key, limit)) =
            submitter.key.as_ref().and_then(|key| Some((key, key.restrictions.max_runs?)))
        else {
            return Ok(());
        };
        let runs = self.runs_by_key.entry(key.id.as_str().into()).or_default();
        if runs.len() >= limit.get() {
            runs.retain(|run| self.table.is_open(*run));
        }
        if runs.len() >= limit.get() {
            let message = format!("this API key has {limit} runs that have not ended, which is its limit");
            return Err(Error::new(ErrorKind::Limit, "key.runs", message)
                .with_retry(Retry::After(std::time::Duration::from_secs(1)))
                .with_hint("wait for one to end, or cancel one"));
        }
        runs.insert(run);
        Ok(())
    }
}

impl Runs {
    /// Returns who started a run, or `None` if the journal has not recorded it.
    pub async fn origin(&self, run: RunId) -> Option<RunOrigin> {
        RunOrigin::from_labels(&self.0.storage.as_ref()?.journal.summary(run).await.ok()?.labels)
    }

    pub(super) fn audit_start(&self, run: RunId, workflow: &str, at: Timestamp, submitter: &Submitter) {
        let mut entry = AuditEntry::at(at, Cow::Borrowed(&submitter.route), workflow.into());
        entry.key = submitter.key.as_ref().map(|key| key.id.as_str().into());
        (entry.address, entry.run) = (submitter.address, Some(run));
        self.0.audit.record(Series::Activity, &entry);
    }
}
