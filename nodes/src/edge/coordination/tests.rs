//! Tests of `EdgeCoordination`.

use kailash_core::{Services, testing::NodeTest, value};

use super::*;

async fn ask(services: &Services, given: Value) -> Result<Value> {
    NodeTest::new::<EdgeCoordination>(value!({}), services)?.run(given).await.map(Value::from)
}

fn services() -> Services {
    Services::builder().with(Coordination::temporary()).unwrap().build()
}

fn field<'v>(told: &'v Value, name: &str) -> &'v Value {
    told.get(name).unwrap_or_else(|| panic!("no {name} in {told:?}"))
}

#[tokio::test]
async fn a_leader_is_elected_once_and_everybody_learns_who_it_is() {
    let services = services();
    let elect = |id: &str| value!({"operation": "elect_leader", "coordination_group": "edge_cluster", "node_id": (id)});
    let first = ask(&services, elect("edge-1")).await.unwrap();
    assert_eq!((field(&first, "success"), field(&first, "leader")), (&value!(true), &value!("edge-1")));
    let second = ask(&services, elect("edge-2")).await.unwrap();
    assert_eq!((field(&second, "leader"), field(&second, "term")), (&value!("edge-1"), &value!(1)));
    let get = value!({"operation": "get_leader", "coordination_group": "edge_cluster"});
    let told = ask(&services, get).await.unwrap();
    assert_eq!((field(&told, "leader"), field(&told, "stable")), (&value!("edge-1"), &value!(true)));
    let other = ask(&services, value!({"operation": "get_leader"})).await.unwrap();
    assert_eq!((field(&other, "leader"), field(&other, "stable")), (&Value::Null, &value!(false)));
}

#[tokio::test]
async fn what_was_elected_proposes() {
    let services = services();
    ask(&services, value!({"operation": "elect_leader", "peers": ["a", "b"]})).await.unwrap();
    let propose = value!({"operation": "propose", "proposal": {"action": "scale", "to": 3}});
    let told = ask(&services, propose.clone()).await.unwrap();
    assert_eq!((field(&told, "success"), field(&told, "accepted")), (&value!(true), &value!(true)));
    let index = field(&told, "log_index").clone();
    let again = ask(&services, propose).await.unwrap();
    assert_eq!(field(&again, "log_index"), &index, "the same unit of the same run proposes once");
}

#[tokio::test]
async fn events_are_ordered_by_what_they_depend_on_and_counted_once() {
    let services = services();
    let events = value!([
        {"id": "b", "depends_on": ["a"], "what": 2},
        {"id": "a", "what": 1},
        "no map"
    ]);
    let order = value!({"operation": "global_order", "events": (events)});
    let told = ask(&services, order.clone()).await.unwrap();
    let ids = |told: &Value| {
        let events = field(told, "ordered_events").as_list().unwrap();
        events.iter().map(|event| event.get("event").unwrap().clone()).collect::<Vec<_>>()
    };
    let expected = [
        value!({"id": "a", "what": 1}),
        value!("no map"),
        value!({"id": "b", "depends_on": ["a"], "what": 2}),
    ];
    assert_eq!(ids(&told), expected);
    assert_eq!(field(&told, "causal_dependencies"), &value!({"b": ["a"]}));
    let again = ask(&services, order).await.unwrap();
    let duplicates = field(&again, "ordered_events").as_list().unwrap().iter();
    assert!(duplicates.clone().all(|event| event.get("duplicate") == Some(&value!(true))));
    let clock = |told: &Value| field(told, "logical_clock").get("millis").and_then(Value::as_u64).unwrap();
    assert!(clock(&again) >= clock(&told));
}

#[tokio::test]
async fn bad_input_is_refused() {
    let services = services();
    for (given, code) in [
        (value!({"operation": "steal"}), "coordination.operation"),
        (value!({"operation": "propose"}), "coordination.input"),
        (value!({"operation": "global_order"}), "coordination.input"),
        (value!({"operation": "global_order", "events": [{"id": true}]}), "coordination.event"),
        (value!({"operation": "global_order", "events": [{"depends_on": "a"}]}), "coordination.event"),
        (value!({"operation": "global_order", "events": [{"depends_on": ["never"]}]}), "order.dependency"),
        (value!({"operation": "get_leader", "coordination_group": "\n"}), "coordinate.name"),
        (value!({"operation": "elect_leader", "coordination_group": "\u{1}"}), "coordinate.name"),
        (value!({"operation": "elect_leader", "coordination_group": ""}), "coordination.group"),
        (value!({"operation": "propose", "proposal": ("x".repeat(2 << 20))}), "coordinate.too_large"),
    ] {
        let told = ask(&services, given.clone()).await;
        match told {
            Err(error) => assert_eq!(error.code(), code, "{given:?}"),
            Ok(told) => panic!("{told:?}"),
        }
    }
    let config = value!({"operation": "steal"});
    let error = NodeTest::new::<EdgeCoordination>(config, &services).err().unwrap();
    assert!(error.message().contains("[coordination.operation]"), "{error}");
}
