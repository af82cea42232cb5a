//! Reads pages of results and events, newest first by their arrival.

use std::sync::Arc;

use kailash_core::{Result, RunId, RunStatus, Text, Value, exec::Timestamp, from_value, to_value, value};
use kailash_runtime::task;

use super::{
    EventPage, EventQuery, FlowmasonResult, ResultPage, ResultQuery, StoredEvent, StoredResult,
    contacts::ContactBuffer,
    database::{HubConnection, HubDatabase, SqlParam, SqlRow, damaged, params},
    devices::device_id,
    page_size,
};
use crate::uplink::{DeviceRecord, RecordContent, ResultError, RunResult, footprint, record_footprint};

/// A page ends with the record that brings it to this size, in the database or by the [`footprint`] of its values.
const MAX_PAGE_BYTES: u64 = 16 << 20;

/// The rows of `hub_results` or `hub_events` that a query selects.
struct RowFilter {
    table: &'static str,
    conditions: String,
    params: Vec<SqlParam>,
}

impl RowFilter {
    fn new(table: &'static str, before: Option<u64>) -> Self {
        Self { table, conditions: "seq < ?".to_owned(), params: params![before.unwrap_or(u64::MAX)] }
    }

    fn require(&mut self, condition: &str, params: Vec<SqlParam>) {
        self.conditions = format!("{} AND {condition}", self.conditions);
        self.params.extend(params);
    }

    /// Returns the `columns` of a page, and the `before` of the next one.
    async fn page(
        mut self,
        connection: &mut HubConnection,
        columns: &str,
        size: usize,
    ) -> Result<(Vec<SqlRow>, Option<u64>)> {
        // The sizes come first, because a full page of large records would not fit in memory.
        let (sql, params) = self.select("seq, CAST(LENGTH(record) AS BIGINT) AS bytes", size + 1);
        let sizes = connection.fetch(&sql, params).await?;
        let mut count = 0;
        let mut bytes = 0;
        while count < sizes.len().min(size) && bytes < MAX_PAGE_BYTES {
            bytes += sizes[count].number::<u64>("bytes")?;
            count += 1;
        }
        if count == 0 {
            return Ok((Vec::new(), None));
        }
        let newest: u64 = sizes[0].number("seq")?;
        let oldest: u64 = sizes[count - 1].number("seq")?;
        self.require("seq BETWEEN ? AND ?", params![oldest, newest]);
        let (sql, params) = self.select(columns, count);
        Ok((connection.fetch(&sql, params).await?, (count < sizes.len()).then_some(oldest)))
    }

    fn select(&self, columns: &str, limit: usize) -> (String, Vec<SqlParam>) {
        let sql = format!(
            "SELECT {columns} FROM {} WHERE {} ORDER BY seq DESC LIMIT ?",
            self.table, self.conditions
        );
        (sql, self.params.iter().cloned().chain([limit.into()]).collect())
    }
}

/// Reads what devices have uploaded.
pub(super) struct HistoryReader {
    pub(super) database: Arc<HubDatabase>,
    pub(super) contacts: Arc<ContactBuffer>,
}

impl HistoryReader {
    pub(super) async fn results(&self, query: &ResultQuery) -> Result<ResultPage> {
        let size = page_size(query.limit)?;
        let mut filter = RowFilter::new("hub_results", query.before);
        let mut connection = self.database.read().await?;
        match &query.device {
            Some(name) => filter.require("device = ?", params![device_id(&mut connection, name).await?]),
            None => filter.require("device NOT IN (SELECT id FROM hub_removed_devices)", Vec::new()),
        }
        if let Some(pipeline) = &query.pipeline {
            filter.require("pipeline = ?", params![pipeline]);
        }
        match query.status {
            Some(RunStatus::Completed) => filter.require("status = 'completed'", Vec::new()),
            // A partial index applies only if the query repeats its condition.
            Some(status) => filter.require("status <> 'completed' AND status = ?", params![status.as_str()]),
            None => {}
        }
        let columns = "seq, id, received_ms, pipeline, status, is_flowmason, record, \
                       COALESCE((SELECT name FROM hub_devices WHERE hub_devices.id = device), '') AS name";
        let (rows, next) = filter.page(&mut connection, columns, size).await?;
        drop(connection);
        let measure = |row: &SqlRow| match row.flag("is_flowmason")? {
            true => footprint(row.bytes("record")?),
            false => record_footprint(row.bytes("record")?),
        };
        let (results, next) =
            task::blocking(move || decode_page(&rows, next, measure, stored_result)).await?;
        Ok(ResultPage { results, next })
    }

    pub(super) async fn events(&self, device: &str, query: &EventQuery) -> Result<EventPage> {
        let size = page_size(query.limit)?;
        let mut filter = RowFilter::new("hub_events", query.before);
        self.contacts.flush().await;
        let mut connection = self.database.read().await?;
        filter.require("device = ?", params![device_id(&mut connection, device).await?]);
        if let Some(kind) = query.kind {
            filter.require("kind = ?", params![kind.as_str()]);
        }
        let (rows, next) = filter.page(&mut connection, "seq, id, received_ms, kind, record", size).await?;
        drop(connection);
        let measure = |row: &SqlRow| record_footprint(row.bytes("record")?);
        let (events, next) = task::blocking(move || decode_page(&rows, next, measure, stored_event)).await?;
        Ok(EventPage { events, next })
    }
}

/// Decodes the first `rows` that fit into a page, and returns them with the `before` of the next one.
fn decode_page<T>(
    rows: &[SqlRow],
    next: Option<u64>,
    measure: fn(&SqlRow) -> Result<usize>,
    decode: fn(&SqlRow) -> Result<T>,
) -> Result<(Vec<T>, Option<u64>)> {
    let mut page = Vec::new();
    let mut bytes = 0;
    for row in rows {
        page.push(decode(row)?);
        bytes += measure(row).unwrap_or(0) as u64;
        if bytes >= MAX_PAGE_BYTES && page.len() < rows.len() {
            return Ok((page, Some(row.number("seq")?)));
        }
    }
    Ok((page, next))
}

fn stored_result(row: &SqlRow) -> Result<StoredResult> {
    decode_result(row).or_else(|error| {
        let status = from_value(&Value::from(row.text("status")?))?;
        uplink_result(
            row,
            stored_id(row)?,
            None,
            RunResult::unreadable(row.text("pipeline")?, status, &error),
        )
    })
}

fn decode_result(row: &SqlRow) -> Result<StoredResult> {
    let sequence = row.number("seq")?;
    if row.flag("is_flowmason")? {
        let FlowmasonResult { id, run_id, pipeline_name, created_at, output, metadata } =
            row.msgpack("record")?;
        let millis = metadata.get("duration_ms").and_then(Value::as_f64);
        return Ok(StoredResult {
            sequence,
            device: row.text("name")?,
            id,
            run_id,
            pipeline: pipeline_name,
            version: Text::default(),
            status: RunStatus::Completed,
            ended_at: created_at,
            received_at: row.time("received_ms")?,
            duration_us: millis.map(|millis| (millis * 1000.0) as u64),
            output,
            error: None,
            metadata,
        });
    }
    let DeviceRecord { id, at, content: RecordContent::Result(result) } = stored_record(row)? else {
        return Err(damaged(&format!("the result {sequence} is an event")));
    };
    uplink_result(row, id, Some(at), result)
}

fn uplink_result(
    row: &SqlRow,
    id: RunId,
    ended_at: Option<Timestamp>,
    result: RunResult,
) -> Result<StoredResult> {
    let id = Text::from(id.to_string());
    Ok(StoredResult {
        sequence: row.number("seq")?,
        device: row.text("name")?,
        run_id: id.clone(),
        id,
        pipeline: result.pipeline,
        version: result.version,
        status: result.status,
        ended_at,
        received_at: row.time("received_ms")?,
        duration_us: Some(result.duration_us),
        output: result.output,
        error: result.error,
        metadata: Value::Null,
    })
}

fn stored_event(row: &SqlRow) -> Result<StoredEvent> {
    decode_event(row).or_else(|error| {
        let received_at = row.time("received_ms")?;
        let error = to_value(&ResultError::unreadable(&error))?;
        Ok(StoredEvent {
            sequence: row.number("seq")?,
            id: stored_id(row)?,
            kind: from_value(&Value::from(row.text("kind")?))?,
            at: received_at,
            received_at,
            content: value!({"error": error}),
        })
    })
}

fn decode_event(row: &SqlRow) -> Result<StoredEvent> {
    let sequence = row.number("seq")?;
    let DeviceRecord { id, at, content } = stored_record(row)?;
    let kind = content.kind();
    let (RecordContent::Alert(content) | RecordContent::Log(content) | RecordContent::Sample(content)) =
        content
    else {
        return Err(damaged(&format!("the event {sequence} is a result")));
    };
    Ok(StoredEvent { sequence, id, kind, at, received_at: row.time("received_ms")?, content })
}

fn stored_id(row: &SqlRow) -> Result<RunId> {
    Ok(RunId::from_u128(row.bytes("id")?.first_chunk().map_or(0, |id| u128::from_be_bytes(*id))))
}

fn stored_record(row: &SqlRow) -> Result<DeviceRecord> {
    DeviceRecord::decode(row.bytes("record")?).map_err(|error| damaged(&error))
}
