//! What the two ends of a link tell each other.
//!
//! ```text
//! node behind it   Hello ──> Ask ──────────────> Ask ──> ...            how many items may come, or how far it is in the ledger
//! node before it         Welcome ──> Items ──> Items ──> Beat ──> End
//! ```

use std::time::Duration;

use kailash_core::{Error, ErrorKind, FormatVersion, Result, Retry, RunId, Text};
use serde::{Deserialize, Serialize};

use crate::flow::durable::Place;

/// The version of everything that goes over a wire.
pub(super) const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// After how long without hearing anything the node behind a link connects again.
pub(super) const SILENCE: Duration = Duration::from_secs(10);

/// The first words of the node behind a link.
#[derive(Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) major: u16,
    pub(super) minor: u16,
    /// The fingerprint of the workflow, and the number of the link there.
    pub(super) flow: Text,
    pub(super) link: u32,
    pub(super) from: Position,
}

/// Where the node behind a link goes on.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Position {
    /// Behind the first `have` items that it got while the flow before it lived under this id.
    Memory { life: Option<RunId>, have: u64 },
    /// At record `next` of the ledger; what is before `done` is in one of its own.
    Ledger { next: u64, done: Place },
}

/// How many items of a link in memory have come, and up to which number they may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Ask {
    pub(super) have: u64,
    pub(super) upto: u64,
}

/// What the node before a link says.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Said {
    /// Where the node behind the link goes on: where it asked to, or where that is possible.
    Welcome(Position),
    /// So many items lie behind the head; before them others were `missed`.
    Items { count: u32, small: u32, missed: u64 },
    /// Records of the ledger with these lengths lie behind the head.
    Records { lengths: Vec<u32> },
    /// Nothing more will come.
    End,
    /// The flow stops: more will come when it is started again.
    Stopped,
    /// Nothing now.
    Beat,
    /// It has nothing for whoever asked.
    Refused { code: Text, message: Text },
}

impl Hello {
    /// Whether this process understands the other.
    ///
    /// # Errors
    /// Code `format.newer` or `format.too_old`.
    pub(super) fn check(&self) -> Result<()> {
        FORMAT.check_message(FormatVersion::new(self.major, self.minor))
    }
}

/// What the node before a link refused. That may pass: a flow is changed in one process after the other.
pub(super) fn refused(code: &str, message: &str) -> Error {
    let message = format!("the process before the link refuses ({code}): {message}");
    Error::new(ErrorKind::Unavailable, "link.refused", message).with_retry(Retry::Now)
}
