//! The replicated state machine: it applies commands in log order, and produces responses and changes.
//!
//! ```text
//! Proposal ──(ordered by Raft)─────> Machine::apply ──> response for the client
//!                                       │   │
//!                                       │   └─────────> changes for watchers
//!                                 keys: map entries, leases, groups, journals
//! ```
//! The machine uses no clock and no network. Proposals carry the time, and a lease or entry expires through a command
//! that the leader proposes based on its monotonic clock. The same commands produce bit-identical keys on every member.

mod blobs;
mod change;
mod command;
mod encoded_value;
mod idempotency_keys;
mod journals;
mod keys;
mod leases;
mod machine;
mod map;
mod meta;
mod order;
mod requests;
mod response;
#[cfg(test)]
mod tests;

pub use blobs::{Blob, Holder, piece_key};
pub use change::{Change, ChangeKind};
pub use command::{Command, Expect, Fence, NewEvent, Proposal, Request};
pub use encoded_value::Encoded;
pub(super) use idempotency_keys::run_of_key;
pub(super) use journals::check_capacity;
pub use journals::{DRIVER, JournalCommand, JournalHead, is_held, journal_bytes, record_key};
pub use kailash_sync::Hlc;
pub use keys::{Keys, Space, name_of};
pub use leases::GROUP;
pub use leases::LeaseRecord;
pub(super) use machine::check_name;
pub use machine::{Effects, Machine};
pub use map::Entry;
pub use meta::{Meta, Timer, TimerKey};
pub(super) use requests::SETTLED;
pub use response::{CommandResponse, CommandResult, LeaseGrant, OrderedEvent, Refusal};
