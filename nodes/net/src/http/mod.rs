//! Client nodes for HTTP, REST, GraphQL and WebSocket.

mod auth;
mod client;
pub(crate) mod compression;
mod config;
mod credentials;
pub mod digest;
pub mod error;
pub mod exchange;
mod executor;
mod form;
mod graphql;
#[cfg(feature = "site")]
mod influx;
mod input_auth;
mod oauth;
mod origin;
mod pages;
pub mod parts;
mod policy_client;
mod prepared_request;
mod probe;
mod rate;
mod redirect;
mod request;
pub mod response;
mod rest;
mod s3;
mod sdk_config;
mod sdk_outputs;
mod send;
#[cfg(test)]
mod tests;
pub mod throttling;
mod websocket;

use auth::AuthConfig;
pub use client::HttpClient;
pub use graphql::{ConnectionPages, GraphQl};
use kailash_core::{Registry, Result};
pub use oauth::{ClientCredentials, CredentialsIn, OAuthTokens};
#[cfg(feature = "gateway")]
pub(crate) use policy_client::PolicyClient;
pub use probe::{fetch_status, probe};
pub use rate::{RateLimitedApi, RateLimits, Strategy};
pub use redirect::next_url;
pub use request::HttpRequest;
pub use response::ResponseFormat;
pub use rest::{PageKind, Pagination, RestClient};
pub use send::MAX_REDIRECTS;
pub use websocket::{MessageFormat, OnFull, WebSocket};

pub use kailash_nodes_kit::secret::SecretRef;

/// Registers the node types of this module.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<HttpRequest>()?;
    registry.register::<RestClient>()?;
    registry.register::<RateLimitedApi>()?;
    registry.register::<GraphQl>()?;
    #[cfg(feature = "site")]
    registry.register_replaceable::<influx::InfluxDbWriter>()?;
    registry.register::<WebSocket>()
}
