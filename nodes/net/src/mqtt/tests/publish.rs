//! Tests of `MQTTPublish` against a broker.

use std::time::Duration;

use kailash_core::{ErrorKind, Retry, Value, value};

use super::{
    peer::{CONNACK, scripted_peer},
    *,
};

/// Returns the outputs of a subscriber with `config` that listens while `publishing` runs.
async fn received(
    broker: &TestBroker,
    config: Value,
    topics: &str,
    publishing: impl Future<Output = ()>,
) -> Map {
    let subscriber = collect(broker, config, topics);
    let before = broker.count_log_lines("Sending SUBACK");
    let publishing = async {
        broker.wait_for_new_log("Sending SUBACK", before).await;
        publishing.await;
    };
    tokio::join!(subscriber, publishing).0.unwrap()
}

#[tokio::test]
async fn qos_2_message_is_in_doubt_after_a_lost_session() {
    // The peer accepts the connection and the message, then loses the session like a broker without persistence.
    let broker = scripted_peer(vec![vec![CONNACK, b""], vec![CONNACK]]).await;
    let broker = value!({"broker": broker, "qos": 2});
    let node = NodeTest::new::<MqttPublish>(broker, &Services::default()).unwrap();
    let error = node.run(value!({"topic": "t", "payload": 1})).await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("mqtt.in_doubt", Retry::Never), "{error}");
}

#[tokio::test]
async fn batch_is_not_retried_after_a_qos_2_message_was_sent() {
    for (qos, never) in [(1, false), (2, true)] {
        // The peer accepts the connection and never acknowledges a message.
        let broker = scripted_peer(vec![vec![CONNACK]]).await;
        let config = value!({"broker": broker, "qos": 1, "timeout_s": 0.5});
        let node = NodeTest::new::<MqttPublish>(config, &Services::default()).unwrap();
        let messages = value!([{"topic": "a", "payload": 1}, {"topic": "b", "payload": 2, "qos": qos}]);
        let error = node.run(value!({"messages": messages})).await.unwrap_err();
        assert_eq!((error.code(), error.retry() == Retry::Never), ("mqtt.timeout", never), "{error}");
    }
}

#[tokio::test]
async fn unreachable_broker_fails_within_the_timeout() {
    let broker = value!({"broker": "mqtt://127.0.0.1:9", "timeout_s": 0.3});
    let node = NodeTest::new::<MqttPublish>(broker, &Services::default()).unwrap();
    let started = std::time::Instant::now();
    let error = node.run(value!({"topic": "t", "payload": 1})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "mqtt.connect"), "{error}");
    assert_eq!(error.place(), Some("mqtt://127.0.0.1:9"));
    assert!(matches!(error.retry(), Retry::After(_)));
    assert!(started.elapsed() < Duration::from_secs(5));
}

#[tokio::test]
async fn silent_peer_fails_within_the_timeout() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let broker = value!({"broker": (format!("mqtt://{}", listener.local_addr().unwrap())), "timeout_s": 0.3});
    let node = NodeTest::new::<MqttPublish>(broker, &Services::default()).unwrap();
    let error = node.run(value!({"topic": "t", "payload": 1})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "mqtt.connect"), "{error}");
}

mod needs_mosquitto {
    use super::*;

    #[tokio::test]
    async fn messages_of_every_qos_arrive_as_they_were_sent() {
        let broker = TestBroker::start().await;
        let config = value!({"qos": 2, "max_messages": 3, "format": "json"});
        let result = received(&broker, config, "plant/+", async {
            for qos in [0, 1, 2] {
                let inputs = value!({"topic": (format!("plant/{qos}")), "payload": {"qos": qos, "t": 20.5}});
                let outputs = publish(&broker, value!({"qos": qos}), inputs).await.unwrap();
                assert_eq!(outputs.get("published"), Some(&value!(1)));
            }
        });
        let result = result.await;
        for (qos, message) in result.get("messages").and_then(Value::as_list).unwrap().iter().enumerate() {
            assert_eq!(message.get("topic"), Some(&value!(format!("plant/{qos}"))));
            assert_eq!(message.get("payload"), Some(&value!({"qos": qos, "t": 20.5})));
            assert_eq!(
                (message.get("qos"), message.get("retain")),
                (Some(&value!(qos)), Some(&value!(false)))
            );
            assert!(message.get("received_at").and_then(Value::as_str).unwrap().ends_with('Z'));
        }
        assert_eq!(result.get("count"), Some(&value!(3)));
    }

    #[tokio::test]
    async fn a_list_is_published_in_order_over_one_connection_that_later_runs_share() {
        let broker = TestBroker::start().await;
        let numbers: Vec<Value> = (0..1000).map(Value::from).collect();
        let config = value!({"max_messages": 1001, "format": "json"});
        let result = received(&broker, config, "n/#", async {
            let inputs = value!({"topic": "n/all", "messages": (numbers.clone())});
            let outputs = publish(&broker, value!({}), inputs).await.unwrap();
            assert_eq!(outputs.get("published"), Some(&value!(1000)));
            publish(&broker, value!({}), value!({"topic": "n/last", "payload": 1000})).await.unwrap();
        });
        let expected: Vec<Value> = (0..1001).map(Value::from).collect();
        assert_eq!(payloads(&result.await), expected);
        assert_eq!(broker.count_log_lines("New client connected"), 2, "one subscriber, one publisher");
    }

    #[tokio::test]
    async fn a_stream_is_published_batch_by_batch_and_each_message_may_name_its_topic() {
        let broker = TestBroker::start().await;
        let result = received(&broker, value!({"max_messages": 3}), "s/#", async {
            let batches = vec![
                vec![value!("a"), value!({"topic": "s/other", "payload": "b", "qos": 2})],
                vec![],
                vec![value!("c")],
            ];
            let node = node::<MqttPublish>(&broker, value!({})).unwrap();
            let streamed = node.stream(value!({"topic": "s/main"}), batches).await.unwrap();
            assert_eq!(streamed.outputs.get("published"), Some(&value!(3)));
        });
        let result = result.await;
        assert_eq!(payloads(&result), ["a", "b", "c"].map(Value::from));
        let topics = result.get("messages").and_then(Value::as_list).unwrap().iter();
        let topics: Vec<_> =
            topics.map(|message| message.get("topic").and_then(Value::as_str).unwrap()).collect();
        assert_eq!(topics, ["s/main", "s/other", "s/main"]);
    }

    #[tokio::test]
    async fn retained_message_reaches_later_subscribers_and_an_empty_one_clears_it() {
        let broker = TestBroker::start().await;
        let retain = value!({"retain": true});
        publish(&broker, retain.clone(), value!({"topic": "state", "payload": "on"})).await.unwrap();
        let result = collect(&broker, value!({"max_messages": 1}), "state").await.unwrap();
        assert_eq!(payloads(&result), [value!("on")]);
        let first = &result.get("messages").and_then(Value::as_list).unwrap()[0];
        assert_eq!(first.get("retain"), Some(&value!(true)));
        publish(&broker, retain, value!({"topic": "state", "payload": ""})).await.unwrap();
        let result = received(&broker, value!({"max_messages": 1}), "state", async {
            publish(&broker, value!({}), value!({"topic": "state", "payload": "new"})).await.unwrap();
        });
        assert_eq!(payloads(&result.await), [value!("new")], "a retained message would have arrived first");
    }

    #[tokio::test]
    async fn messages_survive_a_broker_restart() {
        let mut broker = TestBroker::start().await;
        publish(&broker, value!({}), value!({"topic": "t", "payload": "first"})).await.unwrap();
        broker.kill().await;
        let config = value!({"retain": true});
        let node = node::<MqttPublish>(&broker, config).unwrap();
        let messages: Vec<Value> =
            (0..300).map(|n| value!({"topic": (format!("r/{n}")), "payload": (n.to_string())})).collect();
        let publishing = node.run(value!({"messages": messages}));
        let (outputs, ()) = tokio::join!(publishing, broker.restart());
        assert_eq!(outputs.unwrap().get("published"), Some(&value!(300)));
        let result = collect(&broker, value!({"max_messages": 300}), "r/#").await.unwrap();
        assert_eq!(result.get("count"), Some(&value!(300)));
    }

    #[tokio::test]
    async fn oversized_payload_is_rejected_before_sending() {
        let broker = TestBroker::start_with(|_| "allow_anonymous true\nmax_packet_size 2000\n".into()).await;
        let inputs = |bytes: usize| value!({"topic": "t", "payload": ("x".repeat(bytes))});
        for (config, bytes) in [(value!({"max_payload_bytes": 100}), 101), (value!({}), 2000)] {
            let error = publish(&broker, config, inputs(bytes)).await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "mqtt.too_large"));
            assert_eq!(error.retry(), Retry::Never);
        }
        publish(&broker, value!({}), inputs(1900)).await.unwrap();
    }

    #[tokio::test]
    async fn error_reports_how_many_messages_were_accepted() {
        let broker = TestBroker::start_with(|folder| {
            let file = folder.join("acl");
            std::fs::write(&file, "topic readwrite open/#\n").unwrap();
            format!("allow_anonymous true\nacl_file {}\n", file.display())
        });
        let broker = broker.await;
        let messages = value!([{"topic": "open/a", "payload": 1}, {"topic": "shut/b", "payload": 2}]);
        let error = publish(&broker, value!({}), value!({"messages": (messages.clone())})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "mqtt.denied"), "{error}");
        assert_eq!(error.place(), Some("shut/b"));
        assert!(error.message().contains("1 of 2"), "{error}");
        let error = publish(&broker, value!({"qos": 2}), value!({"messages": messages})).await.unwrap_err();
        assert_eq!(error.code(), "mqtt.denied", "{error}");
    }

    #[tokio::test]
    async fn connection_survives_a_cancelled_publisher_and_disconnects_when_dropped() {
        let mut broker = TestBroker::start().await;
        let id = value!({"client_id": "pub-1"});
        publish(&broker, id.clone(), value!({"topic": "t", "payload": 1})).await.unwrap();
        broker.wait_for_log("as pub-1").await;
        let node = node::<MqttPublish>(&broker, id.clone()).unwrap();
        let endless: Vec<Value> = vec![value!("x"); 100_000];
        let cancelled = tokio::time::timeout(
            Duration::from_millis(1),
            node.run(value!({"topic": "t", "messages": endless})),
        );
        assert!(cancelled.await.is_err());
        publish(&broker, id, value!({"topic": "t", "payload": 2})).await.unwrap();
        assert_eq!(broker.count_log_lines("New client connected"), 1);
        drop(node);
        broker.clients = MqttClients::default();
        broker.wait_for_log("Client pub-1 disconnected").await;
    }
}
