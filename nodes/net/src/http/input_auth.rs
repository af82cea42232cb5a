//! Authentication from inputs: a token that another node fetched, or the literal secrets in documents of the Kailash
//! SDK for Python.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use kailash_core::{
    Error, Kind, Result, Text,
    node::{Input, Inputs, Setup},
    validate::Issue,
};
use reqwest::header::{AUTHORIZATION, HeaderName};

use super::{
    auth::{header_name, sensitive_value},
    executor::AuthHeader,
};

const TOKEN: &str = "auth_token";
const USERNAME: &str = "auth_username";
const PASSWORD: &str = "auth_password";

/// The authentication scheme, and the index of its first input.
#[derive(Clone, Debug)]
pub(super) struct InputAuth {
    scheme: AuthScheme,
    first_input: usize,
}

#[derive(Clone, Debug)]
enum AuthScheme {
    Bearer,
    Basic,
    ApiKey(HeaderName),
}

impl InputAuth {
    /// Parses `auth_type` for a node with `first_input` other inputs. Returns `None` if requests need no
    /// authentication.
    ///
    /// # Errors
    /// Kind `Invalid`: code `http.auth` for an unknown type, `http.header` for an invalid header name.
    pub(super) fn parse(
        auth_type: Option<&str>,
        header: Option<&str>,
        first_input: usize,
    ) -> Result<Option<Self>> {
        let scheme = match auth_type.map(str::to_ascii_lowercase).as_deref() {
            None | Some("none" | "") => return Ok(None),
            Some("bearer" | "oauth2") => AuthScheme::Bearer,
            Some("basic") => AuthScheme::Basic,
            Some("api_key") => AuthScheme::ApiKey(header_name(header.unwrap_or("X-API-Key"))?),
            Some(other) => {
                return Err(Error::invalid("http.auth", format!("unknown `auth_type` `{other}`"))
                    .with_hint("one of: bearer basic api_key oauth2; or use `auth`")
                    .at("auth_type"));
            }
        };
        Ok(Some(Self { scheme, first_input }))
    }

    /// Adds the inputs to the ports, and warns about literal secrets in the document.
    pub(super) fn add_inputs(&self, setup: &mut Setup<'_>) {
        let inputs = match self.scheme {
            AuthScheme::Basic => vec![
                Input::required(USERNAME, Kind::Text, "The user name, for `auth_type` basic."),
                Input::required(PASSWORD, Kind::Text, "The password, for `auth_type` basic."),
            ],
            AuthScheme::Bearer | AuthScheme::ApiKey(_) => {
                vec![Input::required(TOKEN, Kind::Text, "The token or key, for `auth_type`.")]
            }
        };
        setup.ports.inputs = setup.ports.inputs.iter().cloned().chain(inputs).collect();
        for field in [TOKEN, PASSWORD] {
            if setup.config.get(field).is_some_and(|secret| !secret.is_null()) {
                let message =
                    format!("`{field}` is a literal secret, visible to every reader of the document");
                let issue = Issue::warning("http.auth.literal", message).at(format!("config.{field}"));
                setup.issues.push(issue.hint("use `auth` with `env:NAME` or `file:PATH`"));
            }
        }
    }

    /// Builds the authentication header from `inputs`.
    ///
    /// # Errors
    /// Kind `Invalid`, code `http.secret`, for text that is not allowed in a header.
    pub(super) fn auth_header(&self, inputs: &mut Inputs) -> Result<AuthHeader> {
        let mut text = |offset: usize| inputs.text(self.first_input + offset);
        let (name, value): (HeaderName, Text) = match &self.scheme {
            AuthScheme::Bearer => (AUTHORIZATION, format!("Bearer {}", text(0)?).into()),
            AuthScheme::Basic => {
                let pair = format!("{}:{}", text(0)?, text(1)?);
                (AUTHORIZATION, format!("Basic {}", BASE64.encode(pair)).into())
            }
            AuthScheme::ApiKey(header) => (header.clone(), text(0)?),
        };
        Ok((name, sensitive_value(value.to_string())?))
    }
}
