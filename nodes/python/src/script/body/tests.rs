//! Tests that items in a batch fare as they do alone, with a real interpreter.
#![cfg(target_os = "linux")]

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Error, Registry, Result, Services, Value,
    node::{Context, Emit, Inputs, Item, Stage, Whole},
    testing::NodeTest,
    value,
};
use kailash_nodes_kit::{python_settings::PythonSettings, testing::flow_context};

use crate::{PythonCode, python::PythonPool};

/// What a stage has done with its items, in order.
#[derive(Default)]
struct Outcomes {
    /// The results, and for a failed item its value and the code of its error.
    all: Vec<Value>,
    batches: usize,
    /// How often a failed item is called again.
    retries: u32,
}

#[async_trait]
impl Emit for Outcomes {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        self.batches += usize::from(!items.is_empty());
        self.all.extend(items.into_iter().map(|item| item.value));
        Ok(())
    }

    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        self.all.push(value!([(item.value), (error.code())]));
        Ok(())
    }

    async fn wait_to_retry(&mut self, attempt: u32, _: &Error) -> Result<bool> {
        Ok(attempt <= self.retries)
    }
}

/// Returns the stage of a node that gets each item as `x`, if it offers one.
fn stage_of(config: Value, settings: PythonSettings) -> Option<Box<dyn Stage>> {
    let mut registry = Registry::new();
    registry.register::<PythonCode>().unwrap();
    let services = Services::builder().with(PythonPool::new(settings)).unwrap().build();
    let node = NodeTest::from_registry(&registry, "PythonCode", config, &services, &["x"]).unwrap();

    let Some(Whole::Future(body)) = &node.body().whole else { panic!("the body is not asynchronous") };
    let inputs_of = |item: &Value, _: &Context| Ok(Inputs::from_iter([Some(item.clone())]));
    body.as_stage(Arc::new(inputs_of), Arc::new(|_, outputs, _| Ok(outputs)))
}

async fn process(config: Value, settings: PythonSettings, items: Value, retries: u32) -> Outcomes {
    let mut outcomes = Outcomes { retries, ..Outcomes::default() };
    let items = Item::all(items.as_list().unwrap().to_vec());
    let mut stage = stage_of(config, settings).unwrap();
    stage.process(0, items, &flow_context(), &mut outcomes).await.unwrap();
    outcomes
}

async fn outcomes_of(code: &str, items: Value) -> Value {
    process(value!({"code": code}), PythonSettings::default(), items, 0).await.all.into()
}

#[tokio::test]
async fn items_share_a_request_and_nothing_else() {
    let code = "result = [x, 'seen' in globals()]\nseen = True";

    let outcomes =
        process(value!({"code": code}), PythonSettings::default(), (0..200).map(Value::from).collect(), 0)
            .await;

    assert_eq!(outcomes.all, (0..200).map(|x| value!([x, false])).collect::<Vec<_>>());
    assert!(outcomes.batches < 100, "{} requests", outcomes.batches);
}

#[tokio::test]
async fn failed_item_has_its_own_error_and_its_place() {
    let code = "if x != 3: result = {1} if x == 5 else float('nan') if x == 4 else 6 // x";

    let outcomes = outcomes_of(code, value!([1, 0, 2, 3, 4, 5])).await;

    assert_eq!(
        outcomes,
        value!([6, [0, "python.raised"], 3, [3, "python.no_result"], [4, "python.value"], [1]])
    );
}

#[tokio::test]
async fn item_that_python_cannot_get_fails_alone() {
    let outcomes = outcomes_of("result = x", value!([1, (f64::INFINITY), 2])).await;

    assert_eq!(outcomes, value!([1, [(f64::INFINITY), "python.value"], 2]));
}

#[tokio::test]
async fn item_that_ends_its_worker_fails_alone() {
    let code = "import os\nif x == 2: os._exit(1)\nif x == 4: bytearray(1 << 40)\nresult = x";

    let outcomes = outcomes_of(code, value!([1, 2, 3, 4, 5])).await;

    assert_eq!(outcomes, value!([1, [2, "python.died"], 3, [4, "python.memory"], 5]));
}

#[tokio::test]
async fn item_that_hangs_fails_alone() {
    let config = value!({"code": "import time\nif x == 2: time.sleep(999)\nresult = x", "timeout": 1});

    let outcomes = process(config, PythonSettings::default(), value!([1, 2, 3]), 0).await;

    assert_eq!(Value::from(outcomes.all), value!([1, [2, "python.timeout"], 3]));
}

#[tokio::test]
async fn slow_item_ends_its_request() {
    let config = value!({"code": "import time\ntime.sleep(0.01)\nresult = x"});

    let outcomes = process(config, PythonSettings::default(), value!([1, 2, 3]), 0).await;

    assert_eq!(outcomes.batches, 3);
}

/// Counts the calls of a worker in a module.
const COUNT: &str = "import sys\nresult = sys.calls = getattr(sys, 'calls', 0) + 1\n";

#[tokio::test]
async fn worker_is_replaced_after_its_number_of_calls() {
    let settings = PythonSettings { calls_per_worker: 2, ..PythonSettings::default() };

    let outcomes = process(value!({"code": COUNT}), settings, value!([0, 0, 0, 0, 0]), 0).await;

    assert_eq!(Value::from(outcomes.all), value!([1, 2, 1, 2, 1]));
}

#[tokio::test]
async fn no_call_starts_beside_the_thread_of_another() {
    let code = format!("{COUNT}import threading\nif x: threading.Timer(999, print).start()");

    assert_eq!(outcomes_of(&code, value!([false, false, true, false])).await, value!([1, 2, 3, 1]));
}

#[tokio::test]
async fn retried_item_keeps_its_place() {
    let code = "import sys\nif x == 2 and not hasattr(sys, 'failed'):\n    sys.failed = True\n    raise OSError\nresult = x";

    let outcomes = process(value!({"code": code}), PythonSettings::default(), value!([1, 2, 3]), 1).await;

    assert_eq!(Value::from(outcomes.all), value!([1, 2, 3]));
}

#[test]
fn trusted_code_is_called_for_each_item() {
    let config = value!({"code": "result = x", "sandbox_mode": "trusted"});

    assert!(stage_of(config, PythonSettings::default()).is_none());
}
