//! Tests against the oven of `tests/tools/site/opcua_server.py`.

use std::fs;

use kailash_core::{Error, Map, Retry, Value, testing::NodeTest, value};
use kailash_nodes_kit::testing::flow_context;
use kailash_test_support::{free_address, process::ChildProcess, site::python_server, wait::Wait};

use super::{Subscriber, fields, try_node};

const MEASURED_AT: &str = "2026-03-02T08:00:00Z";

struct Oven {
    address: String,
    process: ChildProcess,
}

impl Oven {
    fn start(options: &[&str]) -> Self {
        let address = free_address();
        Self { process: python_server("opcua", &[&[address.as_str()], options].concat()), address }
    }

    /// Returns a node for the variables `names`, unless there are none.
    fn node(&self, type_name: &str, names: &[&str], options: Value) -> NodeTest {
        let config =
            value!({"address": (self.address.as_str()), "security": "none", "namespace": "urn:example:oven"});
        let mut config = config.into_map().unwrap();
        if !names.is_empty() {
            let variables: Map =
                names.iter().map(|name| ((*name).into(), format!("s={name}").into())).collect();
            config.insert("variables", variables);
        }
        config.extend(options.into_map().unwrap());
        try_node(type_name, config.into()).unwrap()
    }

    async fn values(&self, names: &[&str]) -> Value {
        let outputs = self.node("OPCUARead", names, value!({})).run(value!({})).await.unwrap();
        fields(outputs.get("readings").unwrap().as_list().unwrap(), &["value"])
    }

    async fn write(&self, values: Value) -> Result<Map, Error> {
        let names = ["Setpoint", "Fan", "Batch", "Reboot", "Temperature", "Door"];
        self.node("OPCUAWrite", &names, value!({})).run(value!({"values": values})).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_are_browsed_and_read_with_their_quality_and_source_time() {
    let oven = Oven::start(&[]);
    let names = ["Temperature", "Pressure", "Zones", "Humidity", "Limits", "Door", "Fan"];
    let node = oven.node("OPCUARead", &names, value!({}));
    let outputs = node.run(value!({})).await.unwrap();
    let readings = outputs.get("readings").unwrap().as_list().unwrap();
    assert_eq!(fields(&readings[..1], &["name", "time"]), value!(["Temperature", MEASURED_AT]));
    assert_eq!(
        fields(readings, &["quality"]),
        value!(["good", "uncertain", "good", "bad", "good", "bad", "good"])
    );
    assert_eq!(
        fields(&readings[..4], &["value"]),
        value!([230.1, 1.5, [[1, 2, 3], [4, 5, 6]], (Value::Null)])
    );
    let (count, warning) = &node.warnings()[0];
    assert_eq!(
        (*count, warning.message()),
        (2, "`Humidity` (nsu=urn:example:oven;s=Humidity) has the status BadSensorFailure")
    );

    let elsewhere = oven.node("OPCUARead", &["Fan"], value!({"namespace": "urn:example:stove"}));
    assert!(elsewhere.run(value!({})).await.unwrap_err().hint().unwrap().contains("urn:example:oven"));

    let outputs = oven.node("OPCUABrowse", &[], value!({})).run(value!({})).await.unwrap();
    let variables = outputs.get("variables").unwrap().as_list().unwrap();
    assert_eq!(variables.len(), 12, "{variables:?}");
    let setpoint = value!({
        "name": "Oven.Setpoint", "node": "nsu=urn:example:oven;s=Setpoint", "type": "Float", "value": 200.0, "writable": true,
    });
    assert_eq!(variables[7], setpoint);
    let limited = oven.node("OPCUABrowse", &[], value!({"start": "s=Oven", "max_variables": 1}));
    let outputs = limited.run(value!({})).await.unwrap();
    assert_eq!(
        fields(outputs.get("variables").unwrap().as_list().unwrap(), &["name"]),
        value!(["Temperature"])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn server_of_a_trusted_ca_is_read_and_written_with_basic256_on_request() {
    let machine = tempfile::tempdir().unwrap();
    let gateway = tempfile::tempdir().unwrap();
    let oven = Oven::start(&["--plant", machine.path().to_str().unwrap()]);
    let node = |type_name, names: &[&str], more: Value| {
        let options = value!({"security": "encrypt", "certificates": (gateway.path().to_str())});
        let mut options = options.into_map().unwrap();
        options.extend(more.into_map().unwrap());
        oven.node(type_name, names, options.into())
    };
    let refusal = async |more| node("OPCUARead", &["Fan"], more).run(value!({})).await.unwrap_err();
    let trust =
        |name: &str| fs::copy(machine.path().join(name), gateway.path().join("trusted").join(name)).unwrap();

    // The chain is no obstacle without security, and proves nothing without its root.
    assert_eq!(oven.values(&["Fan"]).await, value!([false]));
    assert_eq!(refusal(value!({})).await.code(), "opcua.untrusted");
    trust("other.pem");
    assert!(refusal(value!({})).await.message().ends_with("no trusted CA has issued it"));
    trust("root.pem");
    let by_name = value!({"address": (oven.address.replace("127.0.0.1", "localhost"))});
    assert!(refusal(by_name).await.message().ends_with("it does not name `localhost`"));

    let recipe =
        value!({"Name": "rye", "Steps": [{"Heat": 230.5, "Fan": true}, {"Heat": 180.0, "Fan": false}]});
    let writer = node("OPCUAWrite", &["Recipe"], value!({}));
    writer.run(value!({"values": {"Recipe": (recipe.clone())}})).await.unwrap();
    let reader = node("OPCUARead", &["Alarm", "Limits", "Recipe"], value!({"every": 0.02}));
    let changes = Subscriber::new(&reader).until("name", value!("Recipe")).await;
    assert_eq!(fields(&changes, &["value"]), value!([(Value::Null), {"Low": 0.0, "High": 300.0}, recipe]));

    assert!(refusal(value!({"security": "sign"})).await.hint().unwrap().contains("allow_basic256"));
    let options = value!({"security": "sign", "allow_basic256": true, "time": "arrival"});
    let outputs = node("OPCUARead", &["Temperature"], options).run(value!({})).await.unwrap();
    let readings = outputs.get("readings").unwrap().as_list().unwrap();
    assert_eq!(fields(readings, &["value"]), value!([230.1]));
    assert_ne!(fields(readings, &["time"]), value!([MEASURED_AT]));

    trust("issuer.crl");
    assert!(refusal(value!({})).await.message().ends_with("is revoked"));
}

#[tokio::test(flavor = "multi_thread")]
async fn write_takes_the_type_of_its_variable_and_says_what_has_happened() {
    let oven = Oven::start(&[]);
    oven.write(value!({"Setpoint": 180, "Batch": 7.0})).await.unwrap();
    oven.write(value!({"name": "Fan", "value": true, "quality": "good"})).await.unwrap();
    for (values, code) in [
        (value!({"Setpoint": 1, "Batch": 40_000}), "opcua.value"),
        (value!({"Setpoint": 1, "Batch": [1]}), "opcua.value"),
        (value!({"Setpoint": 1, "Door": 1}), "opcua.value"),
        (value!({"Setpoint": 1, "Bacth": 1}), "opcua.value"),
        (value!({"Temperature": 1, "Setpoint": 1}), "opcua.refused"),
        (value!({"Batch": 8, "Temperature": 1, "Setpoint": 1}), "write.partial"),
    ] {
        assert_eq!(oven.write(values).await.unwrap_err().code(), code);
    }
    assert_eq!(oven.values(&["Setpoint", "Batch", "Fan"]).await, value!([180.0, 8, true]));

    let error = oven.write(value!({"Reboot": true})).await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("write.in_doubt", Retry::Never));
    assert_ne!(oven.write(value!({"Fan": false})).await.unwrap_err().retry(), Retry::Never);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_of_an_idle_writer_fails_while_the_server_is_frozen() {
    let oven = Oven::start(&[]);
    let writer = oven.node("OPCUAWrite", &["Setpoint"], value!({"timeout": 0.5}));
    let check = async || writer.body().peer_check.as_ref().unwrap().run(flow_context()).await;
    Wait::new("the session is open").value(check, Result::is_ok).await.unwrap();

    oven.process.signal("-STOP");
    assert_eq!(check().await.unwrap_err().code(), "opcua.failed");

    oven.process.signal("-CONT");
    Wait::new("the server is back").value(check, Result::is_ok).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn subscription_survives_a_new_program_and_finds_a_variable_that_comes_later() {
    let mut oven = Oven::start(&[]);
    let mut subscriber = Subscriber::new(&oven.node("OPCUARead", &["Door", "Fan"], value!({"every": 0.02})));
    let seen = &["name", "quality"];
    assert_eq!(
        fields(&subscriber.until("value", value!(false)).await, seen),
        value!(["Door", "bad", "Fan", "good"])
    );
    assert_eq!(subscriber.out.failed[0].1, "opcua.variable");

    oven.process.kill_and_wait();
    oven.process = python_server("opcua", &[&oven.address, "--updated"]);
    assert_eq!(
        fields(&subscriber.until("value", value!(false)).await, seen),
        value!(["Fan", "bad", "Fan", "good"])
    );
    oven.write(value!({"Fan": true})).await.unwrap();
    assert_eq!(fields(&subscriber.until("name", value!("Door")).await, &["value"]), value!([true, "open"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn secure_session_needs_the_trust_of_both_sides_and_outlasts_its_keys() {
    let machine = tempfile::tempdir().unwrap();
    let gateway = tempfile::tempdir().unwrap();
    let oven = Oven::start(&["--wrong-clock", "--secure", machine.path().to_str().unwrap()]);
    let password = gateway.path().join("password");
    let node = |security: &str| {
        let options = value!({
            "security": security, "certificates": (gateway.path().to_str()), "every": 0.1, "poll": true,
            "username": "operator", "password": (format!("file:{}", password.display())),
        });
        oven.node("OPCUARead", &["Cleaned", "Renewals"], options)
    };
    let refusal = async |security| node(security).run(value!({})).await.unwrap_err().code().to_owned();
    fs::write(&password, "wrong").unwrap();
    assert_eq!(refusal("none").await, "opcua.security");
    assert_eq!(refusal("encrypt").await, "opcua.untrusted");
    let rejected = fs::read_dir(gateway.path().join("rejected")).unwrap().next().unwrap().unwrap().path();
    assert_eq!(fs::read(&rejected).unwrap(), fs::read(machine.path().join("server.der")).unwrap());
    let trusted = gateway.path().join("trusted/oven.crt");
    fs::rename(rejected, &trusted).unwrap();
    assert_eq!(refusal("encrypt").await, "opcua.security");
    fs::copy(gateway.path().join("own.der"), machine.path().join("client.der")).unwrap();
    assert_eq!(refusal("encrypt").await, "opcua.login");
    fs::write(&password, "s3cret\n").unwrap();
    node("sign").run(value!({})).await.unwrap();

    let readings = Subscriber::new(&node("encrypt")).until("value", value!(2)).await;
    for cleaned in readings.chunks(2) {
        assert_eq!(fields(&cleaned[..1], &["value", "time"]), value!([MEASURED_AT, MEASURED_AT]));
    }
    fs::remove_file(trusted).unwrap();
    assert_eq!(refusal("encrypt").await, "opcua.untrusted");
}
