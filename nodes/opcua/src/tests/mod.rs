//! The fixtures of the tests, and the tests that need no server.

mod decoding;
mod needs_asyncua;
mod odd_servers;
mod plc;
mod shared_faults;

use kailash_core::{Registry, Result, Services, Value, node::Source, testing::NodeTest, value};
use kailash_nodes_kit::{
    policy::NodePolicy,
    secret::SecretRef,
    testing::{FlowOutput, flow_context},
};
use kailash_test_support::wait::Wait;
use opcua_crypto::SecurityPolicy;
use opcua_types::{
    DateTime, EndpointDescription, MessageSecurityMode as Mode, NodeId, UserTokenPolicy, UserTokenType,
    Variant, VariantScalarTypeId as ScalarType,
};

use crate::{
    config::{Security, Server, ServerAddress},
    endpoint::choose,
    structures::TypeLayouts,
    values::encode_scalar,
    variable::{Namespaces, PortableId},
};

fn services() -> Services {
    crate::add_services(Services::builder()).unwrap().build()
}

fn try_node_with(services: &Services, type_name: &str, config: Value) -> Result<NodeTest> {
    let mut registry = Registry::new();
    crate::register(&mut registry).unwrap();
    NodeTest::from_registry(&registry, type_name, config, services, &[])
}

fn try_node(type_name: &str, config: Value) -> Result<NodeTest> {
    try_node_with(&services(), type_name, config)
}

fn decode(variant: &Variant) -> Option<Value> {
    TypeLayouts::default().decode(variant).ok()
}

/// Returns the `names` of each of `items`, all in one list.
fn fields(items: &[Value], names: &[&str]) -> Value {
    items.iter().flat_map(|item| names.iter().map(|name| item.get(name).cloned().unwrap())).collect()
}

struct Subscriber {
    source: Box<dyn Source>,
    out: FlowOutput,
}

impl Subscriber {
    fn new(node: &NodeTest) -> Self {
        Self { source: node.source(&flow_context()).unwrap(), out: FlowOutput::default() }
    }

    /// Returns the readings up to the next one whose `field` is `expected`.
    async fn until(&mut self, field: &str, expected: Value) -> Vec<Value> {
        let wait = Wait::new("the reading").every_ms(0);
        loop {
            if let Some(last) = self.out.items.iter().position(|item| item.get(field) == Some(&expected)) {
                return self.out.items.drain(..=last).collect();
            }
            self.source.pull(&flow_context(), &mut self.out).await.unwrap();
            wait.pause(&self.out.failed.last()).await;
        }
    }
}

#[test]
fn address_gets_its_scheme_and_port() {
    for (text, url) in [
        ("plc", Some("opc.tcp://plc:4840")),
        (" opc.tcp://plc:53530/OPCUA/Simulation ", Some("opc.tcp://plc:53530/OPCUA/Simulation")),
        ("[::1]", Some("opc.tcp://[::1]:4840")),
        ("https://plc", None),
        ("/dev/ttyUSB0", None),
        ("opc.tcp://user:s3cret@plc", None),
    ] {
        let parsed =
            ServerAddress::parse(text).inspect_err(|error| assert!(!error.message().contains("s3cret")));
        assert_eq!(parsed.ok().map(|address| address.url).as_deref(), url, "{text}");
    }
}

#[test]
fn node_id_is_resolved_by_its_own_namespace_or_that_of_the_node() {
    let namespaces = Namespaces(["ua", "urn:a;b", "urn:oven"].map(String::from).into());
    let resolve = |text: &str| namespaces.resolve(&PortableId::parse(text, Some("urn:oven"))?);
    for (text, id) in [
        ("s=\"DB1\".\"a;b\"", NodeId::new(2, "\"DB1\".\"a;b\"")),
        ("nsu=urn:a%3Bb;i=7", NodeId::new(1, 7_u32)),
        ("ns=0;i=2258", NodeId::new(0, 2258_u32)),
        (
            "g=72962b91-fa75-4ae6-8d28-b404dc7daf63",
            "ns=2;g=72962b91-fa75-4ae6-8d28-b404dc7daf63".parse().unwrap(),
        ),
    ] {
        assert_eq!(resolve(text).unwrap(), id);
        assert_eq!(resolve(&namespaces.portable_text(&id)).unwrap(), id);
    }
    for text in ["Temperature", "nsu=urn:other;i=1", "ns=70000;i=1", "i=x", "nsu=urn:oven;ns=1;i=1"] {
        assert_eq!(resolve(text).unwrap_err().code(), "opcua.variable", "{text}");
    }
}

#[test]
fn value_is_written_only_if_its_type_holds_it() {
    for (value, scalar_type, read_back) in [
        (value!(3.0), ScalarType::Int16, Some(value!(3))),
        (value!(3.5), ScalarType::Int16, None),
        (value!(40_000), ScalarType::Int16, None),
        (Value::Int(-1), ScalarType::UInt64, None),
        (Value::from(u64::MAX), ScalarType::UInt64, Some(Value::from(u64::MAX))),
        (value!(230.1), ScalarType::Float, Some(value!(230.1))),
        (value!(1e39), ScalarType::Float, None),
        (value!(1), ScalarType::Boolean, Some(value!(true))),
        (value!("false"), ScalarType::Boolean, None),
        (Value::Null, ScalarType::Double, None),
        (value!([1]), ScalarType::Byte, None),
        (value!("2026-03-02T09:00:00+01:00"), ScalarType::DateTime, Some(value!("2026-03-02T08:00:00Z"))),
    ] {
        assert_eq!(
            encode_scalar(&value, scalar_type).map(|variant| decode(&variant).unwrap()),
            read_back,
            "{value:?}"
        );
    }
}

#[test]
fn extreme_values_of_a_server_are_not_misread() {
    assert_eq!(decode(&DateTime::null().into()), Some(Value::Null));
    let latest = decode(&DateTime::from(i64::MAX - 1).into()).unwrap();
    assert!(latest.as_str().unwrap().starts_with("9999-"), "{latest:?}");
    assert_eq!(decode(&Variant::Float(f32::NAN)), Some(Value::Null));
    assert_eq!(decode(&vec![1.5, f64::INFINITY].into()), Some(value!([1.5, (Value::Null)])));
}

#[test]
fn endpoint_is_never_weaker_than_the_config() {
    let endpoint = |mode, policy: SecurityPolicy| EndpointDescription {
        security_mode: mode,
        security_policy_uri: policy.to_uri().into(),
        server_certificate: vec![1].into(),
        user_identity_tokens: Some(vec![UserTokenPolicy {
            token_type: UserTokenType::UserName,
            ..Default::default()
        }]),
        ..EndpointDescription::default()
    };
    let offered = [
        endpoint(Mode::None, SecurityPolicy::None),
        endpoint(Mode::SignAndEncrypt, SecurityPolicy::Basic128Rsa15),
        endpoint(Mode::Sign, SecurityPolicy::Basic256Sha256),
        endpoint(Mode::Sign, SecurityPolicy::Aes256Sha256RsaPss),
    ];
    let chosen = |security| {
        let server = Server {
            address: ServerAddress::parse("plc").unwrap(),
            security,
            allows_basic256: false,
            certificates: None,
            login: Some(("operator".to_owned(), SecretRef::Env("P".to_owned()))),
            timeout: Default::default(),
            policy: NodePolicy::default(),
        };
        choose(&server, &offered)
    };
    assert_eq!(chosen(Security::Sign).unwrap(), offered[3]);
    let offers = "offers: `none`, `sign`, the unsupported policy Basic128Rsa15";
    assert!(chosen(Security::Encrypt).unwrap_err().message().ends_with(offers));
    assert!(chosen(Security::None).unwrap_err().message().ends_with("the password unprotected"));
}

#[tokio::test]
async fn server_that_is_silent_or_speaks_another_protocol_is_named() {
    use std::io::Write;

    for (answer, cause) in [
        ("", "does not answer"),
        ("HTTP/1.1 400 Bad Request\r\n\r\n", "belongs to another protocol"),
        ("ACKF\u{7f}\u{7f}\u{7f}\u{7f}0123456789", "exceeds 64 KiB"),
        ("ERRF\u{14}\0\0\0\0\0\0\0\u{4}\0\0\0full", ": full"),
    ] {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            let mut connection = listener.accept().unwrap().0;
            connection.write_all(answer.as_bytes()).unwrap();
            connection
        });
        let config = value!({"address": (address.as_str()), "security": "none", "timeout": 0.3});
        let error = try_node("OPCUABrowse", config).unwrap().run(value!({})).await.unwrap_err();
        assert!(error.code() == "opcua.failed" && error.message().contains(&address), "{error}");
        assert!(error.message().contains(cause), "{error}");
        server.join().unwrap();
    }
}
