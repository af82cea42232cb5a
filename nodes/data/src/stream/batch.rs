//! `Batch`: collects items until there are enough, or the first has waited long enough.
//!
//! With checkpoints, each waiting item is a state entry, so a checkpoint writes only the new ones.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Size, Value,
    node::{
        Body, BuildContext, Context, Emit, Inputs, Item, NodeType, Outputs, Setup, Spec, Stage, StageState,
        StateSetting, StateSpec, Timers,
    },
    ports, value,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::keyed::{Seconds, collect_outputs};

const MAX_SIZE: usize = 1_000_000;
/// The size at which a batch is complete whatever its count, so that a durable link can hold it as one item.
const MAX_BYTES: u64 = 8 << 20;
/// The state key of the steady time at which the open batch is due.
const DUE_KEY: &str = "due";

/// Collects items into batches by count and by time.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Batch {
    /// The number of items that completes a batch. About 8 MiB complete it too.
    #[serde(default = "default_size")]
    size: usize,
    /// The time after its first item at which a batch is emitted, however small. If omitted, it waits until it is full
    /// or the input ends.
    #[serde(default)]
    within: Option<Seconds>,
}

fn default_size() -> usize {
    1000
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        BATCHES: new(Kind::List, "Maps of `items`, a list, and their `count`.").streaming(),
    }
}

impl NodeType for Batch {
    fn spec() -> Spec {
        Spec::new("Batch", "stream", "Collects items into batches, by count or time.")
            .ports(In)
            .ports(Out)
            .state(StateSpec::new(&["item/"]).shaped_by(["size", "within"].map(StateSetting::Converted)))
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        if !(1..=MAX_SIZE).contains(&self.size) {
            return Err(
                Error::invalid("config.limit", format!("`size` must be between 1 and {MAX_SIZE}")).at("size")
            );
        }
        self.within.map(|within| within.positive("within")).transpose().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let config = *self;
        let open = move || {
            Box::new(BatchStage { config, open: OpenBatch::default(), state: StageState::default() })
                as Box<dyn Stage>
        };
        let on_list = move |mut inputs: Inputs, cx: Context| async move {
            collect_outputs(open(), inputs.list(In::DATA)?, 1, &cx).await.map(Into::into)
        };
        Ok(Body::future(on_list).with_stage(move |_: Inputs, _: &Context| Ok(open())))
    }
}

#[derive(Default)]
struct OpenBatch {
    items: Vec<Value>,
    bytes: u64,
    timer: Timers<()>,
    /// How many of the items are in the state, if that is saved.
    saved: Option<usize>,
}

struct BatchStage {
    config: Batch,
    open: OpenBatch,
    state: StageState,
}

fn item_key(position: usize) -> String {
    format!("item/{position}")
}

impl BatchStage {
    fn close(&mut self) -> Option<Item> {
        let open = &mut self.open;
        open.timer.pop_due(i64::MAX);
        open.bytes = 0;
        if let Some(saved) = &mut open.saved {
            (0..std::mem::take(saved)).for_each(|position| drop(self.state.remove(&item_key(position))));
            self.state.remove(DUE_KEY);
        }
        let items = std::mem::take(&mut open.items);
        (!items.is_empty()).then(|| value!({"count": (items.len()), "items": items}).into())
    }

    fn save(&mut self, cx: &Context) {
        let open = &mut self.open;
        let Some(saved) = &mut open.saved else { return };
        if let (0, Some(due)) = (*saved, open.timer.next_due()) {
            self.state.set(DUE_KEY, due);
            open.timer.save_clock(&mut self.state, cx.clock());
        }
        for (position, item) in open.items.iter().enumerate().skip(std::mem::replace(saved, open.items.len()))
        {
            self.state.set(item_key(position), item.clone());
        }
    }
}

#[async_trait]
impl Stage for BatchStage {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        let open = &mut self.open;
        open.items = (0..).map_while(|position| self.state.get(&item_key(position)).cloned()).collect();
        open.bytes = open.items.iter().map(|item| Size::of(item, MAX_BYTES).bytes).sum();
        open.saved = Some(open.items.len());
        open.timer.restore_clock(&self.state, cx.clock());
        if self.config.within.is_some() && !open.items.is_empty() {
            open.timer.set(self.state.get(DUE_KEY).and_then(Value::as_i64).unwrap_or(0), ());
        }
        Ok(())
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let now = self.open.timer.read(cx.clock()).steady.unix_micros();
        let mut batches = Vec::new();
        for item in items {
            let bytes = Size::of(&item.value, MAX_BYTES).bytes;
            if self.open.bytes + bytes > MAX_BYTES {
                batches.extend(self.close());
            }
            if let (true, Some(within)) = (self.open.items.is_empty(), self.config.within) {
                self.open.timer.set(now + within.0, ());
            }
            self.open.bytes += bytes;
            self.open.items.push(item.value);
            if self.open.items.len() >= self.config.size {
                batches.extend(self.close());
            }
        }
        self.save(cx);
        out.emit(Out::BATCHES, batches).await
    }

    fn next_wake(&mut self, cx: &Context) -> Option<Duration> {
        let now = self.open.timer.read(cx.clock()).steady.unix_micros();
        self.open.timer.until_next(now)
    }

    async fn wake(&mut self, _: &Context, out: &mut dyn Emit) -> Result<()> {
        out.emit(Out::BATCHES, self.close().into_iter().collect()).await
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.wake(cx, out).await.map(|()| Outputs::default())
    }
}
