//! Fuzzes the answers of a Siemens PLC, its values and its addresses.
//!
//! An answer gives exactly the bytes that were requested, and values and addresses survive a round trip.

#![no_main]
#![allow(dead_code, reason = "the nodes use the rest of these modules")]

#[path = "../../nodes/site/src/s7/address.rs"]
mod address;
#[path = "../../nodes/site/src/s7/data_type.rs"]
mod data_type;
#[path = "../../nodes/site/src/s7/message.rs"]
mod message;
#[path = "../../nodes/site/src/number_format.rs"]
mod number_format;
#[path = "../../nodes/site/src/reading.rs"]
mod reading;
#[path = "../../nodes/site/src/s7/times.rs"]
mod times;

use libfuzzer_sys::fuzz_target;

use self::{
    address::{MemoryArea, S7Address},
    data_type::S7Format,
    message::{MAX_PDU_BYTES, MemoryRange, S7Job, find_message},
};

const REFERENCE: u16 = 7;
/// The types whose values are exact. `Real` and `LTime` are rounded on their way.
const EXACT_TYPES: &str = "Bool SInt Word DInt ULInt LInt LReal Counter Time \
                           S5Time Date TOD LTOD DT LDT DTL Char WChar String[9] WString[9]";

fuzz_target!(|input: &[u8]| check(input));

fn check(input: &[u8]) {
    if let Ok(text) = std::str::from_utf8(input) {
        check_text(text);
    }
    check_packets(input);
    check_values(input);

    let [first, second, data @ ..] = input else { return };
    let items = [first, second]
        .map(|length| MemoryRange { area: MemoryArea::Flags, bytes: 0..u32::from(length % 16) + 1 });
    check_message(&items, data);
    // With a valid header, the input reaches the parser of the items at once.
    let header = [0x3203, 0, REFERENCE, 2, data.len() as u16, 0, 0x0402].map(u16::to_be_bytes);
    check_message(&items, &[header.as_flattened(), data].concat());
}

fn check_text(text: &str) {
    if let Some(address) = S7Address::parse(text) {
        assert_eq!(S7Address::parse(&address.to_string()), Some(address));
    }
    if let Some(format) = S7Format::parse(text) {
        assert!(format.size() > 0);
    }
}

/// A message is bounded, and does not depend on how many bytes have arrived with it.
fn check_packets(bytes: &[u8]) {
    let found = find_message(bytes);
    if let Ok(Some(message)) = &found {
        assert!(message.len() <= 2 * MAX_PDU_BYTES);
    }
    if let Ok(Some(early)) = find_message(&bytes[..bytes.len() / 2]) {
        assert_eq!(found, Ok(Some(early)));
    }
}

fn check_message(items: &[MemoryRange], message: &[u8]) {
    if let Ok(size) = S7Job::setup().interpret(REFERENCE, message).and_then(|answer| answer.pdu_size()) {
        assert!((64..=MAX_PDU_BYTES).contains(&size));
    }
    let write = S7Job::write(&items[0], Some(0), &[1]).interpret(REFERENCE, message);
    if write.and_then(|answer| answer.write_result()) == Ok(Ok(())) {
        assert_eq!(message[12..15], [5, 1, 0xFF]);
    }

    let Ok(results) =
        S7Job::read(items).interpret(REFERENCE, message).and_then(|answer| answer.read_results(items))
    else {
        return;
    };
    assert_eq!(message[4..6], REFERENCE.to_be_bytes());
    assert_eq!(results.len(), items.len());
    for (item, result) in items.iter().zip(results) {
        if let Ok(bytes) = result {
            assert_eq!(bytes.len(), item.bytes.len());
            assert!(message.windows(bytes.len()).any(|window| window == bytes));
        }
    }
}

fn check_values(bytes: &[u8]) {
    for name in EXACT_TYPES.split(' ') {
        let format = S7Format::parse(name).expect("the type exists");
        if let Some(value) = format.decode(bytes) {
            let written = format.encode(&value).expect("a value that was read fits");
            assert!(written.len() <= format.size());
            assert_eq!(format.decode(&written), Some(value), "{name}");
        }
    }

    for name in ["Real", "LTime"] {
        if let Some(value) = S7Format::parse(name).expect("the type exists").decode(bytes) {
            assert!(value.as_f64().is_some_and(f64::is_finite));
        }
    }
}
