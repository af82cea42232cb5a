//! Tests with Kafka clusters that reject requests, are unreachable, or recover.

use std::time::{Duration, Instant};

use kailash_core::{ErrorKind, node::Streaming};
use kailash_nodes_kit::{policy::NodePolicy, testing};
use kailash_test_support::wait::Wait;
use rdkafka::{
    ClientContext,
    error::KafkaError,
    types::{RDKafkaApiKey, RDKafkaErrorCode, RDKafkaRespErr},
};

use super::*;
use crate::kafka::{
    producers::ProducerConfig,
    publish::Compression,
    settings::{Brokers, KafkaSettings},
};

#[tokio::test]
async fn transient_errors_are_retried_without_duplicates() {
    let mock = MockKafka::new(1);
    let transient = [
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION,
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS,
        RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT,
    ];
    mock.cluster.request_errors(RDKafkaApiKey::Produce, &transient);
    mock.fill(numbers(0..50)).await;
    let outputs = mock.collect("g", value!({"max_messages": 50})).await.unwrap();
    assert_eq!((collected(&outputs), mock.watermarks(0)), (numbers(0..50), (0, 50)));
}

#[tokio::test]
async fn broker_rejections_are_reported() {
    for (rejection, kind, code) in [
        (RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED, ErrorKind::Denied, "kafka.denied"),
        (RDKafkaRespErr::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE, ErrorKind::Limit, "kafka.too_large"),
    ] {
        let mock = MockKafka::new(1);
        mock.cluster.request_errors(RDKafkaApiKey::Produce, &[rejection; 20]);
        let error = mock.publish(value!({}), value!({"topic": "t", "value": 1})).await.unwrap_err();
        assert_eq!((error.kind(), error.code(), error.place()), (kind, code, Some("t")), "{error}");
        assert_eq!(error.retry(), kailash_core::Retry::Never);
    }
}

#[tokio::test]
async fn a_broker_that_denies_idempotence_is_usable_without_it() {
    let mock = MockKafka::new(1);
    let denied = [RDKafkaRespErr::RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED; 20];
    mock.cluster.request_errors(RDKafkaApiKey::InitProducerId, &denied);
    let inputs = value!({"topic": "t", "value": 1});
    let error = mock.publish(value!({}), inputs.clone()).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "kafka.denied"), "{error:?}");
    assert!(error.hint().is_some_and(|hint| hint.contains("enable_idempotence")), "{error:?}");
    mock.publish(value!({"enable_idempotence": false}), inputs).await.unwrap();
    assert_eq!(mock.watermarks(0), (0, 1));
}

#[tokio::test]
async fn unknown_topic_is_reported() {
    let mock = MockKafka::new(1);
    mock.cluster.topic_error("t", RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART).unwrap();
    let error = mock.collect("g", value!({})).await.unwrap_err();
    assert_eq!(
        (error.kind(), error.code(), error.place()),
        (ErrorKind::Missing, "kafka.topic.unknown", Some("t"))
    );
}

#[tokio::test]
async fn unreachable_brokers_fail_the_node_within_the_timeout() {
    let mock = MockKafka::new(1);
    let unreachable = value!({"brokers": "127.0.0.1:1", "timeout_s": 1});
    let started = Instant::now();
    let error =
        mock.publish(unreachable.clone(), value!({"topic": "t", "messages": [1, 2]})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Timeout, "kafka.timeout"));
    assert!(error.message().contains("0 of 2 messages were delivered"), "{error}");
    let error = mock.collect("g", unreachable).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "kafka.unreachable"), "{error}");
    assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
}

#[tokio::test]
async fn publishing_resumes_after_the_cluster_recovers() {
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..1)).await;
    mock.cluster.broker_down(1).unwrap();
    let error = mock.publish(value!({"timeout_s": 1}), value!({"topic": "t", "value": 9})).await.unwrap_err();
    assert_eq!(error.code(), "kafka.timeout");
    mock.cluster.broker_up(1).unwrap();
    mock.fill(numbers(1..2)).await;
    let outputs = mock.collect("g", value!({"max_messages": 2})).await.unwrap();
    assert_eq!(
        (collected(&outputs), mock.watermarks(0)),
        (numbers(0..2), (0, 2)),
        "a message that timed out is not sent later"
    );
}

#[tokio::test]
async fn flow_does_not_repeat_what_other_partitions_have_stored() {
    let mock = MockKafka::new(1);
    mock.cluster.create_topic("late", 1, 1).unwrap();
    mock.cluster.partition_leader("late", 0, None).unwrap();
    let node = mock.node::<StreamPublisher>(value!({"timeout_s": 3})).unwrap();
    let Some(Streaming::Stage(factory)) = &node.body().streaming else { panic!("the node has no stage") };
    let cx = testing::flow_context();
    let process = async |topics: &[&str]| {
        let batch = topics.iter().map(|topic| value!({"topic": (*topic), "value": 1}).into()).collect();
        let mut stage = factory.open(node.inputs(value!({})).unwrap(), &cx).unwrap();
        stage.process(0, batch, &cx, &mut testing::FlowOutput::default()).await
    };

    let error = process(&["late", "t", "t"]).await.unwrap_err();
    assert_eq!(error.code(), "kafka.timeout");
    assert_ne!(error.retry(), kailash_core::Retry::Never);

    mock.cluster.partition_leader("late", 0, Some(1)).unwrap();
    Wait::new("the batch is stored").until(async || process(&["late", "t", "t"]).await.is_ok()).await;
    assert_eq!(mock.watermarks(0), (0, 2));

    process(&["t"]).await.unwrap();
    assert_eq!(mock.watermarks(0), (0, 3), "an equal message of a later batch is sent");
}

#[tokio::test]
async fn denied_producer_is_not_reused() {
    let mock = MockKafka::new(1);
    mock.fill(numbers(0..1)).await;
    let brokers = Brokers::One(mock.cluster.bootstrap_servers());
    let config = ProducerConfig {
        settings: KafkaSettings { brokers, username: None, password: None, policy: NodePolicy::default() },
        timeout: Duration::from_secs(30),
        max_message_bytes: 1 << 20,
        compression: Compression::None,
        idempotence: true,
    };
    let shared = mock.producers.acquire(&config, &testing::context(1)).await.unwrap();
    assert_eq!(mock.producers.count(), 1, "the producer is shared with the node");
    shared.callbacks.error(KafkaError::Global(RDKafkaErrorCode::Authentication), "wrong password");
    let inputs = value!({"topic": "t", "value": 1});
    let error = mock.publish(value!({}), inputs.clone()).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "kafka.denied"), "{error}");
    mock.publish(value!({}), inputs).await.unwrap();
}

#[tokio::test]
async fn password_is_read_from_its_reference_and_never_shown() {
    let mock = MockKafka::new(1);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "hush-hush").unwrap();
    let login = |password: &str| value!({"username": "ada", "password": password, "timeout_s": 2});
    // The mock does not support SASL and closes the connection.
    let path = format!("file:{}", file.path().display());
    let error = mock.publish(login(&path), value!({"topic": "t", "value": 1})).await.unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Timeout | ErrorKind::Denied), "{error:?}");
    assert!(!format!("{error:?}").contains("hush"), "{error:?}");
    let error = mock.collect("g", login(&path)).await.unwrap_err();
    assert!(!format!("{error:?}").contains("hush"), "{error:?}");
    let error =
        mock.publish(login("file:/no/such/file"), value!({"topic": "t", "value": 1})).await.unwrap_err();
    assert_eq!(error.code(), "io.not_found");
    let built =
        mock.node::<KafkaConsumer>(value!({"group_id": "g", "username": "ada", "password": "hush-hush"}));
    let debug_output = format!("{:?}", built.err().unwrap());
    assert!(
        debug_output.contains("`env:NAME` or `file:PATH`") && !debug_output.contains("hush"),
        "{debug_output}"
    );
}
