//! The `GraphQL` node: a GraphQL client over HTTP.

mod connection;
mod document;
mod node;
mod reply;

pub use connection::ConnectionPages;
pub use node::GraphQl;
