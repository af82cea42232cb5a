//! Tests of `EdgeCoordination`.

use kailash_core::{Services, testing::NodeTest, value};

use super::*;

async fn run_node(services: &Services, inputs: Value) -> Result<Value> {
    NodeTest::new::<EdgeCoordination>(value!({}), services)?.run(inputs).await.map(Value::from)
}

fn services() -> Services {
    Services::builder().with(Coordination::temporary()).unwrap().build()
}

fn field<'v>(outputs: &'v Value, name: &str) -> &'v Value {
    outputs.get(name).unwrap_or_else(|| panic!("no {name} in {outputs:?}"))
}

#[tokio::test]
async fn first_candidate_is_elected_and_reported_to_all() {
    let services = services();
    let elect = |id: &str| value!({"operation": "elect_leader", "coordination_group": "edge_cluster", "node_id": (id)});
    let first = run_node(&services, elect("edge-1")).await.unwrap();
    assert_eq!((field(&first, "success"), field(&first, "leader")), (&value!(true), &value!("edge-1")));
    let second = run_node(&services, elect("edge-2")).await.unwrap();
    assert_eq!((field(&second, "leader"), field(&second, "term")), (&value!("edge-1"), &value!(1)));
    let get = value!({"operation": "get_leader", "coordination_group": "edge_cluster"});
    let outputs = run_node(&services, get).await.unwrap();
    assert_eq!((field(&outputs, "leader"), field(&outputs, "stable")), (&value!("edge-1"), &value!(true)));
    let other = run_node(&services, value!({"operation": "get_leader"})).await.unwrap();
    assert_eq!((field(&other, "leader"), field(&other, "stable")), (&Value::Null, &value!(false)));
}

#[tokio::test]
async fn process_without_peers_elects_itself_and_can_resign() {
    let services = services();
    let run = async |operation: &str, id: &str| {
        run_node(&services, value!({"operation": operation, "node_id": id, "peers": [id]})).await.unwrap()
    };

    let won = run("elect_leader", "a").await;
    assert_eq!(won["members"], value!(1));
    assert_eq!(won["is_leader"], value!(true));

    let lost = run("elect_leader", "b").await;
    assert_eq!(lost["is_leader"], value!(false));
    assert_eq!(lost.get("token"), None);

    assert_eq!(run("resign", "b").await["resigned"], value!(false));
    assert_eq!(run("resign", "a").await["resigned"], value!(true));

    let next = run("elect_leader", "b").await;
    assert_eq!(next["leader"], value!("b"));
    assert!(next["token"].as_u64().unwrap() > won["token"].as_u64().unwrap());
}

#[tokio::test]
async fn peers_without_a_cluster_fail_the_node_whatever_its_config() {
    let services = services();
    for config in [value!({}), value!({"fail_on_error": false}), value!({"outputs": "sdk"})] {
        let node = NodeTest::new::<EdgeCoordination>(config, &services).unwrap();
        for operation in ["elect_leader", "get_leader", "propose"] {
            let inputs =
                value!({"operation": operation, "node_id": "a", "peers": ["a", "b", "c"], "proposal": 1});

            let error = node.run(inputs).await.unwrap_err();

            assert_eq!(error.code(), "coordination.peers");
            assert!(error.message().ends_with("the peers `b`, `c`"), "{error}");
            assert!(error.hint().unwrap().contains("Host::builder(id)"));
        }
    }

    let outputs = run_node(&services, value!({"operation": "get_leader"})).await.unwrap();
    assert_eq!(outputs["leader"], Value::Null);
}

#[tokio::test]
async fn proposal_is_accepted_once_per_unit() {
    let services = services();
    let propose = value!({"operation": "propose", "proposal": {"action": "scale", "to": 3}});
    let outputs = run_node(&services, propose.clone()).await.unwrap();
    assert_eq!((field(&outputs, "success"), field(&outputs, "accepted")), (&value!(true), &value!(true)));
    let index = field(&outputs, "log_index").clone();
    let repeated = run_node(&services, propose).await.unwrap();
    assert_eq!(field(&repeated, "log_index"), &index, "the same unit of the same run proposes once");
}

#[tokio::test]
async fn events_are_ordered_by_dependency_and_deduplicated() {
    let services = services();
    let events = value!([
        {"id": "b", "depends_on": ["a"], "what": 2},
        {"id": "a", "what": 1},
        "no map"
    ]);
    let order = value!({"operation": "global_order", "events": (events)});
    let outputs = run_node(&services, order.clone()).await.unwrap();
    let ids = |outputs: &Value| {
        let events = field(outputs, "ordered_events").as_list().unwrap();
        events.iter().map(|event| event.get("event").unwrap().clone()).collect::<Vec<_>>()
    };
    let expected = [
        value!({"id": "a", "what": 1}),
        value!("no map"),
        value!({"id": "b", "depends_on": ["a"], "what": 2}),
    ];
    assert_eq!(ids(&outputs), expected);
    assert_eq!(field(&outputs, "causal_dependencies"), &value!({"b": ["a"]}));
    let repeated = run_node(&services, order).await.unwrap();
    let duplicates = field(&repeated, "ordered_events").as_list().unwrap().iter();
    assert!(duplicates.clone().all(|event| event.get("duplicate") == Some(&value!(true))));
    let clock =
        |outputs: &Value| field(outputs, "logical_clock").get("millis").and_then(Value::as_u64).unwrap();
    assert!(clock(&repeated) >= clock(&outputs));
}

#[tokio::test]
async fn invalid_input_is_rejected() {
    let services = services();
    for (inputs, code) in [
        (value!({"operation": "steal"}), "coordination.operation"),
        (value!({"operation": "elect_leader", "peers": [1]}), "coordination.peers"),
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
        let result = run_node(&services, inputs.clone()).await;
        match result {
            Err(error) => assert_eq!(error.code(), code, "{inputs:?}"),
            Ok(outputs) => panic!("{outputs:?}"),
        }
    }
    let config = value!({"operation": "steal"});
    let error = NodeTest::new::<EdgeCoordination>(config, &services).err().unwrap();
    assert!(error.message().contains("[coordination.operation]"), "{error}");
}
