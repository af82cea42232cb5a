//! Turns what the taps of a running flow give into the records of a recording.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, Result, Size, Text, Value,
    exec::Timestamp,
    node::Item,
    secrets::{has_secrets, mask_data},
};
use tokio::time::{Instant, sleep};

use super::format::{
    BatchIndex, FORMAT, Header, PartEncoder, PartEntry, RecordedLink, RecordedNode, Stream, StreamKind,
    encode_record,
};
use crate::{
    flow::{
        nodes::{
            scope::FlowPhase,
            tap::{Tap, TapMode, TappedItem},
        },
        part::handle::FlowControl,
        storage::router::RoutingPause,
    },
    plan::{FlowLink, FlowMember},
};

/// What may wait for the recorder. Beyond it, the recording gets a gap.
const TAP_MODE: TapMode = TapMode::Whole { max_items: 1 << 18, max_bytes: 64 << 20 };
/// The taps are polled, which spares the nodes a wakeup for each item.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const BATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The bytes from each tap at which a batch ends early.
const MAX_BATCH_BYTES: u64 = 4 << 20;
/// What the time and the origin of an item count for.
const ITEM_OVERHEAD_BYTES: u64 = 256;
/// A part with a larger item would exceed a record of the log.
const MAX_ITEM_BYTES: u64 = 14 << 20;

/// Records a running flow, and never makes it wait.
pub struct Recorder {
    control: FlowControl,
    header: Header,
    /// The plan of each local node at the start.
    members: Vec<Arc<FlowMember>>,
    taps: [StreamTap; 2],
    /// A replay may try another condition, so each node must take all items of its links.
    _routing_pauses: Vec<RoutingPause>,
    /// Which local nodes a batch has named as ended.
    has_ended: Vec<bool>,
    until: Timestamp,
    is_finished: bool,
    is_masked: bool,
}

impl Recorder {
    /// Starts to record the links that leave each of `outputs`, which are `NODE` or `NODE.OUTPUT`. Without any, it
    /// records all links between local nodes, and the results of the nodes that end a chain without a side effect.
    ///
    /// # Errors
    /// Code `flow.tap` for an unknown node or output.
    pub fn start(control: FlowControl, outputs: &[String], is_from_start: bool) -> Result<Self> {
        let plan = &control.scope.plan;
        let members: Vec<_> = control.reloaders.iter().map(|node| Arc::clone(&node.plan())).collect();
        let emitted = emitted_streams(&control, outputs)?;
        let mut streams = emitted.clone();
        for link in plan.links.iter().filter(|link| control.scope.is_local[link.to]) {
            let RecordedLink { from, output, to, input, .. } = describe_link(&control, link);
            let taken = Stream { kind: StreamKind::Taken, node: to, port: input };
            let is_recorded = emitted.iter().any(|stream| stream.node == from && stream.port == output);
            if is_recorded && !streams.contains(&taken) {
                streams.push(taken);
            }
        }
        let routing_pauses = control.counters.iter().map(|(_, counters)| counters.routing.pause()).collect();
        let taps =
            [StreamKind::Taken, StreamKind::Emitted].map(|kind| StreamTap::open(&control, &streams, kind));
        let describe_node = |planned: &Arc<FlowMember>| {
            let member = members.iter().find(|member| member.id == planned.id).unwrap_or(planned);
            RecordedNode { id: member.id.clone(), digest: member.config_digest() }
        };
        let started = control.scope.clock.now();
        let header = Header {
            format: FORMAT,
            started,
            is_from_start,
            nodes: plan.members.iter().map(describe_node).collect(),
            links: plan.links.iter().map(|link| describe_link(&control, link)).collect(),
            streams,
        };
        let has_ended = vec![false; control.counters.len()];
        Ok(Self {
            control,
            header,
            members,
            taps,
            _routing_pauses: routing_pauses,
            has_ended,
            until: started,
            is_finished: false,
            is_masked: false,
        })
    }

    /// Chooses whether the secrets in items and in their metadata are masked, as a tap masks them.
    #[must_use]
    pub fn masking(self, is_masked: bool) -> Self {
        Self { is_masked, ..self }
    }

    /// Returns the first record.
    ///
    /// # Errors
    /// Kind `Internal` if it cannot be encoded.
    pub fn header(&self) -> Result<Bytes> {
        encode_record(&self.header)
    }

    /// Returns the records of the next batch, or `None` once the flow has ended, is stopping or was changed.
    ///
    /// # Errors
    /// Kind `Internal` if they cannot be encoded.
    pub async fn next_batch(&mut self) -> Result<Option<Vec<Bytes>>> {
        if self.is_finished {
            return Ok(None);
        }
        let deadline = Instant::now() + BATCH_INTERVAL;
        let mut batch = BatchEncoder { is_masked: self.is_masked, ..BatchEncoder::default() };
        let mut budgets = [MAX_BATCH_BYTES; 2];
        loop {
            let now = self.control.scope.clock.now();
            let has_ended: Vec<_> = self.control.counters.iter().map(|(_, node)| node.has_ended()).collect();
            let [taken, emitted] = [0, 1].map(|index| self.taps[index].drain(&mut budgets[index]));
            // What a stopping flow flushes, or a new version emits, is not what the recorded version does.
            if !self.is_unchanged() {
                self.is_finished = true;
                break;
            }
            self.until = self.until.max(taken.until.unwrap_or(now).min(emitted.until.unwrap_or(now)));
            batch.skipped += taken.skipped + emitted.skipped;
            taken
                .items
                .iter()
                .chain(&emitted.items)
                .try_for_each(|(stream, tapped)| batch.add(*stream, tapped))?;
            if budgets.contains(&0) {
                break;
            }
            self.note_ends(has_ended, &mut batch.ended);
            if self.is_finished || Instant::now() >= deadline {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        batch.finish(self.until, self.control.scope.clock.now()).map(Some)
    }

    fn is_unchanged(&self) -> bool {
        let mut nodes = self.control.reloaders.iter().zip(&self.members);
        self.control.scope.lifecycle.phase() == FlowPhase::Running
            && nodes.all(|(node, member)| Arc::ptr_eq(&node.plan(), member))
    }

    /// Adds the nodes to `ended` that `has_ended` marks for the first time.
    fn note_ends(&mut self, has_ended: Vec<bool>, ended: &mut Vec<Text>) {
        let changes = self.members.iter().zip(has_ended.iter().zip(&self.has_ended));
        ended.extend(changes.filter(|(_, (now, before))| now != before).map(|(member, _)| member.id.clone()));
        self.is_finished = !has_ended.contains(&false);
        self.has_ended = has_ended;
    }
}

fn describe_link(control: &FlowControl, link: &FlowLink) -> RecordedLink {
    let [from, to] = [link.from, link.to].map(|index| &control.scope.plan.members[index]);
    RecordedLink {
        from: from.id.clone(),
        output: from.outputs[link.output].clone(),
        path: link.path.iter().flat_map(|path| path.segments()).cloned().collect(),
        to: to.id.clone(),
        input: to.input_names[link.input].clone(),
    }
}

/// Returns the outputs to record, of which `chosen` names some or none.
fn emitted_streams(control: &FlowControl, chosen: &[String]) -> Result<Vec<Stream>> {
    let plan = &control.scope.plan;
    let mut streams = Vec::new();
    for (index, _) in control.counters.iter() {
        let member = &plan.members[*index];
        let linked: Vec<_> = plan.links.outgoing(*index).map(|link| link.output).collect();
        let ends_chain = linked.is_empty() && !member.ports.is_empty() && member.is_pure;
        let outputs =
            member.outputs.iter().enumerate().filter(|(port, _)| ends_chain || linked.contains(port));
        streams.extend(outputs.map(|(_, name)| Stream {
            kind: StreamKind::Emitted,
            node: member.id.clone(),
            port: name.clone(),
        }));
    }
    let place = |stream: &Stream| format!("{}.{}", stream.node, stream.port);
    let selects = |name: &String, stream: &Stream| stream.node == name.as_str() || place(stream) == *name;
    if let Some(name) = chosen.iter().find(|name| !streams.iter().any(|stream| selects(name, stream))) {
        let places: Vec<_> = streams.iter().map(place).collect();
        return Err(Error::missing("flow.tap", format!("no link of the flow starts at `{name}`"))
            .with_hint(format!("choose from: {}", places.join(", "))));
    }
    streams.retain(|stream| chosen.is_empty() || chosen.iter().any(|name| selects(name, stream)));
    Ok(streams)
}

/// The tap of all streams of one kind.
struct StreamTap {
    tap: Tap,
    kind: StreamKind,
    /// The position of each stream, by node and port.
    positions: HashMap<(Text, Text), usize>,
    /// The skipped items that the items so far have counted, and those that were reported.
    skipped: u64,
    reported: u64,
}

/// What was waiting in a tap.
#[derive(Default)]
struct DrainedItems {
    /// Each with the position of its stream.
    items: Vec<(usize, TappedItem)>,
    skipped: u64,
    /// The time of the last item, if more may wait.
    until: Option<Timestamp>,
}

impl StreamTap {
    fn open(control: &FlowControl, streams: &[Stream], kind: StreamKind) -> Self {
        let (tap, feed) = Tap::with_feed(TAP_MODE);
        let of_kind = streams.iter().enumerate().filter(|(_, stream)| stream.kind == kind);
        let positions: HashMap<_, _> = of_kind
            .map(|(position, stream)| ((stream.node.clone(), stream.port.clone()), position))
            .collect();
        for (index, counters) in control.counters.iter() {
            let member = &control.scope.plan.members[*index];
            let (taps, ports) = match kind {
                StreamKind::Emitted => (&counters.taps, &member.outputs),
                StreamKind::Taken => (&counters.input_taps, &member.input_names),
            };
            let recorded = |port: &Text| {
                positions.contains_key(&(member.id.clone(), port.clone())).then(|| port.clone())
            };
            taps.connect(member.id.clone(), ports.iter().map(recorded).collect(), feed.clone());
        }
        Self { tap, kind, positions, skipped: 0, reported: 0 }
    }

    /// Takes the waiting items, until they have used up the bytes of `budget`.
    fn drain(&mut self, budget: &mut u64) -> DrainedItems {
        let mut drained = DrainedItems::default();
        while let Some(mut tapped) = self.tap.try_next() {
            if self.kind == StreamKind::Taken {
                tapped.value = Value::Null;
                tapped.meta = None;
            }
            let bytes = Size::of(&tapped.value, MAX_ITEM_BYTES).bytes;
            let at = tapped.at;
            *budget = budget.saturating_sub(bytes + ITEM_OVERHEAD_BYTES);
            self.skipped += tapped.skipped;
            match self.positions.get(&(tapped.node.clone(), tapped.output.clone())) {
                Some(stream) if bytes <= MAX_ITEM_BYTES => drained.items.push((*stream, tapped)),
                _ => drained.skipped += 1,
            }
            if *budget == 0 {
                drained.until = Some(at);
                break;
            }
        }
        // No further item may come to count the last ones that were skipped.
        let trailing = if drained.until.is_none() { self.tap.skipped_since_last() } else { 0 };
        let unreported = (self.skipped + trailing).saturating_sub(self.reported);
        self.reported += unreported;
        drained.skipped += unreported;
        drained
    }
}

/// Collects the parts of a batch.
#[derive(Default)]
struct BatchEncoder {
    /// By stream.
    open: BTreeMap<usize, PartEncoder>,
    full: Vec<(PartEntry, Bytes)>,
    skipped: u64,
    ended: Vec<Text>,
    is_masked: bool,
    has_masks: bool,
}

impl BatchEncoder {
    fn add(&mut self, stream: usize, tapped: &TappedItem) -> Result<()> {
        let mut item = Item { value: tapped.value.clone(), origin: tapped.origin, meta: tapped.meta.clone() };
        if self.is_masked {
            item.value = self.masked(item.value);
            if let Some(meta) = item.meta.take() {
                item.meta = self.masked(Value::Map(meta)).into_map().ok().map(Arc::new);
            }
        }

        let part = self.open.entry(stream).or_default();
        let mut added = part.add(tapped.at, &item);
        if matches!(added, Ok(false)) {
            self.full.push(std::mem::take(part).finish(stream)?);
            added = part.add(tapped.at, &item);
        }
        // The item is too deep for the codec.
        self.skipped += u64::from(added.is_err());
        Ok(())
    }

    fn masked(&mut self, value: Value) -> Value {
        if !has_secrets(&value) {
            return value;
        }

        self.has_masks = true;
        mask_data(&value)
    }

    fn finish(mut self, until: Timestamp, now: Timestamp) -> Result<Vec<Bytes>> {
        for (stream, part) in self.open {
            self.full.push(part.finish(stream)?);
        }
        let (parts, mut records): (Vec<_>, Vec<_>) = self.full.into_iter().unzip();
        let index = BatchIndex {
            until,
            parts,
            skipped: self.skipped,
            skipped_until: now,
            ended: self.ended,
            has_masks: self.has_masks,
        };
        records.insert(0, encode_record(&index)?);
        Ok(records)
    }
}
