//! The authentication schemes of requests. Documents contain references to secrets, never the secrets themselves.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use kailash_core::{
    Error, Result,
    node::{Context, Role},
};
use kailash_nodes_kit::secret::SecretRef;
use reqwest::header::{AUTHORIZATION, HeaderName, HeaderValue};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{ClientCredentials, executor::AuthHeader, s3::S3Credentials};

/// The authentication scheme of a request.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[schemars(rename = "Auth")]
pub(super) enum AuthConfig {
    /// A bearer token (RFC 6750).
    Bearer(SecretRef),
    /// A user name and a password (RFC 7617). They also answer a server that asks for digest authentication.
    Basic {
        /// The user name.
        #[schemars(transform = Role::Data)]
        username: String,
        /// The password, as `env:NAME` or `file:PATH`.
        password: SecretRef,
    },
    /// Digest authentication (RFC 7616), which never sends the password.
    Digest {
        /// The user name.
        #[schemars(transform = Role::Data)]
        username: String,
        /// The password, as `env:NAME` or `file:PATH`.
        password: SecretRef,
    },
    /// An API key in a dedicated header.
    ApiKey {
        /// The name of the header.
        #[serde(default = "api_key_header")]
        #[schemars(transform = Role::Data)]
        header: String,
        /// The key, as `env:NAME` or `file:PATH`.
        value: SecretRef,
    },
    /// A bearer token obtained with the client credentials grant (RFC 6749, 4.4).
    #[serde(rename = "oauth2")]
    OAuth2(ClientCredentials),
    /// A signature of each request, for S3 and compatible object stores (AWS Signature Version 4).
    S3(S3Credentials),
}

fn api_key_header() -> String {
    "X-API-Key".into()
}

impl AuthConfig {
    /// Validates the header name, the token URL or the region.
    pub(super) fn validate(&self) -> Result<()> {
        match self {
            Self::ApiKey { header, .. } => header_name(header).map(drop),
            Self::OAuth2(grant) => grant.validate(),
            Self::S3(key) => key.validate(),
            Self::Bearer(_) | Self::Basic { .. } | Self::Digest { .. } => Ok(()),
        }
    }

    /// Returns the references to the secrets.
    pub(super) fn secret_refs(&self) -> Vec<&SecretRef> {
        match self {
            Self::Bearer(secret)
            | Self::Basic { password: secret, .. }
            | Self::Digest { password: secret, .. }
            | Self::ApiKey { value: secret, .. } => vec![secret],
            Self::OAuth2(grant) => vec![&grant.client_secret],
            Self::S3(key) => key.secret_refs(),
        }
    }

    /// Returns whether a request carries a secret, and not only a proof of it.
    pub(super) fn sends_secret(&self) -> bool {
        match self {
            Self::Digest { .. } => false,
            Self::S3(key) => key.session_token.is_some(),
            _ => true,
        }
    }

    /// Returns the header to send, marked as sensitive. Returns `None` for OAuth 2.0, whose tokens the host manages, and
    /// for S3, whose header depends on the request.
    pub(super) async fn header(&self, cx: &Context) -> Result<Option<AuthHeader>> {
        let (name, text) = match self {
            Self::Bearer(token) => {
                (AUTHORIZATION, format!("Bearer {}", token.read("http.secret", cx).await?))
            }
            // `digest::send` takes the credentials from this header, and can withhold it.
            Self::Basic { username, password } | Self::Digest { username, password } => {
                let pair = format!("{username}:{}", password.read("http.secret", cx).await?);
                (AUTHORIZATION, format!("Basic {}", BASE64.encode(pair)))
            }
            Self::ApiKey { header, value } => (header_name(header)?, value.read("http.secret", cx).await?),
            Self::OAuth2(_) | Self::S3(_) => return Ok(None),
        };
        Ok(Some((name, sensitive_value(text)?)))
    }
}

/// Creates a header value that is marked as sensitive.
pub(super) fn sensitive_value(text: String) -> Result<HeaderValue> {
    let mut value = HeaderValue::try_from(text).map_err(|_| {
        Error::invalid("http.secret", "the secret contains characters that are not allowed in a header")
    })?;
    value.set_sensitive(true);
    Ok(value)
}

/// Parses a header name.
pub(super) fn header_name(header: &str) -> Result<HeaderName> {
    HeaderName::try_from(header)
        .map_err(|_| Error::invalid("http.header", format!("`{header}` is not a valid header name")))
}

#[cfg(test)]
mod tests {
    use kailash_core::{from_value, value};

    use super::*;

    #[test]
    fn literal_secret_is_rejected_and_not_shown() {
        let error = from_value::<AuthConfig>(&value!({"bearer": "hunter2"})).unwrap_err();
        assert!(error.message().contains("env:NAME") && !error.to_string().contains("hunter2"), "{error}");
    }

    #[test]
    fn secret_references_are_parsed() {
        let auth: AuthConfig = from_value(&value!({"api_key": {"value": "file:/run/secrets/key"}})).unwrap();
        assert!(
            matches!(auth, AuthConfig::ApiKey { header, value: SecretRef::File(_) } if header == "X-API-Key")
        );
        let auth: AuthConfig =
            from_value(&value!({"basic": {"username": "u", "password": "env:P"}})).unwrap();
        assert!(matches!(auth, AuthConfig::Basic { password: SecretRef::Env(name), .. } if name == "P"));
    }
}
