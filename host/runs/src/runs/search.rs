//! Finds runs by what people remember of them: when they ran, what started them, and how they failed.

use std::sync::Arc;

use kailash_core::{Error, RunId, Text, exec::Timestamp, locks::MutexExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Filter, RunSummary, Runs};

/// Every failed run keeps this much of its message in memory.
const MAX_MESSAGE_BYTES: usize = 200;

/// What the table knows of a run besides its [`RunSummary`].
#[derive(Clone, Debug, Default)]
pub struct RunFacts {
    /// What started the run; see [`RunOrigin::trigger`](super::RunOrigin::trigger). Empty if that is unknown.
    pub trigger: Text,
    /// The time that the run is for, unless that is its start.
    pub logical_time: Option<Timestamp>,
    /// Why the run failed or was cancelled.
    pub error: Option<Arc<BriefError>>,
}

/// The start of the error of a run.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BriefError {
    /// The stable code.
    pub code: Text,
    /// The first 200 bytes of the message.
    pub message: String,
}

impl From<&Error> for BriefError {
    fn from(error: &Error) -> Self {
        let message = error.message();
        let message = message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned();
        Self { code: error.code().into(), message }
    }
}

/// The conditions of a search. A run must meet all that are set.
#[derive(Clone, Debug, Default)]
pub struct RunQuery {
    /// The workflow, the status and the position in the list.
    pub filter: Filter,
    /// The earliest start.
    pub since: Option<Timestamp>,
    /// The time before which the run started.
    pub until: Option<Timestamp>,
    /// A trigger, or its first word.
    pub trigger: Option<String>,
    /// A part of the error's code or message.
    pub error: Option<String>,
    /// Whether `error` is compared only with codes, for a caller who could otherwise guess at hidden messages.
    pub hides_messages: bool,
}

impl RunQuery {
    fn matches(&self, summary: &RunSummary, facts: &RunFacts) -> bool {
        let has_trigger = |wanted: &String| {
            facts
                .trigger
                .strip_prefix(wanted.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
        };
        let has_error = |part: &String| {
            facts.error.as_ref().is_some_and(|error| {
                error.code.contains(part.as_str())
                    || !self.hides_messages && error.message.contains(part.as_str())
            })
        };
        self.since.is_none_or(|since| summary.began >= since)
            && self.until.is_none_or(|until| summary.began < until)
            && self.trigger.as_ref().is_none_or(has_trigger)
            && self.error.as_ref().is_none_or(has_error)
    }
}

impl Runs {
    /// Returns at most `limit` runs that match `query`, newest first, of the workflows that `workflows` accepts.
    #[doc(hidden)]
    pub fn search(
        &self,
        query: &RunQuery,
        limit: usize,
        workflows: impl Fn(&str) -> bool,
    ) -> Vec<(RunId, RunSummary, RunFacts)> {
        let state = self.0.store.state.locked();
        let listed = state.table.list(&query.filter);
        let matching = listed
            .filter(|(_, summary, facts)| query.matches(summary, facts) && workflows(&summary.workflow));
        matching.take(limit).map(|(run, summary, facts)| (run, summary.clone(), facts.clone())).collect()
    }
}
