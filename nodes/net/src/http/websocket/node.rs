//! `WebSocket`: exchanges messages with a WebSocket server.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, Kind, Result, Value,
    exec::RetryPolicy,
    import::SdkNode,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Role, Setup, Source, Spec},
    ports,
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    connect::{WebSocketConnector, WebSocketInputs, parse_ws_url},
    frame::MessageFormat,
    one_shot,
    source::{OnFull, WebSocketSource},
};
use crate::http::{
    AuthConfig,
    config::{SendOptions, bind_auth, check_auth, check_seconds, duration},
};

/// Exchanges messages with a WebSocket server, either once or as a stream of received messages.
///
/// Sending is a side effect. With `listen_only`, the node accepts no messages to send and is idempotent.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WebSocket {
    /// The timeout for connecting, in seconds. Without `duration_s` and without a stream, it limits the whole exchange.
    #[serde(default = "crate::http::config::timeout_s", alias = "timeout")]
    timeout_s: f64,
    /// The authentication of the handshake: `{"bearer": SECRET}`, `{"basic": {"username": NAME, "password": SECRET}}`,
    /// `{"api_key": {"header": NAME, "value": SECRET}}` or `{"oauth2": {"token_url": URL, "client_id": ID,
    /// "client_secret": SECRET}}`. A secret is `env:NAME` or `file:PATH`. It is sent only to the origin of the `url` in
    /// the config; a connection to another origin fails. `digest` takes the same fields as `basic`.
    #[serde(default)]
    auth: Option<AuthConfig>,
    /// The URL in the config, to which the secret of `auth` is bound.
    #[serde(skip)]
    bound_url: Option<reqwest::Url>,
    /// A PEM file with the certificate of the server or of its CA. No other server is then trusted.
    #[serde(default)]
    #[schemars(transform = Role::TlsFile)]
    ca_file: Option<std::path::PathBuf>,
    /// A PEM file with the client certificate and its chain, for a server that requires one.
    #[serde(default)]
    #[schemars(transform = Role::TlsFile)]
    cert_file: Option<std::path::PathBuf>,
    /// A PEM file with the private key of the client certificate. Defaults to `cert_file`.
    #[serde(default)]
    #[schemars(transform = Role::TlsFile)]
    key_file: Option<std::path::PathBuf>,
    /// The subprotocols to offer, in order of preference.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    subprotocols: Vec<String>,
    /// The format in which a received message is decoded.
    #[serde(default)]
    message_format: MessageFormat,
    /// The maximum number of messages to receive; 0 to send only. Defaults to 1, or to unlimited over a stream
    /// connection.
    #[serde(default)]
    max_messages: Option<u64>,
    /// The time in seconds after connecting at which the node closes and returns the messages received so far. Without
    /// it, receiving fewer than `max_messages` within `timeout_s` is an error, and a stream runs until the server or
    /// `max_messages` ends it.
    #[serde(default)]
    duration_s: Option<f64>,
    /// The maximum size of a message in bytes.
    #[serde(default = "max_message_bytes")]
    max_message_bytes: usize,
    /// The maximum total size in bytes of the messages of an exchange, or of the buffered messages of a stream.
    #[serde(default = "max_total_bytes")]
    max_total_bytes: usize,
    /// Seconds within which the node notices a silent server. It pings after half that time. 0 disables pings.
    #[serde(default = "heartbeat_s")]
    heartbeat_s: f64,
    /// The reconnect policy of a stream. It applies if a connection fails, is lost, or is closed because the server
    /// shuts down, fails or restarts. The node sends its messages again on each connection. Without a policy, any of
    /// these fails the node, except a close whose `close_code` the workflow reads. A flow then opens a node without
    /// `max_messages` and `duration_s` again.
    #[serde(default)]
    reconnect: Option<RetryPolicy>,
    /// The maximum number of buffered messages of a stream.
    #[serde(default = "buffer_messages")]
    buffer_messages: usize,
    /// The policy for a message that arrives when the buffer of a stream is full.
    #[serde(default)]
    on_full: OnFull,
    /// Whether the node only receives.
    #[serde(default)]
    listen_only: bool,
}

fn max_message_bytes() -> usize {
    1 << 20
}

fn max_total_bytes() -> usize {
    64 << 20
}

fn heartbeat_s() -> f64 {
    30.0
}

fn buffer_messages() -> usize {
    1024
}

ports! {
    pub(super) inputs In {
        URL as Url: required(Kind::Text, "The URL, ws or wss."),
        HEADERS as Selector: optional(Kind::Map, "Headers of the handshake by name. Use `auth` for secrets."),
        MESSAGE as Data: optional(
            Kind::Any,
            "The message to send after connecting: text, bytes, or another value that is sent as JSON.",
        ),
        MESSAGES as Data: optional(
            Kind::List,
            "Several messages to send after connecting; an alternative to `message`.",
        ),
    }
    pub(super) outputs Out {
        MESSAGES: new(
            Kind::List,
            "The received messages: text and bytes, or parsed values with the format `json`.",
        ).streaming(),
        COUNT: new(Kind::Int, "The number of messages in `messages`."),
        CLOSE_CODE: new(Kind::Any, "The close code that the server sent or confirmed; null if it sent none."),
        LOST: new(Kind::Int, "The number of messages that a stream dropped because its buffer was full."),
        RECONNECTS: new(Kind::Int, "The number of times that a stream reconnected."),
    }
}

/// The output that reports why the server has ended a stream.
pub(super) const CLOSE_CODE: &str = "close_code";

impl NodeType for WebSocket {
    fn spec() -> Spec {
        Spec::new("WebSocket", "http", "Exchanges messages with a WebSocket server, once or as a stream.")
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Effectful)
            .with_peer()
            .reports_in(&[CLOSE_CODE])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_seconds(setup, "timeout_s", self.timeout_s, f64::MIN_POSITIVE);
        check_seconds(setup, "heartbeat_s", self.heartbeat_s, 0.0);
        if let Some(seconds) = self.duration_s {
            check_seconds(setup, "duration_s", seconds, f64::MIN_POSITIVE);
        }
        check_auth(setup, self.auth.as_ref());
        self.bound_url = bind_auth(setup, self.auth.as_ref(), "url", parse_ws_url);
        let mut report = |error: Error, field: &str| {
            setup.issues.push(Issue::from_error(&error.at(field)).in_config());
        };
        for protocol in self.subprotocols.iter().filter(|protocol| !is_token(protocol)) {
            let message = format!("`{protocol}` is not a valid subprotocol name");
            report(Error::invalid("websocket.subprotocol", message), "subprotocols");
        }
        let limits = [
            ("max_message_bytes", self.max_message_bytes),
            ("max_total_bytes", self.max_total_bytes),
            ("buffer_messages", self.buffer_messages),
        ];
        for (name, value) in limits {
            if value == 0 {
                report(Error::invalid("config.limit", format!("{name} must be at least 1")), name);
            }
        }
        if let Some(Err(error)) = self.reconnect.as_ref().map(RetryPolicy::validate) {
            report(error, "reconnect");
        }
        if let Some(Err(error)) = setup.config.get("url").and_then(Value::as_str).map(parse_ws_url) {
            report(error, "url");
        }
        if self.listen_only {
            for name in ["message", "messages"] {
                if setup.config.get(name).is_some_and(|value| !value.is_null()) {
                    report(
                        Error::invalid("websocket.message", "a node with `listen_only` cannot send messages"),
                        name,
                    );
                }
            }
            setup.effect = Effect::Idempotent;
            setup.ports.inputs = setup.ports.inputs.iter().take(In::MESSAGE).cloned().collect();
        }
        Ok(())
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().unsupported(&[
            "action",
            "connection_config",
            "max_reconnect_attempts",
            "ping_interval",
            "ssl_verify",
        ])
    }

    fn is_endless(&self) -> bool {
        self.max_messages.is_none() && self.duration_s.is_none()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let settings = Arc::new(self.client_settings(cx)?);
        let source_settings = Arc::clone(&settings);
        let run_once = move |inputs: Inputs, cx: Context| {
            let settings = Arc::clone(&settings);
            async move { one_shot::run(&settings, WebSocketInputs::parse(inputs)?, &cx).await.map(Into::into) }
        };
        let source = move |inputs: Inputs, cx: &Context| {
            let source =
                WebSocketSource::new(Arc::clone(&source_settings), WebSocketInputs::parse(inputs)?, cx);
            Ok(Box::new(source) as Box<dyn Source>)
        };
        Ok(Body::future(run_once).with_source(source))
    }

    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[("messages", &["message"])]
    }
}

impl WebSocket {
    fn client_settings(&self, cx: &BuildContext<'_>) -> Result<WebSocketSettings> {
        let options = SendOptions {
            timeout_s: self.timeout_s,
            max_response_bytes: crate::http::config::max_response_bytes(),
            follow_redirects: false,
            response_encoding: None,
            ca_file: self.ca_file.as_deref(),
            cert_file: self.cert_file.as_deref(),
            key_file: self.key_file.as_deref(),
            auth: self.auth.as_ref(),
            bound_url: self.bound_url.as_ref(),
            retry_count: 0,
            retry_backoff_s: 0.0,
            verify_ssl: true,
            auth_type: None,
            api_key_header: None,
            has_input_secrets: false,
            log_requests: false,
        };
        let heartbeat = duration(self.heartbeat_s)?;
        Ok(WebSocketSettings {
            connector: WebSocketConnector {
                executor: options.executor(cx.services)?,
                subprotocols: self.subprotocols.clone(),
                timeout: duration(self.timeout_s)?,
                max_message_bytes: self.max_message_bytes,
            },
            format: self.message_format,
            max_messages: self.max_messages,
            duration: self.duration_s.map(duration).transpose()?,
            max_total_bytes: self.max_total_bytes,
            heartbeat: (!heartbeat.is_zero()).then_some(heartbeat),
            reconnect: self.reconnect.clone(),
            buffer_messages: self.buffer_messages,
            on_full: self.on_full,
        })
    }
}

/// Returns whether `text` is a valid HTTP token (RFC 9110, 5.6.2).
fn is_token(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
}

/// The validated settings of a `WebSocket` node.
pub(super) struct WebSocketSettings {
    pub(super) connector: WebSocketConnector,
    pub(super) format: MessageFormat,
    pub(super) max_messages: Option<u64>,
    pub(super) duration: Option<Duration>,
    pub(super) max_total_bytes: usize,
    pub(super) heartbeat: Option<Duration>,
    pub(super) reconnect: Option<RetryPolicy>,
    pub(super) buffer_messages: usize,
    pub(super) on_full: OnFull,
}
