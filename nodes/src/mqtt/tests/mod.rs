//! Both types against a Mosquitto of their own, from the system's packages.

mod broker;
mod configs;
mod connection;
mod peer;
mod publish;
mod reply;
mod secure;
mod subscribe;

use broker::Broker;
use kailash_core::{
    Map, Result, Services, Value, from_value,
    node::{BuildContext, NodeType, Streaming},
    testing::NodeTest,
    value,
};

use super::{MqttClients, MqttPublish, MqttSubscribe};

/// `config` with the address of `broker`, unless it has one.
fn at(broker: &Broker, config: Value) -> Value {
    let mut given = config.into_map().unwrap();
    if !given.contains_key("broker") {
        given.insert("broker", broker.url());
    }
    given.into()
}

fn services(broker: &Broker) -> Services {
    Services::builder().with(broker.clients.clone()).unwrap().build()
}

fn node<T: NodeType>(broker: &Broker, config: Value) -> Result<NodeTest> {
    NodeTest::new::<T>(at(broker, config), &services(broker))
}

/// The streaming form of a node, to be moved on by hand.
fn streaming<T: NodeType>(broker: &Broker, config: Value) -> Streaming {
    let node: T = from_value(&at(broker, config)).unwrap();
    let cx = BuildContext { services: &services(broker), node: &"node".into(), inputs: &[] };
    node.build(&cx).unwrap().streaming.unwrap()
}

async fn publish(broker: &Broker, config: Value, given: Value) -> Result<Map> {
    node::<MqttPublish>(broker, config)?.run(given).await
}

async fn collect(broker: &Broker, config: Value, topics: &str) -> Result<Map> {
    node::<MqttSubscribe>(broker, config)?.run(value!({"topics": topics})).await
}

/// The payloads of the messages that came out.
fn payloads(outputs: &Map) -> Vec<Value> {
    let messages = outputs.get("messages").and_then(Value::as_list).unwrap().iter();
    messages.map(|message| message.get("payload").cloned().unwrap()).collect()
}
