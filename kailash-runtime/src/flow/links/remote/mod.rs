//! Links between nodes in different processes.
//!
//! ```text
//! camera ──> link ──> LinkServer ═══ items ═══> LinkClient ──> RemoteLinkBuffer ──> detect
//!                         ^                         │
//!                         └──────── credit ─────────┘      the downstream node connects, and reconnects after a failure
//! ```
//! Items queue on the sending side, where the link's quality of service decides whether to block or drop. An item of a
//! realtime link is sent only when the downstream node requests one. A broken connection loses no items. A durable link
//! carries the records of the upstream ledger.

mod durable_sender;
mod frame;
mod item_codec;
mod lazy_poll;
mod link_buffer;
mod link_client;
mod link_server;
mod link_writer;
mod memory_sender;
mod protocol;
mod read_timeout;
#[cfg(feature = "redis")]
mod redis;
#[cfg(feature = "isolated")]
mod socket_folder;
mod transport;
#[cfg(feature = "isolated")]
mod unix_transport;

#[cfg(feature = "redis")]
pub use self::redis::{RedisListener, RedisSockets};
#[cfg(feature = "isolated")]
pub(in crate::flow) use frame::{read, write};
pub(in crate::flow) use item_codec::{ItemEncoder, decode_items};
pub(in crate::flow) use lazy_poll::when_woken;
pub(in crate::flow) use link_buffer::RemoteLinkBuffer;
pub(in crate::flow) use link_client::{LinkClient, LinkDestination, split_records};
pub(in crate::flow) use link_server::{LinkServer, serve};
#[cfg(feature = "isolated")]
pub use socket_folder::SocketFolder;
pub use transport::{LinkTransport, PeerConnector};
