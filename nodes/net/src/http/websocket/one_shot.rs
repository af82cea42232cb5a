//! A single exchange: connect, send, receive up to `max_messages` messages, close.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    node::{Context, Outputs},
};
use tokio::time::{Instant, timeout_at};

use super::node::Out;
use super::{
    connect::WebSocketInputs,
    frame,
    node::WebSocketSettings,
    session::{SessionEvent, WebSocketSession},
    source::check_close,
};

/// The number of messages to receive if `max_messages` is not set.
const DEFAULT_MAX_MESSAGES: u64 = 1;

/// Exchanges messages once.
pub(super) async fn run(
    settings: &WebSocketSettings,
    inputs: WebSocketInputs,
    cx: &Context,
) -> Result<Outputs> {
    let location = inputs.display_url();
    exchange(settings, inputs, cx).await.map_err(|error| error.at(location))
}

async fn exchange(
    settings: &WebSocketSettings,
    mut inputs: WebSocketInputs,
    cx: &Context,
) -> Result<Outputs> {
    let started = Instant::now();
    let socket = settings.connector.connect(&inputs, cx).await?;
    let messages = std::mem::take(&mut inputs.messages);
    let has_outgoing = !messages.is_empty();
    let mut session = WebSocketSession::new(socket, messages, settings.format, settings.heartbeat);
    let deadline = match settings.duration {
        Some(duration) => Instant::now() + duration,
        None => started + settings.connector.timeout,
    };
    let max_messages = settings.max_messages.unwrap_or(DEFAULT_MAX_MESSAGES);
    let mut received = Vec::new();
    let mut bytes = 0_usize;
    let mut all_sent = false;
    let close_code = loop {
        if all_sent && received.len() as u64 >= max_messages {
            break session.close().await;
        }
        match timeout_at(deadline, session.next()).await {
            Ok(event) => match event? {
                SessionEvent::Message(..) if received.len() as u64 >= max_messages => {}
                SessionEvent::Message(value, size) => {
                    bytes = bytes.saturating_add(size);
                    if bytes > settings.max_total_bytes {
                        return Err(too_large(settings.max_total_bytes));
                    }
                    received.push(value);
                }
                SessionEvent::Invalid(_, _, error) => return Err(error),
                SessionEvent::Sent => all_sent = true,
                SessionEvent::Closed(code) => {
                    session.acknowledge_close().await;
                    if !all_sent {
                        return Err(frame::closed_early(code));
                    }
                    // A further attempt would send the messages again.
                    check_close(code, cx)
                        .map_err(|error| if has_outgoing { error.with_retry(Retry::Never) } else { error })?;
                    break Some(code);
                }
            },
            Err(_) => match settings.duration {
                Some(duration) if has_outgoing && !all_sent => return Err(frame::send_timeout(duration)),
                Some(_) => break session.close().await,
                None => {
                    return Err(receive_timeout(settings.connector.timeout, received.len(), has_outgoing));
                }
            },
        }
    };
    let count = received.len();
    let outputs = [
        (Out::MESSAGES, Value::list(received)),
        (Out::COUNT, count.into()),
        (Out::CLOSE_CODE, close_code.into()),
        (Out::LOST, 0.into()),
        (Out::RECONNECTS, 0.into()),
    ];
    Ok(Outputs::of(outputs))
}

fn too_large(max_bytes: usize) -> Error {
    let message = format!("the total size of the messages exceeds {max_bytes} bytes");
    Error::new(ErrorKind::Limit, "websocket.too_large", message)
        .with_retry(Retry::Never)
        .with_hint("connect `messages` as a stream, or raise `max_total_bytes`")
}

fn receive_timeout(limit: Duration, received: usize, has_outgoing: bool) -> Error {
    let message = format!("received {received} messages within {limit:?}, fewer than `max_messages`");
    let retry = if has_outgoing { Retry::Never } else { Retry::After(Duration::ZERO) };
    Error::new(ErrorKind::Timeout, "websocket.timeout", message)
        .with_retry(retry)
        .with_hint("set `duration_s` to accept whatever arrives in that time, or lower `max_messages`")
}
