//! The source behind `KafkaConsumer`: joins a group, emits batches, then commits their offsets.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::{FutureExt, future::OptionFuture};
use kailash_core::{
    Error, ErrorKind, Result, Value,
    node::{Context, Emit, Item, Outputs, Progress, Source, StageState},
};
use kailash_nodes_kit::pull::within_pull;
use rdkafka::{
    Message, Offset, TopicPartitionList,
    consumer::{CommitMode, Consumer},
};
use tokio::time::{Instant, sleep_until};

use super::consume::Out;
use super::{
    callbacks::ClientCallbacks,
    consumer_settings::ConsumerSettings,
    error,
    member::{GroupMember, PollEvent, ignore_transient},
};

/// The maximum number of messages in a batch.
const MAX_BATCH_MESSAGES: usize = 256;
/// How often a member that has a `duration_s` looks whether it has joined, because that time counts from then on.
const JOIN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Reads messages as a member of a group. Dropping it leaves the group on a separate thread, because that blocks.
pub(super) struct KafkaSource {
    request: Arc<ConsumerSettings>,
    topics: Vec<String>,
    session: Option<ConsumerSession>,
    /// The next offset to commit for each partition that has uncommitted messages.
    pending_offsets: HashMap<(String, i32), i64>,
    count: u64,
    skipped: u64,
    /// Undecodable messages that are not reported yet, each with its error.
    invalid: Vec<(Value, Error)>,
    state: StageState,
}

struct ConsumerSession {
    member: Option<Arc<GroupMember>>,
    callbacks: ClientCallbacks,
    /// The deadline for joining the group.
    join_deadline: Instant,
    /// When `duration_s` elapses; `None` until the member has joined.
    end: Option<Instant>,
}

impl Drop for ConsumerSession {
    fn drop(&mut self) {
        let Some(member) = self.member.take() else { return };
        let spawned = std::thread::Builder::new().name("kafka-leave".into()).spawn(move || drop(member));
        if let Err(error) = spawned {
            tracing::warn!(
                target: "kailash_nodes::kafka::source",
                %error,
                "cannot spawn a thread to close a Kafka consumer; closing it on the current thread"
            );
        }
    }
}

impl KafkaSource {
    /// Creates a source that is not connected yet.
    pub(super) fn new(request: Arc<ConsumerSettings>, topics: Vec<String>) -> Self {
        Self {
            request,
            topics,
            session: None,
            pending_offsets: HashMap::new(),
            count: 0,
            skipped: 0,
            invalid: Vec::new(),
            state: StageState::default(),
        }
    }

    /// Collects messages until the message limit or the time limit is reached.
    ///
    /// # Errors
    /// Connection and read errors; kind `Invalid`, code `kafka.value`.
    pub(super) async fn collect(mut self, cx: &Context) -> Result<Outputs> {
        let end = Instant::now() + self.request.timeout;
        self.open(cx).await?;
        let mut messages = Vec::new();
        while !self.is_finished() && self.invalid.is_empty() && Instant::now() < end {
            cx.check()?;
            messages.extend(self.batch(sleep_until(end), MAX_BATCH_MESSAGES, cx).await?);
        }
        if let Some(session) = self.session.as_ref().filter(|session| !session.callbacks.joined()) {
            return Err(join_error(&session.callbacks));
        }
        let mut outputs = self.close(cx).await?;
        outputs.set(Out::MESSAGES, messages);
        Ok(outputs)
    }

    async fn open(&mut self, cx: &Context) -> Result<()> {
        let join_deadline = Instant::now() + self.request.timeout;
        let callbacks = ClientCallbacks::default();
        let member = GroupMember::subscribe(
            Arc::clone(&self.request),
            &self.topics,
            callbacks.clone(),
            &self.state,
            cx,
        )
        .await?;
        self.session =
            Some(ConsumerSession { member: Some(Arc::new(member)), callbacks, join_deadline, end: None });
        Ok(())
    }

    /// Returns whether the message limit or the time limit is reached.
    fn is_finished(&self) -> bool {
        let end = self.session.as_ref().and_then(|session| session.end);
        self.request.max_messages.is_some_and(|max| self.count >= max)
            || end.is_some_and(|end| Instant::now() >= end)
    }

    /// Returns up to `limit` messages, or none if none arrives before `give_up` ends.
    async fn batch(&mut self, give_up: impl Future, limit: usize, cx: &Context) -> Result<Vec<Value>> {
        let Some(session) = &mut self.session else {
            return Err(Error::internal("a consumer was used before it was opened"));
        };
        let member = session.member()?;
        if session.end.is_none() && session.callbacks.joined() {
            session.end = self.request.duration.map(|duration| Instant::now() + duration);
        }
        let until = match session.callbacks.joined() {
            true => session.end,
            false => Some(session.join_deadline.min(Instant::now() + JOIN_POLL_INTERVAL)),
        };
        let remaining = self.request.max_messages.map_or(u64::MAX, |max| max - self.count);
        let max_batch = usize::try_from(remaining).unwrap_or(usize::MAX).min(limit);
        let mut batch = Vec::new();
        let mut received = 0;
        let polled = tokio::select! {
            biased;
            polled = member.poll() => Some(polled?),
            Some(()) = OptionFuture::from(until.map(sleep_until)) => None,
            _ = give_up => None,
        };
        let first = match polled {
            Some(PollEvent::Message(message)) => Some(message),
            Some(PollEvent::Assignment) => {
                member.accept(cx).await.map_err(|error| error.at(self.topics.join(", ")))?;
                None
            }
            None => None,
        };
        if first.is_none() && !session.callbacks.joined() && Instant::now() >= session.join_deadline {
            return Err(join_error(&session.callbacks));
        }
        let mut next = first;
        while let Some(message) = next {
            received += 1;
            forget_revoked(&mut self.pending_offsets, &session.callbacks);
            match message {
                Ok(message) => {
                    match self.request.decode(&message) {
                        Ok(value) => batch.push(value),
                        Err(error) => {
                            self.skipped += 1;
                            if self.request.skip_invalid {
                                crate::messaging::log_skipped(self.skipped, &error);
                            } else {
                                self.invalid.push((self.request.describe_invalid(&message), error));
                            }
                        }
                    }
                    self.pending_offsets
                        .insert((message.topic().to_owned(), message.partition()), message.offset() + 1);
                }
                Err(error) => ignore_transient(&error).map_err(|error| error.at(self.topics.join(", ")))?,
            }
            // Skipped messages count too: otherwise a topic full of them would monopolize the thread.
            next = if batch.len() < max_batch && received < MAX_BATCH_MESSAGES {
                member.consumer.recv().now_or_never()
            } else {
                None
            };
        }
        self.count += batch.len() as u64;
        Ok(batch)
    }

    /// Returns the uncommitted offsets of the partitions that are still assigned to this member.
    fn positions(&mut self) -> Result<TopicPartitionList> {
        if let Some(session) = &self.session {
            forget_revoked(&mut self.pending_offsets, &session.callbacks);
        }
        let mut positions = TopicPartitionList::with_capacity(self.pending_offsets.len());
        for ((topic, partition), offset) in &self.pending_offsets {
            positions
                .add_partition_offset(topic, *partition, Offset::Offset(*offset))
                .map_err(|error| error::from_kafka(&error))?;
        }
        Ok(positions)
    }

    fn store_positions(&mut self) -> Result<()> {
        let Some(session) = &self.session else { return Ok(()) };
        let positions = &session.member()?.positions;
        for ((topic, partition), offset) in &self.pending_offsets {
            positions.set(topic, *partition, *offset);
        }
        positions.store(&mut self.state);
        Ok(())
    }

    /// Commits the pending offsets without waiting for the response.
    fn commit(&mut self) -> Result<()> {
        let positions = self.positions()?;
        let Some(session) = self.session.as_ref().filter(|_| positions.count() > 0) else { return Ok(()) };
        let committed = session.member()?.consumer.commit(&positions, CommitMode::Async);
        // Committing them again later would rewind the member that owns the partition by then.
        self.pending_offsets.clear();
        match committed {
            Err(error) if !error::is_reassigned(&error) => Err(error::from_kafka(&error)),
            _ => Ok(()),
        }
    }

    /// Commits the pending offsets, leaves the group, and returns the non-streaming outputs.
    async fn close(&mut self, cx: &Context) -> Result<Outputs> {
        if let Some((_, error)) = self.invalid.first() {
            return Err(error.clone());
        }
        let positions = self.positions()?;
        if let Some(member) = self.session.as_mut().and_then(|session| session.member.take()) {
            let committed = cx.blocking(move || {
                let committed = match positions.count() {
                    0 => Ok(()),
                    _ => member.consumer.commit(&positions, CommitMode::Sync),
                };
                drop(member);
                match committed {
                    Err(error) if error::is_reassigned(&error) => {
                        tracing::warn!(
                            target: "kailash_nodes::kafka::source",
                            %error,
                            "cannot commit Kafka offsets; messages may be redelivered"
                        );
                        Ok(())
                    }
                    committed => committed.map_err(|error| error::from_kafka(&error)),
                }
            });
            committed.await?;
        }
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::COUNT, self.count);
        outputs.set(Out::SKIPPED, self.skipped);
        Ok(outputs)
    }
}

impl ConsumerSession {
    fn member(&self) -> Result<Arc<GroupMember>> {
        self.member.clone().ok_or_else(|| Error::internal("a consumer was used after it was closed"))
    }
}

/// Drops the offsets of revoked partitions. Their new owner resumes from the last committed offset.
fn forget_revoked(pending_offsets: &mut HashMap<(String, i32), i64>, callbacks: &ClientCallbacks) {
    for revoked in callbacks.take_revoked() {
        pending_offsets.remove(&revoked);
    }
}

/// Returns the error for a group that was not joined in time.
fn join_error(callbacks: &ClientCallbacks) -> Error {
    let error = callbacks.last_error().unwrap_or_else(|| {
        Error::new(ErrorKind::Timeout, "kafka.timeout", "timed out joining the consumer group")
    });
    error.with_hint("check that the brokers are running and that `brokers` lists them")
}

#[async_trait]
impl Source for KafkaSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.session.is_none() {
            self.open(cx).await?;
        }
        if self.is_finished() {
            return Ok(Progress::End);
        }
        let limit = MAX_BATCH_MESSAGES.min(out.room());
        let batch = self.batch(within_pull(out, std::future::pending::<()>()), limit, cx).await?;
        let invalid = self.invalid.clone();
        if let Some(session) = self.session.as_ref().filter(|_| !batch.is_empty() || !invalid.is_empty()) {
            let delivery = async {
                if !batch.is_empty() {
                    out.emit(Out::MESSAGES, Item::all(batch)).await?;
                }
                // A flow reports them and continues. They must be committed then, or they are redelivered and block
                // later messages.
                for (message, error) in invalid {
                    out.leave_out(message.into(), error).await?;
                }
                out.flush().await
            };
            session.member()?.keep_alive_during(cx, delivery).await?;
        }
        self.invalid.clear();
        self.store_positions()?;
        self.commit()?;
        Ok(if self.is_finished() { Progress::End } else { Progress::More })
    }

    async fn finish(&mut self, cx: &Context) -> Result<Outputs> {
        self.close(cx).await
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

#[cfg(test)]
mod tests {
    use rdkafka::{
        ClientConfig,
        config::FromClientConfigAndContext,
        consumer::{BaseConsumer, ConsumerContext},
        types::RDKafkaRespErr,
    };

    use super::*;
    use crate::kafka::tests::consumer_settings;

    #[test]
    fn revoked_partitions_are_not_committed() {
        let request = consumer_settings("localhost:1".into());
        let mut source = KafkaSource::new(Arc::new(request), vec!["t".into()]);
        let callbacks = ClientCallbacks::default();
        source.session = Some(ConsumerSession {
            member: None,
            callbacks: callbacks.clone(),
            join_deadline: Instant::now(),
            end: None,
        });
        source.pending_offsets.extend([(("t".to_owned(), 0), 5), (("t".to_owned(), 1), 7)]);
        assert_eq!(source.positions().unwrap().count(), 2);
        let consumer =
            BaseConsumer::from_config_and_context(&ClientConfig::new(), callbacks.clone()).unwrap();
        let mut revoked = TopicPartitionList::new();
        revoked.add_partition("t", 1);
        callbacks.rebalance(&consumer, RDKafkaRespErr::RD_KAFKA_RESP_ERR__REVOKE_PARTITIONS, &mut revoked);
        let positions = source.positions().unwrap();
        let remaining = positions.elements();
        assert_eq!(remaining.len(), 1);
        assert_eq!((remaining[0].partition(), remaining[0].offset()), (0, Offset::Offset(5)));
    }
}
