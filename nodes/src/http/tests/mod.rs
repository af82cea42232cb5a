//! Nodes against servers on this machine.

mod alone;
mod answers;
mod faults;
mod graphql;
mod oauth;
mod raw;
mod request;
mod rest;
mod rest_pages;
mod rest_short_pages;
mod sdk;
pub(in crate::http) mod served;
mod talking;
mod throttling;
mod tls;
mod websocket;
mod websocket_stream;
