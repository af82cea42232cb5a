//! Tests of `EdgeStateMachine` on a single-member cluster.

use kailash_core::{Result, Services, Value, testing::NodeTest, value};
use kailash_edge::coordination::Coordination;
use kailash_nodes_kit::python_settings::PythonSettings;
use kailash_nodes_python::python::PythonPool;

use super::EdgeStateMachine;

struct StateFixture(Services);

impl StateFixture {
    fn new() -> Self {
        let services = Services::builder().with(Coordination::temporary()).unwrap();
        Self(services.with(PythonPool::new(PythonSettings::default())).unwrap().build())
    }

    async fn run(&self, inputs: Value) -> Result<Value> {
        let mut inputs = inputs.into_map().unwrap();
        inputs.insert("state_id", "s1");
        NodeTest::new::<EdgeStateMachine>(value!({}), &self.0)?.run(inputs.into()).await.map(Value::from)
    }

    /// Runs an operation and returns the outputs in `names`.
    async fn expect_outputs<const N: usize>(&self, inputs: Value, names: [&str; N]) -> [Value; N] {
        let outputs = self.run(inputs.clone()).await.unwrap_or_else(|error| panic!("{inputs:?}: {error}"));
        names.map(|name| outputs.get(name).unwrap_or_else(|| panic!("no {name} in {outputs:?}")).clone())
    }
}

#[tokio::test]
async fn value_set_by_one_node_is_visible_to_another() {
    let fixture = StateFixture::new();
    let set = value!({"operation": "set", "key": "k", "value": {"a": 1}});
    let [success, old, new, version] =
        fixture.expect_outputs(set, ["success", "old_value", "new_value", "version"]).await;
    assert_eq!((success, old, new, version), (value!(true), Value::Null, value!({"a": 1}), value!(1)));
    let get = value!({"operation": "get", "key": "k"});
    let [value, exists, metadata, served_by] =
        fixture.expect_outputs(get, ["value", "exists", "metadata", "served_by"]).await;
    assert_eq!((value, exists, served_by), (value!({"a": 1}), value!(true), value!("localhost")));
    assert_eq!(metadata.get("version"), Some(&value!(1)));
    let [value, exists] = fixture.expect_outputs(value!({"key": "other"}), ["value", "exists"]).await;
    assert_eq!((value, exists), (Value::Null, value!(false)));
    let [state] = fixture.expect_outputs(value!({}), ["state"]).await;
    assert_eq!(state, value!({"k": {"a": 1}}));
    let delete = || value!({"operation": "delete", "key": "k"});
    assert_eq!(fixture.expect_outputs(delete(), ["deleted"]).await, [value!(true)]);
    assert_eq!(fixture.expect_outputs(delete(), ["deleted"]).await, [value!(false)]);
}

#[tokio::test]
async fn increment_append_and_update_change_values() {
    let fixture = StateFixture::new();
    let increment = |amount: i64| value!({"operation": "increment", "key": "n", "increment": (amount)});
    assert_eq!(
        fixture.expect_outputs(increment(2), ["old_value", "new_value"]).await,
        [value!(0), value!(2)]
    );
    assert_eq!(
        fixture.expect_outputs(increment(-5), ["old_value", "new_value"]).await,
        [value!(2), value!(-3)]
    );
    let append = |item: &str| value!({"operation": "append", "key": "l", "value": (item)});
    assert_eq!(
        fixture.expect_outputs(append("a"), ["list_size", "appended_value"]).await,
        [value!(1), value!("a")]
    );
    assert_eq!(fixture.expect_outputs(append("b"), ["list_size"]).await, [value!(2)]);
    for (function, new) in [
        ("value * 2", value!(-6)),
        ("lambda x: x + 1", value!(-5)),
        ("def twice(x):\n    return x * 2", value!(-10)),
        ("{'was': value}", value!({"was": (-10)})),
    ] {
        let update = value!({"operation": "update", "key": "n", "update_fn": (function)});
        assert_eq!(fixture.expect_outputs(update, ["new_value"]).await, [new], "{function}");
    }
    let update =
        value!({"operation": "update", "key": "n", "update_fn": "lambda x: open('/etc/passwd').read()"});
    assert!(fixture.run(update).await.is_err(), "the function is confined");
}

#[tokio::test]
async fn lock_is_held_by_a_run_until_released() {
    let fixture = StateFixture::new();
    let lock = |timeout: u64| value!({"operation": "lock", "lock_name": "l", "timeout_ms": (timeout)});
    let [success, first, holder] = fixture.expect_outputs(lock(0), ["success", "token", "holder"]).await;
    assert_eq!(success, value!(true));
    assert_eq!(holder.as_str().map(str::len), Some(36));
    assert_eq!(
        fixture.expect_outputs(lock(60), ["success", "timeout_ms"]).await,
        [value!(false), value!(60)]
    );
    let unlock = || value!({"operation": "unlock", "lock_name": "l"});
    assert_eq!(fixture.expect_outputs(unlock(), ["released"]).await, [value!(true)]);
    assert_eq!(fixture.expect_outputs(unlock(), ["released"]).await, [value!(false)]);
    let [second] = fixture.expect_outputs(lock(0), ["token"]).await;
    assert!(second.as_u64() > first.as_u64());
}

#[tokio::test]
async fn lifecycle_allows_only_valid_transitions() {
    let fixture = StateFixture::new();
    let transition = |signal: &str| value!({"operation": "transition", "signal": (signal)});
    for (signal, state) in
        [("warm", "warming"), ("ready", "active"), ("drain", "draining"), ("drained", "terminated")]
    {
        assert_eq!(fixture.expect_outputs(transition(signal), ["state"]).await, [value!(state)]);
    }
    assert_eq!(fixture.run(transition("warm")).await.unwrap_err().code(), "lifecycle.signal");
}

#[tokio::test]
async fn invalid_input_is_rejected() {
    let fixture = StateFixture::new();
    for (inputs, code) in [
        (value!({"operation": "steal"}), "state.operation"),
        (value!({"operation": "set"}), "state.input"),
        (value!({"operation": "update", "key": "k"}), "state.input"),
        (value!({"operation": "update", "key": "k", "update_fn": "value +"}), "expression.syntax"),
        (value!({"operation": "increment", "key": "k", "increment": "x"}), "map.number"),
        (value!({"operation": "lock"}), "state.input"),
        (value!({"operation": "lock", "lock_name": "l", "timeout_ms": (-1)}), "state.time"),
        (value!({"operation": "lock", "lock_name": "l", "lease_duration_ms": 0}), "lease.ttl"),
        (value!({"operation": "transition", "signal": "fly"}), "state.signal"),
        (value!({"operation": "get", "key": ("x".repeat(600))}), "coordinate.name"),
    ] {
        assert_eq!(fixture.run(inputs.clone()).await.unwrap_err().code(), code, "{inputs:?}");
    }
}
