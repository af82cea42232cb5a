//! The `WebSocket` node: a WebSocket client (RFC 6455).

mod connect;
mod frame;
mod node;
mod one_shot;
mod session;
mod source;

pub use frame::MessageFormat;
pub use node::WebSocket;
pub use source::OnFull;
