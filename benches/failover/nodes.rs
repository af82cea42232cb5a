//! The node types of the benchmark: a paced source, a counter with a large state, and a sink that logs arrivals.

use std::{fs::File, io::Write, path::PathBuf, time::Duration};

use async_trait::async_trait;
use kailash::{
    Error, Kind, Registry, Result, Value,
    node::{
        Body, BuildContext, Context, Emit, Input, Inputs, Item, NodeType, Output, Outputs, Progress, Source,
        Spec, Stage, StageState,
    },
};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::{Instant, sleep_until};

use crate::arrivals::{Arrival, monotonic_ns};

/// The time between two items of the source.
const ITEM_INTERVAL: Duration = Duration::from_micros(100);
/// The limit on a batch of a source that catches up.
const MAX_BATCH: usize = 1000;
/// The number of keys that the counter counts by. The key of an item is the remainder of its number.
const KEYS: u64 = 100;
/// The entries that make the counter's state large. Items do not change them.
const BALLAST_ENTRIES: usize = 100_000;
const BALLAST_ENTRY_BYTES: usize = 1000;

pub(crate) fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<PacedNumbers>()?;
    registry.register::<LargeCounter>()?;
    registry.register::<ArrivalSink>()
}

fn items_input() -> [Input; 1] {
    [Input::required("items", Kind::List, "The items.").streaming()]
}

fn items_output() -> [Output; 1] {
    [Output::new("items", Kind::List, "The items.").streaming()]
}

/// Returns an item that is a list of numbers.
fn pack<const N: usize>(fields: [u64; N]) -> Item {
    Item::from(Value::list(fields.map(Value::from).into()))
}

fn unpack<const N: usize>(item: &Item) -> Result<[u64; N]> {
    let numbers: Vec<u64> =
        item.value.as_list().unwrap_or_default().iter().filter_map(Value::as_u64).collect();
    numbers.try_into().map_err(|_| Error::internal(format!("an item is not a list of {N} numbers")))
}

/// Adds `amount` to the number at `key`, and returns the previous number.
fn fetch_add(state: &mut StageState, key: &str, amount: u64) -> u64 {
    let previous = state.get(key).and_then(Value::as_u64).unwrap_or(0);
    state.set(key, previous + amount);
    previous
}

/// Emits `[number, time]`, 10,000 times a second.
#[derive(Deserialize, JsonSchema)]
struct PacedNumbers {}

impl NodeType for PacedNumbers {
    fn spec() -> Spec {
        Spec::new("PacedNumbers", "bench", "Emits 10,000 numbers a second.").outputs(items_output())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::source(|_: Inputs, _: &Context| {
            Ok(Box::new(PacedSource { due: Instant::now(), state: StageState::default() }) as Box<dyn Source>)
        }))
    }
}

struct PacedSource {
    /// The time of the next item. Timers resolve milliseconds, so a batch has about ten items.
    due: Instant,
    state: StageState,
}

#[async_trait]
impl Source for PacedSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        sleep_until(self.due).await;
        let overdue = self.due.elapsed().div_duration_f64(ITEM_INTERVAL) as usize;
        let count = (overdue + 1).min(out.room()).min(MAX_BATCH) as u64;
        self.due += ITEM_INTERVAL * count as u32;
        let first = fetch_add(&mut self.state, "next", count);
        let now = monotonic_ns();
        out.emit(0, (first..first + count).map(|number| pack([number, now])).collect()).await?;
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

/// Counts items by key, and adds the count, the time, its process id and the number of its batch to each.
#[derive(Deserialize, JsonSchema)]
struct LargeCounter {}

impl NodeType for LargeCounter {
    fn spec() -> Spec {
        Spec::new("LargeCounter", "bench", "Counts items, with 100 MB of state.")
            .inputs(items_input())
            .outputs(items_output())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::stage(|_: Inputs, _: &Context| Ok(Box::new(CounterStage::default()) as Box<dyn Stage>)))
    }
}

#[derive(Default)]
struct CounterStage {
    state: StageState,
}

#[async_trait]
impl Stage for CounterStage {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        if self.state.is_empty() {
            let mut random = blake3::Hasher::new().finalize_xof();
            for number in 0..BALLAST_ENTRIES {
                let mut bytes = vec![0; BALLAST_ENTRY_BYTES];
                random.fill(&mut bytes);
                self.state.set(format!("ballast/{number}"), Value::bytes(bytes));
            }
        }
        if self.state.len() < BALLAST_ENTRIES {
            return Err(Error::internal(format!(
                "only {} entries of the state were restored",
                self.state.len()
            )));
        }
        Ok(())
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, out: &mut dyn Emit) -> Result<()> {
        let pid = std::process::id().into();
        let batch = fetch_add(&mut self.state, "batches", 1);
        let mut counted = Vec::with_capacity(items.len());
        for item in &items {
            let [number, emitted_ns] = unpack(item)?;
            let count = fetch_add(&mut self.state, &(number % KEYS).to_string(), 1) + 1;
            counted.push(pack([number, emitted_ns, count, monotonic_ns(), pid, batch]));
        }
        out.emit(0, counted).await
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

/// Checks the order and the counts of the items, and appends their [arrivals](Arrival) to a file.
#[derive(Deserialize, JsonSchema)]
struct ArrivalSink {
    /// The file, which must exist.
    file: PathBuf,
}

impl NodeType for ArrivalSink {
    fn spec() -> Spec {
        Spec::new("ArrivalSink", "bench", "Checks items and logs their arrival.").inputs(items_input())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let path = self.file.clone();
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            let file = File::options().append(true).open(&path).map_err(|error| Error::io(&path, error))?;
            Ok(Box::new(SinkStage { file, path: path.clone(), state: StageState::default() })
                as Box<dyn Stage>)
        }))
    }
}

struct SinkStage {
    file: File,
    path: PathBuf,
    state: StageState,
}

#[async_trait]
impl Stage for SinkStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        let arrived_ns = monotonic_ns();
        let mut arrivals = Vec::<Arrival>::new();
        let first = fetch_add(&mut self.state, "next", items.len() as u64);
        for (expected, item) in (first..).zip(&items) {
            let [number, emitted_ns, count, counted_ns, pid, batch] = unpack(item)?;
            let is_wrong = number != expected || count != expected / KEYS + 1;
            let same_host = arrivals.pop_if(|arrival| arrival.pid == pid);
            arrivals.push(Arrival {
                arrived_ns,
                pid,
                first_counted_ns: same_host.map_or(counted_ns, |arrival| arrival.first_counted_ns),
                last_counted_ns: counted_ns,
                emitted_ns,
                number,
                batch,
                wrong_items: same_host.map_or(0, |arrival| arrival.wrong_items) + u64::from(is_wrong),
            });
        }
        let bytes: Vec<u8> = arrivals.into_iter().flat_map(Arrival::encode).collect();
        self.file.write_all(&bytes).map_err(|error| Error::io(&self.path, error))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}
