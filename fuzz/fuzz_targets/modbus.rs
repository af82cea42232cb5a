//! Fuzzes the frames of Modbus TCP, RTU and ASCII, and the formats of values.
//!
//! An answer that is found was sent intact, and a number that is read is written as the same words.

#![no_main]
#![allow(dead_code, reason = "the nodes use the rest of these modules")]

#[path = "../../nodes/site/src/modbus/envelope.rs"]
mod envelope;
#[path = "../../nodes/site/src/number_format.rs"]
mod number_format;
#[path = "../../nodes/site/src/modbus/pdu.rs"]
mod pdu;
#[path = "../../nodes/site/src/reading.rs"]
mod reading;
#[path = "../../nodes/site/src/modbus/value_format.rs"]
mod value_format;

use libfuzzer_sys::fuzz_target;

use self::{
    envelope::{AnswerSearch, Envelope, ModbusProtocol},
    pdu::ModbusRequest,
    value_format::{ByteOrder, DataType, ValueFormat},
};

const PROTOCOLS: [ModbusProtocol; 3] = [ModbusProtocol::Tcp, ModbusProtocol::Rtu, ModbusProtocol::Ascii];
const ORDERS: [ByteOrder; 4] = [ByteOrder::Abcd, ByteOrder::Cdab, ByteOrder::Badc, ByteOrder::Dcba];
const NUMBERS: [DataType; 11] = [
    DataType::Int16,
    DataType::Uint16,
    DataType::Int32,
    DataType::Uint32,
    DataType::Int48,
    DataType::Uint48,
    DataType::Int64,
    DataType::Uint64,
    DataType::Float64,
    DataType::Bcd16,
    DataType::Bcd64,
];

fuzz_target!(|input: &[u8]| check(input));

fn check(input: &[u8]) {
    let [choice, function, count, bytes @ ..] = input else { return };
    let choice = usize::from(*choice);
    let count = u16::from(count % 125) + 1;
    let request = match function % 8 {
        function @ 1..=4 => ModbusRequest::read(function, 0, count),
        5 => ModbusRequest::write_coil(0, true, count > 60),
        6 => ModbusRequest::write_registers(0, &[count], count > 60),
        _ => ModbusRequest::write_bits(0, 1, 1),
    };

    for protocol in PROTOCOLS {
        let envelope = Envelope { protocol, has_echo: choice % 2 == 1, transaction: 7, unit_id: 1 };
        check_any_bytes(envelope, &request, bytes);
        check_intact_answer(envelope, &request, bytes);
    }
    check_values(choice, bytes);
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// The frame of an answer that is found is among the bytes, and gives a word for each address.
fn check_any_bytes(envelope: Envelope, request: &ModbusRequest, bytes: &[u8]) {
    let AnswerSearch::Answer(answer) = envelope.find_answer(request, bytes) else { return };
    let is_present = match envelope.protocol {
        ModbusProtocol::Tcp => [0, 1, 255]
            .into_iter()
            .any(|unit_id| contains(bytes, &Envelope { unit_id, ..envelope }.frame(&answer))),
        ModbusProtocol::Rtu => contains(bytes, &envelope.frame(&answer)),
        ModbusProtocol::Ascii => {
            contains(&bytes.to_ascii_uppercase(), envelope.frame(&answer).trim_ascii_end())
        }
    };
    assert!(is_present);

    if let Ok(words) = request.interpret(&answer) {
        assert_eq!(words.len(), if request.is_read() { request.count() } else { 0 });
    }
}

/// An answer is found whatever its data is, but not before its last byte.
fn check_intact_answer(envelope: Envelope, request: &ModbusRequest, data: &[u8]) {
    let length = request.answer_length();
    let mut answer = request.bytes().to_vec();
    if request.is_read() {
        answer = [&[request.function(), length as u8 - 2][..], data].concat();
    }
    answer.resize(length, 0);

    let echo = if envelope.has_echo { envelope.frame(request.bytes()) } else { Vec::new() };
    let received = [echo, envelope.frame(&answer)].concat();
    let early = envelope.find_answer(request, &received[..received.len() - 1]);
    assert!(matches!(early, AnswerSearch::Partial(_)), "{early:?}");
    assert!(request.interpret(&answer).is_ok());
    assert_eq!(envelope.find_answer(request, &received), AnswerSearch::Answer(answer));
}

fn check_values(choice: usize, bytes: &[u8]) {
    let words: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
    let order = ORDERS[choice % ORDERS.len()];
    for data_type in NUMBERS {
        let format = ValueFormat::new(data_type, order);
        if let Some(words) = words.get(..format.words.into())
            && let Some(value) = format.decode(words)
        {
            assert_eq!(format.encode(&value).expect("a value that was read fits"), words);
        }
    }

    if let Some(words) = words.get(..2)
        && let Some(value) = ValueFormat::new(DataType::Float32, order).decode(words)
    {
        assert!(value.as_f64().is_some_and(f64::is_finite));
    }
    let text = ValueFormat::new(DataType::String, order).decode(&words).expect("any bytes are a text");
    assert!(!text.as_str().expect("a string is a text").contains('\0'));
}
