//! Membership in a consumer group: where assigned partitions start, and staying in the group under backpressure.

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

use super::{ear::Ear, error, request::Request};

/// The longest wait for one lookup of offsets.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The wait before a failed lookup is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A consumer that has subscribed to its topics. Dropping it leaves the group, which blocks.
pub(super) struct Member {
    pub(super) consumer: StreamConsumer<Ear>,
    ear: Ear,
    request: Arc<Request>,
}

/// What polling a member gives.
pub(super) enum Polled<'m> {
    Message(KafkaResult<BorrowedMessage<'m>>),
    /// The group offers partitions, which wait for [`Member::accept`].
    Assignment,
}

impl Member {
    /// Starts to join the group of `request`.
    pub(super) async fn subscribe(
        request: Arc<Request>,
        topics: &[String],
        ear: Ear,
        cx: &Context,
    ) -> Result<Self> {
        let config = request.client_config(cx).await?;
        let consumer = StreamConsumer::<Ear>::from_config_and_context(&config, ear.clone())
            .map_err(|error| error::of(&error))?;
        let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
        consumer.subscribe(&topics).map_err(|error| error::of(&error))?;
        Ok(Self { consumer, ear, request })
    }

    /// Waits for the next message or assignment. Safe to cancel.
    ///
    /// # Errors
    /// Kind `Denied`, code `kafka.denied`.
    pub(super) async fn poll(&self) -> Result<Polled<'_>> {
        tokio::select! {
            biased;
            error = self.ear.refused() => Err(error),
            () = self.ear.offered() => Ok(Polled::Assignment),
            message = self.consumer.recv() => Ok(Polled::Message(message)),
        }
    }

    /// Accepts the offered partitions. After a temporary failure they stay on offer, and the next poll reports them again.
    pub(super) async fn accept(self: &Arc<Self>, cx: &Context) -> Result<()> {
        let member = Arc::clone(self);
        match cx.blocking(move || member.assign().map_err(|error| error::of(&error))).await {
            Err(error) if error::passes(&error) => {
                tracing::warn!(%error, "cannot determine the start offsets of Kafka partitions yet");
                self.ear.record(error);
                sleep(RETRY_DELAY).await;
                Ok(())
            }
            accepted => accepted,
        }
    }

    fn assign(&self) -> KafkaResult<()> {
        let Some(mut partitions) = self.ear.offer() else { return Ok(()) };
        if !self.request.from_the_first && partitions.count() > 0 {
            partitions = self.start_offsets(partitions)?;
        }
        self.consumer.assign(&partitions)?;
        self.ear.accepted();
        Ok(())
    }

    /// `partitions` at their committed offsets. One that has none starts at its end, and that offset is committed at once.
    /// Otherwise a quiet partition would start at its end again after each restart, and skip what arrived in between.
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
        // As a timestamp, `Offset::End` asks for the latest offset.
        let ends = self.consumer.offsets_for_times(uncommitted, limit)?;
        for end in ends.elements() {
            end.error()?;
            starts.set_partition_offset(end.topic(), end.partition(), end.offset())?;
        }
        match self.consumer.commit(&ends, CommitMode::Sync) {
            // The next rebalance has begun, and it waits for this assignment. The next owner commits the start.
            Err(error) if error::moved(&error) => Ok(starts),
            committed => committed.map(|()| starts),
        }
    }

    /// Awaits `delivery` of a batch. If that takes long, pauses the partitions and keeps polling: a member that does not
    /// poll is removed from its group and cannot commit the batch.
    pub(super) async fn stay_during(
        self: &Arc<Self>,
        cx: &Context,
        delivery: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let mut delivery = pin!(delivery);
        // Not at once: a pause discards prefetched messages, and a poll lets a rebalance overtake the commit.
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
                Polled::Assignment => {
                    self.accept(cx).await?;
                    paused.push(self.pause()?);
                }
                Polled::Message(Err(error)) => tolerate(&error)?,
                Polled::Message(Ok(_)) => return Err(Error::internal("a paused partition gave a message")),
            }
        }
        let resumed = paused.iter().try_for_each(|partitions| self.consumer.resume(partitions));
        resumed.map_err(|error| error::of(&error))
    }

    /// Pauses the assigned partitions, and returns them.
    fn pause(&self) -> Result<TopicPartitionList> {
        let assigned = self.consumer.assignment().map_err(|error| error::of(&error))?;
        self.consumer.pause(&assigned).map_err(|error| error::of(&error))?;
        Ok(assigned)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // The client does not close while an offer is unanswered.
        if self.ear.close()
            && let Err(error) = self.consumer.assign(&TopicPartitionList::new())
        {
            tracing::warn!(%error, "cannot decline an assignment of Kafka partitions");
        }
    }
}

/// Logs an error from which the client recovers by itself, and returns any other.
pub(super) fn tolerate(error: &KafkaError) -> Result<()> {
    let error = error::of(error);
    if !error::passes(&error) {
        return Err(error);
    }
    tracing::debug!(%error, "a Kafka consumer continues after an error");
    Ok(())
}
