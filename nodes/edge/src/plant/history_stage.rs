//! The stage of `History`: turns items into samples, records them, and has the history sealed when that is due.

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    data_warnings::reporting,
    node::{Context, Emit, Item, Outputs, Stage, StageState, Upstream},
};
use kailash_edge::plant::history::{History, Micros, Recorder, Sample};
use kailash_nodes_kit::{field::UnseenFields, seconds::SECOND};

use super::{
    samples::{SampleReader, Shape, TimeSetting, Timing, read_missing_markers},
    series_order::SeriesOrders,
    time_field,
};

/// The pause after a seal that has failed while no item was waiting.
const SEAL_RETRY: Duration = Duration::from_secs(10);

/// The state entries with the last time that the node has given to an item, and the number of its samples.
const ARRIVAL_KEY: &str = "arrival";
const COUNT_KEY: &str = "samples";

pub(super) struct HistoryStage {
    history: History,
    reader: SampleReader,
    unseen: UnseenFields,
    orders: SeriesOrders,
    /// The series to which this run has given its own time.
    stamped: HashSet<Text>,
    hold: Micros,
    /// `None` until the history is open.
    recorder: Option<Recorder>,
    state: StageState,
    has_seal_failed: bool,
}

/// The samples of a batch.
#[derive(Default)]
struct ReadBatch {
    samples: Vec<(Text, Sample)>,
    /// For each item, the position after its last sample.
    ends: Vec<usize>,
    /// The items that cannot be stored, by position.
    failed: Vec<(usize, Error)>,
    /// The last time that was given to one of its items without a time.
    last_arrival: Option<Micros>,
}

impl HistoryStage {
    pub(super) fn new(history: History, reader: SampleReader, hold: Micros) -> Self {
        Self {
            history,
            unseen: UnseenFields::new(reader.fields.iter().cloned()),
            orders: SeriesOrders::new(reader.zone.clone()),
            stamped: HashSet::new(),
            reader,
            hold,
            recorder: None,
            state: StageState::default(),
            has_seal_failed: false,
        }
    }

    async fn take_recorder(&mut self, cx: &Context) -> Result<Recorder> {
        if let Some(recorder) = self.recorder.take() {
            return Ok(recorder);
        }

        let history = self.history.clone();
        let hold = self.hold;
        let flow = cx.flow_name();
        cx.blocking(move || history.recorder(flow, hold)).await
    }

    async fn seal(&self, cx: &Context) -> Result<()> {
        let history = self.history.clone();
        cx.blocking(move || history.seal().map_err(held_back)).await
    }

    /// Returns the recorder, ready for samples.
    async fn take_open_recorder(&mut self, cx: &Context) -> Result<Recorder> {
        let mut recorder = self.take_recorder(cx).await?;
        if !recorder.needs_opening() {
            return Ok(recorder);
        }
        cx.blocking(move || recorder.open().map(|()| recorder).map_err(held_back)).await
    }

    async fn seal_if_due(&mut self, cx: &Context) -> Result<()> {
        if self.history.time_until_seal() == Some(Duration::ZERO) {
            self.seal(cx).await?;
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.forget_sealed(&mut self.state);
        }
        Ok(())
    }

    fn read(&mut self, items: &[Item], cx: &Context) -> Result<ReadBatch> {
        let stored_arrival = self.state.get(ARRIVAL_KEY).and_then(Value::as_i64).unwrap_or(0);
        let mut last_arrival = stored_arrival;
        let is_run = cx.flow_start().is_none();
        let has_file = |upstream: &dyn Upstream| upstream.lanes().iter().any(|lane| lane.is_from_files);
        let is_import = is_run || cx.upstream().is_some_and(has_file);
        let mut batch = ReadBatch::default();
        self.orders.begin_batch();

        for (position, item) in items.iter().enumerate() {
            let created = item.origin.map_or_else(|| cx.logical_time(), |origin| origin.at);
            let created = created.unix_millis().max(0) * 1000;
            let start = batch.samples.len();

            for value in item.value.as_list().unwrap_or(std::slice::from_ref(&item.value)) {
                let first = batch.samples.len();
                let mut is_stamped = false;
                let mut arrival = || {
                    is_stamped = true;
                    last_arrival = distinct_arrival(created, last_arrival);
                    last_arrival
                };

                let mut timing =
                    Timing { created, is_import, arrival: &mut arrival, orders: &mut self.orders };
                match self.reader.read(value, &mut timing, &mut batch.samples) {
                    Ok(Shape::BadReading) => spread_gap(&self.history, &mut batch.samples),
                    Ok(Shape::Other) => {}
                    Err(error) => {
                        batch.samples.truncate(start);
                        batch.failed.push((position, error));
                        break;
                    }
                }
                if is_run && is_stamped {
                    self.check_snapshot(&batch.samples[first].0)?;
                }
            }
            batch.ends.push(batch.samples.len());
        }

        read_missing_markers(&mut batch.samples, |series| self.history.newest_value(series));
        if last_arrival != stored_arrival {
            batch.last_arrival = Some(last_arrival);
        }
        Ok(batch)
    }

    /// Checks that a run gives its own time to `series` only once. Several values are a table whose times were not found.
    fn check_snapshot(&mut self, series: &Text) -> Result<()> {
        if matches!(self.reader.time, TimeSetting::None) || self.stamped.insert(series.clone()) {
            return Ok(());
        }
        Err(time_field::refusal(format!("`{series}` has several values, but no field with their times")))
    }

    fn count(&self) -> u64 {
        self.state.get(COUNT_KEY).and_then(Value::as_u64).unwrap_or(0)
    }
}

/// Makes the flow try again, because a history that cannot be written is no fault of the items.
fn held_back(error: Error) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "history.unwritable",
        format!("cannot write the history: {}", error.message()),
    )
    .with_source(error)
}

/// Gives the gap of a bad reading to the series of its fields, if its good readings are maps.
fn spread_gap(history: &History, samples: &mut Vec<(Text, Sample)>) {
    let Some((name, gap)) = samples.last().cloned() else { return };
    let Some(stored) = history.fields_of(&name) else { return };

    let start = format!("{name}.");
    let in_batch = samples.iter().map(|(series, _)| series).filter(|series| series.starts_with(&start));
    let fields: BTreeSet<Text> = in_batch.cloned().chain(stored).collect();
    if !fields.is_empty() {
        samples.pop();
        samples.extend(fields.into_iter().map(|series| (series, gap.clone())));
    }
}

/// Returns a time for an item that was `created` in the same millisecond as earlier ones, so that it replaces none of them.
/// The item gets the same time when it comes again after a crash, because `last` is a part of the state.
fn distinct_arrival(created: Micros, last: Micros) -> Micros {
    if (0..SECOND).contains(&(last - created)) { last + 1 } else { created }
}

#[async_trait]
impl Stage for HistoryStage {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        let mut recorder = self.take_recorder(cx).await?;
        recorder.resume(&mut self.state)?;
        self.orders.resume(&self.state);
        self.recorder = Some(recorder);
        Ok(())
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        // A seal that fails holds the items back, so the memory stays bounded.
        self.seal_if_due(cx).await?;
        let mut recorder = self.take_open_recorder(cx).await?;

        self.unseen.observe(&items, cx);
        let ReadBatch { samples, ends, mut failed, last_arrival } = reporting(cx, || self.read(&items, cx))?;
        if recorder.needs_seal_before(&samples)
            && let Err(error) = self.seal(cx).await
        {
            self.recorder = Some(recorder);
            return Err(error);
        }

        if let Some(arrival) = last_arrival {
            self.state.set(ARRIVAL_KEY, arrival);
        }
        self.orders.commit(&mut self.state);
        let is_in_flow = cx.flow_start().is_some();
        let refused = recorder.record(&samples, is_in_flow.then_some(&mut self.state));
        self.state.set(COUNT_KEY, self.count() + (samples.len() - refused.len()) as u64);

        for sample in refused {
            let position = ends.partition_point(|end| *end <= sample);
            if failed.last().is_none_or(|(last, _)| *last != position) {
                failed.push((position, recorder.limit_error(&samples[sample].0)));
            }
        }
        self.recorder = Some(recorder);

        for (position, error) in failed {
            out.leave_out(items[position].clone(), error).await?;
        }
        Ok(())
    }

    fn next_wake(&mut self, _: &Context) -> Option<Duration> {
        let wait = self.history.time_until_seal()?;
        Some(if self.has_seal_failed { wait.max(SEAL_RETRY) } else { wait })
    }

    async fn wake(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<()> {
        let sealed = self.seal_if_due(cx).await;
        self.has_seal_failed = sealed.is_err();
        if let Err(error) = sealed {
            cx.warn("history.unsealed", 1, || {
                Error::invalid(
                    "history.unsealed",
                    format!("recent samples wait in memory: {}", error.message()),
                )
            });
        }
        Ok(())
    }

    /// The flow may not start again with this node, so the samples must not stay only in its state.
    async fn pause(&mut self, cx: &Context) -> Result<()> {
        self.recorder = None;
        self.seal(cx).await
    }

    async fn finish(&mut self, cx: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        self.pause(cx).await?;

        // The program may end with this node, and would then never merge its blocks.
        let history = self.history.clone();
        cx.blocking(move || {
            history.wait_until_tidy();
            Ok(())
        })
        .await?;
        Ok(Outputs::one(self.count()))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}
