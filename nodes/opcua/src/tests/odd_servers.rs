//! Tests against servers that send odd values, have limits, or refuse requests.

use kailash_core::{Retry, Value, node::Whole, testing::NodeTest, value};
use kailash_nodes_kit::testing::flow_context;
use kailash_test_support::wait::Wait;
use opcua_types::{Array, DataTypeId, NodeId, StatusCode, Variant, VariantScalarTypeId as ScalarType};

use super::{
    Subscriber, fields,
    plc::{Fault, Plc, variant},
};

pub(super) const NULL: Value = Value::Null;
const LATIN_1: &[u8] = b"\x0c\x03\0\0\0T\xfcr";
pub(super) const UNKNOWN_TYPE: &[u8] = b"\x3f\x01\x02";

pub(super) async fn values(node: &NodeTest) -> Value {
    let outputs = node.run(value!({})).await.unwrap();
    fields(outputs.get("readings").unwrap().as_list().unwrap(), &["value"])
}

/// Returns a server whose variables `v00`, `v01` and so on hold their number.
pub(super) fn numbers(count: i32) -> Plc {
    Plc::start((0..count).map(|number| (format!("v{number:02}"), variant(number))))
}

fn odd_values() -> Plc {
    Plc::start([
        ("a_true", b"\x01\xff".to_vec()),
        ("b_text", LATIN_1.to_vec()),
        ("c_empty", b"\xc6\0\0\0\0\x01\0\0\0\0\0\0\0".to_vec()),
        ("d_misshapen", b"\xc3\x01\0\0\0\x07\x01\0\0\0\x02\0\0\0".to_vec()),
        ("e_flags", b"\x81\x02\0\0\0\x02\0".to_vec()),
        ("f_heat", variant(230.5)),
    ])
}

#[tokio::test]
async fn list_of_variables_is_cut_only_at_a_limit_that_the_config_has() {
    let plc = numbers(1001);

    let error = plc.node("OPCUABrowse", value!({})).run(value!({})).await.unwrap_err();
    assert_eq!(error.code(), "opcua.truncated");

    let listed = plc.node("OPCUABrowse", value!({"max_variables": 3})).run(value!({})).await.unwrap();
    assert_eq!(listed.get("variables").unwrap().as_list().unwrap().len(), 3);
}

#[tokio::test]
async fn odd_value_spoils_only_itself() {
    let plc = odd_values();
    let expected = value!([true, NULL, [], NULL, [true, false], 230.5]);
    let node = plc.node("OPCUARead", value!({"every": 0.01}));
    assert_eq!(values(&node).await, expected);
    assert_eq!(node.warnings()[0].1.message(), "`b_text` (ns=1;s=b_text) has a text that is not UTF-8");

    let changes = Subscriber::new(&node).until("name", value!("f_heat")).await;
    assert_eq!(fields(&changes, &["value"]), expected);

    let listed = plc.node("OPCUABrowse", value!({})).run(value!({})).await.unwrap();
    assert_eq!(fields(listed.get("variables").unwrap().as_list().unwrap(), &["value"]), expected);
}

#[tokio::test]
async fn value_without_an_end_leaves_the_subscription() {
    let plc = Plc::start([("broken", UNKNOWN_TYPE.to_vec()), ("heat", variant(1))]);
    let mut subscriber = Subscriber::new(&plc.node("OPCUARead", value!({"every": 0.01})));
    let first = subscriber.until("name", value!("heat")).await;
    assert_eq!(fields(&first, &["quality"]), value!(["bad", "good"]));
    assert_eq!(subscriber.out.failed[0].1, "opcua.dropped");

    plc.set("broken", [UNKNOWN_TYPE, b"\x03"].concat());
    plc.set("heat", variant(2));
    assert_eq!(subscriber.until("value", value!(2)).await.len(), 1);
    assert_eq!(subscriber.out.failed.iter().filter(|failure| failure.1 == "opcua.dropped").count(), 1);
    assert_eq!(plc.state().sessions, 1);
}

#[tokio::test]
async fn certificate_is_ignored_without_security() {
    for certificate in [&b"\x30\x01\x00\x30\x01\x00"[..], b"no certificate"] {
        let plc = numbers(1);
        plc.state().certificate = certificate.to_vec();
        assert_eq!(values(&plc.node("OPCUARead", value!({}))).await, value!([0]));
    }
}

#[tokio::test]
async fn limit_of_a_read_is_found_once() {
    let statuses = [StatusCode::BadEncodingLimitsExceeded, StatusCode::BadInternalError];
    for fault in statuses.map(Fault::Status).into_iter().chain([Fault::Close]) {
        let plc = numbers(40);
        plc.state().check_read = Some(Box::new(move |names| Some(fault).filter(|_| names.len() > 12)));
        let node = plc.node("OPCUARead", value!({}));
        let expected: Value = (0..40).map(Value::Int).collect();
        assert_eq!(values(&node).await, expected);

        plc.state().failed_reads = 0;
        assert_eq!(values(&node).await, expected);
        assert_eq!(plc.state().failed_reads, 0);
    }
}

#[tokio::test]
async fn variable_that_fails_a_whole_read_is_found_once() {
    for (fault, later_failures) in [(Fault::Status(StatusCode::BadEncodingError), 1), (Fault::Close, 0)] {
        let plc = numbers(5);
        plc.state().check_read =
            Some(Box::new(move |names| Some(fault).filter(|_| names.contains(&"v03".into()))));
        let node = plc.node("OPCUARead", value!({}));
        assert_eq!(values(&node).await, value!([0, 1, 2, NULL, 4]));

        plc.state().failed_reads = 0;
        assert_eq!(values(&node).await, value!([0, 1, 2, NULL, 4]));
        assert_eq!(plc.state().failed_reads, later_failures);
    }
}

#[tokio::test]
async fn variable_that_gets_no_answer_spoils_only_itself() {
    let plc = numbers(2);
    plc.state().check_read =
        Some(Box::new(|names| Some(Fault::Silence).filter(|_| names.contains(&"v00".into()))));
    let node = plc.node("OPCUARead", value!({"timeout": 1}));
    assert_eq!(values(&node).await, value!([NULL, 1]));
    assert!(node.warnings()[0].1.message().ends_with("the server does not answer"));

    plc.state().check_read = None;
    let patient = plc.node("OPCUARead", value!({"timeout": 30}));
    assert_eq!(values(&patient).await, value!([0, 1]));
}

#[tokio::test]
async fn fault_of_the_server_is_not_blamed_on_a_variable() {
    let plc = numbers(8);
    let halted = Fault::Status(StatusCode::BadServerHalted);
    plc.state().check_read = Some(Box::new(move |names| Some(halted).filter(|_| !names.is_empty())));
    let error = plc.node("OPCUARead", value!({})).run(value!({})).await.unwrap_err();
    assert_eq!(error.code(), "opcua.failed");
    assert_eq!(plc.state().failed_reads, 1);
}

#[tokio::test]
async fn variables_are_spread_over_subscriptions_while_the_server_has_room() {
    let plc = numbers(7);
    plc.state().max_items = Some(2);
    plc.state().max_subscriptions = Some(3);
    let mut subscriber = Subscriber::new(&plc.node("OPCUARead", value!({"every": 0.01})));
    let mut readings = Vec::new();
    while readings.len() < 6 {
        readings.extend(subscriber.until("quality", value!("good")).await.pop());
    }
    readings.sort_by_key(|reading| reading.get("name").unwrap().as_str().unwrap().to_owned());
    assert_eq!(fields(&readings, &["value"]), value!([0, 1, 2, 3, 4, 5]));
    assert_eq!(subscriber.out.failed[0].1, "opcua.variable");
}

#[tokio::test]
async fn nodes_share_a_session_and_a_slow_one_holds_up_no_other() {
    let plc = numbers(1);
    let subscribe = || Subscriber::new(&plc.node("OPCUARead", value!({"every": 0.01})));
    let mut slow = subscribe();
    let mut fast = subscribe();
    slow.until("value", value!(0)).await;

    let mut last = 0;
    while !plc.state().subscriptions[&1].is_paused {
        last += 1;
        assert!(last < 1000, "the slow subscription is not paused");
        plc.set("v00", variant(last));
        fast.until("value", value!(last)).await;
    }
    plc.set("v00", variant(-1));
    slow.until("value", Value::Int(-1)).await;
    assert!(slow.out.failed.is_empty(), "{:?}", slow.out.failed);

    let writer = plc.node("OPCUAWrite", value!({}));
    writer.body().peer_check.as_ref().unwrap().run(flow_context()).await.unwrap();
    writer.run(value!({"values": {"v00": 7}})).await.unwrap();
    assert_eq!(plc.state().sessions, 1);

    drop(slow);
    Wait::new("the subscription is deleted")
        .value(async || plc.state().subscriptions.len(), |count| *count == 1)
        .await;
    drop((fast, writer));
    Wait::new("the session is closed").value(async || plc.state().closed_sessions, |count| *count == 1).await;
}

#[tokio::test]
async fn matrix_is_written_only_in_its_shape() {
    let matrix = |numbers: [i32; 4]| {
        Variant::from(Array::new_multi(ScalarType::Int32, numbers.map(Variant::from), [2, 2]).unwrap())
    };
    let plc = Plc::start([("grid", variant(matrix([0; 4]))), ("list", variant(vec![0_u8]))]);
    let node = plc.node("OPCUAWrite", value!({}));
    for misfit in [value!([1, 2, 3, 4]), value!([[1, 2, 3, 4]]), value!([[1, 2, 3], [4]]), value!(1)] {
        assert_eq!(node.run(value!({"values": {"grid": misfit}})).await.unwrap_err().code(), "opcua.value");
    }
    assert_eq!(node.run(value!({"values": {"list": [1, 256]}})).await.unwrap_err().code(), "opcua.value");

    node.run(value!({"values": {"grid": [[1, 2], [3, 4]], "list": [1, 2]}})).await.unwrap();
    assert_eq!(plc.state().writes, [matrix([1, 2, 3, 4]), vec![1_u8, 2].into()]);
}

#[tokio::test]
async fn variable_without_a_value_is_written_in_the_type_behind_its_own() {
    let vendor_type = NodeId::new(1, 3000_u32);
    for (data_type, expected) in [
        (DataTypeId::Duration.into(), Variant::Double(15.0)),
        (DataTypeId::SByte.into(), Variant::SByte(15)),
        (vendor_type.clone(), Variant::Int32(15)),
    ] {
        let plc = Plc::start([("delay", variant(Variant::Empty))]);
        plc.state().data_types.insert("delay".to_owned(), data_type);
        plc.state().supertypes.insert(vendor_type.clone(), DataTypeId::Enumeration.into());
        plc.node("OPCUAWrite", value!({})).run(value!({"values": {"delay": 15}})).await.unwrap();
        assert_eq!(plc.state().writes, [expected]);
    }
}

#[tokio::test]
async fn text_that_is_not_utf_8_can_be_overwritten() {
    let plc = odd_values();
    plc.node("OPCUAWrite", value!({})).run(value!({"values": {"b_text": "Tür"}})).await.unwrap();
    assert_eq!(plc.state().writes, [Variant::from("Tür")]);
}

#[tokio::test]
async fn refused_write_is_not_in_doubt() {
    let plc = numbers(1);
    let node = plc.node("OPCUAWrite", value!({}));
    for (status, code, is_retried) in [
        (StatusCode::BadNotSupported, "opcua.refused", false),
        (StatusCode::BadInvalidArgument, "opcua.refused", false),
        (StatusCode::BadLocked, "opcua.refused", true),
        (StatusCode::BadCommunicationError, "write.in_doubt", false),
    ] {
        plc.state().write_status = status;
        let error = node.run(value!({"values": {"v00": 1}})).await.unwrap_err();
        assert_eq!(error.code(), code, "{status}");
        assert_eq!(error.retry() != Retry::Never, is_retried, "{status}");
    }
}

#[tokio::test]
async fn write_that_a_gateway_fails_is_in_doubt_and_keeps_the_session() {
    let plc = numbers(1);
    let node = plc.node("OPCUAWrite", value!({}));
    node.body().peer_check.as_ref().unwrap().run(flow_context()).await.unwrap();

    for status in [StatusCode::BadSessionClosed, StatusCode::BadTimeout, StatusCode::BadNotConnected] {
        plc.state().write_status = status;
        let error = node.run(value!({"values": {"v00": 1}})).await.unwrap_err();
        assert_eq!(error.code(), "write.in_doubt", "{status}");
    }
    assert_eq!(plc.state().sessions, 1);
}

#[tokio::test]
async fn flow_does_not_write_after_it_has_waited_for_max_age() {
    let plc = numbers(1);
    let node = plc.node("OPCUAWrite", value!({"max_age": 0.000_001}));
    let Some(Whole::Future(body)) = &node.body().whole else { panic!("a writer is asynchronous") };
    let inputs = node.inputs(value!({"values": {"v00": 1}})).unwrap();

    let error = body.run(inputs, flow_context()).await.err().unwrap();

    assert_eq!(error.code(), "write.stale");
    assert!(plc.state().writes.is_empty());
}
