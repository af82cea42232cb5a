//! Tests of the HTTP client nodes against local servers.

mod devices;
mod faults;
mod graphql;
pub(in crate::http) mod mock_server;
mod oauth;
mod raw_server;
mod request;
mod responses;
mod rest;
mod rest_pages;
mod rest_short_pages;
mod s3;
mod sdk;
mod source_helpers;
mod throttling;
mod tls;
mod websocket;
mod websocket_server;
mod websocket_stream;
