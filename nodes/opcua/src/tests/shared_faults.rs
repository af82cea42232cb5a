//! Tests that the fault of one variable, data type or subscription does not spread to the others.

use std::sync::atomic::{AtomicUsize, Ordering};

use kailash_core::{Value, value};
use opcua_types::{ByteStringBody, ExtensionObject, NodeId, StatusCode};

use super::{
    Subscriber, fields,
    odd_servers::{NULL, UNKNOWN_TYPE, numbers, values},
    plc::{Fault, Plc, variant},
};

#[tokio::test]
async fn read_that_gives_up_keeps_its_values() {
    let plc = numbers(20);
    let check = |names: &[String]| Some(Fault::Close).filter(|_| names.iter().any(|name| name != "v00"));
    plc.state().check_read = Some(Box::new(check));

    let read = values(&plc.node("OPCUARead", value!({}))).await;

    assert_eq!(read.as_list().unwrap()[0], value!(0));
    assert_eq!(read.as_list().unwrap()[1..], [NULL; 19]);
}

#[tokio::test]
async fn passing_fault_is_not_taken_for_a_limit() {
    let plc = numbers(4);
    let reads = AtomicUsize::new(0);
    plc.state().check_read = Some(Box::new(move |names| {
        let is_busy = !names.is_empty() && reads.fetch_add(1, Ordering::Relaxed) < 2;
        Some(Fault::Status(StatusCode::BadResourceUnavailable)).filter(|_| is_busy)
    }));
    let node = plc.node("OPCUARead", value!({}));
    values(&node).await;

    // Only a request for all four succeeds now.
    let refusal = Fault::Status(StatusCode::BadServerHalted);
    plc.state().check_read =
        Some(Box::new(move |names| Some(refusal).filter(|_| (1..4).contains(&names.len()))));
    assert_eq!(values(&node).await, value!([0, 1, 2, 3]));
}

fn with_structure() -> Plc {
    let encoding = NodeId::new(1, "encoding");
    let structure = ExtensionObject::new(ByteStringBody::new(vec![7].into(), encoding.clone()));
    let plc = Plc::start([("axis", variant(structure)), ("heat", variant(1))]);
    plc.state().supertypes.insert(encoding, NodeId::new(1, "type"));
    plc
}

#[tokio::test]
async fn structure_on_a_server_that_cannot_browse_spoils_only_itself() {
    let plc = with_structure();
    plc.state().browse_fault = Some(Fault::Status(StatusCode::BadServiceUnsupported));

    assert_eq!(values(&plc.node("OPCUARead", value!({}))).await, value!([NULL, 1]));
}

#[tokio::test]
async fn definition_that_costs_the_connection_is_not_asked_for_again() {
    let plc = with_structure();
    plc.state().check_read = Some(Box::new(|names| Some(Fault::Close).filter(|_| names == ["type"])));
    let node = plc.node("OPCUARead", value!({}));
    assert_eq!(values(&node).await, value!([NULL, 1]));

    plc.state().failed_reads = 0;
    assert_eq!(values(&node).await, value!([NULL, 1]));
    assert_eq!(plc.state().failed_reads, 0);
}

#[tokio::test]
async fn subscription_that_the_server_drops_is_noticed_beside_another() {
    let plc = numbers(1);
    let subscribe =
        |timeout: i64| Subscriber::new(&plc.node("OPCUARead", value!({"every": 0.01, "timeout": timeout})));
    let mut healthy = subscribe(30);
    let mut dropped = subscribe(1);
    healthy.until("value", value!(0)).await;
    dropped.until("value", value!(0)).await;

    plc.state().subscriptions.remove(&2);
    plc.set("v00", variant(1));

    assert_eq!(fields(&dropped.until("value", value!(1)).await, &["quality"]), value!(["bad", "good"]));
    assert_eq!(healthy.until("value", value!(1)).await.len(), 1);
    assert_eq!(plc.state().sessions, 1);
}

#[tokio::test]
async fn read_after_lost_changes_uses_the_present_namespaces() {
    let namespaces = |uri: &str| Some(variant(vec!["ua".to_owned(), uri.to_owned()]));
    let plc = Plc::start([("heat", variant(1)), ("mode", variant(1))]);
    plc.state().namespaces = namespaces("urn:oven");
    let variables = value!({"heat": "nsu=urn:oven;s=heat", "mode": "ns=1;s=mode"});
    let mut subscriber =
        Subscriber::new(&plc.node("OPCUARead", value!({"every": 0.01, "variables": variables})));
    subscriber.until("name", value!("mode")).await;

    plc.state().namespaces = namespaces("urn:press");
    plc.set("mode", UNKNOWN_TYPE.to_vec());

    let readings = subscriber.until("name", value!("heat")).await;
    assert_eq!(readings.last().unwrap().get("value"), Some(&Value::Null));
}
