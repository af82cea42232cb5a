//! Tests of the cost of MQTT connections and of reconnecting.

use std::time::{Duration, Instant};

use kailash_core::Retry;

use super::{
    peer::{CONNACK, scripted_peer},
    *,
};

/// Packet identifier 1, no properties, QoS 1 granted (MQTT 5.0, 3.9).
const SUBACK: &[u8] = &[0x90, 4, 0, 1, 0, 1];
const PUBACK: &[u8] = &[0x40, 2, 0, 1];

async fn publish_to(broker: String) -> Result<Map> {
    let node = NodeTest::new::<MqttPublish>(value!({"broker": broker}), &Services::default())?;
    node.run(value!({"topic": "t", "payload": 1})).await
}

#[tokio::test]
async fn use_another_server_is_retried_and_server_moved_is_final() {
    let refused = |reason: u8| vec![&*vec![0x20, 3, 0, reason, 0].leak()];
    let ended = |reason: u8| vec![CONNACK, &*vec![0xe0, 2, reason, 0].leak()];
    for first in [refused(0x9c), ended(0x9c)] {
        publish_to(scripted_peer(vec![first, vec![CONNACK, PUBACK]]).await).await.unwrap();
    }
    for first in [refused(0x9d), ended(0x9d)] {
        let error = publish_to(scripted_peer(vec![first, vec![CONNACK, PUBACK]]).await).await.unwrap_err();
        assert_eq!((error.code(), error.retry()), ("mqtt.connect", Retry::Never), "{error}");
    }
}

#[tokio::test]
async fn a_subscription_continues_after_use_another_server() {
    let message = [SUBACK, &[0x30, 5, 0, 1, b't', 0, b'x']].concat().leak();
    let broker = scripted_peer(vec![vec![CONNACK, &[0xe0, 2, 0x9c, 0]], vec![CONNACK, &*message]]).await;
    let node =
        NodeTest::new::<MqttSubscribe>(value!({"broker": broker, "max_messages": 1}), &Services::default());
    assert_eq!(payloads(&node.unwrap().run(value!({"topics": "t"})).await.unwrap()), [value!("x")]);
}

#[tokio::test]
async fn no_message_is_lost_when_a_broker_exceeds_the_receive_maximum() {
    const COUNT: u16 = 3000;
    let publish = |id: u16| {
        let head = [0x32, 10, 0, 1, b't'];
        let payload = id.to_string();
        [&head, &id.to_be_bytes()[..], &[0], payload.as_bytes()].concat()
    };
    let ids = 1000..1000 + COUNT;
    let flood: Vec<u8> = ids.clone().flat_map(publish).collect();
    // A resumed session has its backlog before the SUBACK.
    for response in [[SUBACK, &flood[..]].concat(), [&flood[..], SUBACK].concat()] {
        let broker = scripted_peer(vec![vec![CONNACK, &*response.leak()]]).await;
        let config = value!({"broker": broker, "format": "json", "max_messages": (u64::from(COUNT)), "duration_s": 20});
        let node = NodeTest::new::<MqttSubscribe>(config, &Services::default()).unwrap();
        let streamed = node.stream(value!({"topics": "t"}), vec![]).await.unwrap();
        let numbers = streamed.items[0].iter().filter_map(|message| message.get("payload")?.as_u64());
        assert!(numbers.eq(ids.clone().map(u64::from)), "{} messages", streamed.items[0].len());
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_connection_takes_less_than_two_megabytes() {
    let resident_kb = || -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.trim_end_matches("kB").trim().parse().unwrap()
    };
    let before = resident_kb();
    let mut nodes = Vec::new();
    for _ in 0..20 {
        // This peer announces no Receive Maximum, which would limit the slots too.
        let config = value!({"broker": (scripted_peer(vec![vec![CONNACK, PUBACK]]).await)});
        let node = NodeTest::new::<MqttPublish>(config, &Services::default()).unwrap();
        node.run(value!({"topic": "t", "payload": 1})).await.unwrap();
        nodes.push(node);
    }
    let each = resident_kb().saturating_sub(before) / nodes.len();
    assert!(each < 2048, "{each} kB for each connection");
}

#[tokio::test]
async fn messages_held_by_the_receive_maximum_are_sent_in_one_write() {
    // Receive Maximum 2. The peer acknowledges two messages for each read, and a stray acknowledgement is an error.
    let connack: &[u8] = &[0x20, 6, 0, 0, 3, 0x21, 0, 2];
    let both: &[u8] = &[0x40, 2, 0, 1, 0x40, 2, 0, 2];
    let config = value!({"broker": (scripted_peer(vec![vec![connack, both, both, both]]).await)});
    let node = NodeTest::new::<MqttPublish>(config, &Services::default()).unwrap();
    let outputs = node.run(value!({"topic": "t", "messages": [1, 2, 3, 4, 5, 6]})).await.unwrap();
    assert_eq!(outputs.get("published"), Some(&value!(6)));
}

mod needs_mosquitto {
    use super::*;

    #[tokio::test]
    async fn idle_connection_is_kept_by_its_pings() {
        let broker = TestBroker::start().await;
        let idle = async |version: &str| {
            let config = value!({"protocol_version": version, "client_id": version, "persistent": false, "keep_alive_s": 2});
            let answer = format!("Sending PINGRESP to {version}");
            tokio::select! {
                ended = collect(&broker, config, "t") => panic!("{ended:?}"),
                () = broker.wait_for_new_log(&answer, 1) => {}
            }
        };

        tokio::join!(idle("5"), idle("3.1.1"));

        assert_eq!(broker.count_log_lines("New client connected"), 2);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_batch_does_not_wait_for_a_delayed_tcp_acknowledgement() {
        let broker = TestBroker::start_with(|_| "allow_anonymous true\nset_tcp_nodelay false\n".into()).await;
        let node = node::<MqttPublish>(&broker, value!({})).unwrap();
        let mut times = Vec::new();
        for _ in 0..40 {
            let started = Instant::now();
            node.run(value!({"topic": "t", "messages": [1, 2, 3]})).await.unwrap();
            times.push(started.elapsed());
        }
        // Linux delays none of the first acknowledgements of a connection, and the others by 40 ms.
        assert!(times[20..].iter().any(|time| *time < Duration::from_millis(35)), "{times:?}");
    }
}
