//! Publishes messages in order and waits until the broker has them.
//!
//! ```text
//! window of messages ─> link ready ─> all sent ─> answer by answer ─> next window
//!                          ^                          │
//!                          └── QoS 0, 1: sent again ──┴─ session lost: QoS 2 is in doubt
//! ```
//! What the broker refuses keeps none of the others.

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Retry};
use rumqttc::{PublishNotice, PublishNoticeError, PublishOptions, PublishProperties, PublishResult, QoS};
use tokio::time::{Instant, timeout_at};

use super::{
    error,
    link::{Granted, Link, MAX_IN_FLIGHT},
    message::Message,
};
use crate::messaging::Refusal;

/// How many messages are under way at once.
const WINDOW: usize = MAX_IN_FLIGHT as usize;
/// What a PUBLISH has beside topic, payload and correlation data, at most.
const HEAD_BYTES: usize = 16;

/// Publishes `messages` over `link`: those of QoS 1 and 2 until the broker has answered, those of QoS 0 until they are
/// sent. Gives those that were refused for good, or are in doubt (code `mqtt.in_doubt`).
///
/// # Errors
/// What keeps the link from being used; kind `Timeout`, code `mqtt.timeout`, for answers that don't come until
/// `deadline`; what the broker does not take for now. None of them advises to try again once a message of QoS 2 was sent.
pub(super) async fn publish(link: &Link, messages: &[Message], deadline: Instant) -> Result<Vec<Refusal>> {
    let mut progress = Progress { all: messages.len(), ..Progress::default() };
    let mut numbered = messages.iter().enumerate();
    loop {
        let mut left: Vec<Numbered<'_>> = numbered.by_ref().take(WINDOW).collect();
        if left.is_empty() {
            let refused = std::mem::take(&mut progress.refused).into_iter();
            return Ok(refused.map(|(at, error)| (at, progress.told(error))).collect());
        }
        while !left.is_empty() {
            let again = round(link, left, deadline, &mut progress).await;
            left = again.map_err(|error| progress.told(error))?;
        }
    }
}

/// A message with its position among all.
type Numbered<'m> = (usize, &'m Message);

/// How far the messages of one call are.
#[derive(Default)]
struct Progress {
    all: usize,
    /// Those that the broker has.
    done: usize,
    /// Whether one of QoS 2 was sent: then none may be sent anew.
    once: bool,
    refused: Vec<Refusal>,
}

/// What becomes of a message.
enum Answer {
    /// The broker has it.
    Taken,
    /// It is to be sent again.
    Lost,
    Refused(Error),
}

/// Sends `messages` when the link is ready, and gives those to be sent again.
async fn round<'m>(
    link: &Link,
    mut messages: Vec<Numbered<'m>>,
    deadline: Instant,
    progress: &mut Progress,
) -> Result<Vec<Numbered<'m>>> {
    let granted = link.ready(deadline).await?;
    messages.retain(|(at, message)| {
        let checked = check(message, granted);
        progress.refused.extend(checked.err().map(|error| (*at, error)));
        progress.refused.last().is_none_or(|(refused, _)| refused != at)
    });
    // A message of QoS 0 counts as published once it is flushed.
    let has_qos_0 = messages.iter().any(|(_, message)| message.qos == QoS::AtMostOnce);
    let _write_through = has_qos_0.then(|| link.socket.write_through());
    let mut notices = Vec::with_capacity(messages.len());
    for (at, message) in &messages {
        progress.once |= message.qos == QoS::ExactlyOnce;
        let properties = PublishProperties {
            correlation_data: message.correlation.clone(),
            ..PublishProperties::default()
        };
        let options = PublishOptions::new(message.qos).retain(message.retain).properties(properties);
        let sent = link.client.publish_tracked(message.topic.as_str(), message.payload.clone(), options);
        match timeout_at(deadline, sent).await {
            Ok(Ok(notice)) => notices.push(((*at, *message), notice)),
            // What was not sent is found missing below, with the reason.
            Ok(Err(_)) | Err(_) => break,
        }
    }
    let all_sent = notices.len() == messages.len();
    let (mut again, mut for_now) = (Vec::new(), None);
    for ((at, message), notice) in notices {
        match answer(link, message, notice, deadline).await? {
            Answer::Taken => progress.done += 1,
            Answer::Lost => again.push((at, message)),
            Answer::Refused(error) if error.retry() == Retry::Never || progress.once => {
                progress.refused.push((at, error));
            }
            Answer::Refused(error) => for_now = for_now.or(Some(error)),
        }
    }
    if !all_sent {
        return Err(link.failure().unwrap_or_else(|| late(link, QoS::AtMostOnce)));
    }
    for_now.map_or(Ok(again), Err)
}

/// Waits for the broker's answer.
async fn answer(link: &Link, message: &Message, notice: PublishNotice, deadline: Instant) -> Result<Answer> {
    let result = match timeout_at(deadline, notice.wait_async()).await {
        Ok(result) => result,
        Err(_) => return Err(late(link, message.qos).at(message.topic.as_str())),
    };
    let refused = match result {
        Ok(PublishResult::Qos0Flushed) => None,
        Ok(PublishResult::Qos1(ack)) => error::puback(ack.reason),
        Ok(PublishResult::Qos2Completed(ack)) => error::pubcomp(ack.reason),
        Ok(PublishResult::Qos2PubRecRejected(ack)) => error::pubrec(ack.reason),
        Err(PublishNoticeError::SessionReset) if message.qos != QoS::ExactlyOnce => return Ok(Answer::Lost),
        // The link's task is gone, and with it what it would have said.
        Err(PublishNoticeError::Recv) => return Err(link.failed().await),
        Err(error) => Some(error::notice(&error)),
    };
    Ok(refused.map_or(Answer::Taken, |error| Answer::Refused(error.at(message.topic.as_str()))))
}

fn check(message: &Message, granted: Granted) -> Result<()> {
    let correlation = message.correlation.as_ref().map_or(0, Bytes::len);
    let bytes = message.payload.len() + message.topic.len() + correlation + HEAD_BYTES;
    let error = match granted.max_packet_bytes {
        Some(most) if bytes > most as usize => {
            let text = format!("the broker takes no message of more than {most} bytes");
            Error::new(ErrorKind::Limit, "mqtt.too_large", text).with_retry(Retry::Never)
        }
        _ if message.retain && !granted.retain => {
            Error::invalid("mqtt.retain", "the broker does not keep retained messages")
        }
        _ if message.qos as u8 > granted.max_qos => {
            let text = format!("the broker takes no message of QoS above {}", granted.max_qos);
            Error::invalid("mqtt.qos", text)
        }
        _ => return Ok(()),
    };
    Err(error.at(message.topic.as_str()))
}

/// The time limit passed while an answer was awaited.
fn late(link: &Link, qos: QoS) -> Error {
    let error = Error::new(ErrorKind::Timeout, "mqtt.timeout", "the broker did not answer in time");
    let error = error.at(link.place.clone());
    if qos == QoS::ExactlyOnce {
        return error.with_retry(Retry::Never).with_hint("the message may have been delivered");
    }
    error
}

impl Progress {
    /// The same failure, with how many messages the broker has.
    fn told(&self, error: Error) -> Error {
        let error = if self.once { error.with_retry(Retry::Never) } else { error };
        if self.all == 1 {
            return error;
        }
        let message = format!("{} (the broker has {} of {} messages)", error.message(), self.done, self.all);
        let mut told = Error::new(error.kind(), error.code().to_owned(), message).with_retry(error.retry());
        if let Some(place) = error.place() {
            told = told.at(place);
        }
        if let Some(hint) = error.hint() {
            told = told.with_hint(hint);
        }
        told
    }
}
