//! The opening handshake (RFC 6455, 4). It uses the host's HTTP client, so trust, proxies and secrets work as for
//! requests.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, Value,
    node::{Context, Inputs},
};
use reqwest::{
    Method, Response, StatusCode, Upgraded, Url,
    header::{
        CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_EXTENSIONS,
        SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
    },
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message as Frame,
        handshake::{client::generate_key, derive_accept_key},
        protocol::{Role, WebSocketConfig},
    },
};

use super::{frame, node::In};
use crate::http::{
    credentials::SentSecrets,
    error::{self, redacted_url},
    executor::RequestExecutor,
    parts::header_map,
    prepared_request::PreparedRequest,
    send, throttling,
};

/// An open WebSocket connection.
pub(super) struct UpgradedSocket {
    pub(super) stream: WebSocketStream<Upgraded>,
    pub(super) secrets: SentSecrets,
}

/// The parsed inputs of a run.
#[derive(Clone)]
pub(super) struct WebSocketInputs {
    url: Url,
    headers: HeaderMap,
    /// The messages to send after connecting, in order.
    pub(super) messages: Vec<Frame>,
}

impl WebSocketInputs {
    /// Parses the inputs.
    ///
    /// # Errors
    /// Kind `Invalid`: codes `http.url`, `http.header`, `websocket.message`.
    pub(super) fn parse(mut inputs: Inputs) -> Result<Self> {
        let url = parse_ws_url(&inputs.text(In::URL)?)?;
        let empty = Map::new();
        let headers = header_map(inputs.get(In::HEADERS).and_then(Value::as_map).unwrap_or(&empty))?;
        if let Some(name) = headers.keys().find(|name| name.as_str().starts_with("sec-websocket-")) {
            let message = format!("header `{name}` is set automatically and cannot be overridden");
            return Err(Error::invalid("http.header", message));
        }
        let is_set = |value: &Value| !value.is_null();
        let messages =
            match (inputs.take(In::MESSAGE).filter(is_set), inputs.get(In::MESSAGES).is_some_and(is_set)) {
                (Some(_), true) => {
                    let message = "`message` and `messages` are mutually exclusive";
                    return Err(Error::invalid("websocket.message", message));
                }
                (Some(message), false) => vec![message],
                (None, true) => inputs.list(In::MESSAGES)?,
                (None, false) => Vec::new(),
            };
        let messages = messages.into_iter().map(frame::encode).collect::<Result<_>>()?;
        Ok(Self { url, headers, messages })
    }

    /// Formats the URL without the parts that may contain secrets.
    pub(super) fn display_url(&self) -> String {
        redacted_url(&self.url).replacen("http", "ws", 1)
    }
}

/// Parses a ws or wss URL and returns the http or https URL for its handshake.
///
/// # Errors
/// Kind `Invalid`, code `http.url`.
pub(super) fn parse_ws_url(text: &str) -> Result<Url> {
    let invalid =
        |message: String| Error::invalid("http.url", message).with_hint("write it as wss://host/path");
    let mut url = Url::parse(text.trim()).map_err(|error| invalid(format!("invalid URL: {error}")))?;
    let scheme = match url.scheme() {
        "ws" => "http",
        "wss" => "https",
        other => return Err(invalid(format!("`{other}` is not ws or wss"))),
    };
    url.set_scheme(scheme).map_err(|()| invalid("invalid URL".to_owned()))?;
    url.set_fragment(None);
    Ok(url)
}

/// Opens connections with the settings of a node.
pub(super) struct WebSocketConnector {
    pub(super) executor: RequestExecutor,
    pub(super) subprotocols: Vec<String>,
    pub(super) timeout: Duration,
    pub(super) max_message_bytes: usize,
}

impl WebSocketConnector {
    /// Connects within the timeout.
    ///
    /// # Errors
    /// The errors of requests; kind `Invalid`, code `websocket.handshake`, if the server does not support WebSocket.
    pub(super) async fn connect(&self, inputs: &WebSocketInputs, cx: &Context) -> Result<UpgradedSocket> {
        let result = tokio::time::timeout(self.timeout, self.handshake(inputs, cx)).await;
        let socket = result.unwrap_or_else(|_| Err(error::timeout(&inputs.url, Some(self.timeout), true)));
        let (socket, secrets) = socket.map_err(|error| error.at(inputs.display_url()))?;
        let config = WebSocketConfig::default()
            .read_buffer_size(16 << 10)
            .max_message_size(Some(self.max_message_bytes))
            .max_frame_size(Some(self.max_message_bytes));
        let stream = WebSocketStream::from_raw_socket(socket, Role::Client, Some(config)).await;
        Ok(UpgradedSocket { stream, secrets })
    }

    async fn handshake(&self, inputs: &WebSocketInputs, cx: &Context) -> Result<(Upgraded, SentSecrets)> {
        let client = self.executor.client.upgrading(cx).await?;
        let mut renewed = false;
        loop {
            let key = generate_key();
            let mut request = self.handshake_request(inputs, &key)?;
            request.password_use = self.executor.password_use();
            let secret = self.executor.auth_header(&client, &inputs.url, cx).await?;
            request.signer = self.executor.signer(cx).await?;
            let response = send::send_once(&client, &request, secret.as_ref(), cx).await?;
            let status = response.status();
            if status == StatusCode::UNAUTHORIZED
                && !renewed
                && self.executor.invalidate_token(secret.as_ref()).await
            {
                renewed = true;
                continue;
            }
            if status != StatusCode::SWITCHING_PROTOCOLS {
                let retry_after = throttling::requested_delay(status, response.headers(), cx.clock());
                return Err(match status.is_success() {
                    true => handshake_error(
                        "the server responded as a web server and did not upgrade the connection",
                    ),
                    false => error::status(status, response.headers(), &inputs.url, retry_after, true, false),
                });
            }
            self.validate_handshake(&response, &key)?;
            let socket =
                response.upgrade().await.map_err(|error| error::from_reqwest(error, &inputs.url, true))?;
            return Ok((socket, SentSecrets::new(&request, secret.as_ref(), Vec::new())));
        }
    }

    fn handshake_request(&self, inputs: &WebSocketInputs, key: &str) -> Result<PreparedRequest> {
        let mut headers = inputs.headers.clone();
        let mut add = |name: HeaderName, value: &str| {
            let value = HeaderValue::try_from(value)
                .map_err(|_| Error::invalid("http.header", format!("header `{name}` cannot be sent")))?;
            headers.insert(name, value);
            Ok::<_, Error>(())
        };
        add(CONNECTION, "Upgrade")?;
        add(UPGRADE, "websocket")?;
        add(SEC_WEBSOCKET_VERSION, "13")?;
        add(SEC_WEBSOCKET_KEY, key)?;
        if !self.subprotocols.is_empty() {
            add(SEC_WEBSOCKET_PROTOCOL, &self.subprotocols.join(", "))?;
        }
        Ok(PreparedRequest::new(Method::GET, inputs.url.clone(), headers, None))
    }

    /// Checks that `response` is a valid WebSocket handshake for this request.
    fn validate_handshake(&self, response: &Response, key: &str) -> Result<()> {
        let text = |name| response.headers().get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        if !text(UPGRADE).is_some_and(|upgrade| upgrade.eq_ignore_ascii_case("websocket")) {
            return Err(handshake_error("the server switched to another protocol"));
        }
        if text(SEC_WEBSOCKET_ACCEPT) != Some(derive_accept_key(key.as_bytes()).as_str()) {
            return Err(handshake_error("the server's `Sec-WebSocket-Accept` belongs to another request"));
        }
        if response.headers().contains_key(SEC_WEBSOCKET_EXTENSIONS) {
            return Err(handshake_error("the server selected an extension that was not offered"));
        }
        let selected = text(SEC_WEBSOCKET_PROTOCOL);
        if selected.is_some_and(|selected| !self.subprotocols.iter().any(|offered| offered == selected)) {
            return Err(handshake_error("the server selected a subprotocol that was not offered"));
        }
        Ok(())
    }
}

fn handshake_error(message: &str) -> Error {
    Error::new(ErrorKind::Invalid, "websocket.handshake", message)
        .with_retry(Retry::Never)
        .with_hint("check that `url` is the URL of a WebSocket server")
}
