//! Parts of a flow that can move between hosts, and the standby copies that make that possible.
//!
//! ```text
//! node ──checkpoint──> CommitGate ──> the owner's log ──────────┐
//!                          └────────> Standby ═══> PartCopy ────┴──> released: consumers read it, producers may purge
//! ```
//! Each host that takes part has a [`PartCopy`]: the ledgers of the part. The host that owns the part
//! [leads](PartCopy::lead) its copy for one *epoch* and streams each record to the others, which
//! [follow](PartCopy::follow). The disks work in parallel, and the owner syncs no more often than without standbys.
//!
//! A standby that refuses an old epoch thereby fences that owner: it can release nothing more. Who owns which epoch is
//! decided elsewhere.

mod chunk;
mod compression;
mod copy;
mod divergence;
mod meter;
mod part;
mod primary;
mod protocol;
mod receiver;
mod sender;
mod succession;
#[cfg(test)]
mod tests;

pub use chunk::{read_chunk, write_chunk};
pub use copy::PartCopy;
pub use meter::TransferMeter;
pub use part::MovablePart;
pub use primary::Primary;
pub use sender::Standby;
pub use succession::FormerDeployment;
pub(in crate::flow) use succession::RecordRange;

use kailash_core::{Error, ErrorKind};

/// Returns the error for an owner whose epoch has ended.
fn fenced() -> Error {
    Error::new(ErrorKind::Unavailable, "flow.fenced", "a later epoch of this part has begun")
}
