//! One line of the audit log. It has no field for a body, a query or a header, so it cannot hold a secret.

use std::{
    borrow::Cow,
    io::{self, Write},
    net::IpAddr,
};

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

/// An audit log entry: a caller, an action and its target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditEntry<'a> {
    /// The time of the action.
    pub at: Timestamp,
    /// The id of the caller's key; none for a caller without a key, a schedule or a command.
    pub key: Option<Cow<'a, str>>,
    /// The address that the request came from.
    pub address: Option<IpAddr>,
    /// Method and route, such as `PUT /workflows/{name}`, or `schedule NAME`, `keys add`, `library`.
    pub route: Cow<'a, str>,
    /// The target of the action: the path of the request, the workflow of a run, or a key.
    pub target: Cow<'a, str>,
    /// The run that was started or acted on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    /// The HTTP status of the response; none for the start of a run, or if the client left before the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
}

impl<'a> AuditEntry<'a> {
    /// Creates an entry with the current time and no caller.
    pub fn new(route: impl Into<Cow<'a, str>>, target: impl Into<Cow<'a, str>>) -> Self {
        Self::at(SystemClock::default().now(), route.into(), target.into())
    }

    #[doc(hidden)]
    pub fn at(at: Timestamp, route: Cow<'a, str>, target: Cow<'a, str>) -> Self {
        Self { at, key: None, address: None, route, target, run: None, status: None }
    }

    /// Appends the entry in the same form as serde. Every run writes one, so only the strings go through JSON escaping.
    pub(super) fn write_line(&self, buffer: &mut Vec<u8>) {
        let mut write = || -> io::Result<()> {
            write!(buffer, r#"{{"at":"{}","key":"#, self.at)?;
            serde_json::to_writer(&mut *buffer, &self.key)?;
            buffer.extend_from_slice(br#","address":"#);
            serde_json::to_writer(&mut *buffer, &self.address)?;
            buffer.extend_from_slice(br#","route":"#);
            serde_json::to_writer(&mut *buffer, &self.route)?;
            buffer.extend_from_slice(br#","target":"#);
            serde_json::to_writer(&mut *buffer, &self.target)?;
            self.run.map_or(Ok(()), |run| write!(buffer, r#","run":"{run}""#))?;
            self.status.map_or(Ok(()), |status| write!(buffer, r#","status":{status}"#))?;
            buffer.write_all(b"}\n")
        };
        // Writing to a vector cannot fail.
        write().unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_line_matches_serde() {
        let bare = AuditEntry::new("keys add", "a \"name\"\n");
        let key = Some("0123".into());
        let address = "::1".parse().ok();
        let full =
            AuditEntry { key, address, run: Some(RunId::generate()), status: Some(403), ..bare.clone() };
        for entry in [bare, full] {
            let mut line = Vec::new();
            entry.write_line(&mut line);
            assert_eq!(String::from_utf8(line).unwrap(), serde_json::to_string(&entry).unwrap() + "\n");
        }
    }
}
