//! The `Gateway` node, which passes incoming items to its interfaces.

use std::{net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Text, Value,
    node::{
        Body, BuildContext, Context, Effect, Emit, Input, Inputs, Item, NodeType, Output, Outputs, Ports,
        Setup, Spec, Stage,
    },
    validate::Issue,
};
use kailash_nodes_kit::secret::SecretRef;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    interface::GatewayInterfaces,
    interface_task::{InterfaceTask, StreamBatch},
    web::guard::check_address,
};

/// Exposes incoming items to people and other programs.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Gateway {
    /// The address on which the `web` interface listens. Port 0 selects a free port, which is logged.
    pub listen: SocketAddr,
    /// The token that every request must present, as `env:NAME` or `file:PATH`. Required unless `listen` is a loopback
    /// address (127.0.0.1).
    pub token: Option<SecretRef>,
    /// The names of the inputs, one per stream, 1 to 16.
    pub streams: Vec<Text>,
    /// The interfaces that present the items: `web`, and any others that the host has registered.
    pub interfaces: Vec<Text>,
}

impl Default for Gateway {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8090)),
            token: None,
            streams: vec!["items".into()],
            interfaces: vec!["web".into()],
        }
    }
}

fn input(name: &str) -> Input {
    Input::required(name, Kind::List, "The items of one stream. Set `streams` to use other input names.")
        .streaming()
}

/// Reports an issue unless `names` holds 1 to 16 distinct, non-empty names.
fn check_names(setup: &mut Setup<'_>, field: &str, names: &[Text]) {
    let is_invalid = |(index, name): (usize, &Text)| name.is_empty() || names[..index].contains(name);
    if !(1..=16).contains(&names.len()) || names.iter().enumerate().any(is_invalid) {
        let issue =
            Issue::error("gateway.names", format!("`{field}` must be 1 to 16 distinct, non-empty names"));
        setup.issues.push(issue.at(format!("config.{field}")));
    }
}

impl NodeType for Gateway {
    fn spec() -> Spec {
        let description =
            "Exposes incoming items to people and other programs as a web page, as video and as JSON.";
        Spec::new("Gateway", "stream", description)
            .inputs([input("items")])
            .outputs([
                Output::new("shown", Kind::Int, "The number of items received."),
                Output::new("left_out", Kind::Int, "The number of interfaces that failed and were disabled."),
            ])
            .effect(Effect::Idempotent)
            .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        check_names(setup, "streams", &self.streams);
        check_names(setup, "interfaces", &self.interfaces);
        check_address(setup, self.listen, self.token.as_ref());
        let inputs = self.streams.iter().map(|name| input(name)).collect();
        setup.ports = Ports { inputs, ..setup.ports.clone() };
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        super::web::guard::check_policy(cx, self.listen, self.token.as_ref())?;
        let registry = cx.services.get::<GatewayInterfaces>().cloned().unwrap_or_default();
        let factories = self.interfaces.iter().map(|name| Ok((name.clone(), registry.get(name)?)));
        let factories = factories.collect::<Result<Vec<_>>>()?;
        let gateway = self.clone();
        let node = cx.node.clone();
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            let tasks = factories.iter().map(|(name, factory)| {
                let interface = factory(&gateway)?;
                Ok(InterfaceTask::spawn(node.clone(), name.clone(), interface))
            });
            let tasks = tasks.collect::<Result<_>>()?;
            Ok(Box::new(GatewayStage { streams: gateway.streams.clone(), tasks, received: 0 })
                as Box<dyn Stage>)
        }))
    }
}

/// The stage of a running gateway.
struct GatewayStage {
    streams: Vec<Text>,
    tasks: Vec<InterfaceTask>,
    received: usize,
}

#[async_trait]
impl Stage for GatewayStage {
    async fn process(&mut self, port: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        self.received += items.len();
        let batch = Arc::new(StreamBatch { stream: self.streams[port].clone(), items });
        for task in &self.tasks {
            task.send(Arc::clone(&batch)).await;
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let mut failed = 0_usize;
        for task in std::mem::take(&mut self.tasks) {
            failed += usize::from(!task.finish().await);
        }
        Ok([self.received, failed].map(|count| Some(Value::from(count))).into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Error, Services, testing::NodeTest, value};
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    use super::*;
    use crate::gateway::Interface;

    /// Forwards every item to a channel.
    struct ForwardingInterface(UnboundedSender<(String, Value)>);

    #[async_trait]
    impl Interface for ForwardingInterface {
        async fn on_item(&self, stream: &str, item: &Item) -> Result<()> {
            self.0.send((stream.to_owned(), item.value.clone())).unwrap();
            Ok(())
        }
    }

    struct FailingInterface;

    #[async_trait]
    impl Interface for FailingInterface {
        async fn on_item(&self, _: &str, _: &Item) -> Result<()> {
            Err(Error::node("test", "no"))
        }
    }

    struct PanickingInterface;

    #[async_trait]
    impl Interface for PanickingInterface {
        async fn setup(&mut self) -> Result<()> {
            panic!("no")
        }

        async fn on_item(&self, _: &str, _: &Item) -> Result<()> {
            Ok(())
        }
    }

    fn config_error(config: Value) -> Error {
        NodeTest::new::<Gateway>(config, &Services::default()).err().unwrap()
    }

    #[tokio::test]
    async fn custom_interface_receives_every_item_although_others_fail() {
        let (sender, mut receiver) = unbounded_channel();
        let interfaces = GatewayInterfaces::new()
            .with("failing", |_| Ok(FailingInterface))
            .with("panicking", |_| Ok(PanickingInterface))
            .with("passing", move |_| Ok(ForwardingInterface(sender.clone())));
        let services = Services::builder().with(interfaces).unwrap().build();
        let config = value!({"streams": ["numbers"], "interfaces": ["failing", "panicking", "passing"]});
        let node = NodeTest::new::<Gateway>(config, &services).unwrap();
        let batches = vec![vec![value!(1), value!(2)], vec![value!(3)]];
        let outputs = node.stream(value!({}), batches).await.unwrap().outputs;
        assert_eq!(Value::from(outputs), value!({"shown": 3, "left_out": 2}));
        for number in 1..=3 {
            assert_eq!(receiver.recv().await, Some(("numbers".to_owned(), value!(number))));
        }
    }

    #[test]
    fn non_loopback_address_requires_a_token() {
        let error = config_error(value!({"listen": "0.0.0.0:0"}));
        assert!(error.message().contains("no token is set"), "{error}");
        let config = value!({"listen": "0.0.0.0:0", "token": "env:TOKEN"});
        assert!(NodeTest::new::<Gateway>(config, &Services::default()).is_ok());
    }

    #[test]
    fn unknown_interface_is_rejected_with_a_suggestion() {
        let error = config_error(value!({"interfaces": ["webb"]}));
        assert_eq!((error.code(), error.hint()), ("gateway.interface", Some("did you mean `web`?")));
    }

    #[tokio::test]
    async fn port_in_use_fails_immediately_and_free_port_can_be_rebound() {
        let occupied = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let config = value!({"listen": (occupied.local_addr().unwrap().to_string())});
        let node = NodeTest::new::<Gateway>(config, &Services::default()).unwrap();
        let error = node.stream(value!({}), vec![]).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("gateway.bind", Some("config.listen")));
        drop(occupied);
        for _ in 0..2 {
            assert!(node.stream(value!({}), vec![]).await.is_ok());
        }
    }
}
