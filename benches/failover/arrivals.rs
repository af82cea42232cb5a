//! The file through which the sink reports to the benchmark. All times are `CLOCK_MONOTONIC`, which processes share.

use std::{
    fs::File,
    io::Read,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use rustix::time::{ClockId, clock_gettime};
use tokio::time::sleep;

use crate::cluster::WAIT_TIMEOUT;

const RECORD_BYTES: usize = 64;
/// The age of an item at the sink up to which the flow has no backlog.
const MAX_STEADY_AGE_NS: u64 = 100_000_000;

pub(crate) fn monotonic_ns() -> u64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Returns the milliseconds from `start_ns` to `end_ns`.
pub(crate) fn millis_between(start_ns: u64, end_ns: u64) -> f64 {
    (end_ns as f64 - start_ns as f64) / 1e6
}

/// The items of one batch at the sink that the same process has counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    pub(crate) arrived_ns: u64,
    pub(crate) pid: u64,
    pub(crate) first_counted_ns: u64,
    pub(crate) last_counted_ns: u64,
    /// When the source emitted the last item.
    pub(crate) emitted_ns: u64,
    /// The number of the last item.
    pub(crate) number: u64,
    /// The number of the counter's batch with the last item. The counter writes one checkpoint for each batch.
    pub(crate) batch: u64,
    /// How many items were out of order or had a wrong count.
    pub(crate) wrong_items: u64,
}

impl Arrival {
    pub(crate) fn encode(self) -> impl Iterator<Item = u8> {
        let Self {
            arrived_ns,
            pid,
            first_counted_ns,
            last_counted_ns,
            emitted_ns,
            number,
            batch,
            wrong_items,
        } = self;
        let fields =
            [arrived_ns, pid, first_counted_ns, last_counted_ns, emitted_ns, number, batch, wrong_items];
        fields.into_iter().flat_map(u64::to_le_bytes)
    }

    fn decode(record: &[u8; RECORD_BYTES]) -> Self {
        let [arrived_ns, pid, first_counted_ns, last_counted_ns, emitted_ns, number, batch, wrong_items] =
            std::array::from_fn(|index| u64::from_le_bytes(record.as_chunks().0[index]));
        Self { arrived_ns, pid, first_counted_ns, last_counted_ns, emitted_ns, number, batch, wrong_items }
    }
}

/// Follows the file of the sink.
pub(crate) struct ArrivalReader {
    file: File,
    /// The start of a record whose end is not written yet.
    partial: Vec<u8>,
}

impl ArrivalReader {
    /// Creates the file.
    pub(crate) fn create(path: &Path) -> Result<Self> {
        let file = File::options().read(true).write(true).create_new(true).open(path)?;
        Ok(Self { file, partial: Vec::new() })
    }

    /// Returns the arrivals since the last call. Fails if the sink has seen a wrong item.
    fn read(&mut self) -> Result<Vec<Arrival>> {
        self.file.read_to_end(&mut self.partial)?;
        let arrivals: Vec<_> = self.partial.as_chunks().0.iter().map(Arrival::decode).collect();
        self.partial.drain(..arrivals.len() * RECORD_BYTES);
        for arrival in &arrivals {
            ensure!(arrival.wrong_items == 0, "items were lost, doubled or miscounted: {arrival:?}");
        }
        Ok(arrivals)
    }

    /// Waits until an item that is emitted from now on arrives without a backlog. Returns the arrivals since the last
    /// call, and the last of them.
    pub(crate) async fn until_steady(&mut self) -> Result<(Vec<Arrival>, Arrival)> {
        let started = Instant::now();
        let now_ns = monotonic_ns();
        let mut arrivals = Vec::new();
        loop {
            arrivals.extend(self.read()?);
            let last = arrivals.last().copied();
            let is_steady = |last: &Arrival| {
                last.emitted_ns > now_ns && last.arrived_ns - last.emitted_ns < MAX_STEADY_AGE_NS
            };
            if let Some(last) = last.filter(is_steady) {
                return Ok((arrivals, last));
            }
            ensure!(
                started.elapsed() < WAIT_TIMEOUT,
                "the flow does not catch up; the last arrival is {last:?}"
            );
            sleep(Duration::from_millis(10)).await;
        }
    }
}
