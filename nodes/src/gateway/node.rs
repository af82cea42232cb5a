//! `Gateway`: the node, which hands what arrives to its interfaces.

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
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    guest::{Batch, Guest},
    interface::GatewayInterfaces,
    web::guard::check_address,
};
use crate::secret::SecretRef;

/// Shows what arrives to people and other programs.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Gateway {
    /// The address of its pages. Port 0 takes any that is free; the log says which.
    pub listen: SocketAddr,
    /// Where the token is found that every request then needs: `env:NAME` or `file:PATH`. Only an address of this machine alone
    /// (127.0.0.1) does without.
    pub token: Option<SecretRef>,
    /// The names of the inputs, 1 to 16, each for a stream.
    pub streams: Vec<Text>,
    /// The names of what shows the items: `web`, and what else the host has.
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
    Input::required(name, Kind::List, "Items of one stream. `streams` names others.").streaming()
}

/// Notes a list that is not of 1 to 16 names, each once.
fn check_names(setup: &mut Setup<'_>, place: &str, names: &[Text]) {
    let is_wrong = |(at, name): (usize, &Text)| name.is_empty() || names[..at].contains(name);
    if !(1..=16).contains(&names.len()) || names.iter().enumerate().any(is_wrong) {
        let issue = Issue::error("gateway.names", format!("`{place}` are 1 to 16 names, each once"));
        setup.issues.push(issue.at(format!("config.{place}")));
    }
}

impl NodeType for Gateway {
    fn spec() -> Spec {
        let about = "Shows what arrives to people and other programs: as a page, as video, as JSON.";
        Spec::new("Gateway", "stream", about)
            .inputs([input("items")])
            .outputs([
                Output::new("shown", Kind::Int, "How many items were taken."),
                Output::new("left_out", Kind::Int, "How many interfaces failed and were left out."),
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
        let known = cx.services.get::<GatewayInterfaces>().cloned().unwrap_or_default();
        let named = self.interfaces.iter().map(|name| Ok((name.clone(), known.get(name)?)));
        let named = named.collect::<Result<Vec<_>>>()?;
        let (gateway, node) = (self.clone(), cx.node.clone());
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            let guests = named.iter().map(|(name, make)| {
                let interface = make(&gateway)?;
                Ok(Guest::new(node.clone(), name.clone(), interface))
            });
            let guests = guests.collect::<Result<_>>()?;
            Ok(Box::new(Showing { streams: gateway.streams.clone(), guests, shown: 0 }) as Box<dyn Stage>)
        }))
    }
}

/// An open gateway.
struct Showing {
    streams: Vec<Text>,
    guests: Vec<Guest>,
    shown: usize,
}

#[async_trait]
impl Stage for Showing {
    async fn process(&mut self, port: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        self.shown += items.len();
        let batch = Arc::new(Batch { stream: self.streams[port].clone(), items });
        for guest in &self.guests {
            guest.take(Arc::clone(&batch)).await;
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        let mut left_out = 0_usize;
        for guest in std::mem::take(&mut self.guests) {
            left_out += usize::from(!guest.finish().await);
        }
        Ok([self.shown, left_out].map(|count| Some(Value::from(count))).into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Error, Services, testing::NodeTest, value};
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    use super::*;
    use crate::gateway::Interface;

    /// Passes on what it is shown.
    struct Passing(UnboundedSender<(String, Value)>);

    #[async_trait]
    impl Interface for Passing {
        async fn on_item(&self, stream: &str, item: &Item) -> Result<()> {
            self.0.send((stream.to_owned(), item.value.clone())).unwrap();
            Ok(())
        }
    }

    struct Failing;

    #[async_trait]
    impl Interface for Failing {
        async fn on_item(&self, _: &str, _: &Item) -> Result<()> {
            Err(Error::node("test", "no"))
        }
    }

    struct Panicking;

    #[async_trait]
    impl Interface for Panicking {
        async fn setup(&mut self) -> Result<()> {
            panic!("no")
        }

        async fn on_item(&self, _: &str, _: &Item) -> Result<()> {
            Ok(())
        }
    }

    fn refused(config: Value) -> Error {
        NodeTest::new::<Gateway>(config, &Services::default()).err().unwrap()
    }

    #[tokio::test]
    async fn ones_own_interface_gets_every_item_and_those_that_fail_stop_nobody() {
        let (passing, mut passed) = unbounded_channel();
        let interfaces = GatewayInterfaces::new()
            .with("failing", |_| Ok(Failing))
            .with("panicking", |_| Ok(Panicking))
            .with("passing", move |_| Ok(Passing(passing.clone())));
        let services = Services::builder().with(interfaces).unwrap().build();
        let config = value!({"streams": ["numbers"], "interfaces": ["failing", "panicking", "passing"]});
        let node = NodeTest::new::<Gateway>(config, &services).unwrap();
        let batches = vec![vec![value!(1), value!(2)], vec![value!(3)]];
        let outputs = node.stream(value!({}), batches).await.unwrap().outputs;
        assert_eq!(Value::from(outputs), value!({"shown": 3, "left_out": 2}));
        for number in 1..=3 {
            assert_eq!(passed.recv().await, Some(("numbers".to_owned(), value!(number))));
        }
    }

    #[test]
    fn an_address_that_others_can_reach_needs_a_token() {
        let error = refused(value!({"listen": "0.0.0.0:0"}));
        assert!(error.message().contains("there is no token"), "{error}");
        let config = value!({"listen": "0.0.0.0:0", "token": "env:TOKEN"});
        assert!(NodeTest::new::<Gateway>(config, &Services::default()).is_ok());
    }

    #[test]
    fn an_unknown_interface_is_refused_with_the_nearest_name() {
        let error = refused(value!({"interfaces": ["webb"]}));
        assert_eq!((error.code(), error.hint()), ("gateway.interface", Some("did you mean `web`?")));
    }

    #[tokio::test]
    async fn a_taken_port_is_an_error_at_once_and_a_free_one_can_be_taken_again() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let config = value!({"listen": (taken.local_addr().unwrap().to_string())});
        let node = NodeTest::new::<Gateway>(config, &Services::default()).unwrap();
        let error = node.stream(value!({}), vec![]).await.unwrap_err();
        assert_eq!((error.code(), error.place()), ("gateway.bind", Some("config.listen")));
        drop(taken);
        for _ in 0..2 {
            assert!(node.stream(value!({}), vec![]).await.is_ok());
        }
    }
}
