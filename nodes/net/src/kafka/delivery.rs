//! Sends Kafka records in order and waits for their delivery reports.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, Retry};
use rdkafka::{
    error::{KafkaError, RDKafkaErrorCode},
    producer::{FutureRecord, Producer as _, future_producer::DeliveryFuture},
};
use tokio::time::{Instant, timeout_at};

use super::{error, producers::SharedProducer, record::KafkaRecord};

/// The maximum number of messages in flight.
const MAX_IN_FLIGHT: usize = 1000;

/// The delay before retrying when the producer's queue is full.
const QUEUE_FULL_DELAY: Duration = Duration::from_millis(10);

/// Publishes `records` and waits until all in-sync replicas have them.
///
/// # Errors
/// A rejection by a broker; kind `Timeout`, code `kafka.timeout`, if a report does not arrive before `deadline`; kind
/// `Denied`, code `kafka.denied`.
pub(super) async fn publish(
    producer: &SharedProducer,
    records: &[KafkaRecord],
    deadline: Instant,
) -> Result<()> {
    let mut confirmed = 0;
    for window in records.chunks(MAX_IN_FLIGHT) {
        let outcome = tokio::select! {
            biased;
            outcome = timeout_at(deadline, send(producer, window, &mut confirmed)) => outcome,
            error = producer.callbacks.wait_for_denial() => {
                // This producer would retry with its old password. A new producer reads the secret again.
                producer.mark_broken();
                Ok(Err(error))
            }
        };
        let outcome = outcome.unwrap_or_else(|_| Err(timeout_error(producer)));
        outcome.map_err(|error| {
            with_progress(fatal_error(producer).unwrap_or(error), confirmed, records.len())
        })?;
    }
    Ok(())
}

/// Sends a window of messages, and adds the number of delivered ones to `confirmed`.
async fn send(producer: &SharedProducer, window: &[KafkaRecord], confirmed: &mut usize) -> Result<()> {
    let Some(inner) = producer.inner() else {
        return Err(Error::internal("a producer was used after it was closed"));
    };
    let mut reports: Vec<(&KafkaRecord, DeliveryFuture)> = Vec::with_capacity(window.len());
    let mut waited = 0;
    for record in window {
        loop {
            let key = record.key.as_deref();
            let message = FutureRecord {
                topic: &record.topic,
                partition: None,
                payload: record.value.as_deref(),
                key,
                timestamp: None,
                headers: record.owned_headers(),
            };
            match inner.send_result(message) {
                Ok(report) => {
                    reports.push((record, report));
                    break;
                }
                // The queue gains capacity as its messages are delivered.
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                    match reports.get_mut(waited) {
                        Some((sent, report)) => {
                            await_report(producer, sent, report).await?;
                            waited += 1;
                            *confirmed += 1;
                        }
                        // Other nodes filled the queue, and there is no notification when it drains.
                        None => tokio::time::sleep(QUEUE_FULL_DELAY).await,
                    }
                }
                Err((error, _)) => return Err(delivery_error(producer, &error).at(record.topic.as_str())),
            }
        }
    }
    for (record, report) in reports.iter_mut().skip(waited) {
        await_report(producer, record, report).await?;
        *confirmed += 1;
    }
    Ok(())
}

/// Waits for the delivery report of one message.
async fn await_report(
    producer: &SharedProducer,
    record: &KafkaRecord,
    report: &mut DeliveryFuture,
) -> Result<()> {
    match report.await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err((error, _))) => Err(delivery_error(producer, &error).at(record.topic.as_str())),
        Err(_) => Err(Error::internal("a producer was closed while in use")),
    }
}

fn delivery_error(producer: &SharedProducer, error: &KafkaError) -> Error {
    use RDKafkaErrorCode::{Authentication, Fatal, SaslAuthenticationFailed};
    if let Some(Fatal | Authentication | SaslAuthenticationFailed) = error.rdkafka_error_code() {
        producer.mark_broken();
    }
    let translated = error::from_kafka(error);
    if translated.kind() == ErrorKind::Timeout { timeout_error(producer) } else { translated }
}

/// Returns the fatal error of the producer, if any. Its messages only report that they were purged.
fn fatal_error(producer: &SharedProducer) -> Option<Error> {
    let (code, _) = producer.inner()?.client().fatal_error()?;
    producer.mark_broken();
    let error = error::from_code(code);
    Some(match code {
        RDKafkaErrorCode::ClusterAuthorizationFailed => error.with_hint(
            "grant the cluster permission IdempotentWrite, which brokers before Kafka 2.8 require, or set \
             `enable_idempotence: false`",
        ),
        _ => error,
    })
}

/// Returns the error for a missing delivery report, with the last client error as the cause.
fn timeout_error(producer: &SharedProducer) -> Error {
    let reason =
        producer.callbacks.last_error().map(|error| format!(": {}", error.message())).unwrap_or_default();
    let message = format!("the brokers did not confirm in time{reason}");
    Error::new(ErrorKind::Timeout, "kafka.timeout", message)
        .with_hint("messages may still have been delivered")
}

/// Adds the number of delivered messages to `error`.
fn with_progress(error: Error, confirmed: usize, total: usize) -> Error {
    if total == 1 {
        return error;
    }
    let message = format!("{} ({confirmed} of {total} messages were delivered)", error.message());
    let retry = if confirmed > 0 { Retry::Never } else { error.retry() };
    let mut annotated = Error::new(error.kind(), error.code().to_owned(), message).with_retry(retry);
    if let Some(location) = error.place() {
        annotated = annotated.at(location);
    }
    match error.hint() {
        Some(hint) => annotated.with_hint(hint),
        None => annotated,
    }
}
