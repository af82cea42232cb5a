//! Consumer group membership: start offsets of assigned partitions, and polling under backpressure.

use std::{pin::pin, sync::Arc, time::Duration};

use kailash_core::{Error, Result, node::Context};
use rdkafka::{
    Offset, TopicPartitionList,
    config::FromClientConfigAndContext,
    consumer::{CommitMode, Consumer, StreamConsumer},
    error::{KafkaError, KafkaResult},
    message::BorrowedMessage,
};
use tokio::time::{sleep, timeout};

use super::{callbacks::ClientCallbacks, consumer_settings::ConsumerSettings, error};

/// The timeout of one offset lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a failed lookup is retried.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A consumer that has subscribed to its topics. Dropping it leaves the group, which blocks.
pub(super) struct GroupMember {
    pub(super) consumer: StreamConsumer<ClientCallbacks>,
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
    /// Starts to join the group of `request`.
    pub(super) async fn subscribe(
        request: Arc<ConsumerSettings>,
        topics: &[String],
        callbacks: ClientCallbacks,
        cx: &Context,
    ) -> Result<Self> {
        let config = request.client_config(cx).await?;
        let consumer = StreamConsumer::<ClientCallbacks>::from_config_and_context(&config, callbacks.clone())
            .map_err(|error| error::from_kafka(&error))?;
        let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
        consumer.subscribe(&topics).map_err(|error| error::from_kafka(&error))?;
        Ok(Self { consumer, callbacks, request })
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

    /// Returns `partitions` at their committed offsets. A partition without one starts at its end, and that offset is
    /// committed immediately. Otherwise an idle partition would start at its end again after each restart, and skip the
    /// messages in between.
    fn start_offsets(&self, partitions: TopicPartitionList) -> KafkaResult<TopicPartitionList> {
        let limit = self.request.timeout.min(LOOKUP_TIMEOUT);
        let mut starts = self.consumer.committed_offsets(partitions, limit)?;
        let mut uncommitted = TopicPartitionList::new();
        for start in starts.elements() {
            start.error()?;
            if start.offset() == Offset::Invalid {
                uncommitted.add_partition_offset(start.topic(), start.partition(), Offset::End)?;
            }
        }
        if uncommitted.count() == 0 {
            return Ok(starts);
        }
        // As a timestamp, `Offset::End` requests the latest offset.
        let ends = self.consumer.offsets_for_times(uncommitted, limit)?;
        for end in ends.elements() {
            end.error()?;
            starts.set_partition_offset(end.topic(), end.partition(), end.offset())?;
        }
        match self.consumer.commit(&ends, CommitMode::Sync) {
            // The next rebalance has started and waits for this assignment. The next owner commits the start offset.
            Err(error) if error::is_reassigned(&error) => Ok(starts),
            committed => committed.map(|()| starts),
        }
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
