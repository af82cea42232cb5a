//! An item that has outlived its own `max_age` reaches no node that acts outside the host.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Value,
    exec::Timestamp,
    node::{Context, Emit, Inputs, Item, Origin, Outputs, Progress, Source, Stage},
    value,
    workflow::Params,
};
use kailash_runtime::{
    DeadLetters, FlowRuntime,
    testing::{TestNode, TestWorkflow, one},
};

use super::writers::{DURABLE, with_writers};

/// Emits its items in one batch.
struct Presses(Vec<Item>);

#[async_trait]
impl Source for Presses {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        out.emit(0, std::mem::take(&mut self.0)).await?;
        Ok(Progress::End)
    }
}

/// Stands in for a server that is away whenever it is sent the text `away`.
struct Relay;

impl Relay {
    fn send(value: &Value) -> Result<()> {
        if value.as_str() == Some("away") {
            return Err(Error::new(ErrorKind::Unavailable, "test.away", "the relay is away"));
        }
        Ok(())
    }

    /// Returns it as a stage, and as a body that is called for each item.
    fn in_both_forms() -> [TestNode; 2] {
        let stage = TestNode::stage(|_: Inputs, _: &Context| Ok(Box::new(Self) as Box<dyn Stage>));
        let call = TestNode::inline(|inputs, _| Self::send(inputs.get(0).expect("an item")).and(one(0)));
        [stage, call.required(&["items"])]
    }
}

#[async_trait]
impl Stage for Relay {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        items.iter().try_for_each(|item| Self::send(&item.value))
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

fn old(name: &str) -> Item {
    Item { origin: Some(Origin { id: 1, at: Timestamp::from_unix_millis(0) }), ..name.into() }
}

/// Sends `items` to the input `to` of `flow`, and returns the values of those that have expired.
async fn expired(mut flow: TestWorkflow, to: &str, items: Vec<Item>) -> Vec<Value> {
    let open = move |_: Inputs, _: &Context| Ok(Box::new(Presses(items.clone())) as Box<dyn Source>);
    flow.node("panel", TestNode::source(open));
    flow.builder.connect("panel.out", to).link(DURABLE);

    let folder = tempfile::tempdir().expect("a folder");
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.path());
    let running = runtime.start(&with_writers(&flow), &Params::new()).expect("it starts");
    tokio::time::timeout(Duration::from_secs(60), running.wait()).await.expect("it ends").expect("it runs");

    let letters = DeadLetters::in_folder(folder.path());
    let mut values = Vec::new();
    for id in letters.ids().expect("the letters are readable") {
        let letter = letters.get(&id).expect("the letter is readable");
        assert_eq!(letter.error.code(), "write.stale");
        values.push(letter.item);
    }
    values
}

#[tokio::test]
async fn item_that_arrives_after_its_limit_becomes_a_dead_letter() {
    let minute = Duration::from_secs(60);
    for relay in Relay::in_both_forms() {
        let mut flow = TestWorkflow::new();
        flow.node("relay", relay.with_side_effect());

        let items =
            vec![old("late").with_max_age(minute), old("reading"), Item::from("now").with_max_age(minute)];
        assert_eq!(expired(flow, "relay.items", items).await, [value!("late")]);
    }
}

#[tokio::test]
async fn retries_end_when_the_item_expires() {
    for relay in Relay::in_both_forms() {
        let mut flow = TestWorkflow::new();
        flow.node("relay", relay.with_side_effect());

        let items = vec![Item::from("away").with_max_age(Duration::from_millis(300)), "reading".into()];
        assert_eq!(expired(flow, "relay.items", items).await, [value!("away")]);
    }
}

#[tokio::test]
async fn log_and_node_without_effects_take_an_expired_item() {
    let late = || vec![old("late").with_max_age(Duration::from_secs(5))];

    let mut flow = TestWorkflow::new();
    flow.builder.add_node("Writer", "log", value!({"file": "presses", "append": true}));
    assert_eq!(expired(flow, "log.data", late()).await, Vec::<Value>::new());

    let mut flow = TestWorkflow::new();
    flow.node("pass", TestNode::pass());
    assert_eq!(expired(flow, "pass.x", late()).await, Vec::<Value>::new());
}
