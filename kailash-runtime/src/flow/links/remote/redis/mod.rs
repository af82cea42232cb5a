//! A link transport over Redis, for processes that cannot connect to each other directly.
//!
//! ```text
//! reach ──RPUSH──> reach:NODE ──BLPOP──> accept              a connection request: the id of a new connection
//! endpoint ──XADD──> wire:ID:there ──XREAD──> endpoint       a stream of chunks for each direction, trimmed as they are read
//!          <──XREAD── wire:ID:back <──XADD──
//! ```
//! Both endpoints add a heartbeat chunk every few seconds. A silent endpoint is declared dead, and its keys expire.

mod chunk;
mod chunk_reader;
mod chunk_writer;
mod connector;
mod endpoint;
mod listener;

pub use connector::RedisSockets;
pub use listener::RedisListener;
