//! One line of the audit log. It has no field for a body, a query or a header, so it cannot hold a secret.

use std::{borrow::Cow, net::IpAddr};

use kailash_core::{
    RunId,
    exec::{Clock, SystemClock, Timestamp},
};
use serde::{Deserialize, Serialize};

/// The two files of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Series {
    /// Changes of workflows, flows, cluster members and keys; runs that were resumed or deleted.
    Changes,
    /// Runs, signals, cancellations, changes of cluster entries, and rejected requests.
    Activity,
}

/// Who did what.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditEntry<'a> {
    /// When.
    pub at: Timestamp,
    /// The id of the caller's key; none for a caller without a key, a schedule or a command.
    pub key: Option<Cow<'a, str>>,
    /// The address that the request came from.
    pub address: Option<IpAddr>,
    /// Method and route, such as `PUT /workflows/{name}`, or `schedule NAME`, `keys add`, `library`.
    pub route: Cow<'a, str>,
    /// What it was done to: the path of the request, the workflow of a run, or a key.
    pub target: Cow<'a, str>,
    /// The run that was started or acted on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    /// The HTTP status of the response; none for the start of a run, or if the client left before the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
}

impl<'a> AuditEntry<'a> {
    /// An entry of this moment, without a caller.
    pub fn new(route: impl Into<Cow<'a, str>>, target: impl Into<Cow<'a, str>>) -> Self {
        Self::at(SystemClock::default().now(), route.into(), target.into())
    }

    pub(crate) fn at(at: Timestamp, route: Cow<'a, str>, target: Cow<'a, str>) -> Self {
        Self { at, key: None, address: None, route, target, run: None, status: None }
    }

    pub(super) fn write_line(&self, buffer: &mut Vec<u8>) {
        // Text and numbers always serialise, and a vector takes every write.
        serde_json::to_writer(&mut *buffer, self).unwrap_or_default();
        buffer.push(b'\n');
    }
}
