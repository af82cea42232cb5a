//! Tests of MQTT 3.1.1 and of the choice of a version.

use super::{
    peer::{CONNACK, scripted_peer},
    *,
};

const ACCEPTED: &[u8] = &[0x20, 2, 0, 0];
const WRONG_VERSION: &[u8] = &[0x20, 2, 0, 1];
const NOT_AUTHORIZED: &[u8] = &[0x20, 2, 0, 5];
const PUBACK: &[u8] = &[0x40, 2, 0, 1];
const SILENCE: &[u8] = &[];

async fn publish_to(version: &str, connections: Vec<Vec<&'static [u8]>>) -> Result<Map> {
    let config = value!({"broker": (scripted_peer(connections).await), "protocol_version": version});
    NodeTest::new::<MqttPublish>(config, &Services::default())?
        .run(value!({"topic": "t", "payload": 1}))
        .await
}

#[tokio::test]
async fn refusal_of_version_5_leads_to_3_1_1() {
    for refusal in [WRONG_VERSION, SILENCE, &[0x20, 3, 0, 0x84, 0]] {
        publish_to("auto", vec![vec![refusal], vec![ACCEPTED, PUBACK]]).await.unwrap();
    }
    let error = publish_to("auto", vec![vec![WRONG_VERSION], vec![NOT_AUTHORIZED]]).await.unwrap_err();
    assert_eq!(error.code(), "mqtt.denied");
}

#[tokio::test]
async fn outage_causes_no_downgrade() {
    for first in [vec![SILENCE], vec![CONNACK, SILENCE]] {
        publish_to("auto", vec![first, vec![SILENCE], vec![CONNACK, PUBACK]]).await.unwrap();
    }
}

#[tokio::test]
async fn unacknowledged_message_is_resent_in_3_1_1() {
    publish_to("3.1.1", vec![vec![ACCEPTED, SILENCE], vec![ACCEPTED, PUBACK]]).await.unwrap();
}

mod needs_mosquitto {
    use super::*;

    #[tokio::test]
    async fn persistent_session_of_3_1_1_keeps_messages_and_skips_an_oversized_one() {
        let broker = TestBroker::start().await;
        for qos in [1, 2] {
            let subscriber = |seconds: f64| {
                value!({
                    "protocol_version": "3.1.1", "client_id": "hall", "persistent": true, "qos": qos,
                    "max_message_bytes": 128, "skip_invalid": true, "max_messages": 2, "duration_s": seconds,
                })
            };
            collect(&broker, subscriber(0.01), "t").await.unwrap();
            let inputs = value!({"topic": "t", "messages": ["a", ("x".repeat(50_000)), "b"]});
            publish(&broker, value!({"protocol_version": "3.1.1", "qos": qos}), inputs).await.unwrap();
            let outputs = collect(&broker, subscriber(30.0), "t").await.unwrap();
            assert_eq!(payloads(&outputs), [value!("a"), value!("b")]);
            assert_eq!(outputs.get("skipped"), Some(&value!(1)));
        }
    }
}
