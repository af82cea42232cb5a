//! The wire protocol of a remote link.
//!
//! ```text
//! client (downstream)   ClientHello ──> Credit ───────────> Credit ──> ...       or its offset, on a durable link
//! server (upstream)                Welcome ──> Items ──> Items ──> Heartbeat ──> End
//! ```

use std::time::Duration;

use kailash_core::{Error, ErrorKind, FormatVersion, Result, Retry, RunId, Text};
use serde::{Deserialize, Serialize};

use crate::flow::storage::durable::{LedgerOffset, RecordId};

/// The version of the protocol. 1.1 adds the last record of the consumer to its hello, and 1.2 [`LinkMessage::Lag`].
pub(super) const FORMAT: FormatVersion = FormatVersion::new(1, 2);

/// How long the client waits without any data before it reconnects.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The first message of the client.
#[derive(Serialize, Deserialize)]
pub(super) struct ClientHello {
    pub(super) major: u16,
    pub(super) minor: u16,
    /// The fingerprint of the workflow, and the number of the link in it.
    pub(super) flow: Text,
    pub(super) link: u32,
    pub(super) from: ResumePosition,
    /// The newest record that the client has received on a durable link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last: Option<RecordId>,
}

/// The position from which the client resumes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum ResumePosition {
    /// After the first `received` items from the upstream flow with the id `instance`.
    Memory {
        #[serde(rename = "life")]
        instance: Option<RunId>,
        #[serde(rename = "have")]
        received: u64,
    },
    /// At record `next` of the ledger. The client has checkpointed all items before `committed`.
    Ledger {
        next: u64,
        #[serde(rename = "done")]
        committed: LedgerOffset,
    },
}

/// Flow control for an in-memory link: the number of items received, and the sequence number up to which the server may
/// send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Credit {
    #[serde(rename = "have")]
    pub(super) received: u64,
    #[serde(rename = "upto")]
    pub(super) limit: u64,
}

/// A message from the server to the client.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum LinkMessage {
    /// The position at which the session resumes: the requested one if possible.
    Welcome(ResumePosition),
    /// The body holds `count` items. The link dropped `missed` items before them.
    Items { count: u32, small: u32, missed: u64 },
    /// The body holds ledger records with these lengths.
    Records { lengths: Vec<u32> },
    /// The link has ended.
    End,
    /// The flow is stopping. More items follow after its next start.
    Stopped,
    /// The server is alive.
    #[serde(rename = "Beat")]
    Heartbeat,
    /// A heartbeat which also says that every item that was on its way this long ago has been sent, if that is known of
    /// any moment.
    Lag { millis: Option<u64> },
    /// The server rejects the connection.
    Refused { code: Text, message: Text },
}

impl ClientHello {
    /// Checks that this process supports the protocol version of the client.
    ///
    /// # Errors
    /// Code `format.newer` or `format.too_old`.
    pub(super) fn check_version(&self) -> Result<()> {
        FORMAT.check_message(FormatVersion::new(self.major, self.minor))
    }

    /// Returns whether the client can read [`LinkMessage::Lag`].
    pub(super) fn knows_lag(&self) -> bool {
        (self.major, self.minor) >= (1, 2)
    }
}

/// Converts a rejection by the server into a retryable error. A changed flow reaches its processes one at a time, so a
/// mismatch may be temporary.
pub(super) fn refused(code: &str, message: &str) -> Error {
    let message = format!("the upstream process rejected the link ({code}): {message}");
    Error::new(ErrorKind::Unavailable, "link.refused", message).with_retry(Retry::Now)
}
