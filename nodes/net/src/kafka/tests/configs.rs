//! Tests of config validation and of the effects that the Kafka nodes declare.

use kailash_core::{Registry, node::Effect, validate::Nesting};

use super::*;

fn configure(name: &str, config: &Value) -> std::result::Result<(Effect, Vec<String>), Vec<String>> {
    let mut registry = Registry::new();
    crate::kafka::register(&mut registry).unwrap();
    let describe = |issues: &[kailash_core::validate::Issue]| {
        let issues = issues.iter();
        issues.map(|issue| format!("{} {}", issue.code, issue.place.as_deref().unwrap_or_default())).collect()
    };
    let node =
        registry.get(name).unwrap().configure(config.as_map().unwrap(), &registry, &Nesting::default());
    match node {
        Ok(node) => Ok((node.effect, describe(&node.warnings))),
        Err(issues) => Err(describe(&issues)),
    }
}

#[test]
fn config_issues_are_all_reported_with_their_location() {
    let issues = configure(
        "StreamPublisherNode",
        &value!({"brokers": "http://b", "username": "a", "timeout_s": 0, "max_message_bytes": 1, "topic": "a b"}),
    );
    let expected = [
        "kafka.brokers config.brokers",
        "kafka.password config.username",
        "config.seconds config.timeout_s",
        "kafka.max_message_bytes config.max_message_bytes",
        "kafka.topic config.topic",
    ];
    assert_eq!(issues.unwrap_err(), expected);
    let issues = configure(
        "KafkaConsumer",
        &value!({"brokers": [], "group_id": "", "max_messages": 0, "duration_s": (-1), "topics": ["a", "b#"]}),
    );
    let expected = [
        "kafka.brokers config.brokers",
        "kafka.group_id config.group_id",
        "config.seconds config.duration_s",
        "kafka.max_messages config.max_messages",
        "kafka.topic config.topics",
    ];
    assert_eq!(issues.unwrap_err(), expected);
}

#[test]
fn both_node_types_are_effectful() {
    let publisher = value!({"bootstrap_servers": ["a:9092", "b:9092"]});
    assert_eq!(configure("StreamPublisher", &publisher), Ok((Effect::Effectful, vec![])));
    let consumer = value!({"brokers": "a", "group_id": "g", "auto_offset_reset": "earliest"});
    assert_eq!(configure("KafkaConsumerNode", &consumer), Ok((Effect::Effectful, vec![])));
}

#[test]
fn cleartext_password_to_a_remote_broker_causes_a_warning() {
    let login = |brokers: &str| value!({"brokers": brokers, "username": "a", "password": "env:P"});
    let warnings = vec!["kafka.cleartext config.password".to_owned()];
    assert_eq!(configure("StreamPublisher", &login("far:9092")), Ok((Effect::Effectful, warnings)));
    assert_eq!(configure("StreamPublisher", &login("localhost:9092")), Ok((Effect::Effectful, vec![])));
}
