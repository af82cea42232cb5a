//! The config fields for sending requests, which all HTTP client nodes share.

use std::{path::Path, time::Duration};

use kailash_core::{Result, Services, Value, node::Setup, secrets, secrets::is_secret_name, validate::Issue};
use kailash_nodes_kit::{
    client_certificate::CertificateFiles,
    files::WorkDir,
    policy::{NodePolicy, is_loopback},
    seconds,
    secret::SecretRef,
};
use reqwest::Url;

use super::{
    AuthConfig, HttpClient, OAuthTokens, executor::RequestExecutor, input_auth::InputAuth, parts::parse_url,
    send::RequestSender,
};
use crate::charset;

/// Defines a config struct with the shared request fields, followed by the node's own fields. This is a macro because
/// `serde(flatten)` loses the name of an invalid field.
macro_rules! request_config {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($own:tt)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        $visibility struct $name {
            /// The timeout for one attempt in seconds, including redirects and the response body.
            #[serde(default = "crate::http::config::timeout_s", alias = "timeout")]
            timeout_s: f64,
            /// The maximum size of a response body in bytes, after decompression.
            #[serde(default = "crate::http::config::max_response_bytes")]
            max_response_bytes: usize,
            /// The character set of responses, such as `windows-1252`, for services that declare none or a wrong one.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::Data)]
            response_encoding: Option<String>,
            /// Whether to follow redirects, up to 10. A POST to a moved address is sent again as a POST.
            #[serde(default = "crate::http::config::default_true")]
            follow_redirects: bool,
            /// The authentication of the request: `{"bearer": SECRET}`, `{"basic": {"username": NAME, "password":
            /// SECRET}}`, `{"api_key": {"header": NAME, "value": SECRET}}` or `{"oauth2": {"token_url": URL,
            /// "client_id": ID, "client_secret": SECRET}}`. A secret is `env:NAME` or `file:PATH`. It is sent only to
            /// the origin of the URL in the config; a request to another origin fails. `digest` takes the same fields
            /// as `basic`. `{"s3": {"access_key_id": SECRET, "secret_access_key": SECRET, "region": NAME}}` signs requests
            /// for object storage, and also takes a `session_token`.
            #[serde(default)]
            auth: Option<crate::http::AuthConfig>,
            /// The number of retries after a failure to connect. Idempotent requests are also retried after a timeout
            /// and after status 429 or 5xx. A `Retry-After` of up to 60 seconds is honoured.
            #[serde(default)]
            retry_count: u32,
            /// The delay before the first retry in seconds. It doubles for each further retry, up to 60.
            #[serde(default = "crate::http::config::retry_backoff_s", alias = "retry_backoff")]
            retry_backoff_s: f64,
            /// Whether the request is safe to repeat regardless of its method, because the server deduplicates by
            /// `Idempotency-Key` or the request only reads.
            #[serde(default)]
            idempotent: bool,
            /// Whether the request changes nothing at the server, which its method does not prove. It implies
            /// `idempotent`. A flow then waits for no disk between requests, and may repeat many of them after a crash.
            #[serde(default)]
            read_only: bool,
            /// A PEM file with the certificate of the server or of its CA, for devices with self-signed certificates.
            /// No other server is then trusted. Defaults to the certificates that the machine trusts, or those in the
            /// file that `SSL_CERT_FILE` names.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::TlsFile)]
            ca_file: Option<std::path::PathBuf>,
            /// A PEM file with the client certificate and its chain, for a server that requires one.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::TlsFile)]
            cert_file: Option<std::path::PathBuf>,
            /// A PEM file with the private key of the client certificate. Defaults to `cert_file`.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::TlsFile)]
            key_file: Option<std::path::PathBuf>,
            /// Must be true: certificates are always verified.
            #[serde(default = "crate::http::config::default_true")]
            verify_ssl: bool,
            /// The scheme for a secret that arrives as an input: `bearer`, `basic`, `api_key` or `oauth2`. It adds the
            /// input `auth_token`, or `auth_username` and `auth_password`. Use `auth` for secrets that are known before
            /// a run.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::Data)]
            auth_type: Option<String>,
            /// The header for the `auth_type` `api_key`. Defaults to `X-API-Key`.
            #[serde(default)]
            #[schemars(transform = kailash_core::node::Role::Data)]
            api_key_header: Option<String>,
            /// Whether to log each request with its method, its URL without the query, and the response status.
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
            /// The URL in the config, to which the secret of `auth` is bound.
            #[serde(skip)]
            bound_url: Option<reqwest::Url>,
            $($own)*
        }

        impl $name {
            /// Returns the options for sending requests.
            fn send_options(&self) -> crate::http::config::SendOptions<'_> {
                crate::http::config::SendOptions {
                    timeout_s: self.timeout_s,
                    max_response_bytes: self.max_response_bytes,
                    response_encoding: self.response_encoding.as_deref(),
                    follow_redirects: self.follow_redirects,
                    auth: self.auth.as_ref(),
                    bound_url: self.bound_url.as_ref(),
                    retry_count: self.retry_count,
                    retry_backoff_s: self.retry_backoff_s,
                    ca_file: self.ca_file.as_deref(),
                    cert_file: self.cert_file.as_deref(),
                    key_file: self.key_file.as_deref(),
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

pub(super) fn default_true() -> bool {
    true
}

/// A borrowed view of the config fields for sending requests.
pub(super) struct SendOptions<'c> {
    pub(super) timeout_s: f64,
    pub(super) max_response_bytes: usize,
    pub(super) response_encoding: Option<&'c str>,
    pub(super) follow_redirects: bool,
    pub(super) auth: Option<&'c AuthConfig>,
    pub(super) bound_url: Option<&'c Url>,
    pub(super) retry_count: u32,
    pub(super) retry_backoff_s: f64,
    pub(super) ca_file: Option<&'c Path>,
    pub(super) cert_file: Option<&'c Path>,
    pub(super) key_file: Option<&'c Path>,
    pub(super) verify_ssl: bool,
    pub(super) auth_type: Option<&'c str>,
    pub(super) api_key_header: Option<&'c str>,
    /// Whether the config has a secret that takes effect only with `auth_type`.
    pub(super) has_input_secrets: bool,
    pub(super) log_requests: bool,
}

impl SendOptions<'_> {
    /// Reports invalid options as issues.
    pub(super) fn validate(&self, setup: &mut Setup<'_>) {
        check_seconds(setup, "timeout_s", self.timeout_s, f64::MIN_POSITIVE);
        check_seconds(setup, "retry_backoff_s", self.retry_backoff_s, 0.0);
        if !self.verify_ssl {
            let issue = Issue::error("http.tls", "certificate verification cannot be disabled")
                .at("config.verify_ssl");
            setup.issues.push(issue.hint("set `ca_file` to a file with the server's certificate"));
        }
        if let Some(name) = self.response_encoding.filter(|name| charset::by_label(name).is_none()) {
            let issue = Issue::error("http.encoding", format!("unknown character set `{name}`"));
            let hint =
                "use a character set that browsers support, such as utf-8, windows-1252, shift_jis or gbk";
            setup.issues.push(issue.at("config.response_encoding").hint(hint));
        }
        check_auth(setup, self.auth);
        let first_input = setup.ports.inputs.len();
        match self.input_auth(first_input) {
            Err(error) => setup.issues.push(Issue::from_error(&error).in_config()),
            Ok(Some(_)) if self.auth.is_some() => {
                let message = "`auth` and `auth_type` are mutually exclusive";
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

    /// Returns the authentication that reads its secrets from inputs, if any. `first_input` is the number of the other
    /// inputs.
    pub(super) fn input_auth(&self, first_input: usize) -> Result<Option<InputAuth>> {
        InputAuth::parse(self.auth_type, self.api_key_header, first_input)
    }

    /// Builds the executor for these options, with the host's shared client and tokens.
    pub(super) fn executor(&self, services: &Services) -> Result<RequestExecutor> {
        for secret in self.auth.into_iter().flat_map(AuthConfig::secret_refs) {
            NodePolicy::of(services).check_secret(secret)?;
        }
        let client = HttpClient::from_services(services);
        let folder = services.get::<WorkDir>().cloned().unwrap_or_default();
        let resolve = |file: Option<&Path>| file.map(|file| folder.0.join(file));
        let certificate = CertificateFiles::new(resolve(self.cert_file), resolve(self.key_file));
        Ok(RequestExecutor {
            client: client.with_tls_files(resolve(self.ca_file), certificate),
            tokens: services.get::<OAuthTokens>().cloned().unwrap_or_default(),
            auth: self.auth.cloned(),
            bound_url: self.bound_url.cloned(),
            log: self.log_requests,
            sender: RequestSender {
                timeout: duration(self.timeout_s)?,
                max_response_bytes: self.max_response_bytes,
                encoding: self.response_encoding.and_then(charset::by_label),
                follow_redirects: self.follow_redirects,
                retries: self.retry_count,
                backoff: duration(self.retry_backoff_s)?,
                allowed_origins: None,
                gate: None,
            },
        })
    }
}

/// Reports an invalid `auth` or client certificate as an issue.
pub(super) fn check_auth(setup: &mut Setup<'_>, auth: Option<&AuthConfig>) {
    CertificateFiles::validate(setup);
    if let Some(Err(error)) = auth.map(AuthConfig::validate) {
        setup.issues.push(Issue::from_error(&error.at("auth")).in_config());
    }
    let is_reference = |word: &str| word.starts_with("env:") || word.starts_with("file:");
    for (name, value) in setup.config.get("headers").and_then(Value::as_map).into_iter().flatten() {
        if is_secret_name(name) && value.as_str().is_some_and(|text| text.split(' ').any(is_reference)) {
            let message = format!("the header `{name}` is sent as it is written; only `auth` reads a secret");
            let issue = Issue::warning("http.auth.unused", message).at(format!("config.headers.{name}"));
            setup.issues.push(issue.hint("move the reference to `auth`"));
        }
    }
}

/// Reports an issue unless `seconds` is a valid duration of at least `min`.
pub(super) fn check_seconds(setup: &mut Setup<'_>, name: &str, seconds: f64, min: f64) {
    // A comparison with NaN is false.
    let is_valid = seconds >= min && duration(seconds).is_ok();
    if !is_valid {
        let issue = Issue::error(
            "config.seconds",
            format!("{name} is {seconds}, which is not a valid number of seconds"),
        );
        setup.issues.push(issue.at(format!("config.{name}")));
    }
}

/// Converts validated seconds, including 0, to a duration. The result is capped at one year, so adding it to a time
/// cannot overflow.
pub(super) fn duration(seconds: f64) -> Result<Duration> {
    if seconds == 0.0 { Ok(Duration::ZERO) } else { seconds::seconds(seconds) }
}

/// Returns the reference that the config has in place of its `url`.
pub(super) fn secret_url(setup: &Setup<'_>) -> Option<SecretRef> {
    // The author of `file:///x` means a URL, which is then refused as one.
    SecretRef::parse(setup.config.get("url")?.as_str().filter(|url| !url.starts_with("file://"))?)
}

/// Returns the scheme, the host and the port with which a computed URL starts, if no item can change them.
fn constant_origin(start: &str) -> Option<&str> {
    let host = start.find("://")? + 3;
    Some(&start[..host + start[host..].find(['/', '?'])?])
}

/// Reports an issue if the `url` in the config is not an http or https URL.
pub(super) fn check_url(setup: &mut Setup<'_>) {
    let configured = setup.config.get("url").and_then(Value::as_str);
    if secret_url(setup).is_none()
        && let Some(Err(error)) = configured.map(parse_url)
    {
        setup.issues.push(Issue::from_error(&error.at("url")).in_config());
    }
}

/// Returns the URL in the config field `field`, to which the secret of `auth` is bound. Warns if the URL is missing, or
/// if a secret would leave this machine without TLS.
pub(super) fn bind_auth(
    setup: &mut Setup<'_>,
    auth: Option<&AuthConfig>,
    field: &str,
    parse: fn(&str) -> Result<Url>,
) -> Option<Url> {
    let written = setup.config.get(field).and_then(Value::as_str);
    let configured = written.or_else(|| constant_origin(setup.constant_start(field)?));
    let bound_url =
        configured.filter(|text| SecretRef::parse(text).is_none()).and_then(|text| parse(text).ok());
    if auth.is_some() && configured.is_none() {
        let message =
            format!("every request will fail: the config has no `{field}` to bind the secret of `auth` to");
        let issue = Issue::warning("http.auth.unbound", message).at("config.auth");
        let hint =
            format!("set `{field}` in the config; tags that read the item may follow the `/` after its host");
        setup.issues.push(issue.hint(hint));
    }

    let token_url = match auth {
        Some(AuthConfig::OAuth2(grant)) => parse_url(&grant.token_url).ok(),
        _ => None,
    };
    let sends_secret = auth.is_some_and(AuthConfig::sends_secret)
        || setup
            .config
            .get("auth_type")
            .and_then(Value::as_str)
            .is_some_and(|kind| !["", "none"].contains(&kind))
        || !secrets::find("config", setup.config).is_empty();
    let is_cleartext =
        |url: &&Url| url.scheme() == "http" && !is_loopback(url.host_str().unwrap_or_default());
    if let Some(cleartext_url) =
        bound_url.iter().chain(&token_url).find(is_cleartext).filter(|_| sends_secret)
    {
        let message =
            format!("a secret is sent to {} without TLS", cleartext_url.host_str().unwrap_or_default());
        let issue = Issue::warning("http.auth.cleartext", message).at(format!("config.{field}"));
        setup.issues.push(
            issue.hint("use a URL with TLS; set `ca_file` for a device with a self-signed certificate"),
        );
    }
    bound_url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_capped_at_one_year_and_must_not_be_negative() {
        assert_eq!(duration(1e19).unwrap(), Duration::from_secs(365 * 86_400));
        assert_eq!(duration(0.5).unwrap(), Duration::from_millis(500));
        assert_eq!(duration(0.0).unwrap(), Duration::ZERO);
        assert_eq!(duration(f64::NAN).unwrap_err().code(), "config.seconds");
        assert_eq!(duration(-1.0).unwrap_err().code(), "config.seconds");
    }
}
