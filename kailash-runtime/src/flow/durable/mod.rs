//! Durable links: what was sent over them survives the process, and has its effect on what nodes keep once.
//!
//! ```text
//! count ──> [ ledger of count ] ──> sum ──> [ ledger of sum ] ──> store ──> [ ledger of store ]
//!                   ^                │               │ one record for a turn: how far it is in the ledger before it,
//!                   └── may forget ──┘               │ what changed of its state, and what it gave
//! ```
//! A node at a durable link has a ledger, a log of its turns. What it gave lies there for whoever is behind it; a turn is on disk as
//! a whole or not at all, so that after a crash it never happened, or is over. Nobody takes what is not on disk yet. A ledger forgets
//! what all nodes behind it have in ledgers of their own.

mod book;
mod copied;
mod keeper;
mod ledger;
mod pick;
mod record;
mod store;
mod subscription;
mod supply;

pub(super) use book::Book;
pub(super) use copied::Copied;
pub(super) use keeper::Keeper;
pub(super) use ledger::Ledger;
pub(super) use pick::Pick;
pub(super) use record::{Place, Way};
pub(super) use store::{GONE, Store, folder_error, hash_of};
pub(super) use subscription::{Look, Subscription};
pub(super) use supply::Supply;
