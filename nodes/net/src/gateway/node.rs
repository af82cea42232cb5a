//! The `Gateway` node, which passes incoming items to its interfaces.

use std::net::SocketAddr;

use kailash_core::{
    Kind, Result, Text,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Role, Setup, Source, Spec, Stage},
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{frames::Frames, policy::NodePolicy, secret::SecretRef};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    interface::GatewayInterfaces,
    interface_task::InterfaceTask,
    running::RunningGateway,
    tcp::{FrameListener, TcpFrames},
    web::guard::check_address,
};

/// Exposes incoming items to people and other programs.
///
/// An item is a picture if it is a frame, or a map with a frame under `image`. A frame is a JPEG or PNG file, or an
/// array of `u8` with the shape `[height, width, 3]` or `[height, width]`, which needs the feature `vision`.
///
/// The `web` interface also answers the routes of EdgeFlow: `/dashboard`, `/health`, `/video`, `/video/TOPIC`,
/// `/api/status`, `/api/fps`, `/api/resources` and `/ws/stats`. In their figures, a buffer is the newest frame of a
/// stream, and a queue holds the events that wait for its slowest reader.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Gateway {
    /// The address on which the `web` interface listens. Port 0 selects a free port, which is logged.
    #[schemars(transform = Role::Listen)]
    pub listen: SocketAddr,
    /// The token that every request must present, as `env:NAME` or `file:PATH`. Required unless `listen` is a loopback
    /// address (127.0.0.1).
    pub token: Option<SecretRef>,
    /// The names of the inputs, one per stream, 1 to 16. With `tcp`, there are none by default.
    #[schemars(transform = Role::Data)]
    pub streams: Vec<Text>,
    /// The interfaces that present the items: `web`, and any others that the host has registered.
    #[schemars(transform = Role::Data)]
    pub interfaces: Vec<Text>,
    /// Accepts the frames that nodes of EdgeFlow send over TCP; `{}` listens on 127.0.0.1:8080. Each topic is shown as a
    /// stream. The payloads also leave by the output `frames`, with the sender's metadata and `topic`, `frame` and
    /// `timestamp`. The output `refused` counts the frames and connections that were refused. Without `streams` the
    /// gateway is a source; with them it ends when its inputs do. The protocol has no acknowledgement, so frames that
    /// are in transit when the gateway stops are lost.
    pub tcp: Option<TcpFrames>,
}

impl Default for Gateway {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8090)),
            token: None,
            streams: vec!["items".into()],
            interfaces: vec!["web".into()],
            tcp: None,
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

const SHOWN_DOC: &str = "The number of items received.";
const LEFT_OUT_DOC: &str = "The number of interfaces that failed and were disabled.";

ports! {
    pub(super) outputs Out {
        SHOWN: new(Kind::Int, SHOWN_DOC),
        LEFT_OUT: new(Kind::Int, LEFT_OUT_DOC),
    }
    /// The outputs of a gateway that takes frames over TCP.
    pub(super) outputs ListenerOut {
        FRAMES: new(Kind::List, "The payloads of the frames that arrive over TCP.").streaming(),
        SHOWN: new(Kind::Int, SHOWN_DOC),
        LEFT_OUT: new(Kind::Int, LEFT_OUT_DOC),
        REFUSED: new(Kind::Int, "The number of frames and connections refused."),
    }
}

impl NodeType for Gateway {
    fn spec() -> Spec {
        let description =
            "Exposes incoming items to people and other programs as a web page, as video and as JSON.";
        Spec::new("Gateway", "stream", description)
            .inputs([input("items")])
            .role("items", Role::Data)
            .ports(Out)
            .effect(Effect::Idempotent)
            .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(tcp) = &self.tcp {
            tcp.check(setup);
            if !setup.config.contains_key("streams") {
                self.streams.clear();
            }
            setup.ports.outputs = Self::spec().ports(ListenerOut).ports.outputs;
        }
        if self.tcp.is_none() || !self.streams.is_empty() {
            check_names(setup, "streams", &self.streams);
        }
        check_names(setup, "interfaces", &self.interfaces);
        check_address(setup, self.listen, self.token.as_ref());
        setup.ports.inputs = self.streams.iter().map(|name| input(name)).collect();
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        super::web::guard::check_policy(cx, self.listen, self.token.as_ref())?;
        if let Some(tcp) = &self.tcp {
            NodePolicy::of(cx.services).check_listen(tcp.listen)?;
        }
        let registry = cx.services.get::<GatewayInterfaces>().cloned().unwrap_or_default();
        let factories = self.interfaces.iter().map(|name| Ok((name.clone(), registry.get(name)?)));
        let factories = factories.collect::<Result<Vec<_>>>()?;
        let gateway = self.clone();
        let node = cx.node.clone();
        let frames = Frames::of(cx.services);
        let open = move || -> Result<Box<RunningGateway>> {
            let streams = gateway.streams.clone();
            let listener = gateway.tcp.as_ref().map(|tcp| FrameListener::open(tcp, &streams)).transpose()?;
            let tasks = factories.iter().map(|(name, factory)| {
                Ok(InterfaceTask::spawn(node.clone(), name.clone(), factory(&gateway, &frames)?))
            });
            Ok(Box::new(RunningGateway {
                tasks: tasks.collect::<Result<_>>()?,
                streams,
                listener,
                received: 0,
            }))
        };
        Ok(if self.streams.is_empty() {
            Body::source(move |_: Inputs, _: &Context| Ok(open()? as Box<dyn Source>))
        } else {
            Body::stage(move |_: Inputs, _: &Context| Ok(open()? as Box<dyn Stage>))
        })
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use kailash_core::{Error, Services, Value, node::Item, testing::NodeTest, value};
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
