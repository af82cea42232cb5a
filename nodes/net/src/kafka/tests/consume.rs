//! Tests of `KafkaConsumer` against a mock cluster.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, Text,
    node::{BuildContext, Emit, Inputs, Item, NodeType as _, Source, Streaming},
};
use kailash_nodes_kit::testing::{FlowOutput, context};
use kailash_test_support::wait::Wait;

use super::*;
use crate::kafka::source::KafkaSource;

#[tokio::test]
async fn groups_resume_from_their_own_offsets() {
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..10)).await;
    let (first, other) = tokio::join!(
        mock.collect("g", value!({"max_messages": 4})),
        mock.collect("h", value!({"max_messages": 10}))
    );
    assert_eq!(collected(&first.unwrap()), numbers(0..4), "stops at `max_messages`");
    assert_eq!(collected(&other.unwrap()), numbers(0..10));
    let second = mock.collect("g", value!({"max_messages": 6})).await.unwrap();
    assert_eq!(collected(&second), numbers(4..10), "no message is repeated or skipped");
}

#[tokio::test]
async fn stream_matches_the_collected_list() {
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..700)).await;
    let node = mock.consumer("g", value!({"max_messages": 600})).unwrap();
    let streamed = node.stream(value!({"topics": ["t"]}), vec![]).await.unwrap();
    assert_eq!(values(&streamed.items[0]), numbers(0..600));
    assert_eq!(Value::from(streamed.outputs), value!({"count": 600, "skipped": 0}));
    assert_eq!(mock.committed("g", 0), Offset::Offset(600), "the next member gets the rest");
}

#[tokio::test]
async fn stream_ends_after_its_duration() {
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..3)).await;
    let node = mock.consumer("g", value!({"duration_s": 1.5})).unwrap();
    let streamed = node.stream(value!({"topics": "t"}), vec![]).await.unwrap();
    assert_eq!(values(&streamed.items[0]), numbers(0..3));
}

#[tokio::test]
async fn collecting_returns_partial_results_at_the_timeout() {
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..3)).await;
    let outputs = mock.collect("g", value!({"timeout_s": 6})).await.unwrap();
    assert_eq!(collected(&outputs), numbers(0..3));
    assert_eq!(outputs.get("count"), Some(&value!(3)));
}

/// Rejects every batch.
struct FailingSink;

#[async_trait]
impl Emit for FailingSink {
    async fn emit(&mut self, _: usize, _: Vec<Item>) -> Result<()> {
        Err(Error::node("test.full", "the sink is full"))
    }
}

#[tokio::test]
async fn messages_are_not_committed_if_emitting_fails() {
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..5)).await;
    let before = threads();
    {
        let config = value!({"brokers": (mock.cluster.bootstrap_servers()), "group_id": "g", "start_from": "earliest", "session_timeout_s": 6});
        let node: KafkaConsumer = kailash_core::from_value(&config).unwrap();
        let cx = BuildContext { services: &Services::default(), node: &Text::from("node"), inputs: &[] };
        let Some(Streaming::Source(factory)) = node.build(&cx).unwrap().streaming else {
            panic!("expected a source")
        };
        let inputs: Inputs = [Some(value!("t"))].into_iter().collect();
        let cx = context(1);
        let mut source = factory.open(inputs, &cx).unwrap();
        let error = loop {
            match source.pull(&cx, &mut FailingSink).await {
                Ok(_) => {}
                Err(error) => break error,
            }
        };
        assert_eq!(error.code(), "test.full");
    }
    // The client commits nothing while it closes either.
    until_threads_end(before).await;
    assert_eq!(mock.committed("g", 0), Offset::Invalid);
}

/// Counts the threads of librdkafka in this process.
fn threads() -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| name.starts_with("rdk:")).count()
}

#[tokio::test]
async fn cancelled_consumer_leaks_no_threads() {
    let mock = MockKafka::new(1);
    mock.fill([value!(1)]).await;
    mock.collect("first", value!({"max_messages": 1})).await.unwrap();
    // The threads of the cluster and of its producer have started and have their names by now.
    let before = threads();
    let node = mock.consumer("g", value!({})).unwrap();
    {
        let mut running = std::pin::pin!(node.stream(value!({"topics": "t"}), vec![]));
        while threads() == before {
            tokio::select! {
                ended = &mut running => panic!("the consumer ended instead of waiting: {ended:?}"),
                () = tokio::task::yield_now() => {}
            }
        }
    }
    until_threads_end(before).await;
}

/// Waits until librdkafka has no more than `count` threads.
async fn until_threads_end(count: usize) {
    let wait = Wait::new("the end of the librdkafka threads").within(Duration::from_secs(20));
    wait.until(async || threads() <= count).await;
}

#[tokio::test]
async fn new_group_starts_at_the_latest_offset_by_default() {
    let mock = MockKafka::new(1);
    mock.fill([value!("old"), value!("old")]).await;
    let config = value!({"group_id": "g", "max_messages": 1});
    let node = mock.node::<KafkaConsumer>(config).unwrap();
    let mut receiving = std::pin::pin!(node.run(value!({"topics": "t"})));
    let outputs = loop {
        tokio::select! {
            outputs = &mut receiving => break outputs.unwrap(),
            () = mock.fill([value!("new")]) => {}
        }
    };
    assert_eq!(collected(&outputs), [value!("new")]);
}

#[tokio::test]
async fn flow_continues_after_the_offsets_of_its_group_have_expired() {
    let cx = context(1);
    let source_at = |mock: &MockKafka| {
        let mut settings = consumer_settings(mock.cluster.bootstrap_servers());
        settings.from_earliest = false;
        settings.max_messages = Some(2);
        KafkaSource::new(settings.into(), vec!["t".into()])
    };
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..3)).await;
    let mut before = source_at(&mock);
    while mock.committed("g", 0) == Offset::Invalid {
        before.pull(&cx, &mut FlowOutput::default()).await.unwrap();
    }
    mock.fill(numbers(3..5)).await;
    FlowOutput::drain(&mut before, &cx).await;

    // The mock cannot expire offsets, so a second one has the same topic and no group.
    let expired = MockKafka::new(1);
    expired.fill(numbers(0..7)).await;
    let mut after = source_at(&expired);
    *after.state().unwrap() = before.state().unwrap().clone();

    let (out, _) = FlowOutput::drain(&mut after, &cx).await;
    assert_eq!(values(&out.items), numbers(5..7));
}

#[tokio::test]
async fn undecodable_message_fails_the_node_or_is_skipped() {
    let mock = MockKafka::new(1);
    mock.fill([value!("1"), value!("no {json"), value!("2")]).await;
    let (strict, lenient) = tokio::join!(
        mock.collect("g", value!({"max_messages": 2})),
        mock.collect("h", value!({"max_messages": 2, "skip_invalid": true}))
    );
    let error = strict.unwrap_err();
    let outputs = lenient.unwrap();
    assert_eq!((error.code(), error.place()), ("kafka.value", Some("t[0] at 1")));
    assert_eq!(mock.committed("g", 0), Offset::Invalid, "the failed batch is not committed");
    assert_eq!(collected(&outputs), numbers(1..3));
    assert_eq!(outputs.get("skipped"), Some(&value!(1)));
}

#[tokio::test]
async fn a_flow_reports_an_unreadable_message_and_commits_it() {
    let mock = MockKafka::new(1);
    mock.fill([value!("1"), value!("no {json"), value!("2"), value!("3")]).await;
    let config = value!({
        "brokers": (mock.cluster.bootstrap_servers()), "group_id": "g", "start_from": "earliest", "session_timeout_s": 6,
        "format": "json", "max_messages": 2,
    });
    let node: KafkaConsumer = kailash_core::from_value(&config).unwrap();
    let cx = BuildContext { services: &Services::default(), node: &Text::from("node"), inputs: &[] };
    let Some(Streaming::Source(factory)) = node.build(&cx).unwrap().streaming else {
        panic!("expected a source")
    };
    let cx = context(1);
    let mut source = factory.open([Some(value!("t"))].into_iter().collect(), &cx).unwrap();
    let (out, outputs) = FlowOutput::drain(&mut *source, &cx).await;
    assert_eq!((values(&out.items), outputs.get(2)), (numbers(1..3), Some(&value!(1))));
    let invalid = value!({"topic": "t", "partition": 0, "offset": 1, "value": "no {json"});
    assert_eq!(out.failed, [(invalid, "kafka.value".to_owned())]);
    assert_eq!(collected(&mock.collect("g", value!({"max_messages": 1})).await.unwrap()), numbers(3..4));
}

#[tokio::test]
async fn oversized_message_fails_the_node_or_is_skipped() {
    let mock = MockKafka::new(1);
    mock.fill([value!("x".repeat(5000)), value!("ok")]).await;
    let config = |skip: bool| value!({"max_messages": 1, "format": "text", "max_message_bytes": 1000, "skip_invalid": skip});
    let (strict, lenient) = tokio::join!(mock.collect("g", config(false)), mock.collect("h", config(true)));
    let error = strict.unwrap_err();
    assert_eq!((error.code(), error.place()), ("kafka.too_large", Some("t[0] at 0")));
    assert_eq!(mock.committed("g", 0), Offset::Invalid, "the message is not committed");
    assert_eq!(collected(&lenient.unwrap()), [value!("ok")]);
}

#[tokio::test]
async fn batch_that_is_larger_than_a_fetch_does_not_block_later_messages() {
    let mock = MockKafka::new(1);
    let large = value!({"topic": "t", "value": ("x".repeat(3_000_000))});
    mock.publish(value!({"max_message_bytes": 4_000_000}), large).await.unwrap();
    mock.fill([value!(7)]).await;

    let outputs = mock.collect("g", value!({"skip_invalid": true, "max_messages": 1})).await.unwrap();

    assert_eq!(collected(&outputs), [value!(7)]);
    assert_eq!(outputs.get("skipped"), Some(&value!(1)));
}

#[tokio::test]
async fn skipped_messages_do_not_block_valid_ones() {
    let mock = MockKafka::new(1);
    mock.fill(vec![value!("{"); 600]).await;
    mock.fill([value!(7)]).await;
    let config = value!({"skip_invalid": true, "max_messages": 1});
    let outputs = mock.collect("g", config).await.unwrap();
    assert_eq!((collected(&outputs), outputs.get("skipped")), (vec![value!(7)], Some(&value!(600))));
}
