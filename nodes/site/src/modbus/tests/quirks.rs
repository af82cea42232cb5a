//! Tests the frames and the nodes against what real units, adapters and gateways do.

use proptest::prelude::*;

use super::*;
use crate::modbus::{
    envelope::{AnswerSearch, Envelope, ModbusProtocol},
    pdu::{ModbusRequest, READ_HOLDING_REGISTERS, READ_INPUT_REGISTERS},
};

fn envelope(protocol: ModbusProtocol) -> Envelope {
    Envelope { protocol, has_echo: false, transaction: 7, unit_id: 1 }
}

const ANSWER: [u8; 4] = [4, 2, 0, 9];

fn search(protocol: ModbusProtocol, received: &[u8]) -> AnswerSearch {
    envelope(protocol).find_answer(&ModbusRequest::read(READ_INPUT_REGISTERS, 0, 1), received)
}

#[test]
fn answer_is_found_after_stray_bytes_and_late_answers() {
    use ModbusProtocol::{Ascii, Rtu, Tcp};

    let late = |protocol| Envelope { transaction: 6, unit_id: 2, ..envelope(protocol) }.frame(&[4, 2, 0, 1]);
    for (protocol, before) in [
        (Rtu, vec![0]),
        (Rtu, vec![0xFF, 1, 1]),
        (Rtu, late(Rtu)),
        (Ascii, vec![0, b':']),
        (Ascii, late(Ascii)),
        (Tcp, late(Tcp)),
    ] {
        let received = [before, envelope(protocol).frame(&ANSWER)].concat();
        assert_eq!(search(protocol, &received), AnswerSearch::Answer(ANSWER.into()), "{received:?}");
    }
}

#[test]
fn unit_on_tcp_may_answer_with_the_id_of_a_direct_device() {
    let received = Envelope { unit_id: 0, ..envelope(ModbusProtocol::Tcp) }.frame(&ANSWER);
    assert_eq!(search(ModbusProtocol::Tcp, &received), AnswerSearch::Answer(ANSWER.into()));
}

#[test]
fn fault_of_unusable_bytes_is_named() {
    use ModbusProtocol::{Ascii, Rtu, Tcp};

    let of_unit_2 = |protocol| Envelope { unit_id: 2, ..envelope(protocol) }.frame(&ANSWER);
    for (protocol, received, problem) in [
        (Rtu, vec![1, 4, 2, 0, 9, 0, 0], "wrong checksum"),
        (Rtu, vec![1, 4, 2, 0], "breaks off"),
        (Rtu, vec![0xF8, 0x80], "`F8 80` is no answer"),
        (Rtu, of_unit_2(Rtu), "unit id 2 instead of 1"),
        (Rtu, envelope(Rtu).frame(&[4, 0, 0, 0, 1]), "`echo`"),
        (Ascii, b":010402000900\r\n".to_vec(), "wrong checksum"),
        (Tcp, of_unit_2(Tcp), "unit id 2 instead of 1"),
        (Tcp, Envelope { transaction: 0, ..envelope(Tcp) }.frame(&ANSWER), "`zero_transaction_id: true`"),
        (Tcp, b"HTTP/1.1 400".to_vec(), "no frame of Modbus TCP"),
    ] {
        let found = format!("{:?}", search(protocol, &received));
        assert!(found.contains(problem), "{found}");
    }
}

proptest! {
    #[test]
    fn any_answer_is_two_values_or_a_fault(function in prop::sample::select(&[1, 3, 4, 0x2B, 0x83][..]), count in 0..8_u8, data in prop::collection::vec(any::<u8>(), 0..8)) {
        let answer = [&[function, count][..], &data].concat();
        let words = ModbusRequest::read(READ_HOLDING_REGISTERS, 0, 2).interpret(&answer);
        prop_assert_eq!(words.is_ok(), function == 3 && count == 4 && data.len() == 4);
    }
}

#[tokio::test]
async fn transaction_ids_continue_on_the_next_connection() {
    let machine = ScriptedMachine::start(vec![vec![Reaction::Close], vec![words(1, 2)]]).await;
    read(machine.config).await.unwrap();

    let transactions = machine.transactions.locked();
    assert_eq!(transactions[1].1, transactions[0].1.wrapping_add(1));
}

#[tokio::test]
async fn unit_may_always_answer_with_the_transaction_id_0() {
    let answer = Envelope { transaction: 0, ..envelope(ModbusProtocol::Tcp) }.frame(&[3, 4, 0, 1, 0, 2]);
    let machine = ScriptedMachine::start(vec![vec![Reaction::Raw(answer)]; 2]).await;
    let reader = node("ModbusRead", merged(&machine.config, &value!({"zero_transaction_id": true})));

    reader.run(value!({})).await.unwrap();
    reader.run(value!({})).await.unwrap();

    assert_eq!(*machine.transactions.locked(), [(1, 0), (1, 0)]);
}

#[tokio::test]
async fn writes_and_reads_of_all_nodes_use_one_connection() {
    let confirmed = vec![Reaction::Answer(vec![6, 0, 0, 0, 7])];
    let machine = ScriptedMachine::start(vec![confirmed.clone(), vec![words(7, 2)], confirmed]).await;
    let services = services();
    let writer = node_with(&services, "ModbusWrite", machine.config.clone()).unwrap();
    let reader = node_with(&services, "ModbusRead", machine.config.clone()).unwrap();

    writer.run(value!({"values": {"a": 7}})).await.unwrap();
    reader.run(value!({})).await.unwrap();
    writer.run(value!({"values": {"a": 7}})).await.unwrap();

    let connections: Vec<usize> =
        machine.transactions.locked().iter().map(|(connection, _)| *connection).collect();
    assert_eq!(connections, [1, 1, 1]);
}

#[tokio::test]
async fn missing_function_is_named_with_the_way_out() {
    let machine = ScriptedMachine::start(vec![vec![Reaction::Answer(vec![0x86, 1])]]).await;
    let error = node("ModbusWrite", machine.config).run(value!({"values": {"a": 7}})).await.unwrap_err();

    assert!(error.message().contains("function 6"), "{error}");
    assert!(error.hint().unwrap().contains("always_multiple"), "{error}");
}

#[tokio::test]
async fn register_that_is_refused_in_any_way_spoils_only_itself() {
    for code in [2, 4, 10, 11] {
        let refusal = vec![Reaction::Answer(vec![0x83, code])];
        let value = vec![Reaction::Answer(vec![3, 2, 0, 7])];
        let mut script = vec![refusal.clone(), refusal, value.clone()];
        // After the exception of a gateway, a single register shows that the unit is there.
        if code >= 10 {
            script.insert(1, value.clone());
            script.push(value);
        }
        let machine = ScriptedMachine::start(script).await;

        assert_eq!(read(machine.config).await.unwrap(), value!(["a", null, "b", 7]), "{code}");
    }
}

#[tokio::test]
async fn wait_for_an_answer_allows_for_the_speed_of_the_line() {
    let answer = Reaction::Raw(envelope(ModbusProtocol::Rtu).frame(&[3, 4, 0, 1, 0, 2]));
    let machine = ScriptedMachine::start(vec![vec![Reaction::Pause, answer]]).await;
    let config = merged(&machine.config, &value!({"protocol": "rtu", "serial": "10 8N1", "timeout": 0.001}));

    assert_eq!(read(config).await.unwrap(), value!(["a", 1, "b", 2]));
}

fn with_scale_factor(machine: &ScriptedMachine) -> Value {
    let registers = value!([
        {"name": "power", "address": 0, "scale_factor": "power_sf"},
        {"name": "power_sf", "address": 2, "type": "sunssf"},
    ]);
    merged(&machine.config, &value!({"registers": registers}))
}

#[tokio::test]
async fn value_and_its_scale_factor_are_read_in_one_request() {
    for (factor, expected) in
        [([0xFF, 0xFF], value!(230.1)), ([0, 2], value!(230_100.0)), ([0x80, 0], value!(null))]
    {
        let answer = [&[3, 6, 0x08, 0xFD, 0, 0][..], &factor].concat();
        let machine = ScriptedMachine::start(vec![vec![Reaction::Answer(answer)]]).await;

        assert_eq!(read(with_scale_factor(&machine)).await.unwrap().as_list().unwrap()[1], expected);
    }
}

#[tokio::test]
async fn value_is_read_apart_from_its_factor_if_the_unit_closes_on_long_requests() {
    let reactions = vec![Reaction::CloseIfLong, Reaction::Answer(vec![3, 2, 0, 1])];
    let machine = ScriptedMachine::start(vec![reactions; 1000]).await;
    let config = merged(&with_scale_factor(&machine), &value!({"every": 0.01}));
    let mut source = OpenSource::new(&node("ModbusRead", config));
    assert_eq!(source.take(2, &["value"]).await, value!([10.0, 1]));

    machine.requests.locked().clear();
    assert_eq!(source.take(2, &["value"]).await, value!([10.0, 1]));
    assert!(machine.requests.locked().iter().all(|request| request[4] == 1));
}

#[tokio::test]
async fn write_uses_the_present_scale_factor() {
    let factor = vec![Reaction::Answer(vec![3, 2, 0xFF, 0xFF])];
    let machine = ScriptedMachine::start(vec![factor, vec![Reaction::Answer(vec![6, 0, 0, 0, 215])]]).await;

    node("ModbusWrite", with_scale_factor(&machine)).run(value!({"values": {"power": 21.5}})).await.unwrap();
}

#[tokio::test]
async fn write_of_a_byte_keeps_the_other_half_of_its_register() {
    let request = vec![22, 0, 3, 0x00, 0xFF, 0xFE, 0x00];
    let machine = ScriptedMachine::start(vec![vec![Reaction::Answer(request)]]).await;
    let registers = value!([{"name": "a", "address": 3, "type": "int8", "byte": "high"}]);
    let config = merged(&machine.config, &value!({"registers": registers}));

    node("ModbusWrite", config).run(value!({"values": {"a": (-2)}})).await.unwrap();
}

#[test]
fn every_text_field_declares_its_role() {
    let mut registry = kailash_core::Registry::new();
    crate::register(&mut registry).unwrap();
    for registered in registry.types() {
        assert_eq!(registered.undeclared_fields(), [""; 0], "{}", registered.spec().name);
    }
}
