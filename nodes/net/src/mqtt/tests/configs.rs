//! Tests of config and input validation, and of the effects that the MQTT nodes declare.

use kailash_core::{ErrorKind, Registry, node::Effect, validate::Nesting};

use super::*;

fn configure(name: &str, config: &Value) -> std::result::Result<(Effect, bool), Vec<String>> {
    let mut registry = Registry::new();
    crate::mqtt::register(&mut registry).unwrap();
    let node =
        registry.get(name).unwrap().configure(config.as_map().unwrap(), &registry, &Nesting::default());
    match node {
        Ok(node) => Ok((node.effect, node.honours_key)),
        Err(issues) => Err(issues
            .iter()
            .map(|issue| format!("{} {}", issue.code, issue.place.as_deref().unwrap_or_default()))
            .collect()),
    }
}

#[test]
fn config_issues_are_all_reported_with_their_location() {
    let issues = configure(
        "MQTTPublish",
        &value!({"broker": "http://b", "qos": 3, "client_id": "", "timeout_s": 0, "ca_file": "x", "topic": "a/#"}),
    );
    let expected = [
        "mqtt.broker config.broker",
        "mqtt.qos config.qos",
        "mqtt.client_id config.client_id",
        "mqtt.tls config.ca_file",
        "config.seconds config.timeout_s",
        "mqtt.topic config.topic",
    ];
    assert_eq!(issues.unwrap_err(), expected);
    let issues = configure(
        "MQTTSubscribe",
        &value!({"broker": "mqtt://b", "persistent": true, "max_messages": 0, "duration_s": (-1), "max_message_bytes": 1, "topics": ["a", "b#"]}),
    );
    let expected = [
        "config.seconds config.duration_s",
        "mqtt.max_messages config.max_messages",
        "mqtt.max_message_bytes config.max_message_bytes",
        "mqtt.client_id config.persistent",
        "mqtt.topic config.topics",
    ];
    assert_eq!(issues.unwrap_err(), expected);
}

#[tokio::test]
async fn reply_accepts_only_stream_items() {
    let config = value!({"broker": "mqtt://b", "reply": true, "topic": "t", "payload": 1});
    let issues = configure("MQTTPublish", &config);
    assert_eq!(issues.unwrap_err(), ["mqtt.reply config.topic", "mqtt.reply config.payload"]);
    let config = value!({"broker": "mqtt://b", "reply": true});
    let node = NodeTest::new::<MqttPublish>(config, &Services::default()).unwrap();
    let error = node.run(value!({"messages": ["x"]})).await.unwrap_err();
    assert!(error.message().contains("no whole-value form"), "{error}");
}

#[test]
fn publishing_and_persistent_or_shared_subscriptions_are_effectful() {
    let broker = value!({"broker": "mqtt://b"});
    assert_eq!(configure("MQTTPublishNode", &broker), Ok((Effect::Effectful, false)));
    let effect = |overrides: Value| {
        let mut config = broker.clone().into_map().unwrap();
        config.extend(overrides.into_map().unwrap());
        configure("MQTTSubscribeNode", &config.into())
    };
    assert_eq!(effect(value!({"topics": ["a", "b/#"]})), Ok((Effect::Idempotent, false)));
    for config in [
        value!({"topics": "a", "persistent": true, "client_id": "c"}),
        value!({"topics": ["a", "$share/group/b"]}),
        value!({}),
    ] {
        assert_eq!(effect(config.clone()), Ok((Effect::Effectful, false)), "{config:?}");
    }
}

#[tokio::test]
async fn invalid_inputs_are_rejected_without_connecting() {
    let node =
        NodeTest::new::<MqttPublish>(value!({"broker": "mqtt://127.0.0.1:9"}), &Services::default()).unwrap();
    for (inputs, code) in [
        (value!({"topic": "t"}), "mqtt.payload"),
        (value!({"topic": "t", "payload": 1, "messages": [1]}), "mqtt.payload"),
        (value!({"payload": 1}), "mqtt.topic"),
        (value!({"topic": "t/+", "payload": 1}), "mqtt.topic"),
        (value!({"messages": [{"payload": 1}]}), "mqtt.topic"),
        (value!({"topic": "t", "messages": [{"payload": 1, "qos": 7}]}), "mqtt.qos"),
    ] {
        let error = node.run(inputs).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code));
    }
    let empty = node.run(value!({"topic": "t", "messages": []})).await.unwrap();
    assert_eq!(empty.get("published"), Some(&value!(0)), "an empty list needs no broker");
    let node = NodeTest::new::<MqttSubscribe>(value!({"broker": "mqtt://127.0.0.1:9"}), &Services::default())
        .unwrap();
    for topics in [value!([]), value!(7), value!(["a", 1]), value!("a#")] {
        assert_eq!(node.run(value!({"topics": topics})).await.unwrap_err().code(), "mqtt.topic");
    }
}
