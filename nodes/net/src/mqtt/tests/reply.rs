//! Tests of MQTT requests that a flow responds to.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind,
    node::{Context, Emit, Inputs, Item, Source, Stage},
};
use kailash_nodes_kit::testing::context;
use rumqttc::{AsyncClient, Event, MqttOptions, Packet, PublishOptions, PublishProperties, QoS};
use tokio::time::timeout;

use super::*;

/// A flow that responds to messages on the topic `ask`. The test drives it.
struct ReplyFlow {
    source: Box<dyn Source>,
    stage: Box<dyn Stage>,
    cx: Context,
    out: RecordedOutput,
}

/// The items and errors that the nodes emitted.
#[derive(Default)]
struct RecordedOutput {
    items: Vec<Item>,
    failed: Vec<Error>,
}

#[async_trait]
impl Emit for RecordedOutput {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.items.extend(items);
        Ok(())
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        self.failed.push(error);
        Ok(())
    }
}

impl ReplyFlow {
    fn new(broker: &TestBroker) -> Self {
        let Streaming::Source(source) = streaming::<MqttSubscribe>(broker, value!({})) else {
            panic!("expected a source")
        };
        let Streaming::Stage(stage) = streaming::<MqttPublish>(broker, value!({"reply": true})) else {
            panic!("expected a stage")
        };
        let cx = context(1);
        let source = source.open([Some(value!("ask"))].into_iter().collect(), &cx).unwrap();
        let stage = stage.open(Inputs::new(), &cx).unwrap();
        Self { source, stage, cx, out: RecordedOutput::default() }
    }

    /// Receives `count` messages and responds to them in one batch, in reverse order, with their payloads in upper
    /// case.
    async fn respond(&mut self, count: usize) {
        while self.out.items.len() < count {
            self.source.pull(&self.cx, &mut self.out).await.unwrap();
        }
        let items = std::mem::take(&mut self.out.items);
        let responses = items.iter().rev().map(|item| {
            let payload = item.value.get("payload").and_then(Value::as_str).unwrap();
            item.with_value(payload.to_uppercase())
        });
        self.stage.process(0, responses.collect(), &self.cx, &mut self.out).await.unwrap();
    }

    /// Returns the number of responses sent.
    async fn sent(&mut self) -> Option<Value> {
        self.stage.finish(&self.cx, &mut self.out).await.unwrap().take(0)
    }
}

/// Sends a request with `name` as payload and response topic. Returns the payload and correlation data of the response.
async fn request(
    broker: &TestBroker,
    name: &str,
    correlation: Option<&'static [u8]>,
) -> (Bytes, Option<Bytes>) {
    let options = MqttOptions::new(name, ("127.0.0.1", broker.port));
    let (client, mut events) = AsyncClient::builder(options).capacity(10).build();
    client.subscribe(name, QoS::AtLeastOnce).await.unwrap();
    let response = async {
        loop {
            match events.poll().await.unwrap() {
                Event::Incoming(Packet::SubAck(_)) => {
                    let properties = PublishProperties {
                        response_topic: Some(name.to_owned()),
                        correlation_data: correlation.map(Bytes::from_static),
                        ..PublishProperties::default()
                    };
                    let options = PublishOptions::new(QoS::AtLeastOnce).properties(properties);
                    client.publish("ask", name, options).await.unwrap();
                }
                Event::Incoming(Packet::Publish(response)) => break response,
                _ => {}
            }
        }
    };
    let response = timeout(Duration::from_secs(20), response).await.expect("a response arrives");
    (response.payload, response.properties.and_then(|properties| properties.correlation_data))
}

mod needs_mosquitto {
    use super::*;

    #[tokio::test]
    async fn concurrent_requesters_get_their_own_responses() {
        let broker = TestBroker::start().await;
        let mut flow = ReplyFlow::new(&broker);
        let requesting = async {
            broker.wait_for_log("Sending SUBACK").await;
            let one = request(&broker, "one", Some(b"\0\xff"));
            let two = request(&broker, "two", Some(b"2"));
            tokio::join!(one, two, request(&broker, "three", None))
        };
        let ((), (one, two, three)) = tokio::join!(flow.respond(3), requesting);
        assert_eq!(one, ("ONE".into(), Some(Bytes::from_static(b"\0\xff"))));
        assert_eq!(two, ("TWO".into(), Some("2".into())));
        assert_eq!(three, ("THREE".into(), None));
        assert_eq!(flow.sent().await, Some(value!(3)));
    }

    #[tokio::test]
    async fn message_without_a_response_topic_fails_alone() {
        let broker = TestBroker::start().await;
        let mut flow = ReplyFlow::new(&broker);
        let requesting = async {
            broker.wait_for_log("Sending SUBACK").await;
            publish(&broker, value!({}), value!({"topic": "ask", "payload": "nobody"})).await.unwrap();
            request(&broker, "one", None).await
        };
        let ((), (response, _)) = tokio::join!(flow.respond(2), requesting);
        assert_eq!(response, "ONE");
        let [error] = &flow.out.failed[..] else { panic!("{:?}", flow.out.failed) };
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "mqtt.reply"));
        assert_eq!(flow.sent().await, Some(value!(1)));
    }

    #[tokio::test]
    async fn rejected_response_neither_blocks_nor_duplicates_the_others() {
        let broker = TestBroker::start_with(|folder| {
            let rules = folder.join("rules");
            std::fs::write(&rules, "topic readwrite ask\ntopic readwrite one\ntopic read denied\n").unwrap();
            format!("allow_anonymous true\nacl_file {}\n", rules.display())
        })
        .await;
        let mut flow = ReplyFlow::new(&broker);
        let requesting = async {
            broker.wait_for_log("Sending SUBACK").await;
            tokio::select! {
                (response, _) = request(&broker, "one", None) => response,
                _ = request(&broker, "denied", None) => panic!("the access rules forbid this response"),
            }
        };
        let ((), response) = tokio::join!(flow.respond(2), requesting);
        assert_eq!(response, "ONE");
        let [error] = &flow.out.failed[..] else { panic!("{:?}", flow.out.failed) };
        assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "mqtt.denied"));
        assert_eq!(flow.sent().await, Some(value!(1)));
    }
}
