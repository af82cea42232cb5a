//! Recordings of flows: the items that nodes emitted, and when their consumers took them. Not a stable interface.
//!
//! ```text
//! taps ──> Recorder ──records──> a segment log ──> replay ──> LinkGate on each link
//!
//! header │ batch index, 2 parts │ batch index, no part │ batch index, 5 parts │ ...
//! ```
//! A batch holds what happened in half a second, and counts only if all its parts are stored. A part holds items of one
//! stream, so a reader skips those of other streams unread.

mod format;
mod recorder;

pub use format::{
    BatchIndex, Header, PartEntry, RecordedItem, RecordedLink, RecordedNode, Stream, StreamKind,
    config_digest, decode_part,
};
pub use recorder::Recorder;

pub use crate::flow::nodes::replay_gate::{LinkGate, REPLAY_ID_BIT};
