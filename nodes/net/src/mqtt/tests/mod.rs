//! Tests of the MQTT nodes against a private Mosquitto from the system's packages.

mod broker;
mod configs;
mod connection;
mod peer;
mod presence;
mod publish;
mod reply;
mod retained;
mod security;
mod session;
mod subscribe;
mod versions;

use broker::TestBroker;
use kailash_core::{
    Map, Result, Services, Value, from_value,
    node::{BuildContext, NodeType, Streaming},
    testing::NodeTest,
    value,
};

use super::{MqttClients, MqttPublish, MqttSubscribe};

/// Adds the address of `broker` to `config`, unless it has one.
fn with_broker(broker: &TestBroker, config: Value) -> Value {
    let mut config = config.into_map().unwrap();
    if !config.contains_key("broker") {
        config.insert("broker", broker.url());
    }
    config.into()
}

fn services(broker: &TestBroker) -> Services {
    Services::builder().with(broker.clients.clone()).unwrap().build()
}

fn node<T: NodeType>(broker: &TestBroker, config: Value) -> Result<NodeTest> {
    NodeTest::new::<T>(with_broker(broker, config), &services(broker))
}

/// Returns the streaming body of a node, for the test to drive.
fn streaming<T: NodeType>(broker: &TestBroker, config: Value) -> Streaming {
    let node: T = from_value(&with_broker(broker, config)).unwrap();
    let cx = BuildContext { services: &services(broker), node: &"node".into(), inputs: &[] };
    node.build(&cx).unwrap().streaming.unwrap()
}

async fn publish(broker: &TestBroker, config: Value, inputs: Value) -> Result<Map> {
    node::<MqttPublish>(broker, config)?.run(inputs).await
}

async fn collect(broker: &TestBroker, config: Value, topics: &str) -> Result<Map> {
    node::<MqttSubscribe>(broker, config)?.run(value!({"topics": topics})).await
}

/// Returns the payloads of the messages in `outputs`.
fn payloads(outputs: &Map) -> Vec<Value> {
    let messages = outputs.get("messages").and_then(Value::as_list).unwrap().iter();
    messages.map(|message| message.get("payload").cloned().unwrap()).collect()
}
