//! The [`Endpoint`] type: a validated URL without credentials.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The URL of a collector or a webhook. It holds no user name or password, because those would be secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Endpoint(String);

impl Endpoint {
    /// Returns the URL as configured.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the URL for spans: this URL with `/v1/traces` appended, unless its path ends in `/traces`.
    #[must_use]
    pub fn traces(&self) -> String {
        match self.without_traces() {
            Some(_) => self.0.clone(),
            None => format!("{}/v1/traces", self.0.trim_end_matches('/')),
        }
    }

    /// Returns the URL for metrics, a sibling of the URL for spans.
    #[must_use]
    pub fn metrics(&self) -> String {
        match self.without_traces() {
            Some(base) => format!("{base}/metrics"),
            None => format!("{}/v1/metrics", self.0.trim_end_matches('/')),
        }
    }

    fn without_traces(&self) -> Option<&str> {
        // `http://traces` names a host.
        self.0.trim_end_matches('/').strip_suffix("/traces").filter(|base| !base.ends_with(":/"))
    }
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let uri: http::Uri = text.parse().map_err(|_| "the endpoint is not a valid URL")?;
        // The HTTP client parses more strictly, for example ports.
        text.parse::<url::Url>().map_err(|_| "the endpoint is not a valid URL")?;
        if !matches!(uri.scheme_str(), Some("http" | "https")) {
            return Err("the endpoint URL must start with http:// or https://");
        }
        if uri.authority().is_none_or(|authority| authority.as_str().contains('@')) || uri.query().is_some() {
            return Err("the endpoint URL must have a host, and no user, password or query");
        }
        Ok(Self(text.to_owned()))
    }
}

impl TryFrom<String> for Endpoint {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        text.parse()
    }
}

impl From<Endpoint> for String {
    fn from(endpoint: Endpoint) -> Self {
        endpoint.0
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Layers;

    #[test]
    fn the_path_of_each_signal_is_added_to_a_base_address() {
        let urls = |text: &str| {
            let endpoint = text.parse::<Endpoint>().unwrap();
            (endpoint.traces(), endpoint.metrics())
        };
        for (text, traces, metrics) in [
            ("http://c:4318", "http://c:4318/v1/traces", "http://c:4318/v1/metrics"),
            ("http://c:4318/", "http://c:4318/v1/traces", "http://c:4318/v1/metrics"),
            ("https://c/otlp/v1/traces", "https://c/otlp/v1/traces", "https://c/otlp/v1/metrics"),
            ("https://c/otlp", "https://c/otlp/v1/traces", "https://c/otlp/v1/metrics"),
            ("https://c/otlp/", "https://c/otlp/v1/traces", "https://c/otlp/v1/metrics"),
            ("http://traces", "http://traces/v1/traces", "http://traces/v1/metrics"),
        ] {
            assert_eq!(urls(text), (traces.to_owned(), metrics.to_owned()), "{text}");
        }
    }

    #[test]
    fn an_invalid_endpoint_or_one_with_a_secret_is_rejected_and_not_shown() {
        for text in
            ["collector:4318", "ftp://collector", "http://ada:hunter2@collector", "http://c/?token=hunter2"]
        {
            let error = Layers::new().text(&format!("[telemetry]\notlp_endpoint = \"{text}\"")).unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.invalid", Some("line 2 column 17")), "{text}");
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
        }
    }
}
