//! The one task that stores uploaded records. Batches that arrive during a transaction share the next one.
//!
//! A transaction has a fixed number of statements plus those of its rows, however many devices it serves.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
};

use kailash_core::{Result, RunStatus, Text, exec::Timestamp};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::{
    HubMetrics,
    access::{deny, revoked, stored_position},
    database::{HubConnection, HubDatabase, SqlParam, params, stopped},
    events::{self, EventRow},
    senders::FormerPositions,
};
use crate::uplink::{LogPosition, Upload};

/// The most batches in the queue, and in one transaction.
const MAX_BATCHES: usize = 1024;
/// A transaction takes no further batch at this size, so that other writers get their turn.
const MAX_GROUP_BYTES: usize = 4 << 20;

/// Keeps the sum of the counts of lost records from overflowing, whatever positions a device claims.
const MAX_LOST_RECORDS: u64 = 1 << 53;

/// A result to store.
pub(super) struct ResultRow {
    pub(super) id: [u8; 16],
    pub(super) pipeline: Text,
    pub(super) status: RunStatus,
    /// Whether `record` is a [`FlowmasonResult`](super::FlowmasonResult), not a record of the uplink.
    pub(super) is_flowmason: bool,
    pub(super) record: Vec<u8>,
}

/// The part of a device's log that a batch covers.
#[derive(Clone, Copy)]
pub(super) struct LogSpan {
    pub(super) from: LogPosition,
    pub(super) checked: Option<LogPosition>,
    pub(super) end: LogPosition,
}

/// The records of one request.
pub(super) struct IngestBatch {
    device: i64,
    received_at: Timestamp,
    /// `None` for a device without a log, whose results are always accepted.
    span: Option<LogSpan>,
    pub(super) results: Vec<ResultRow>,
    pub(super) events: Vec<EventRow>,
}

impl IngestBatch {
    pub(super) fn new(device: i64, received_at: Timestamp, span: Option<LogSpan>) -> Self {
        Self { device, received_at, span, results: Vec::new(), events: Vec::new() }
    }

    fn bytes(&self) -> usize {
        let results = self.results.iter().map(|result| result.record.len());
        results.chain(self.events.iter().map(|event| event.record.len())).sum()
    }
}

/// What a transaction has done with a batch.
#[derive(Clone, Copy)]
pub(super) struct IngestOutcome {
    pub(super) is_accepted: bool,
    pub(super) position: LogPosition,
    /// The results that the hub did not have.
    pub(super) new_results: u64,
    /// The records between the hub's position and the batch.
    gap: u64,
}

type IngestJob = (IngestBatch, oneshot::Sender<Result<IngestOutcome>>);

/// The batches that wait for a transaction.
pub(super) struct IngestQueue {
    database: Arc<HubDatabase>,
    metrics: Arc<HubMetrics>,
    sender: mpsc::Sender<IngestJob>,
    /// Outlives the task, which restarts after a panic.
    receiver: Mutex<mpsc::Receiver<IngestJob>>,
}

impl IngestQueue {
    pub(super) fn new(database: Arc<HubDatabase>, metrics: Arc<HubMetrics>) -> Self {
        let (sender, receiver) = mpsc::channel(MAX_BATCHES);
        Self { database, metrics, sender, receiver: Mutex::new(receiver) }
    }

    /// Stores `batch`, and returns once its transaction is committed.
    pub(super) async fn store(&self, batch: IngestBatch) -> Result<IngestOutcome> {
        let (reply, outcome) = oneshot::channel();
        self.sender.send((batch, reply)).await.map_err(|_| stopped())?;
        outcome.await.map_err(|_| stopped())?
    }

    /// Stores batches until the stop, and then those that are queued.
    pub(super) async fn ingest_until(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        let mut receiver = self.receiver.lock().await;
        let mut waiting = VecDeque::new();
        loop {
            if stop.is_cancelled() {
                receiver.close();
            }
            if waiting.is_empty() {
                tokio::select! {
                    job = receiver.recv() => match job {
                        Some(job) => waiting.push_back(job),
                        None => return Ok(()),
                    },
                    () = stop.cancelled(), if !receiver.is_closed() => continue,
                }
            }
            // Batches keep arriving while another writer has the database.
            let transaction = self.database.write().await;
            while waiting.len() < MAX_BATCHES
                && let Ok(job) = receiver.try_recv()
            {
                waiting.push_back(job);
            }
            let (batches, replies): (Vec<_>, Vec<_>) = take_group(&mut waiting).into_iter().unzip();
            let devices: Vec<i64> = batches.iter().map(|batch| batch.device).collect();
            let outcomes = match transaction {
                Ok(transaction) => self.store_group(transaction, batches).await,
                Err(error) => Err(error),
            };
            for (device, reply) in devices.into_iter().zip(replies) {
                let outcome = match &outcomes {
                    Ok(outcomes) => {
                        outcomes.get(&device).copied().ok_or_else(|| deny(&self.metrics, revoked()))
                    }
                    Err(error) => Err(error.clone()),
                };
                // It fails only if the device has hung up. Its next upload finds the position.
                drop(reply.send(outcome));
            }
        }
    }

    /// Stores the batches of different devices, and returns the outcome for each device that is not revoked or removed.
    async fn store_group(
        &self,
        mut transaction: HubConnection,
        batches: Vec<IngestBatch>,
    ) -> Result<HashMap<i64, IngestOutcome>> {
        let sql = "SELECT id, position_next, position_last, lost_records, COALESCE(positions, '[]') AS positions \
                   FROM hub_devices LEFT JOIN hub_health ON device = id WHERE is_revoked = 0 AND id IN ({rows})";
        let ids = batches.iter().map(|batch| params![batch.device]).collect();
        let mut stored = HashMap::new();
        let mut former_positions = HashMap::<i64, FormerPositions>::new();
        for row in transaction.fetch_for(sql, ids).await? {
            stored.insert(row.integer("id")?, (stored_position(&row)?, row.number::<u64>("lost_records")?));
            former_positions.insert(row.integer("id")?, row.json("positions").unwrap_or_default());
        }

        let mut outcomes = HashMap::new();
        let mut results = Vec::new();
        let mut events = Vec::new();
        for batch in batches {
            let Some(&(position, _)) = stored.get(&batch.device) else { continue };
            let former = former_positions.remove(&batch.device).unwrap_or_default();
            let outcome = decide(&batch, position, &former);
            outcomes.insert(batch.device, outcome);
            if outcome.is_accepted {
                let device = batch.device;
                if let Some(span) = batch.span {
                    let changed = former.after_batch(position, span.from, span.end);
                    if changed != former {
                        changed.save(&mut transaction, device).await?;
                    }
                }

                let at = batch.received_at;
                results.extend(batch.results.into_iter().map(|result| result_params(device, at, result)));
                events.extend(batch.events);
            }
        }
        let offered = results.len() as u64;
        let inserted = insert_results(&mut transaction, results, &mut outcomes).await?;
        events::store(&mut transaction, events).await?;

        let mut updates = Vec::new();
        for (device, outcome) in outcomes.iter().filter(|(_, outcome)| outcome.is_accepted) {
            let lost = stored.get(device).map_or(0, |(_, lost)| *lost).saturating_add(outcome.gap);
            let last = outcome.position.last.map_or_else(Vec::new, |id| id.as_bytes().to_vec());
            let next = outcome.position.next.cast_signed();
            updates.push(params![*device, next, last, outcome.new_results, lost.min(MAX_LOST_RECORDS)]);
        }
        let sql = "UPDATE hub_devices SET position_next = v.column2, position_last = v.column3, \
                   results = results + v.column4, lost_records = v.column5 FROM ({rows}) AS v WHERE id = v.column1";
        transaction.execute_for(sql, updates).await?;
        transaction.commit().await?;

        let metrics = &self.metrics;
        metrics.results.inc_by(inserted);
        metrics.duplicate_results.inc_by(offered.saturating_sub(inserted));
        metrics.lost_records.inc_by(outcomes.values().map(|outcome| outcome.gap).sum());
        Ok(outcomes)
    }
}

/// Takes the batches of the next transaction. A second batch of a device waits, because it depends on the first.
fn take_group(waiting: &mut VecDeque<IngestJob>) -> Vec<IngestJob> {
    let mut group = Vec::new();
    let mut devices = HashSet::new();
    let mut bytes = 0;
    for job in std::mem::take(waiting) {
        if bytes < MAX_GROUP_BYTES && devices.insert(job.0.device) {
            bytes += job.0.bytes();
            group.push(job);
        } else {
            waiting.push_back(job);
        }
    }
    group
}

/// Returns the outcome of `batch` for a device at `stored`, if all its results are new.
fn decide(batch: &IngestBatch, stored: LogPosition, former: &FormerPositions) -> IngestOutcome {
    let unmoved = IngestOutcome {
        is_accepted: true,
        position: stored,
        new_results: batch.results.len() as u64,
        gap: 0,
    };
    match batch.span {
        None => unmoved,
        Some(span) if former.contains(span.from) => IngestOutcome { position: span.end, ..unmoved },
        Some(LogSpan { from, checked, end })
            if (Upload { from, checked, ..Upload::default() }).continues(stored) =>
        {
            let gap = from.next.saturating_sub(stored.next).min(MAX_LOST_RECORDS);
            IngestOutcome { position: end, gap, ..unmoved }
        }
        Some(_) => IngestOutcome { is_accepted: false, new_results: 0, ..unmoved },
    }
}

fn result_params(device: i64, received_at: Timestamp, result: ResultRow) -> Vec<SqlParam> {
    let ResultRow { id, pipeline, status, is_flowmason, record } = result;
    params![device, id.as_slice(), received_at, &pipeline, status.as_str(), is_flowmason, record]
}

/// Inserts the results that are new and returns their number. Corrects `outcomes` if some were known.
async fn insert_results(
    transaction: &mut HubConnection,
    results: Vec<Vec<SqlParam>>,
    outcomes: &mut HashMap<i64, IngestOutcome>,
) -> Result<u64> {
    let offered = results.len() as u64;
    let sql = "INSERT INTO hub_results (device, id, received_ms, pipeline, status, is_flowmason, record) {rows} \
               ON CONFLICT DO NOTHING";
    let inserted = transaction.execute_for(sql, results).await?;
    if inserted < offered {
        // There is one writer, so the newest rows are those of this transaction.
        let sql = "SELECT device, COUNT(*) AS results FROM \
                   (SELECT device FROM hub_results ORDER BY seq DESC LIMIT ?) AS newest GROUP BY device";
        outcomes.values_mut().for_each(|outcome| outcome.new_results = 0);
        for row in transaction.fetch(sql, params![inserted]).await? {
            if let Some(outcome) = outcomes.get_mut(&row.integer("device")?) {
                outcome.new_results = row.number("results")?;
            }
        }
    }
    Ok(inserted)
}
