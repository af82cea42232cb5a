//! The part of a config that says how requests are sent, the same for every node that sends them.

use std::{path::Path, time::Duration};

use kailash_core::{Result, Services, Value, node::Setup, secrets, validate::Issue};
use reqwest::Url;

use super::{
    Auth, HttpClient, OAuthTokens, charset, exchange::Exchange, input_auth::InputAuth, parts::url,
    send::Sending,
};
use crate::{
    data::WorkDir,
    policy::{NodePolicy, is_loopback},
};

/// Writes a config struct: the fields that say how requests are sent, then the node's own. A macro, because the name of
/// a wrong field is lost in structs that serde flattens.
macro_rules! request_config {
    ($(#[$meta:meta])* pub struct $name:ident { $($own:tt)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            /// Seconds that one attempt may take, redirects and content included.
            #[serde(default = "crate::http::config::timeout_s", alias = "timeout")]
            timeout_s: f64,
            /// The most bytes an answer may have, decompressed.
            #[serde(default = "crate::http::config::max_response_bytes")]
            max_response_bytes: usize,
            /// The character set of answers, such as `windows-1252`, where the service names none or a wrong one.
            #[serde(default)]
            response_encoding: Option<String>,
            /// Whether redirects are followed, 10 at most.
            #[serde(default = "crate::http::config::yes")]
            follow_redirects: bool,
            /// How the request proves who sends it: `{"bearer": SECRET}`, `{"basic": {"username": NAME, "password":
            /// SECRET}}`, `{"api_key": {"header": NAME, "value": SECRET}}` or `{"oauth2": {"token_url": URL,
            /// "client_id": ID, "client_secret": SECRET}}`, where a secret is `env:NAME` or `file:PATH`. The secret
            /// goes only to the origin of the address in the config; a request to another one fails.
            #[serde(default)]
            auth: Option<crate::http::Auth>,
            /// How often a request is tried again when there is no connection, and if repeating is harmless also after
            /// a time limit and the statuses 429 and 5xx. A `Retry-After` of up to 60 seconds is honoured.
            #[serde(default)]
            retry_count: u32,
            /// Seconds before the second attempt; doubled for each further one, up to 60.
            #[serde(default = "crate::http::config::retry_backoff_s", alias = "retry_backoff")]
            retry_backoff_s: f64,
            /// Whether repeating the request is harmless whatever its method: the server recognises the
            /// `Idempotency-Key`, or the request only reads.
            #[serde(default)]
            idempotent: bool,
            /// A PEM file with the certificate of the server, or of the authority that has signed it: for devices that made
            /// theirs. No other server is trusted then. Without it those count that the machine trusts, or that the
            /// variable `SSL_CERT_FILE` names.
            #[serde(default)]
            ca_file: Option<std::path::PathBuf>,
            /// Certificates are always checked: only true is accepted.
            #[serde(default = "crate::http::config::yes")]
            verify_ssl: bool,
            /// How a secret is sent that arrives as an input: `bearer`, `basic`, `api_key` or `oauth2`. It adds the inputs
            /// `auth_token`, or `auth_username` and `auth_password`. For secrets that are known before a run use `auth`.
            #[serde(default)]
            auth_type: Option<String>,
            /// The header of `auth_type` api_key; `X-API-Key` if not given.
            #[serde(default)]
            api_key_header: Option<String>,
            /// Whether each request is logged: its method, its address without a query, and the status of its answer.
            #[serde(default)]
            log_requests: bool,
            #[serde(default)]
            #[schemars(skip)]
            auth_token: Option<serde::de::IgnoredAny>,
            #[serde(default)]
            #[schemars(skip)]
            auth_username: Option<serde::de::IgnoredAny>,
            #[serde(default)]
            #[schemars(skip)]
            auth_password: Option<serde::de::IgnoredAny>,
            /// The address in the config, which the secret of `auth` is bound to.
            #[serde(skip)]
            home: Option<reqwest::Url>,
            $($own)*
        }

        impl $name {
            /// How its requests are sent.
            fn how(&self) -> crate::http::config::How<'_> {
                crate::http::config::How {
                    timeout_s: self.timeout_s,
                    max_response_bytes: self.max_response_bytes,
                    response_encoding: self.response_encoding.as_deref(),
                    follow_redirects: self.follow_redirects,
                    auth: self.auth.as_ref(),
                    home: self.home.as_ref(),
                    retry_count: self.retry_count,
                    retry_backoff_s: self.retry_backoff_s,
                    ca_file: self.ca_file.as_deref(),
                    verify_ssl: self.verify_ssl,
                    auth_type: self.auth_type.as_deref(),
                    api_key_header: self.api_key_header.as_deref(),
                    has_input_secrets: self.auth_token.is_some()
                        || self.auth_username.is_some()
                        || self.auth_password.is_some(),
                    log_requests: self.log_requests,
                }
            }
        }
    };
}
pub(super) use request_config;

pub(super) fn timeout_s() -> f64 {
    30.0
}

pub(super) fn max_response_bytes() -> usize {
    16 << 20
}

pub(super) fn retry_backoff_s() -> f64 {
    0.5
}

pub(super) fn yes() -> bool {
    true
}

/// What a config says of how requests are sent.
pub(super) struct How<'c> {
    pub(super) timeout_s: f64,
    pub(super) max_response_bytes: usize,
    pub(super) response_encoding: Option<&'c str>,
    pub(super) follow_redirects: bool,
    pub(super) auth: Option<&'c Auth>,
    pub(super) home: Option<&'c Url>,
    pub(super) retry_count: u32,
    pub(super) retry_backoff_s: f64,
    pub(super) ca_file: Option<&'c Path>,
    pub(super) verify_ssl: bool,
    pub(super) auth_type: Option<&'c str>,
    pub(super) api_key_header: Option<&'c str>,
    /// Whether the config has a secret that only means something with `auth_type`.
    pub(super) has_input_secrets: bool,
    pub(super) log_requests: bool,
}

impl How<'_> {
    /// Reports what cannot work.
    pub(super) fn check(&self, setup: &mut Setup<'_>) {
        check_seconds(setup, "timeout_s", self.timeout_s, f64::MIN_POSITIVE);
        check_seconds(setup, "retry_backoff_s", self.retry_backoff_s, 0.0);
        if !self.verify_ssl {
            let issue = Issue::error("http.tls", "certificates are always checked").at("config.verify_ssl");
            setup.issues.push(issue.hint("name the server's certificate in `ca_file`"));
        }
        if let Some(name) = self.response_encoding.filter(|name| charset::named(name).is_none()) {
            let issue = Issue::error("http.encoding", format!("unknown character set `{name}`"));
            let hint = "one of those of browsers, such as utf-8, windows-1252, shift_jis or gbk";
            setup.issues.push(issue.at("config.response_encoding").hint(hint));
        }
        check_auth(setup, self.auth);
        let first = setup.ports.inputs.len();
        match self.input_auth(first) {
            Err(error) => setup.issues.push(Issue::from_error(&error).in_config()),
            Ok(Some(_)) if self.auth.is_some() => {
                let message = "`auth` and `auth_type` exclude each other";
                setup.issues.push(Issue::error("http.auth", message).at("config.auth_type"));
            }
            Ok(Some(auth)) => auth.add_inputs(setup),
            Ok(None) if self.has_input_secrets => {
                let message =
                    "`auth_token`, `auth_username` and `auth_password` have no effect without `auth_type`";
                setup.issues.push(Issue::warning("http.auth.unused", message).at("config"));
            }
            Ok(None) => {}
        }
    }

    /// Who sends requests, if inputs say it; `first` is the number of the other inputs.
    pub(super) fn input_auth(&self, first: usize) -> Result<Option<InputAuth>> {
        InputAuth::read(self.auth_type, self.api_key_header, first)
    }

    /// Sends as the config says, with what the host keeps.
    pub(super) fn exchange(&self, services: &Services) -> Result<Exchange> {
        if let Some(auth) = self.auth {
            NodePolicy::of(services).check_secret(auth.reference())?;
        }
        let client = HttpClient::of(services);
        let folder = services.get::<WorkDir>().cloned().unwrap_or_default();
        let ca_file = self.ca_file.map(|file| folder.0.join(file));
        Ok(Exchange {
            client: client.with_ca_file(ca_file),
            tokens: services.get::<OAuthTokens>().cloned().unwrap_or_default(),
            auth: self.auth.cloned(),
            home: self.home.cloned(),
            log: self.log_requests,
            sending: Sending {
                timeout: duration(self.timeout_s)?,
                most: self.max_response_bytes,
                encoding: self.response_encoding.and_then(charset::named),
                follow: self.follow_redirects,
                retries: self.retry_count,
                backoff: duration(self.retry_backoff_s)?,
                within: None,
                gate: None,
            },
        })
    }
}

/// Reports an `auth` that cannot work.
pub(super) fn check_auth(setup: &mut Setup<'_>, auth: Option<&Auth>) {
    if let Some(Err(error)) = auth.map(Auth::check) {
        setup.issues.push(Issue::from_error(&error.at("auth")).in_config());
    }
}

/// Reports a field that is no number of seconds of at least `least`.
pub(super) fn check_seconds(setup: &mut Setup<'_>, name: &str, seconds: f64, least: f64) {
    // A comparison with NaN is false.
    let fits = seconds >= least && duration(seconds).is_ok();
    if !fits {
        let issue = Issue::error("config.seconds", format!("{name} is {seconds}, no number of seconds"));
        setup.issues.push(issue.at(format!("config.{name}")));
    }
}

/// A number of seconds that was checked, 0 included; more than a year is a year, so that every clock can add it.
pub(super) fn duration(seconds: f64) -> Result<Duration> {
    if seconds == 0.0 { Ok(Duration::ZERO) } else { crate::seconds::seconds(seconds) }
}

/// Reports a `url` in the config that is no address of http or https.
pub(super) fn check_url(setup: &mut Setup<'_>) {
    let given = setup.config.get("url").and_then(Value::as_str);
    if let Some(Err(error)) = given.map(url) {
        setup.issues.push(Issue::from_error(&error.at("url")).in_config());
    }
}

/// The address under `field` of the config, which the secret of `auth` is bound to. Warns if there is none, or if a secret
/// would leave this machine without TLS.
pub(super) fn bind(
    setup: &mut Setup<'_>,
    auth: Option<&Auth>,
    field: &str,
    parse: fn(&str) -> Result<Url>,
) -> Option<Url> {
    let given = setup.config.get(field).and_then(Value::as_str);
    if auth.is_some() && given.is_none() {
        let message = format!(
            "every request will fail: the config has no `{field}` that the secret of `auth` is bound to"
        );
        let issue = Issue::warning("http.auth.unbound", message).at("config.auth");
        setup.issues.push(issue.hint(format!("give `{field}` in the config")));
    }
    let home = given.and_then(|text| parse(text).ok());
    let token_url = match auth {
        Some(Auth::OAuth2(grant)) => url(&grant.token_url).ok(),
        _ => None,
    };
    let sends_secret = auth.is_some()
        || setup
            .config
            .get("auth_type")
            .and_then(Value::as_str)
            .is_some_and(|kind| !["", "none"].contains(&kind))
        || !secrets::find("config", setup.config).is_empty();
    let is_plain = |url: &&Url| url.scheme() == "http" && !is_loopback(url.host_str().unwrap_or_default());
    if let Some(plain) = home.iter().chain(&token_url).find(is_plain).filter(|_| sends_secret) {
        let message = format!("a secret travels to {} without TLS", plain.host_str().unwrap_or_default());
        let issue = Issue::warning("http.auth.cleartext", message).at(format!("config.{field}"));
        setup.issues.push(issue.hint("use an address with TLS; `ca_file` names the certificate of a device"));
    }
    home
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_never_too_long_to_be_added_to_another() {
        assert_eq!(duration(1e19).unwrap(), Duration::from_secs(365 * 86_400));
        assert_eq!(duration(0.5).unwrap(), Duration::from_millis(500));
        assert_eq!(duration(0.0).unwrap(), Duration::ZERO);
        assert_eq!(duration(f64::NAN).unwrap_err().code(), "config.seconds");
        assert_eq!(duration(-1.0).unwrap_err().code(), "config.seconds");
    }
}
