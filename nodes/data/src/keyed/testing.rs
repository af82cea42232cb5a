//! Drives a stage with items at given times, on a clock that skips the waits.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, MemoryBudget, Registry, Result, RunId, Services, Text, UnitId, Value,
    event::EventKind,
    exec::{Clock, ManualClock, Monotonic, Timestamp},
    locks::MutexExt,
    node::{
        BuildContext, Context, Emit, Inputs, Item, Lane, LaneLag, Reach, RunScope, Stage, StageFactory,
        Streaming, UnitKey, Upstream,
    },
    validate::Nesting,
};

/// The second at which the wall clock of a stage with event time starts: 2030-01-01T00:00:00Z.
pub(crate) const NOW: i64 = 1_893_456_000;

/// A flow whose clock and whose waiting items a test controls.
#[derive(Default)]
struct ManualFlow {
    clock: ManualClock,
    /// How far the wall clock is ahead of `clock`, in seconds.
    wall_offset: AtomicI64,
    lanes: Vec<Lane>,
    /// The number of each lane, and that of the lane on which the current batch has come.
    lane_numbers: Vec<usize>,
    current_lane: AtomicUsize,
    /// For each lane on which items wait, since when, and how far a stage must look to see them.
    held_up: Mutex<HashMap<usize, (Monotonic, Reach)>>,
    lacks_late_link: AtomicBool,
    warnings: Mutex<Vec<Error>>,
    memory: Mutex<Option<MemoryBudget>>,
}

impl Clock for ManualFlow {
    fn now(&self) -> Timestamp {
        Timestamp::from_unix_millis(self.clock.now().unix_millis() + 1000 * self.wall_offset.load(Relaxed))
    }

    fn monotonic(&self) -> Monotonic {
        self.clock.monotonic()
    }
}

impl Upstream for ManualFlow {
    fn lanes(&self) -> &[Lane] {
        &self.lanes
    }

    fn lanes_of(&self, _: usize, _: &Item) -> &[usize] {
        std::slice::from_ref(&self.lane_numbers[self.current_lane.load(Relaxed)])
    }

    fn lag(&self, lane: usize, reach: Reach) -> LaneLag {
        let since = match self.held_up.locked().get(&lane) {
            Some((since, seen_from)) if reach >= *seen_from => *since,
            _ => self.monotonic(),
        };
        LaneLag { lag: Some(self.monotonic().saturating_since(since)), has_ended: false }
    }
}

impl RunScope for ManualFlow {
    fn unit_id(&self, _: UnitKey) -> UnitId {
        UnitId { run: RunId::from_u128(0), path: Vec::new() }
    }

    fn is_cancelled(&self) -> bool {
        false
    }

    fn clock(&self) -> &dyn Clock {
        self
    }

    fn memory_budget(&self) -> MemoryBudget {
        self.memory.locked().get_or_insert_with(|| MemoryBudget::for_flow(u64::MAX)).clone()
    }

    fn is_behind_durable_link(&self, _: UnitKey) -> bool {
        true
    }

    fn is_unread(&self, _: UnitKey, output: &str) -> bool {
        output == "late" && self.lacks_late_link.load(Relaxed)
    }

    fn emit(&self, _: UnitKey, _: u32, _: EventKind) {}

    fn warn(&self, _: UnitKey, _: &str, _: u64, example: Box<dyn FnOnce() -> Error + '_>) {
        self.warnings.locked().push(example());
    }

    fn spawn_blocking(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// Returns the context of a node whose wall clock stands at `second`.
pub(crate) fn context_at(second: i64) -> Context {
    Context::new(
        Arc::new(ManualFlow { wall_offset: second.into(), ..ManualFlow::default() }),
        UnitKey::default(),
        1,
        None,
    )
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

/// A stage behind a durable link, whose clock starts in 1970, or at [`NOW`] if the node has `time`.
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
        Self::start_with_lanes(type_name, config, None).await
    }

    /// Starts a stage whose only input has a lane for each of `sources`: its name, and whether it keeps its order.
    pub(crate) async fn merging(type_name: &str, config: &Value, sources: &[(&str, bool)]) -> Self {
        let lane = |(source, is_ordered): &(&str, bool)| Lane {
            input: 0,
            source: (*source).into(),
            is_ordered: *is_ordered,
            is_from_files: false,
        };
        Self::start_with_lanes(type_name, config, Some(sources.iter().map(lane).collect())).await
    }

    async fn start_with_lanes(type_name: &str, config: &Value, lanes: Option<Vec<Lane>>) -> Self {
        let wall_offset = if config.get("time").is_some() { NOW } else { 0 };
        let streams = config.get("streams").and_then(Value::as_list).map_or(1, <[Value]>::len);
        let lane_of = |input| Lane { input, source: "source".into(), is_ordered: true, is_from_files: false };
        let lanes = lanes.unwrap_or_else(|| (0..streams).map(lane_of).collect());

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

        let flow = Arc::new(ManualFlow {
            wall_offset: wall_offset.into(),
            lane_numbers: (0..lanes.len()).collect(),
            lanes,
            ..ManualFlow::default()
        });
        let cx = Context::new(Arc::clone(&flow) as _, UnitKey::default(), 1, None)
            .with_upstream(Arc::clone(&flow) as _);
        let stage = factory.open(inputs.clone(), &cx).unwrap();
        let mut driven =
            Self { factory, inputs, stage, flow, cx, saved: HashMap::new(), recording: Recording::default() };
        driven.crash().await;
        driven
    }

    /// Restarts the stage in a flow that may hold `bytes`. Returns the budget of that flow.
    pub(crate) async fn restart_with_memory(&mut self, bytes: u64) -> MemoryBudget {
        *self.flow.memory.locked() = Some(MemoryBudget::for_flow(bytes));
        self.crash().await;
        self.flow.memory_budget()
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

    /// Returns a stage with another `config` that continues from the last checkpoint of this one.
    pub(crate) async fn changed_to(&self, type_name: &str, config: &Value) -> Result<Self> {
        let mut next = Self::start(type_name, config).await;
        next.saved.clone_from(&self.saved);
        next.stage = next.factory.open(next.inputs.clone(), &next.cx)?;
        *next.stage.state().unwrap() = next.saved.clone().into_iter().collect();
        next.stage.resume(&next.cx).await?;
        Ok(next)
    }

    /// Takes the stage through a version of its flow without a ledger, to one whose ledger is new.
    pub(crate) fn get_new_ledger(&mut self) {
        self.stage.keys().unwrap().take_over(false, &self.cx).unwrap();
        self.stage.state().unwrap().forget_changes();
        self.saved.clear();

        self.stage.keys().unwrap().take_over(true, &self.cx).unwrap();
        self.stage.state().unwrap().mark_all_changed();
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

    /// Replaces the saved state with `entries`, as an earlier release has stored them, and resumes from it.
    pub(crate) async fn resume_from(&mut self, entries: &Value) {
        self.saved.retain(|name, _| name == "settings");
        self.saved.extend(entries.as_map().unwrap().clone());
        self.crash().await;
    }

    pub(crate) fn saved(&self, name: &str) -> Value {
        self.saved[name].clone()
    }

    /// Returns the names of the saved entries that start with `prefix`, sorted.
    pub(crate) fn saved_names(&self, prefix: &str) -> Vec<&str> {
        let mut names: Vec<&str> = self.saved.keys().map(Text::as_str).collect();
        names.retain(|name| name.starts_with(prefix));
        names.sort_unstable();
        names
    }

    /// Processes a batch from `lane` without a checkpoint. Unless the stage is merging, that is the input.
    pub(crate) async fn process(&mut self, lane: usize, values: &[Value]) {
        self.flow.current_lane.store(lane, Relaxed);
        let port = self.flow.lanes[lane].input;
        self.stage.process(port, Item::all(values.to_vec()), &self.cx, &mut self.recording).await.unwrap();
    }

    /// Lets items wait on `lane` from now on.
    pub(crate) fn hold_up(&self, lane: usize) {
        self.flow.held_up.locked().insert(lane, (self.flow.monotonic(), Reach::Links));
    }

    /// Makes the broker of `lane` unreachable from now on.
    pub(crate) fn cut_off(&self, lane: usize) {
        self.flow.held_up.locked().insert(lane, (self.flow.monotonic(), Reach::Peers));
    }

    pub(crate) fn release(&self, lane: usize) {
        self.flow.held_up.locked().remove(&lane);
    }

    pub(crate) fn unlink_late(&self) {
        self.flow.lacks_late_link.store(true, Relaxed);
    }

    pub(crate) fn set_clock_by(&self, seconds: i64) {
        self.flow.wall_offset.fetch_add(seconds, Relaxed);
    }

    /// Returns the messages of the warnings with `code`.
    pub(crate) fn warnings(&self, code: &str) -> Vec<String> {
        let warnings = self.flow.warnings.locked();
        warnings
            .iter()
            .filter(|warning| warning.code() == code)
            .map(|warning| warning.message().to_owned())
            .collect()
    }

    /// Advances the clock to `second`, and wakes the stage as often as it asks. Returns how many entries it has written.
    pub(crate) async fn wait_until(&mut self, second: u64) -> usize {
        let mut written = 0;
        loop {
            let left = Duration::from_secs(second)
                .saturating_sub(self.flow.clock.monotonic().saturating_since(Default::default()));
            let Some(wait) = self.stage.next_wake(&self.cx).filter(|wait| *wait <= left) else {
                self.flow.clock.advance(left);
                return written;
            };
            // The manual wall clock counts milliseconds.
            self.flow
                .clock
                .advance(Duration::from_millis(wait.as_micros().div_ceil(1000).try_into().unwrap()));
            self.stage.wake(&self.cx, &mut self.recording).await.unwrap();
            written += self.checkpoint().len();
        }
    }

    /// Lets `seconds` pass in which the process does not run, and then wakes the stage before it gets any item.
    pub(crate) async fn pause(&mut self, seconds: u64) {
        self.stage.next_wake(&self.cx);
        self.flow.clock.advance(Duration::from_secs(seconds));
        self.stage.wake(&self.cx, &mut self.recording).await.unwrap();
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
