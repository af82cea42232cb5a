//! Tests of consumer group offsets and membership: no message is skipped, and a slow flow makes progress.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use kailash_core::node::{Emit, Item, Progress, Source, StageState};
use kailash_nodes_kit::testing::context;
use rdkafka::{
    consumer::CommitMode,
    types::{RDKafkaApiKey, RDKafkaRespErr},
};
use tokio::sync::watch;

use super::*;
use crate::kafka::{
    callbacks::ClientCallbacks,
    member::{GroupMember, PollEvent},
    source::KafkaSource,
};

/// Messages with the numbers of `range` as values, and keys that spread them over the partitions.
fn keyed(range: std::ops::Range<i64>) -> impl Iterator<Item = Value> {
    range.map(|n| value!({"key": (format!("k{n}")), "value": n}))
}

fn sorted(mut values: Vec<Value>) -> Vec<Value> {
    values.sort_by_key(Value::as_i64);
    values
}

#[tokio::test]
async fn latest_receives_what_arrives_between_two_runs() {
    let mock = MockKafka::new(3);
    mock.fill(keyed(0..30)).await;
    let first = mock.collect("g", value!({"start_from": "latest", "duration_s": 0.1})).await.unwrap();
    assert_eq!(collected(&first), []);
    mock.fill(keyed(30..60)).await;
    let second = mock.collect("g", value!({"start_from": "latest", "max_messages": 30})).await.unwrap();
    assert_eq!(sorted(collected(&second)), numbers(30..60));
}

#[tokio::test]
async fn latest_skips_nothing_in_a_partition_that_was_added_later() {
    let mock = MockKafka::new(2);
    // The mock cannot add a partition, so the group gets an offset for only one of them.
    let mut start = TopicPartitionList::new();
    start.add_partition_offset("t", 0, Offset::Offset(0)).unwrap();
    mock.observer("g").commit(&start, CommitMode::Sync).unwrap();
    mock.fill(keyed(0..30)).await;
    assert!(mock.watermarks(1).1 > 0);

    let outputs = mock.collect("g", value!({"start_from": "latest", "max_messages": 30})).await.unwrap();

    assert_eq!(sorted(collected(&outputs)), numbers(0..30));
}

#[tokio::test]
async fn latest_commits_the_start_of_quiet_partitions_despite_temporary_errors() {
    let mock = MockKafka::new(2);
    mock.fill(keyed(0..30)).await;
    let ends = [0, 1].map(|partition| Offset::Offset(mock.watermarks(partition).1));
    let errors = [RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION; 4];
    mock.cluster.request_errors(RDKafkaApiKey::ListOffsets, &errors);
    let node = mock.consumer("g", value!({"start_from": "latest", "duration_s": 0.1})).unwrap();
    let streamed = node.stream(value!({"topics": "t"}), vec![]).await.unwrap();
    assert_eq!(streamed.items[0].len(), 0);
    assert_eq!([0, 1].map(|partition| mock.committed("g", partition)), ends);
}

#[tokio::test]
async fn latest_continues_with_the_oldest_message_after_retention_has_overtaken_the_group() {
    let mock = MockKafka::new(1);
    let mut start = TopicPartitionList::new();
    start.add_partition_offset("t", 0, Offset::Offset(0)).unwrap();
    mock.observer("g").commit(&start, CommitMode::Sync).unwrap();
    // The mock retains 5 MiB of a partition.
    mock.fill(vec![value!("x".repeat(900_000)); 8]).await;
    let (oldest, _) = mock.watermarks(0);
    assert!(oldest > 0);
    let config = value!({"start_from": "latest", "format": "text", "max_messages": 1});
    let outputs = mock.collect("g", config).await.unwrap();
    let messages = outputs.get("messages").and_then(Value::as_list).unwrap();
    assert_eq!(messages.first().and_then(|message| message.get("offset")), Some(&value!(oldest)));
}

#[tokio::test]
async fn member_closes_while_an_assignment_is_pending() {
    let mock = MockKafka::new(1);
    let request = Arc::new(consumer_settings(mock.cluster.bootstrap_servers()));
    let member = GroupMember::subscribe(
        request,
        &["t".into()],
        ClientCallbacks::default(),
        &StageState::default(),
        &context(1),
    )
    .await
    .unwrap();
    while !matches!(member.poll().await.unwrap(), PollEvent::Assignment) {}
    let (sender, closed) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        drop(member);
        sender.send(()).unwrap();
    });
    tokio::time::timeout(TIMEOUT, closed).await.unwrap().unwrap();
}

/// Holds the first batch for longer than a member may go without polling.
#[derive(Default)]
struct SlowSink(Vec<Value>);

#[async_trait]
impl Emit for SlowSink {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        if self.0.is_empty() {
            tokio::time::sleep(SESSION_TIMEOUT + Duration::from_secs(1)).await;
        }
        self.0.extend(Item::values(items));
        Ok(())
    }
}

#[tokio::test]
async fn a_member_that_waits_longer_than_the_poll_interval_gets_each_message_once() {
    let mock = MockKafka::new(3);
    mock.fill(keyed(0..900)).await;
    let request =
        ConsumerSettings { max_messages: Some(900), ..consumer_settings(mock.cluster.bootstrap_servers()) };
    let mut source = KafkaSource::new(Arc::new(request), vec!["t".into()]);
    let cx = context(1);
    let mut sink = SlowSink::default();
    let pulling = async { while source.pull(&cx, &mut sink).await.unwrap() == Progress::More {} };
    tokio::time::timeout(2 * TIMEOUT, pulling).await.unwrap();
    source.finish(&cx).await.unwrap();
    assert!(sorted(values(&sink.0)) == numbers(0..900), "messages were repeated or skipped");
}

/// Records the numbers that any member receives. With `blocks`, holds its first batch until another member has received
/// one.
struct SharedSink {
    received: watch::Sender<BTreeSet<i64>>,
    blocks: bool,
}

#[async_trait]
impl Emit for SharedSink {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        if std::mem::take(&mut self.blocks) {
            self.received.send_modify(|_| {});
            drop(self.received.subscribe().wait_for(|received| !received.is_empty()).await);
        }
        let numbers = values(&Item::values(items));
        self.received.send_modify(|received| received.extend(numbers.iter().filter_map(Value::as_i64)));
        Ok(())
    }
}

#[tokio::test]
async fn a_member_that_waits_takes_part_in_a_rebalance_and_resumes_its_partitions() {
    let mock = MockKafka::new(2);
    mock.fill(keyed(0..900)).await;
    let (received, mut progress) = watch::channel(BTreeSet::new());
    let member = async |blocks: bool| {
        let request = Arc::new(consumer_settings(mock.cluster.bootstrap_servers()));
        let mut source = KafkaSource::new(request, vec!["t".into()]);
        let cx = context(1);
        let mut sink = SharedSink { received: received.clone(), blocks };
        while source.pull(&cx, &mut sink).await.unwrap() == Progress::More {}
    };
    let mut blocked = received.subscribe();
    let second = async {
        blocked.changed().await.unwrap();
        member(false).await;
    };
    let complete = progress.wait_for(|received| received.len() == 900);
    tokio::select! {
        _ = async { tokio::join!(member(true), second) } => panic!("both streams ended"),
        complete = tokio::time::timeout(2 * TIMEOUT, complete) => assert!(complete.is_ok(), "messages are missing"),
    }
}
