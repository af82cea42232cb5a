//! Tests of the decoders, with bytes that are valid, damaged or forged.

use std::sync::Arc;

use kailash_core::{Value, value};
use opcua_core::comms::{
    secure_channel::{Role, SecureChannel},
    security_header::AsymmetricSecurityHeader,
};
use opcua_crypto::SecurityPolicy;
use opcua_types::{
    ByteStringBody, ContextOwned, DataValue, DateTime, ExpandedNodeId, ExtensionObject, Guid, LocalizedText,
    NodeId, ObjectId, QualifiedName, ReadResponse, ResponseHeader, SimpleBinaryEncodable, StatusCode,
    StructureDefinition, StructureField, StructureType, Variant, VariantScalarTypeId as ScalarType,
};

use super::plc::encoded;
use crate::{
    endpoint::empty_store,
    frames::{open_handshake, open_message},
    responses::{decode_response, samples},
    structures::{Layout, TypeLayouts},
    wire::{Decoder, PLAIN_CONTEXT},
};

const BYTE: u32 = 3;
const STRUCTURE: u32 = 100;

fn read_response() -> (Vec<DataValue>, Vec<u8>) {
    let expanded =
        ExpandedNodeId { node_id: NodeId::new(0, "a"), namespace_uri: "urn:a".into(), server_index: 2 };
    let variants: [Variant; 14] = [
        Variant::Empty,
        (-2_i8).into(),
        (-300_i16).into(),
        u64::MAX.into(),
        1.5_f32.into(),
        "Tür".into(),
        Guid::new().into(),
        NodeId::new(300, 70_000_u32).into(),
        expanded.into(),
        StatusCode::BadLocked.into(),
        QualifiedName::new(2, "name").into(),
        LocalizedText::new("de", "offen").into(),
        Variant::ByteString(vec![1, 2].into()),
        vec![1.5, 2.5].into(),
    ];
    let values = variants.map(|variant| DataValue {
        value: Some(variant),
        status: Some(StatusCode::Uncertain),
        source_timestamp: Some(DateTime::ymd(2026, 3, 2)),
        source_picoseconds: Some(1),
        server_timestamp: Some(DateTime::ymd(2026, 3, 3)),
        server_picoseconds: Some(2),
    });
    let kind = NodeId::from(ObjectId::ReadResponse_Encoding_DefaultBinary);
    let response = ReadResponse { results: Some(values.to_vec()), ..ReadResponse::default() };
    (values.to_vec(), [encoded(&kind), encoded(&response)].concat())
}

#[test]
fn values_are_decoded_as_async_opcua_encodes_them() {
    let (values, bytes) = read_response();
    let opcua_core::ResponseMessage::Read(response) =
        decode_response(&bytes, &PLAIN_CONTEXT.context()).unwrap()
    else {
        panic!("it is no response to a read");
    };
    assert_eq!(samples(*response).into_iter().map(|sample| sample.data).collect::<Vec<_>>(), values);
}

#[test]
fn damaged_response_never_panics_and_a_short_one_is_refused() {
    let (_, bytes) = read_response();
    for position in 0..bytes.len() {
        assert!(decode_response(&bytes[..position], &PLAIN_CONTEXT.context()).is_err());
        for byte in [0, 0x16, 0x18, 0x7F, 0x80, 0xC0, 0xD7, 0xFF] {
            let mut damaged = bytes.clone();
            damaged[position] = byte;
            drop(decode_response(&damaged, &PLAIN_CONTEXT.context()));
        }
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    assert!(Decoder::new(&[vec![1], vec![0x18; 100_000]].concat()).sample().is_err());

    let is_decoded = |depth| {
        let kind = NodeId::from(ObjectId::WriteResponse_Encoding_DefaultBinary);
        let lists = [0_u32, 1].map(u32::to_le_bytes).concat();
        let bytes = [encoded(&kind), encoded(&ResponseHeader::default()), lists, vec![0x40; depth], vec![0]];
        decode_response(&bytes.concat(), &PLAIN_CONTEXT.context()).is_ok()
    };
    assert!(is_decoded(5));
    assert!(!is_decoded(100_000));
}

#[test]
fn secure_channel_refuses_unsigned_frames() {
    let context = ContextOwned::new_default(Default::default(), Default::default());
    let mut channel =
        SecureChannel::new(Arc::new(empty_store().into()), Role::Client, Arc::new(context.into()));
    let unsigned = SimpleBinaryEncodable::encode_to_vec(&AsymmetricSecurityHeader::none());
    let handshake = [&b"OPNF"[..], &[0; 8], &unsigned, &[0; 8]].concat();
    let message =
        |size: u32| [&b"MSGF"[..], &size.to_le_bytes(), &vec![0; size as usize - 8]].concat().into();
    assert!(open_handshake(&handshake, &channel, None).is_ok());
    assert!(open_message(message(80), &channel).is_ok());

    channel.set_security_policy(SecurityPolicy::Basic256Sha256);
    channel.set_security_mode(opcua_types::MessageSecurityMode::Sign);
    assert!(open_handshake(&handshake, &channel, None).is_err());
    assert!(open_message(message(80), &channel).is_err());
    assert!(open_message(message(24), &channel).is_err());
}

/// Returns layouts with one structure. Its `fields` have a name, a data type, a rank, and whether they are optional.
fn layouts(structure_type: StructureType, fields: &[(&str, u32, i32, bool)]) -> TypeLayouts {
    let fields = fields.iter().map(|&(name, data_type, value_rank, is_optional)| StructureField {
        name: name.into(),
        data_type: NodeId::new(0, data_type),
        value_rank,
        is_optional,
        ..StructureField::default()
    });
    let definition =
        StructureDefinition { structure_type, fields: Some(fields.collect()), ..Default::default() };

    let mut layouts = TypeLayouts::default();
    layouts.types.insert(NodeId::new(0, BYTE), Some(Layout::BuiltIn(ScalarType::Byte)));
    layouts.types.insert(NodeId::new(0, STRUCTURE), Some(Layout::Structure(definition)));
    layouts.encodings.insert(NodeId::null(), Some(NodeId::new(0, STRUCTURE)));
    layouts
}

fn structure(body: &[u8]) -> Variant {
    Variant::ExtensionObject(ExtensionObject::new(ByteStringBody::new(body.to_vec().into(), NodeId::null())))
}

#[test]
fn structure_of_each_kind_is_read_and_written() {
    let fields = [("a", BYTE, -1, true), ("b", BYTE, -1, true)];
    for (layouts, body, expected) in [
        (layouts(StructureType::Structure, &fields), &b"\x07\x08"[..], value!({"a": 7, "b": 8})),
        (
            layouts(StructureType::StructureWithOptionalFields, &fields),
            b"\x02\0\0\0\x08",
            value!({"a": (Value::Null), "b": 8}),
        ),
        (layouts(StructureType::Union, &fields), b"\x02\0\0\0\x08", value!({"b": 8})),
        (
            layouts(StructureType::Structure, &[("grid", BYTE, 2, false)]),
            b"\x02\0\0\0\x02\0\0\0\x01\0\0\0\x07\x08",
            value!({"grid": [[7], [8]]}),
        ),
        (
            layouts(StructureType::Structure, &[("parts", STRUCTURE, 1, false)]),
            b"\x01\0\0\0\0\0\0\0",
            value!({"parts": [{"parts": []}]}),
        ),
    ] {
        assert_eq!(layouts.decode(&structure(body)).unwrap(), expected);

        let definition = layouts.definition(&NodeId::null()).unwrap();
        assert_eq!(layouts.encode(&expected, definition, &NodeId::null()).unwrap(), structure(body));
    }
}

#[test]
fn structure_that_does_not_fit_its_definition_is_refused() {
    let pair = layouts(StructureType::Structure, &[("a", BYTE, -1, false), ("b", BYTE, -1, false)]);
    assert!(pair.decode(&structure(b"\x07")).is_err());
    assert!(pair.decode(&structure(b"\x07\x08\x09")).is_err());

    let definition = pair.definition(&NodeId::null()).unwrap();
    for misfit in [value!({"a": 1}), value!({"a": 1, "b": 256}), value!({"a": 1, "b": 2, "c": 3}), value!(1)]
    {
        assert!(pair.encode(&misfit, definition, &NodeId::null()).is_err(), "{misfit:?}");
    }

    let endless = layouts(StructureType::Structure, &[("next", STRUCTURE, -1, false)]);
    assert!(endless.decode(&structure(b"")).is_err());
}
