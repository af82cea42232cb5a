//! Links whose nodes work in different processes.
//!
//! ```text
//! camera ──> link ──> Offer ═══ items ═══════> Fetch ──> Arrivals ──> detect
//!                       ^                        │
//!                       └── how many may come ───┘      the node behind a link connects to the one before it, and again
//! ```
//! What waits, waits before the wire, where the quality of service of the link decides what becomes of it: an item of a realtime link
//! is sent when the node behind it asks for one. Nothing is lost with a connection. Over durable links travel the records of the
//! ledger before them.

mod arrivals;
mod fetch;
mod frame;
mod items;
mod lending;
mod offer;
mod peers;
mod read_timeout;
#[cfg(feature = "redis")]
mod redis;
mod said;
mod sending;
#[cfg(feature = "isolated")]
mod sockets;
#[cfg(feature = "isolated")]
mod unix;
mod voice;
mod when_woken;

#[cfg(feature = "redis")]
pub use self::redis::{RedisListener, RedisSockets};
pub(super) use arrivals::Arrivals;
pub(super) use fetch::{Destination, Fetch};
#[cfg(feature = "isolated")]
pub(super) use frame::{read, write};
pub(super) use offer::{Offer, serve};
pub use peers::{Peers, Wire};
#[cfg(feature = "isolated")]
pub use sockets::SocketFolder;
pub(super) use when_woken::when_woken;
