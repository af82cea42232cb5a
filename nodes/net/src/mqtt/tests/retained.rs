//! Tests of how `MQTTSubscribe` marks and skips retained messages.

use super::{
    peer::{CONNACK, scripted_peer},
    *,
};

#[tokio::test]
async fn retained_message_is_skipped_although_the_broker_was_asked_for_none() {
    let suback: &[u8] = &[0x90, 4, 0, 1, 0, 1];
    let retained: &[u8] = &[0x33, 7, 0, 1, b't', 0, 1, 0, b'{'];
    let live: &[u8] = &[0x32, 7, 0, 1, b't', 0, 2, 0, b'7'];
    // The broker closes the first connection, and repeats the retained message in the resumed session.
    let resumed: &[u8] = &[0x20, 3, 1, 0, 0];
    let second_suback: &[u8] = &[0x90, 4, 0, 2, 0, 1];
    let connections = vec![
        vec![CONNACK, &*[suback, retained].concat().leak()],
        vec![resumed, &*[second_suback, retained, live].concat().leak()],
    ];
    let broker = scripted_peer(connections).await;
    let config = value!({"broker": broker, "format": "json", "skip_retained": true, "max_messages": 1});
    let node = NodeTest::new::<MqttSubscribe>(config, &Services::default()).unwrap();

    let outputs = node.run(value!({"topics": "t"})).await.unwrap();

    assert_eq!(payloads(&outputs), [value!(7)]);
    assert_eq!(outputs.get("skipped"), Some(&value!(0)));
}

mod needs_mosquitto {
    use super::*;

    const VERSIONS: [&str; 2] = ["5", "3.1.1"];

    async fn retain(broker: &TestBroker, topic: &str, payload: &str) {
        publish(broker, value!({"retain": true}), value!({"topic": topic, "payload": payload}))
            .await
            .unwrap();
    }

    /// Returns the payload and the mark of each message of a stream, during which a sensor retains `payload`.
    async fn start_once(broker: &TestBroker, config: Value, payload: &str) -> Value {
        let node = node::<MqttSubscribe>(broker, config).unwrap();
        let before = broker.count_log_lines("Sending SUBACK");
        let sensor = async {
            broker.wait_for_new_log("Sending SUBACK", before).await;
            retain(broker, "meters/1", payload).await;
        };

        let (streamed, ()) = tokio::join!(node.stream(value!({"topics": "meters/+"}), vec![]), sensor);

        let messages = &streamed.unwrap().items[0];
        messages
            .iter()
            .flat_map(|item| ["payload", "retain"].map(|key| item.get(key).cloned().unwrap()))
            .collect()
    }

    #[tokio::test]
    async fn only_the_stored_message_is_marked_by_default() {
        let broker = TestBroker::start().await;
        for version in VERSIONS {
            retain(&broker, "meters/1", "old").await;
            let config = value!({"protocol_version": version, "max_messages": 2});

            assert_eq!(
                start_once(&broker, config, "new").await,
                value!(["old", true, "new", false]),
                "{version}"
            );
        }
    }

    #[tokio::test]
    async fn no_start_repeats_a_retained_message() {
        // A skipped message that is not acknowledged would hold up the next one.
        let broker =
            TestBroker::start_with(|_| "allow_anonymous true\nmax_inflight_messages 1\n".into()).await;
        retain(&broker, "meters/2", "not JSON").await;
        for version in VERSIONS {
            for reading in [5, 6] {
                let config = value!({
                    "protocol_version": version, "format": "json", "skip_retained": true, "max_messages": 1,
                    "duration_s": 30,
                });

                let seen = start_once(&broker, config, &reading.to_string()).await;

                assert_eq!(seen, value!([reading, false]), "{version}");
            }
        }
    }

    #[tokio::test]
    async fn persistent_session_gets_once_what_was_retained_in_its_absence() {
        let broker = TestBroker::start().await;
        for version in VERSIONS {
            let config = |messages: u64| {
                value!({
                    "protocol_version": version, "client_id": version, "persistent": true, "skip_retained": true,
                    "max_messages": messages, "duration_s": 30,
                })
            };
            assert_eq!(start_once(&broker, config(1), "first").await, value!(["first", false]), "{version}");

            retain(&broker, "meters/1", "missed").await;

            let seen = start_once(&broker, config(2), "last").await;
            assert_eq!(seen, value!(["missed", false, "last", false]), "{version}");
        }
    }

    #[tokio::test]
    async fn new_session_after_a_broker_restart_repeats_no_retained_message() {
        for version in VERSIONS {
            // The broker saves the retained message, and nothing after it. So it forgets the session.
            let mut broker =
                TestBroker::start_with(|_| "allow_anonymous true\npersistence true\n".into()).await;
            retain(&broker, "meters/1", "old").await;
            broker.save().await;
            let config = value!({"protocol_version": version, "skip_retained": true, "max_messages": 1});
            let node = node::<MqttSubscribe>(&broker, config).unwrap();
            let running = tokio::spawn(async move { node.run(value!({"topics": "meters/+"})).await });
            broker.wait_for_log("Sending SUBACK").await;

            broker.kill().await;
            broker.restart().await;
            let stored = collect(&broker, value!({"max_messages": 1}), "meters/1").await.unwrap();
            assert_eq!(payloads(&stored), [value!("old")]);
            broker.wait_for_new_log("Sending SUBACK", 1).await;
            retain(&broker, "meters/1", "new").await;

            assert_eq!(payloads(&running.await.unwrap().unwrap()), [value!("new")], "{version}");
        }
    }
}
