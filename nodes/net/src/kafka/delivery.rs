//! Sends Kafka records in order and waits for their delivery reports.

use std::time::Duration;

use futures_util::{StreamExt, stream::FuturesUnordered};
use kailash_core::{Error, ErrorKind, Result, Retry, node::BoxFuture};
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

/// The delivery reports that have not arrived yet. Each gives its record, if the brokers have stored that.
type PendingReports<'p, 'r> = FuturesUnordered<BoxFuture<'p, Result<&'r KafkaRecord>>>;

/// Publishes `records` and waits until all in-sync replicas have them. Adds each record that they have to `stored`, so
/// that the caller knows them after an error.
///
/// # Errors
/// A rejection by a broker; kind `Timeout`, code `kafka.timeout`, if a report does not arrive before `deadline`; kind
/// `Denied`, code `kafka.denied`.
pub(super) async fn publish<'r>(
    producer: &SharedProducer,
    records: &[&'r KafkaRecord],
    deadline: Instant,
    stored: &mut Vec<&'r KafkaRecord>,
) -> Result<()> {
    for window in records.chunks(MAX_IN_FLIGHT) {
        let outcome = tokio::select! {
            biased;
            outcome = timeout_at(deadline, send(producer, window, stored)) => outcome,
            error = producer.callbacks.wait_for_denial() => {
                // This producer would retry with its old password. A new producer reads the secret again.
                producer.mark_broken();
                Ok(Err(error))
            }
        };
        let outcome = outcome.unwrap_or_else(|_| Err(timeout_error(producer)));
        outcome.map_err(|error| fatal_error(producer).unwrap_or(error))?;
    }
    Ok(())
}

/// Sends a window of messages. It also waits for the reports after a failure, because other partitions store their
/// messages all the same.
async fn send<'r>(
    producer: &SharedProducer,
    window: &[&'r KafkaRecord],
    stored: &mut Vec<&'r KafkaRecord>,
) -> Result<()> {
    let mut reports = PendingReports::new();
    let mut outcome = enqueue(producer, window, &mut reports, stored).await;

    while let Some(report) = reports.next().await {
        match report {
            Ok(record) => stored.push(record),
            Err(error) => outcome = outcome.and(Err(error)),
        }
    }
    outcome
}

/// Hands the messages of `window` to the producer, up to the first failure.
async fn enqueue<'p, 'r: 'p>(
    producer: &'p SharedProducer,
    window: &[&'r KafkaRecord],
    reports: &mut PendingReports<'p, 'r>,
    stored: &mut Vec<&'r KafkaRecord>,
) -> Result<()> {
    let Some(inner) = producer.inner() else {
        return Err(Error::internal("a producer was used after it was closed"));
    };

    for &record in window {
        loop {
            let message = FutureRecord {
                topic: &record.topic,
                partition: None,
                payload: record.value.as_deref(),
                key: record.key.as_deref(),
                timestamp: None,
                headers: record.owned_headers(),
            };
            match inner.send_result(message) {
                Ok(report) => {
                    reports.push(Box::pin(await_report(producer, record, report)));
                    break;
                }
                // The queue gains capacity as its messages are delivered.
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                    match reports.next().await {
                        Some(report) => stored.push(report?),
                        // Other nodes filled the queue, and there is no notification when it drains.
                        None => tokio::time::sleep(QUEUE_FULL_DELAY).await,
                    }
                }
                Err((error, _)) => return Err(delivery_error(producer, &error).at(record.topic.as_str())),
            }
        }
    }
    Ok(())
}

/// Waits for the delivery report of `record`.
async fn await_report<'r>(
    producer: &SharedProducer,
    record: &'r KafkaRecord,
    report: DeliveryFuture,
) -> Result<&'r KafkaRecord> {
    match report.await {
        Ok(Ok(_)) => Ok(record),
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

/// Adds the number of delivered messages to `error`, and rules out a retry that would repeat them.
pub(super) fn with_progress(error: Error, confirmed: usize, total: usize) -> Error {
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
