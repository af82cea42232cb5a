//! Drives a stage with items at given times, on a clock that skips the waits.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Registry, Result, RunId, Services, Text, UnitId, Value,
    event::EventKind,
    exec::{Clock, ManualClock},
    node::{BuildContext, Context, Emit, Inputs, Item, RunScope, Stage, StageFactory, Streaming, UnitKey},
    validate::Nesting,
};

#[derive(Default)]
struct ManualFlow(ManualClock);

impl RunScope for ManualFlow {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        UnitId { run: RunId::from_u128(0), path: Vec::new() }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        &self.0
    }

    fn is_behind_durable_link(&self, _: UnitKey) -> bool {
        true
    }

    fn emit(&self, _: UnitKey, _: u32, _: EventKind) {}

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// What a stage has emitted.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Recording {
    /// The output and the value of each item.
    pub(crate) items: Vec<(usize, Value)>,
    /// The codes of the errors of failed items.
    pub(crate) errors: Vec<String>,
}

impl Recording {
    /// Returns the `fields` of the items of output `port`, as a list of lists.
    pub(crate) fn fields(&self, port: usize, fields: &[&str]) -> Value {
        let items = self.items.iter().filter(|(output, _)| *output == port);
        items
            .map(|(_, item)| {
                fields.iter().map(|field| item.get(field).cloned().unwrap_or_default()).collect::<Value>()
            })
            .collect()
    }
}

#[async_trait]
impl Emit for Recording {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.items.extend(items.into_iter().map(|item| (port, item.value)));
        Ok(())
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        self.errors.push(error.code().to_owned());
        Ok(())
    }
}

/// A stage behind a durable link, whose clock starts in 1970.
pub(crate) struct DrivenStage {
    factory: Arc<dyn StageFactory>,
    inputs: Inputs,
    stage: Box<dyn Stage>,
    flow: Arc<ManualFlow>,
    cx: Context,
    saved: HashMap<Text, Value>,
    pub(crate) recording: Recording,
}

impl DrivenStage {
    pub(crate) async fn start(type_name: &str, config: &Value) -> Self {
        let mut registry = Registry::new();
        crate::register(&mut registry).unwrap();
        let config = registry
            .get(type_name)
            .unwrap()
            .configure(config.as_map().unwrap(), &registry, &Nesting::default())
            .unwrap();
        let body = config
            .build(&BuildContext { services: &Services::default(), node: &"node".into(), inputs: &[] })
            .unwrap();
        let Some(Streaming::Stage(factory)) = body.streaming else { panic!("{type_name} has no stage") };
        let values = config.inputs.iter().zip(config.ports.inputs.iter());
        let inputs: Inputs =
            values.map(|(value, port)| value.clone().or_else(|| port.default.clone())).collect();
        let flow = Arc::new(ManualFlow::default());
        let cx = Context::new(Arc::clone(&flow) as _, UnitKey::default(), 1, None);
        let stage = factory.open(inputs.clone(), &cx).unwrap();
        let mut driven =
            Self { factory, inputs, stage, flow, cx, saved: HashMap::new(), recording: Recording::default() };
        driven.crash().await;
        driven
    }

    /// Replaces the stage with one that resumes from the last checkpoint.
    pub(crate) async fn crash(&mut self) {
        self.stage = self.factory.open(self.inputs.clone(), &self.cx).unwrap();
        if let Some(state) = self.stage.state() {
            *state = self.saved.clone().into_iter().collect();
            self.stage.resume(&self.cx).await.unwrap();
        }
        self.checkpoint();
    }

    /// Returns the values that it has written.
    pub(crate) fn checkpoint(&mut self) -> Vec<Value> {
        let changes = self.stage.state().map(|state| state.take_changes()).unwrap_or_default();
        for (key, value) in changes.clone() {
            match value {
                Some(value) => self.saved.insert(key, value),
                None => self.saved.remove(&key),
            };
        }
        changes.into_iter().filter_map(|(_, value)| value).collect()
    }

    /// Processes a batch without a checkpoint.
    pub(crate) async fn process(&mut self, port: usize, values: &[Value]) {
        self.stage.process(port, Item::all(values.to_vec()), &self.cx, &mut self.recording).await.unwrap();
    }

    /// Advances the clock to `second`, and wakes the stage as often as it asks.
    pub(crate) async fn wait_until(&mut self, second: u64) {
        loop {
            let left = Duration::from_secs(second)
                .saturating_sub(self.flow.0.monotonic().saturating_since(Default::default()));
            let Some(wait) = self.stage.next_wake(&self.cx).filter(|wait| *wait <= left) else {
                return self.flow.0.advance(left);
            };
            // The manual wall clock counts milliseconds.
            self.flow.0.advance(Duration::from_millis(wait.as_micros().div_ceil(1000).try_into().unwrap()));
            self.stage.wake(&self.cx, &mut self.recording).await.unwrap();
            self.checkpoint();
        }
    }

    pub(crate) async fn finish(mut self) -> Recording {
        self.stage.finish(&self.cx, &mut self.recording).await.unwrap();
        self.recording
    }
}

/// Plays `script`, a list of `[second, item]` or `[second, item, input]`, and waits `until` that second. Asserts that a
/// crash after each item changes nothing.
pub(crate) async fn play(type_name: &str, config: Value, script: Value, until: u64) -> Recording {
    let mut recordings = Vec::new();
    for crashes in [false, true] {
        let mut driven = DrivenStage::start(type_name, &config).await;
        for step in script.as_list().unwrap().iter().map(|step| step.as_list().unwrap()) {
            driven.wait_until(step[0].as_u64().unwrap()).await;
            driven.process(step.get(2).map_or(0, |port| usize::from(port.is_truthy())), &step[1..2]).await;
            driven.checkpoint();
            if crashes {
                driven.crash().await;
            }
        }
        driven.wait_until(until).await;
        recordings.push(driven.recording);
    }
    assert_eq!(recordings[0], recordings[1], "a crash has changed the result");
    recordings.remove(0)
}
