//! Consumer group membership: start offsets of assigned partitions, and polling under backpressure.

use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};

use kailash_core::{
    Error, Result,
    node::{Context, StageState},
};
use rdkafka::{
    Offset, TopicPartitionList,
    config::FromClientConfigAndContext,
    consumer::{CommitMode, Consumer, StreamConsumer},
    error::{KafkaError, KafkaResult},
    message::BorrowedMessage,
};
use tokio::time::{sleep, timeout};

use super::{callbacks::ClientCallbacks, consumer_settings::ConsumerSettings, error, positions::Positions};

/// The timeout of one offset lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a failed lookup is retried.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A consumer that has subscribed to its topics. Dropping it leaves the group, which blocks.
pub(super) struct GroupMember {
    pub(super) consumer: StreamConsumer<ClientCallbacks>,
    pub(super) positions: Positions,
    callbacks: ClientCallbacks,
    request: Arc<ConsumerSettings>,
}

/// The result of polling a member.
pub(super) enum PollEvent<'m> {
    Message(KafkaResult<BorrowedMessage<'m>>),
    /// The group offers partitions, which wait for [`GroupMember::accept`].
    Assignment,
}

impl GroupMember {
    /// Starts to join the group of `request`, with the positions that `state` has.
    pub(super) async fn subscribe(
        request: Arc<ConsumerSettings>,
        topics: &[String],
        callbacks: ClientCallbacks,
        state: &StageState,
        cx: &Context,
    ) -> Result<Self> {
        let config = request.client_config(cx).await?;
        let consumer = StreamConsumer::<ClientCallbacks>::from_config_and_context(&config, callbacks.clone())
            .map_err(|error| error::from_kafka(&error))?;
        let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
        consumer.subscribe(&topics).map_err(|error| error::from_kafka(&error))?;
        Ok(Self { consumer, positions: Positions::load(&request.group_id, state), callbacks, request })
    }

    /// Waits for the next message or assignment. Safe to cancel.
    ///
    /// # Errors
    /// Kind `Denied`, code `kafka.denied`.
    pub(super) async fn poll(&self) -> Result<PollEvent<'_>> {
        tokio::select! {
            biased;
            error = self.callbacks.wait_for_denial() => Err(error),
            () = self.callbacks.wait_for_offer() => Ok(PollEvent::Assignment),
            message = self.consumer.recv() => Ok(PollEvent::Message(message)),
        }
    }

    /// Accepts the offered partitions. After a temporary failure they stay on offer, and the next poll reports them again.
    pub(super) async fn accept(self: &Arc<Self>, cx: &Context) -> Result<()> {
        let member = Arc::clone(self);
        match cx.blocking(move || member.assign().map_err(|error| error::from_kafka(&error))).await {
            Err(error) if error::is_transient(&error) => {
                tracing::warn!(
                    target: "kailash_nodes::kafka::member",
                    %error,
                    "cannot determine the start offsets of Kafka partitions yet"
                );
                self.callbacks.record(error);
                sleep(RETRY_DELAY).await;
                Ok(())
            }
            accepted => accepted,
        }
    }

    fn assign(&self) -> KafkaResult<()> {
        let Some(mut partitions) = self.callbacks.offer() else { return Ok(()) };
        if !self.request.from_earliest && partitions.count() > 0 {
            partitions = self.start_offsets(partitions)?;
        }
        self.consumer.assign(&partitions)?;
        self.callbacks.mark_accepted();
        Ok(())
    }

    /// Returns `partitions` at their committed or remembered offsets, or at their ends if their topic is new to the group.
    /// Any other partition was added after the group began, so none of its messages is old, and it starts at the first.
    fn start_offsets(&self, partitions: TopicPartitionList) -> KafkaResult<TopicPartitionList> {
        let mut starts = self.committed(partitions)?;
        let mut unknown_topics = BTreeSet::new();
        for mut start in starts.elements().into_iter().filter(|start| start.offset() == Offset::Invalid) {
            if let Some(offset) = self.positions.get(start.topic(), start.partition()) {
                start.set_offset(Offset::Offset(offset))?;
            } else if !self.positions.has_topic(start.topic()) {
                unknown_topics.insert(start.topic().to_owned());
            }
        }

        for topic in &unknown_topics {
            let Some(ends) = self.skip_if_new(topic)? else { continue };
            for end in ends.elements() {
                if starts.find_partition(topic, end.partition()).is_some() {
                    starts.set_partition_offset(topic, end.partition(), end.offset())?;
                }
            }
        }

        for start in starts.elements() {
            if let Offset::Offset(offset) = start.offset() {
                self.positions.set(start.topic(), start.partition(), offset);
            }
        }
        Ok(starts)
    }

    /// Commits the ends of all partitions of `topic` and returns them, unless the group has an offset for one of them.
    /// That includes the partitions of other members, which would otherwise count as added later.
    fn skip_if_new(&self, topic: &str) -> KafkaResult<Option<TopicPartitionList>> {
        let mut partitions = TopicPartitionList::new();
        for described in self.consumer.fetch_metadata(Some(topic), self.lookup_timeout())?.topics() {
            if let Some(error) = described.error() {
                return Err(KafkaError::MetadataFetch(error.into()));
            }
            for partition in described.partitions() {
                // As a timestamp, `Offset::End` requests the latest offset.
                partitions.add_partition_offset(topic, partition.id(), Offset::End)?;
            }
        }

        let committed = self.committed(partitions.clone())?;
        if committed.elements().iter().any(|start| start.offset() != Offset::Invalid) {
            return Ok(None);
        }

        let ends = self.consumer.offsets_for_times(partitions, self.lookup_timeout())?;
        for end in ends.elements() {
            end.error()?;
        }
        match self.consumer.commit(&ends, CommitMode::Sync) {
            // The next rebalance has started and waits for this assignment. The next owner commits the start offsets.
            Err(error) if error::is_reassigned(&error) => Ok(Some(ends)),
            committed => committed.map(|()| Some(ends)),
        }
    }

    /// Returns `partitions` at the offsets that the group has committed.
    fn committed(&self, partitions: TopicPartitionList) -> KafkaResult<TopicPartitionList> {
        let committed = self.consumer.committed_offsets(partitions, self.lookup_timeout())?;
        for partition in committed.elements() {
            partition.error()?;
        }
        Ok(committed)
    }

    fn lookup_timeout(&self) -> Duration {
        self.request.timeout.min(LOOKUP_TIMEOUT)
    }

    /// Awaits `delivery` of a batch. If that takes long, pauses the partitions and keeps polling: a member that does not
    /// poll is removed from its group and cannot commit the batch.
    pub(super) async fn keep_alive_during(
        self: &Arc<Self>,
        cx: &Context,
        delivery: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let mut delivery = pin!(delivery);
        // Wait before pausing: a pause discards prefetched messages, and a poll lets a rebalance overtake the commit.
        if let Ok(delivered) = timeout(self.request.max_poll_interval / 3, &mut delivery).await {
            return delivered;
        }
        // A partition stays paused when it is revoked, so each one that was ever paused is resumed.
        let mut paused = vec![self.pause()?];
        loop {
            let polled = tokio::select! {
                biased;
                delivered = &mut delivery => break delivered?,
                polled = self.poll() => polled?,
            };
            match polled {
                PollEvent::Assignment => {
                    self.accept(cx).await?;
                    paused.push(self.pause()?);
                }
                PollEvent::Message(Err(error)) => ignore_transient(&error)?,
                PollEvent::Message(Ok(_)) => {
                    return Err(Error::internal("a paused partition returned a message"));
                }
            }
        }
        let resumed = paused.iter().try_for_each(|partitions| self.consumer.resume(partitions));
        resumed.map_err(|error| error::from_kafka(&error))
    }

    /// Pauses the assigned partitions, and returns them.
    fn pause(&self) -> Result<TopicPartitionList> {
        let assigned = self.consumer.assignment().map_err(|error| error::from_kafka(&error))?;
        self.consumer.pause(&assigned).map_err(|error| error::from_kafka(&error))?;
        Ok(assigned)
    }
}

impl Drop for GroupMember {
    fn drop(&mut self) {
        // The client does not close while an offer is pending.
        if self.callbacks.close()
            && let Err(error) = self.consumer.assign(&TopicPartitionList::new())
        {
            tracing::warn!(
                target: "kailash_nodes::kafka::member",
                %error,
                "cannot decline an assignment of Kafka partitions"
            );
        }
    }
}

/// Logs an error from which the client recovers by itself, and returns any other.
pub(super) fn ignore_transient(error: &KafkaError) -> Result<()> {
    let error = error::from_kafka(error);
    if !error::is_transient(&error) {
        return Err(error);
    }
    tracing::debug!(target: "kailash_nodes::kafka::member", %error, "a Kafka consumer continues after an error");
    Ok(())
}
