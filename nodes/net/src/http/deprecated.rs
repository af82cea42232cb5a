//! The released form of `AuthConfig`. Programs may match it exhaustively, so it gets no new variant.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{ClientCredentials, SecretRef, auth::api_key_header};

/// The authentication scheme of a request.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Auth {
    /// A bearer token (RFC 6750).
    Bearer(SecretRef),
    /// A user name and a password (RFC 7617).
    Basic {
        /// The user name.
        username: String,
        /// The password, as `env:NAME` or `file:PATH`.
        password: SecretRef,
    },
    /// An API key in a dedicated header.
    ApiKey {
        /// The name of the header.
        #[serde(default = "api_key_header")]
        header: String,
        /// The key, as `env:NAME` or `file:PATH`.
        value: SecretRef,
    },
    /// A bearer token obtained with the client credentials grant (RFC 6749, 4.4).
    #[serde(rename = "oauth2")]
    OAuth2(ClientCredentials),
}
