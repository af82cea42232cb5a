//! Tests of the birth message and the last will.

use super::*;

fn with_presence(version: &str, qos: u8) -> Value {
    let message = |payload: &str| value!({"topic": "status", "payload": payload, "qos": qos, "retain": true});
    value!({"protocol_version": version, "client_id": "gateway", "birth": (message("online")), "will": (message("offline"))})
}

#[test]
fn will_that_no_broker_would_take_is_refused() {
    for will in [
        value!({"topic": "status/#", "payload": "offline"}),
        value!({"topic": "status", "payload": "offline", "qos": 3}),
        value!({"topic": "status", "payload": ("x".repeat(65_536))}),
    ] {
        let config = value!({"broker": "mqtt://127.0.0.1", "will": will});
        assert!(NodeTest::new::<MqttPublish>(config, &Services::default()).is_err());
    }
}

mod needs_mosquitto {
    use kailash_nodes_kit::testing::{FlowOutput, flow_context};

    use super::*;

    const VERSIONS: [&str; 2] = ["5", "3.1.1"];
    /// What Mosquitto logs for a message of the gateway.
    const RECEIVED: &str = "Received PUBLISH from gateway";

    async fn retained_status(broker: &TestBroker) -> Vec<Value> {
        payloads(&collect(broker, value!({"max_messages": 1}), "status").await.unwrap())
    }

    #[tokio::test]
    async fn birth_follows_each_connection_and_the_broker_publishes_the_will_of_a_lost_one() {
        for version in VERSIONS {
            let mut broker = TestBroker::start().await;
            for _ in 0..2 {
                publish(&broker, with_presence(version, 1), value!({"topic": "t", "payload": 1}))
                    .await
                    .unwrap();
            }
            broker.wait_for_new_log("'t'", 1).await;
            assert_eq!(broker.count_log_lines(RECEIVED), 3, "both nodes share a connection, with one birth");

            broker.kill().await;
            broker.restart().await;
            assert_eq!(retained_status(&broker).await, [value!("online")], "{version}");

            // A client with the same id ends the connection without a DISCONNECT.
            let subscriptions = broker.count_log_lines("Sending SUBACK");
            let take_over = async {
                broker.wait_for_new_log("Sending SUBACK", subscriptions).await;
                collect(
                    &broker,
                    value!({"client_id": "gateway", "persistent": false, "duration_s": 0.01}),
                    "t",
                )
                .await
                .unwrap();
            };
            let watch = collect(&broker, value!({"max_messages": 1, "skip_retained": true}), "status");
            let (seen, ()) = tokio::join!(watch, take_over);
            assert_eq!(payloads(&seen.unwrap()), [value!("offline")], "{version}");
        }
    }

    #[tokio::test]
    async fn birth_outlasts_the_late_will_of_a_former_process() {
        let broker = TestBroker::start().await;
        let mut config = with_presence("5", 1).into_map().unwrap();
        config.remove("client_id");
        config.extend([("topics".into(), "status".into()), ("keep_alive_s".into(), 2.into())]);
        let mut source =
            node::<MqttSubscribe>(&broker, config.into()).unwrap().source(&flow_context()).unwrap();
        let mut out = FlowOutput::default();
        while out.items.is_empty() {
            source.pull(&flow_context(), &mut out).await.unwrap();
        }

        let will = value!({"topic": "status", "payload": "offline"});
        publish(&broker, value!({"retain": true}), will).await.unwrap();
        while out.items.len() < 3 {
            source.pull(&flow_context(), &mut out).await.unwrap();
        }

        assert_eq!(retained_status(&broker).await, [value!("online")]);
    }

    #[tokio::test]
    async fn subscriber_is_born_after_its_subscription_and_leaves_its_will_at_a_clean_stop() {
        for (version, qos) in VERSIONS.into_iter().flat_map(|version| [0, 1, 2].map(|qos| (version, qos))) {
            let broker = TestBroker::start().await;
            let mut config = with_presence(version, qos).into_map().unwrap();
            config.insert("topics", "status");
            let mut source =
                node::<MqttSubscribe>(&broker, config.into()).unwrap().source(&flow_context()).unwrap();

            let mut out = FlowOutput::default();
            while out.items.is_empty() {
                source.pull(&flow_context(), &mut out).await.unwrap();
            }
            assert_eq!(out.items[0].get("payload"), Some(&value!("online")), "{version}, {qos}");
            assert_eq!(out.items[0].get("retain"), Some(&value!(false)), "{version}, {qos}");

            source.finish(&flow_context()).await.unwrap();
            broker.wait_for_log("Received DISCONNECT from gateway").await;
            assert_eq!(broker.count_log_lines(RECEIVED), 2, "{version}, {qos}");
            assert_eq!(retained_status(&broker).await, [value!("offline")], "{version}, {qos}");
        }
    }
}
