//! Tests both nodes against pymodbus, and against machines that misbehave.

mod quirks;
mod tables;

use std::sync::{Arc, Mutex};

use kailash_core::{Result, Retry, Services, Value, locks::MutexExt, testing::NodeTest, value};
use kailash_nodes_kit::{
    policy::{NodePolicy, PolicySettings},
    testing::flow_context,
};
use kailash_test_support::free_address;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use crate::testing::{OpenSource, merged, node, node_with, select, services, write_in_flow};

async fn read(config: Value) -> Result<Value> {
    let outputs = node("ModbusRead", config).run(value!({})).await?;
    Ok(select(outputs.get("readings").unwrap(), &["name", "value"]))
}

/// What a scripted machine does with a request.
#[derive(Clone, Debug)]
enum Reaction {
    /// Answers with this function code and data.
    Answer(Vec<u8>),
    /// Sends these bytes, without a header.
    Raw(Vec<u8>),
    /// Takes as long as a slow line does.
    Pause,
    Ignore,
    Close,
    /// Closes if the request reads more than one register.
    CloseIfLong,
}

/// A machine on TCP that reacts to its requests in the order of a script, across connections.
struct ScriptedMachine {
    config: Value,
    requests: Arc<Mutex<Vec<Vec<u8>>>>,
    /// The number of the connection and the transaction id of each request.
    transactions: Arc<Mutex<Vec<(usize, u16)>>>,
}

impl ScriptedMachine {
    async fn start(script: Vec<Vec<Reaction>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = value!({
            "address": (listener.local_addr().unwrap().to_string()), "timeout": 0.3,
            "registers": [{"name": "a", "address": 0}, {"name": "b", "address": 1}],
        });
        let requests: Arc<Mutex<Vec<Vec<u8>>>> = Arc::default();
        let received = Arc::clone(&requests);
        let mut script = script.into_iter();
        let transactions: Arc<Mutex<Vec<_>>> = Arc::default();
        let seen = Arc::clone(&transactions);
        tokio::spawn(async move {
            'connections: for connection in 1.. {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 260];
                while let Ok(length @ 1..) = stream.read(&mut request).await {
                    received.locked().push(request[7..length].to_vec());
                    seen.locked().push((connection, u16::from_be_bytes([request[0], request[1]])));
                    for reaction in script.next().unwrap_or_default() {
                        let bytes = match reaction {
                            Reaction::Answer(pdu) => {
                                [&request[..5], &[pdu.len() as u8 + 1, request[6]], &pdu].concat()
                            }
                            Reaction::Raw(bytes) => bytes,
                            Reaction::Pause => {
                                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
                                continue;
                            }
                            Reaction::Ignore => continue,
                            Reaction::Close => continue 'connections,
                            Reaction::CloseIfLong if request[11] > 1 => continue 'connections,
                            Reaction::CloseIfLong => continue,
                        };
                        drop(stream.write_all(&bytes).await);
                    }
                }
            }
        });
        Self { config, requests, transactions }
    }
}

fn words(a: u8, b: u8) -> Reaction {
    Reaction::Answer(vec![3, 4, 0, a, 0, b])
}

#[tokio::test]
async fn answer_of_the_wrong_length_gives_no_value() {
    let short = Reaction::Answer(vec![3, 0]);
    let machine = ScriptedMachine::start(vec![vec![short.clone()], vec![short.clone()], vec![short]]).await;
    assert_eq!(read(machine.config).await.unwrap_err().code(), "modbus.garbled");
}

#[tokio::test]
async fn lost_machine_gives_one_bad_reading_and_stays_failing_until_it_is_back() {
    let script = vec![
        vec![words(1, 2), Reaction::Close],
        vec![words(3, 4)],
        vec![Reaction::Ignore],
        vec![words(5, 6)],
    ];
    let machine = ScriptedMachine::start(script).await;
    let mut source = OpenSource::new(&node("ModbusRead", merged(&machine.config, &value!({"every": 0.05}))));
    assert_eq!(source.take(4, &["value"]).await, value!([1, 2, 3, 4]));
    assert_eq!(source.out.failed, [], "closing an idle connection is no failure");
    assert_eq!(
        source.take(4, &["value", "quality"]).await,
        value!([null, "bad", null, "bad", 5, "good", 6, "good"])
    );
    assert!(
        source.out.failed.iter().all(|(_, code)| code == "modbus.silent") && !source.out.failed.is_empty()
    );
}

#[tokio::test]
async fn echo_of_an_adapter_is_not_taken_for_the_answer() {
    let echo = Reaction::Raw(vec![1, 3, 0, 0, 0, 2, 0xC4, 0x0B]);
    let answer = Reaction::Raw(vec![1, 3, 4, 0, 1, 0, 2, 0x2A, 0x32]);
    let machine = ScriptedMachine::start(vec![vec![echo, answer]]).await;
    let config = merged(&machine.config, &value!({"protocol": "rtu", "echo": true}));
    assert_eq!(read(config).await.unwrap(), value!(["a", 1, "b", 2]));
}

#[tokio::test]
async fn write_may_be_repeated_only_if_it_has_certainly_not_happened() {
    let confirmed = Reaction::Answer(vec![6, 0, 0, 0, 7]);
    let exception = |code| Reaction::Answer(vec![0x86, code]);
    for (script, code, can_retry) in [
        (vec![Reaction::Ignore], "write.in_doubt", false),
        (vec![Reaction::Close], "write.in_doubt", false),
        (vec![Reaction::Answer(vec![6, 0, 0, 0, 8])], "write.in_doubt", false),
        (vec![exception(11)], "write.in_doubt", false),
        (vec![exception(2)], "modbus.refused", false),
        (vec![exception(6)], "modbus.busy", true),
        (vec![confirmed, exception(6)], "write.in_doubt", false),
    ] {
        for idempotent in [false, true] {
            let machine =
                ScriptedMachine::start(script.iter().map(|reaction| vec![reaction.clone()]).collect()).await;
            let config =
                merged(&machine.config, &value!({"idempotent": idempotent, "values": {"a": 7, "b": 9}}));
            let error = node("ModbusWrite", config).run(value!({})).await.unwrap_err();
            let can_retry = can_retry || idempotent && code == "write.in_doubt";
            assert_eq!((error.code(), error.retry() != Retry::Never), (code, can_retry), "{script:?}");
            assert_eq!(machine.requests.locked().len(), script.len());
        }
    }
    let unreachable =
        value!({"address": (free_address()), "registers": [{"name": "a", "address": 0}], "values": {"a": 1}});
    let error = node("ModbusWrite", unreachable).run(value!({})).await.unwrap_err();
    assert!(error.code() == "machine.unreachable" && error.retry() != Retry::Never, "{error}");
}

#[tokio::test]
async fn no_value_is_written_if_one_is_invalid() {
    let machine = ScriptedMachine::start(Vec::new()).await;
    for values in [
        value!({"a": 1, "b": 70000}),
        value!({"a": 1, "c": 1}),
        value!({"name": "a", "value": null, "quality": "bad"}),
    ] {
        let error =
            node("ModbusWrite", machine.config.clone()).run(value!({"values": values})).await.unwrap_err();
        assert_eq!(error.code(), "modbus.value");
    }
    assert!(machine.requests.locked().is_empty());
}

#[tokio::test]
async fn flow_does_not_write_after_it_has_waited_for_max_age() {
    let machine = ScriptedMachine::start(Vec::new()).await;
    let config = merged(&machine.config, &value!({"max_age": 0.02, "connect_pause": 0.05}));

    let error = write_in_flow(&node("ModbusWrite", config), value!({"values": {"a": 7}})).await.unwrap_err();

    assert_eq!(error.code(), "write.stale");
    assert!(machine.requests.locked().is_empty());
}

/// Checks the peer of `writer` as a flow does, and returns the code of the failure.
async fn check_failure(writer: &NodeTest) -> Option<String> {
    let check = writer.body().peer_check.as_ref().unwrap();
    Some(check.run(flow_context()).await.err()?.code().to_owned())
}

#[tokio::test]
async fn check_of_a_writer_only_reads_and_takes_any_answer_of_the_machine() {
    let exception = |code| Reaction::Answer(vec![0x83, code]);
    for (reaction, failure) in [
        (Reaction::Answer(vec![3, 2, 0, 7]), None),
        (exception(1), None),
        (exception(2), None),
        (exception(6), None),
        (exception(11), Some("modbus.silent")),
        (Reaction::Ignore, Some("modbus.silent")),
    ] {
        let machine = ScriptedMachine::start(vec![vec![reaction.clone()]]).await;
        let writer = node("ModbusWrite", machine.config.clone());

        assert_eq!(check_failure(&writer).await.as_deref(), failure, "{reaction:?}");
        assert_eq!(*machine.requests.locked(), [[3, 0, 0, 0, 1]]);
    }
}

#[tokio::test]
async fn check_of_a_writer_can_do_without_a_request() {
    for setting in [value!({"check_by_reading": false}), value!({"connect_pause": "5s"})] {
        // This machine answers nothing, so a read would fail.
        let machine = ScriptedMachine::start(Vec::new()).await;
        let writer = node("ModbusWrite", merged(&machine.config, &setting));

        assert_eq!(check_failure(&writer).await, None, "{setting:?}");
    }
}

#[test]
fn policy_that_allows_reading_forbids_writing() {
    let mut settings = PolicySettings::default();
    settings.hosts.push("plc.example".into());
    let services =
        crate::add_services(Services::builder().with(NodePolicy::new(&settings, None).unwrap()).unwrap())
            .unwrap()
            .build();
    let refusal = |type_name, config| {
        node_with(&services, type_name, config).err().map(|error| error.code().to_owned())
    };
    let modbus = |address: &str| value!({"address": address, "registers": [{"name": "a", "address": 0}]});
    let s7 = |address: &str| value!({"address": address, "variables": [{"name": "a", "address": "M0.0"}]});
    assert_eq!(refusal("ModbusRead", modbus("plc.example")), None);
    for (type_name, config, code) in [
        ("ModbusWrite", modbus("plc.example"), "policy.machine_write"),
        ("S7Write", s7("plc.example"), "policy.machine_write"),
        ("S7Read", s7("other.example"), "policy.host"),
        ("SocketWriter", value!({"address": "plc.example:502"}), "policy.machine_write"),
        ("ModbusRead", modbus("/dev/null"), "policy.device"),
        ("SerialReader", value!({"device": "/dev/null"}), "policy.device"),
        ("SocketReader", value!({"connect": "other.example:23"}), "policy.host"),
        ("SocketReader", value!({"listen": "127.0.0.1:5514"}), "policy.listen"),
    ] {
        assert_eq!(refusal(type_name, config).as_deref(), Some(code), "{type_name}");
    }
}

#[tokio::test]
async fn registers_are_read_from_a_table_as_spreadsheets_save_it() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read_table = async |table: &str| {
        std::fs::write(&file, table).unwrap();
        let machine = ScriptedMachine::start(vec![vec![words(10, 2)]]).await;
        read(merged(
            &machine.config,
            &value!({"registers": [], "registers_file": (file.path().to_str()), "numbering": 1}),
        ))
        .await
    };
    for table in [
        "name,address,type,scale\na,1,int16,0.5\nb,0x2,,\n",
        "\u{feff}Name;Address;Type;Scale;Unit\r\nb;2;UINT16;1;V\r\n;;;;\r\na;1;INT16;0,500;°C\r\n",
    ] {
        assert_eq!(read_table(table).await.unwrap(), value!(["a", 5.0, "b", 2]), "{table}");
    }
    for (table, problem) in [
        ("name,address,factor\na,1,0.1\n", "has no `factor`"),
        ("name;address;scale\na;1;1,000\n", "line 2"),
        ("name,address\na,1\na,2\n", "two registers"),
    ] {
        let error = read_table(table).await.unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

mod needs_socat {
    use std::io::Write;

    use kailash_test_support::site::SerialCable;

    use super::*;

    #[tokio::test]
    async fn late_answer_on_a_serial_line_is_not_taken_for_the_next() {
        let folder = tempfile::tempdir().unwrap();
        let cable = SerialCable::plug_in(folder.path());
        let mut machine = std::fs::File::options().read(true).write(true).open(&cable.far).unwrap();
        let config = |address: u64| {
            let registers = value!([{"name": "a", "address": address, "type": "uint32"}]);
            value!({"address": (cable.near.as_str()), "timeout": 1, "registers": registers})
        };
        let services = services();
        // After a run, no node has a handle of the line.
        node_with(&services, "ModbusRead", config(0)).unwrap().run(value!({})).await.unwrap_err();
        tokio::spawn(async move {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            machine.write_all(&[1, 3, 4, 0, 1, 0, 2, 0x2A, 0x32]).unwrap();
        });
        let second = node_with(&services, "ModbusRead", config(8)).unwrap().run(value!({})).await;
        assert_eq!(second.unwrap_err().code(), "modbus.silent");
    }
}

mod needs_pymodbus {
    use kailash_test_support::site::{SerialCable, python_server};

    use super::*;

    async fn exercise(config: Value) {
        let config = merged(&config, &value!({"numbering": 40001}));
        let with = |more| merged(&config, &more);
        let inputs = value!([
            {"name": "volts", "address": 30001, "type": "float32"},
            {"name": "energy", "address": 30003, "type": "int32", "scale": 0.001},
            {"name": "model", "address": 30005, "type": "string", "length": 3},
            {"name": "missing", "address": 30008},
            {"name": "fault", "address": 30009, "bit": 2},
            {"name": "door", "address": 10001},
            {"name": "other", "address": 40001, "unit_id": 2},
            {"name": "dead", "address": 40001, "unit_id": 9},
        ]);
        let expected = value!([
            "door",
            true,
            "volts",
            230.1,
            "energy",
            (-123.456),
            "model",
            "SDM630",
            "missing",
            null,
            "fault",
            true,
            "other",
            2,
            "dead",
            null
        ]);
        assert_eq!(read(with(value!({"registers": inputs}))).await.unwrap(), expected);

        let outputs = value!([
            {"name": "pump", "address": 1},
            {"name": "word", "address": 40001},
            {"name": "flag", "address": 40001, "bit": 3},
            {"name": "limit", "address": 40002, "type": "float64", "order": "DCBA"},
            {"name": "tenths", "address": 40006, "type": "int16", "scale": 0.1},
            {"name": "label", "address": 40007, "type": "string", "length": 2},
        ]);
        let services = services();
        // It holds the line, which the writer must share.
        let reader =
            node_with(&services, "ModbusRead", with(value!({"registers": (outputs.clone()), "every": 0.01})))
                .unwrap();
        let mut source = OpenSource::new(&reader);
        source.take(6, &[]).await;
        for (always_multiple, pump) in [(false, true), (true, false)] {
            let values = value!({"pump": pump, "word": 1, "flag": true, "limit": 1e-7, "tenths": (-21.54), "label": "ok"});
            let config = with(
                value!({"registers": (outputs.clone()), "always_multiple": always_multiple, "values": values}),
            );
            node_with(&services, "ModbusWrite", config).unwrap().run(value!({})).await.unwrap();
            assert_eq!(source.take(6, &["value"]).await, value!([pump, 9, true, 1e-7, (-21.5), "ok"]));
        }
    }

    #[tokio::test]
    async fn meter_is_read_and_written_over_tcp_in_each_protocol() {
        for protocol in ["tcp", "rtu", "ascii"] {
            let address = free_address();
            let _server = python_server("modbus", &[protocol, &address]);
            exercise(value!({"address": address, "protocol": protocol})).await;
        }
    }

    #[tokio::test]
    async fn meter_is_read_and_written_over_a_serial_line() {
        let folder = tempfile::tempdir().unwrap();
        let cable = SerialCable::plug_in(folder.path());
        let _server = python_server("modbus", &["rtu", &cable.far]);
        exercise(value!({"address": (cable.near.as_str()), "serial": "19200 8N1"})).await;
    }

    #[tokio::test]
    async fn check_of_a_writer_notices_a_frozen_unit_on_a_serial_line() {
        let folder = tempfile::tempdir().unwrap();
        let cable = SerialCable::plug_in(folder.path());
        let server = python_server("modbus", &["rtu", &cable.far]);
        let config = value!({"address": (cable.near.as_str()), "registers": [{"name": "a", "address": 0}]});
        let writer = node("ModbusWrite", config);
        assert_eq!(check_failure(&writer).await, None);

        server.signal("-STOP");

        assert_eq!(check_failure(&writer).await.as_deref(), Some("modbus.silent"));
    }

    #[tokio::test]
    async fn polling_resumes_when_an_unplugged_adapter_returns() {
        let folder = tempfile::tempdir().unwrap();
        let plug_in = || {
            let cable = SerialCable::plug_in(folder.path());
            (python_server("modbus", &["rtu", &cable.far]), cable)
        };
        let plugged = plug_in();
        let config = value!({"address": (plugged.1.near.as_str()), "every": 0.02, "registers": [{"name": "a", "address": 0}]});
        let mut source = OpenSource::new(&node("ModbusRead", config));
        assert_eq!(source.take(1, &["quality"]).await, value!(["good"]));
        drop(plugged);
        assert_eq!(source.take(1, &["quality"]).await, value!(["bad"]));
        let _plugged = plug_in();
        assert_eq!(source.take(1, &["value"]).await, value!([1]));
    }
}
