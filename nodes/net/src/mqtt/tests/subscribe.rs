//! Tests of `MQTTSubscribe` against a broker.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind,
    node::{Emit, Item},
};

use super::*;

async fn send(broker: &TestBroker, topic: &str, payloads: impl IntoIterator<Item = Value>) {
    let payloads: Vec<Value> = payloads.into_iter().collect();
    let inputs = value!({"topic": topic, "messages": payloads});
    publish(broker, value!({}), inputs).await.unwrap();
}

#[tokio::test]
async fn unreachable_broker_fails_within_the_timeout() {
    let config = value!({"broker": "mqtt://127.0.0.1:9", "timeout_s": 0.3});
    let node = NodeTest::new::<MqttSubscribe>(config, &Services::default()).unwrap();
    let began = std::time::Instant::now();
    let error = node.run(value!({"topics": "a"})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "mqtt.connect"));
    let error = node.stream(value!({"topics": "a"}), vec![]).await.unwrap_err();
    assert_eq!(error.code(), "mqtt.connect");
    assert!(began.elapsed() < Duration::from_secs(5));
}

mod needs_mosquitto {
    use std::sync::Arc;

    use kailash_nodes_kit::testing::{self, FlowOutput};
    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn stream_ends_at_max_messages() {
        let broker = TestBroker::start().await;
        let node = node::<MqttSubscribe>(&broker, value!({"max_messages": 600, "format": "json"})).unwrap();
        let streaming = node.stream(value!({"topics": ["a/#", "b"]}), vec![]);
        let sending = async {
            broker.wait_for_log("Sending SUBACK").await;
            send(&broker, "a/1", (0..400).map(Value::from)).await;
            send(&broker, "b", (400..700).map(Value::from)).await;
        };
        let collected = tokio::join!(streaming, sending).0.unwrap();
        let numbers: Vec<Value> =
            collected.items[0].iter().map(|m| m.get("payload").cloned().unwrap()).collect();
        assert_eq!(numbers, (0..600).map(Value::from).collect::<Vec<_>>());
        assert_eq!(collected.outputs.get("count"), Some(&value!(600)));
        assert_eq!(collected.outputs.get("dropped"), Some(&value!(0)));
    }

    #[tokio::test]
    async fn stream_ends_after_its_duration_and_disconnects() {
        let broker = TestBroker::start().await;
        let config = value!({"duration_s": 0.2, "client_id": "sub-1", "persistent": false});
        let node = node::<MqttSubscribe>(&broker, config).unwrap();
        let collected = node.stream(value!({"topics": "a"}), vec![]).await.unwrap();
        assert!(collected.items[0].is_empty());
        assert_eq!(collected.outputs.get("count"), Some(&value!(0)));
        broker.wait_for_log("Client sub-1 disconnected").await;
    }

    #[tokio::test]
    async fn cancelled_subscriber_disconnects() {
        let broker = TestBroker::start().await;
        let node =
            node::<MqttSubscribe>(&broker, value!({"client_id": "sub-2", "persistent": false})).unwrap();
        {
            let running = node.run(value!({"topics": "a"}));
            let subscribed = broker.wait_for_log("Sending SUBACK to sub-2");
            tokio::select! {
                _ = running => panic!("the subscriber ended instead of waiting"),
                _ = subscribed => {}
            }
        }
        broker.wait_for_log("Client sub-2 disconnected").await;
    }

    #[tokio::test]
    async fn subscriber_resubscribes_after_a_broker_restart() {
        let mut broker = TestBroker::start().await;
        let node = node::<MqttSubscribe>(&broker, value!({"max_messages": 2})).unwrap();
        let running = tokio::spawn(async move { node.stream(value!({"topics": "a"}), vec![]).await });
        broker.wait_for_log("Sending SUBACK").await;
        send(&broker, "a", [value!("before")]).await;
        broker.wait_for_log("Received PUBACK").await;
        broker.kill().await;
        broker.restart().await;
        broker.wait_for_log("Sending SUBACK").await;
        send(&broker, "a", [value!("after")]).await;
        let result = running.await.unwrap().unwrap();
        let payloads: Vec<_> = result.items[0].iter().filter_map(|message| message.get("payload")).collect();
        assert_eq!(payloads, [&value!("before"), &value!("after")]);
    }

    #[tokio::test]
    async fn collected_messages_are_redelivered_after_a_failure() {
        let broker = TestBroker::start().await;
        let config = |seconds: f64, skip: bool| {
            value!({
                "client_id": "whole", "persistent": true, "format": "json", "max_messages": 301, "duration_s": seconds,
                "skip_invalid": skip,
            })
        };
        let collecting = collect(&broker, config(20.0, false), "w");
        let sending = async {
            broker.wait_for_log("Sending SUBACK").await;
            send(&broker, "w", (0..300).map(Value::from)).await;
            send(&broker, "w", [value!("{"), value!(300)]).await;
        };
        let error = tokio::join!(collecting, sending).0.unwrap_err();
        assert_eq!(error.code(), "mqtt.payload", "{error}");
        broker.wait_for_log("Client whole disconnected").await;
        let result = collect(&broker, config(20.0, true), "w").await.unwrap();
        assert_eq!(payloads(&result), (0..301).map(Value::from).collect::<Vec<_>>());
        assert_eq!(result.get("skipped"), Some(&value!(1)));
        let empty = collect(&broker, config(0.2, true), "w").await.unwrap();
        assert_eq!(empty.get("count"), Some(&value!(0)), "now they were acknowledged");
    }

    #[tokio::test]
    async fn persistent_session_queues_messages_for_an_offline_subscriber() {
        let broker = TestBroker::start().await;
        let config = |messages: u64, seconds: f64| {
            let id = "keeper";
            value!({"client_id": id, "persistent": true, "max_messages": messages, "duration_s": seconds})
        };
        let empty = collect(&broker, config(1, 0.1), "k/#").await.unwrap();
        assert_eq!(empty.get("count"), Some(&value!(0)));
        send(&broker, "k/1", ["x", "y"].map(Value::from)).await;
        let result = collect(&broker, config(2, 20.0), "k/#").await.unwrap();
        assert_eq!(payloads(&result), ["x", "y"].map(Value::from));
        send(&broker, "k/1", [value!("z")]).await;
        let result = collect(&broker, config(1, 20.0), "k/#").await.unwrap();
        assert_eq!(payloads(&result), [value!("z")], "acknowledged messages are not redelivered");
    }

    #[tokio::test]
    async fn message_is_redelivered_if_emitting_fails() {
        struct FailingSink;
        #[async_trait]
        impl Emit for FailingSink {
            async fn emit(&mut self, _: usize, _: Vec<Item>) -> Result<()> {
                Err(Error::node("test", "no"))
            }
        }
        let broker = TestBroker::start().await;
        let config = |seconds: f64| value!({"client_id": "again", "persistent": true, "duration_s": seconds, "max_messages": 1});
        collect(&broker, config(0.1), "k").await.unwrap();
        send(&broker, "k", [value!("once")]).await;
        let Streaming::Source(source) = streaming::<MqttSubscribe>(&broker, config(20.0)) else {
            panic!("expected a source")
        };
        let cx = testing::context(1);
        let mut source = source.open([Some(value!("k"))].into_iter().collect(), &cx).unwrap();
        let error = source.pull(&cx, &mut FailingSink).await.unwrap_err();
        assert_eq!(error.code(), "test");
        drop(source);
        broker.wait_for_log("Client again disconnected").await;
        let result = collect(&broker, config(20.0), "k").await.unwrap();
        assert_eq!(payloads(&result), [value!("once")]);
    }

    /// Like a flow with a sync interval, it stores nothing until it has two items.
    #[derive(Default)]
    struct PairSink {
        count: usize,
        is_flushing: Arc<Notify>,
    }

    #[async_trait]
    impl Emit for PairSink {
        async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
            self.count += items.len();
            Ok(())
        }

        async fn flush(&mut self) -> Result<()> {
            if self.count < 2 {
                self.is_flushing.notify_one();
                std::future::pending::<()>().await;
            }
            Ok(())
        }
    }

    #[tokio::test]
    async fn source_takes_more_messages_while_it_waits_to_acknowledge() {
        let broker = TestBroker::start().await;
        publish(&broker, value!({"retain": true}), value!({"topic": "k", "payload": "first"})).await.unwrap();
        let Streaming::Source(source) =
            streaming::<MqttSubscribe>(&broker, value!({"client_id": "pairs", "persistent": false}))
        else {
            panic!("expected a source")
        };
        let cx = testing::context(1);
        let mut source = source.open([Some(value!("k"))].into_iter().collect(), &cx).unwrap();
        let mut sink = PairSink::default();
        let is_flushing = Arc::clone(&sink.is_flushing);

        let pulling = async {
            while sink.count == 0 {
                source.pull(&cx, &mut sink).await.unwrap();
            }
        };
        let sending = async {
            is_flushing.notified().await;
            assert_eq!(broker.count_log_lines("Received PUBACK from pairs"), 0);
            send(&broker, "k", [value!("second")]).await;
            broker.wait_for_new_log("Received PUBACK from pairs", 1).await;
        };
        tokio::join!(pulling, sending);

        assert_eq!(sink.count, 2);
    }

    #[tokio::test]
    async fn payloads_of_another_format_fail_the_node_or_are_counted() {
        let broker = TestBroker::start().await;
        let retained = value!({"retain": true});
        publish(&broker, retained, value!({"topic": "f/bad", "payload": (Value::bytes(vec![0xff_u8]))}))
            .await
            .unwrap();
        for format in ["text", "json"] {
            let error = collect(&broker, value!({"format": format}), "f/bad").await.unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "mqtt.payload"));
            assert_eq!(error.place(), Some("f/bad"));
            let config = value!({"format": format, "skip_invalid": true, "max_messages": 1});
            let before = broker.count_log_lines("Sending SUBACK");
            let subscriber = collect(&broker, config, "live");
            let sending = async {
                broker.wait_for_new_log("Sending SUBACK", before).await;
                send(&broker, "live", [Value::bytes(vec![0xff_u8]), value!("1")]).await;
            };
            let result = tokio::join!(subscriber, sending).0.unwrap();
            assert_eq!(
                (result.get("count"), result.get("skipped")),
                (Some(&value!(1)), Some(&value!(1))),
                "{format}"
            );
        }
        let result = collect(&broker, value!({"format": "bytes", "max_messages": 1}), "f/bad").await.unwrap();
        assert_eq!(payloads(&result), [Value::bytes(vec![0xff_u8])]);
    }

    #[tokio::test]
    async fn a_flow_reports_an_unreadable_message_and_acknowledges_it() {
        let broker = TestBroker::start().await;
        let config = |messages: u64, seconds: f64| value!({"client_id": "flow", "persistent": true, "format": "json", "max_messages": messages, "duration_s": seconds});
        collect(&broker, config(1, 0.1), "k").await.unwrap();
        send(&broker, "k", ["1", "ERROR", "2"].map(Value::from)).await;
        let Streaming::Source(source) = streaming::<MqttSubscribe>(&broker, config(2, 20.0)) else {
            panic!("expected a source")
        };
        let cx = testing::context(1);
        let mut source = source.open([Some(value!("k"))].into_iter().collect(), &cx).unwrap();
        let (out, outputs) = FlowOutput::drain(&mut *source, &cx).await;
        let read: Vec<_> = out.items.iter().filter_map(|message| message.get("payload")).collect();
        assert_eq!((read, outputs.get(3)), (vec![&value!(1), &value!(2)], Some(&value!(1))));
        let [(message, code)] = &out.failed[..] else { panic!("{:?}", out.failed) };
        assert_eq!((message.get("payload"), code.as_str()), (Some(&value!("ERROR")), "mqtt.payload"));
        send(&broker, "k", [value!(3)]).await;
        assert_eq!(payloads(&collect(&broker, config(1, 20.0), "k").await.unwrap()), [value!(3)]);
    }

    #[tokio::test]
    async fn a_burst_of_qos_0_waits_for_a_busy_consumer() {
        const BURST: usize = 5000;
        let broker = TestBroker::start_with(|_| "allow_anonymous true\nmax_queued_messages 0\n".into()).await;
        let config =
            value!({"max_messages": (BURST + 1), "duration_s": 20, "client_id": "busy", "persistent": false});
        let Streaming::Source(source) = streaming::<MqttSubscribe>(&broker, config) else {
            panic!("expected a source")
        };
        let cx = testing::context(1);
        let mut source = source.open([Some(value!("k"))].into_iter().collect(), &cx).unwrap();
        publish(&broker, value!({"retain": true}), value!({"topic": "k", "payload": "first"})).await.unwrap();
        source.pull(&cx, &mut FlowOutput::default()).await.unwrap();
        let burst = value!({"topic": "k", "messages": (vec![value!("x"); BURST])});
        publish(&broker, value!({"qos": 0}), burst).await.unwrap();
        broker.wait_for_new_log("Sending PUBLISH to busy", BURST).await;
        let (_, outputs) = FlowOutput::drain(&mut *source, &cx).await;
        assert_eq!((outputs.get(1), outputs.get(2)), (Some(&value!(BURST + 1)), Some(&value!(0))));
    }

    #[tokio::test]
    async fn oversized_message_fails_a_run() {
        let broker = TestBroker::start().await;
        let config = value!({"max_message_bytes": 200, "max_messages": 1});
        let subscriber = collect(&broker, config, "l");
        let sending = async {
            broker.wait_for_log("Sending SUBACK").await;
            send(&broker, "l", [value!("x".repeat(300)), value!("short")]).await;
        };
        let error = tokio::join!(subscriber, sending).0.unwrap_err();
        assert_eq!(error.code(), "mqtt.too_large");
    }
}
