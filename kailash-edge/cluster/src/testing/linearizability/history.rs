//! Histories of requests to the replicated map, with their responses and times.

use kailash_core::{Text, Value};
use serde::{Deserialize, Serialize};

use crate::coordination::state::Expect;

/// A request for one entry of the map. Histories do not support entries that expire.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MapRequest {
    /// Reads the entry.
    Get,
    /// Writes a value if the precondition holds. Compare-and-set expects a version.
    Put {
        /// The new value.
        value: Value,
        /// The precondition.
        #[serde(default)]
        expect: Expect,
    },
    /// Appends a value to a list, which starts empty.
    Append {
        /// The value that is added.
        value: Value,
    },
    /// Deletes the entry if the precondition holds.
    Delete {
        /// The precondition.
        #[serde(default)]
        expect: Expect,
    },
}

/// An entry as it was read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VersionedEntry {
    /// Number of writes since the entry was created, starting at 1.
    pub version: u64,
    /// Its value.
    pub value: Value,
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MapResponse {
    /// The entry, or `None` if it does not exist.
    Found(Option<VersionedEntry>),
    /// The entry was written.
    Written {
        /// Number of writes since the entry was created, starting at 1.
        version: u64,
        /// The new length of the list; only for an append.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        length: Option<u64>,
    },
    /// The entry no longer exists.
    Deleted {
        /// Whether the entry existed.
        existed: bool,
    },
    /// The precondition failed or the entry is not a list. Nothing changed.
    Refused,
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The client received a response.
    Answered {
        /// The time of receipt.
        at: u64,
        /// The response.
        #[serde(rename = "told")]
        response: MapResponse,
    },
    /// The operation may have taken effect at any time since its call, may still do so, or may never.
    Unknown,
}

/// One operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Operation {
    /// The calling client.
    pub client: u64,
    /// The key of the entry.
    pub key: Text,
    /// The request.
    #[serde(rename = "asked")]
    pub request: MapRequest,
    /// The time of the call, taken before the request is sent.
    pub called: u64,
    /// The outcome.
    pub outcome: Outcome,
}

/// Operations in any order. All times come from one clock, in any unit; equal times count as overlapping. Operations
/// known not to have happened are omitted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct History {
    /// The operations.
    pub operations: Vec<Operation>,
}

impl History {
    /// Records a call by `client` at `called`, and returns the operation's index. The outcome is unknown until a
    /// response is recorded under that index.
    pub fn call(&mut self, client: u64, key: impl Into<Text>, request: MapRequest, called: u64) -> usize {
        let operation = Operation { client, key: key.into(), request, called, outcome: Outcome::Unknown };
        self.operations.push(operation);
        self.operations.len() - 1
    }

    /// Records that the operation at `index` received `response` at time `at`.
    pub fn complete(&mut self, index: usize, response: MapResponse, at: u64) {
        if let Some(operation) = self.operations.get_mut(index) {
            operation.outcome = Outcome::Answered { at, response };
        }
    }

    /// Returns the number of operations with a response.
    #[must_use]
    pub fn completed_count(&self) -> usize {
        self.operations.iter().filter(|operation| operation.response().is_some()).count()
    }
}

impl Operation {
    /// Returns the response, if there was one.
    #[must_use]
    pub fn response(&self) -> Option<&MapResponse> {
        match &self.outcome {
            Outcome::Answered { response, .. } => Some(response),
            Outcome::Unknown => None,
        }
    }

    /// Returns the time of the response, if there was one.
    #[must_use]
    pub fn completed_at(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Answered { at, .. } => Some(at),
            Outcome::Unknown => None,
        }
    }
}
