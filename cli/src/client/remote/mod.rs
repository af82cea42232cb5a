//! The HTTP client that commands use to access a running host.

mod client;
mod error;
mod json;
mod path;
mod runs;
mod sse;

pub(crate) use client::HostClient;
pub(crate) use error::ClientError;
pub(crate) use json::parse_response;
pub(crate) use path::encode_segment;
pub(crate) use runs::{PAGE_SIZE, poll_until};
pub(crate) use sse::{MessageTooLong, SseMessage, SseParser};

use crate::{
    local::custom_tool::CustomTool,
    terminal::{refusal::Refusal, text::shell_word},
};

pub(crate) const DEFAULT_URL: &str = "http://127.0.0.1:8470";
const URL_VARIABLE: &str = "KAILASH_URL";
/// Holds the API key of the host that [`URL_VARIABLE`] names.
const KEY_VARIABLE: &str = "KAILASH_KEY";

/// Returns a reference to the key in `variable`, which may hold `file:PATH` instead.
pub(crate) fn key_reference(variable: &str) -> Option<String> {
    let value = std::env::var_os(variable).filter(|value| !value.is_empty())?;
    let file = value.into_string().ok().filter(|value| value.starts_with("file:"));
    Some(file.unwrap_or_else(|| format!("env:{variable}")))
}

/// The options that select a host and its API key.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct HostOptions {
    /// URL of the host
    #[arg(long, value_name = "URL", env = URL_VARIABLE, default_value = DEFAULT_URL)]
    url: String,
    /// Reference to the API key: env:NAME or file:PATH
    #[arg(long, value_name = "REFERENCE")]
    key: Option<String>,
}

impl HostOptions {
    /// Returns a client for the selected host.
    pub(crate) fn client(&self) -> Result<HostClient, Refusal> {
        self.client_at(&self.url)
    }

    /// Returns a client for a request to which the host responds late.
    pub(crate) fn client_with_read_timeout(
        &self,
        timeout: std::time::Duration,
    ) -> Result<HostClient, Refusal> {
        self.client_at_with_read_timeout(&self.url, timeout)
    }

    /// Like [`client_with_read_timeout`](Self::client_with_read_timeout), for another host with the same key.
    pub(crate) fn client_at_with_read_timeout(
        &self,
        url: &str,
        timeout: std::time::Duration,
    ) -> Result<HostClient, Refusal> {
        Ok(HostClient::with_read_timeout(url, self.key.as_deref(), timeout)?)
    }

    /// Returns the arguments with which another command in the same shell selects this host and key.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let implied = std::env::var(URL_VARIABLE).unwrap_or_else(|_| DEFAULT_URL.to_owned());
        let options =
            [("--url", Some(&self.url).filter(|url| **url != implied)), ("--key", self.key.as_ref())];
        options
            .into_iter()
            .filter_map(|(name, value)| Some([name.to_owned(), value?.clone()]))
            .flatten()
            .collect()
    }

    /// Returns the command line that runs `command`, such as `runs list`, on this host.
    pub(crate) fn command(&self, command: &str) -> String {
        let program = CustomTool::installed().map_or("kailash", |tool| tool.name.as_str());
        self.arguments()
            .iter()
            .fold(format!("{program} {command}"), |line, word| format!("{line} {}", shell_word(word)))
    }

    /// Returns a client for another host, with the same key.
    pub(crate) fn client_at(&self, url: &str) -> Result<HostClient, Refusal> {
        Ok(HostClient::new(url, self.key.as_deref())?)
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        Self::from_issue(error.into_issue())
    }
}
