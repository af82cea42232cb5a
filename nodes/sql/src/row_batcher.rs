//! Formats result rows, enforces size limits, and passes the rows to a sink in batches.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Map, Reservation, Result, Retry, Text, Value};
use kailash_nodes_kit::column_names::number_repeats;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sqlx::{Column, TypeInfo};

/// The format of each row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResultFormat {
    /// A map of column to value. A second column of the same name becomes `name_2`.
    #[default]
    Dict,
    /// A list of values in the order of the columns.
    List,
}

const MAX_BATCH_ROWS: usize = 1024;
/// The size at which a batch is flushed.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// A receiver of result rows.
#[async_trait]
pub(crate) trait RowSink: Send {
    /// Accepts a batch of rows with an estimated size of `bytes`.
    ///
    /// # Errors
    /// Fails if a limit is exceeded or the receiver was dropped.
    async fn accept(&mut self, rows: Vec<Value>, bytes: usize) -> Result<()>;
}

/// Batches the rows of one statement.
pub(crate) struct RowBatcher<'a> {
    format: ResultFormat,
    max_bytes: usize,
    columns: Vec<Text>,
    batch: Vec<Value>,
    bytes: usize,
    rows: u64,
    sink: &'a mut dyn RowSink,
}

impl<'a> RowBatcher<'a> {
    /// Creates a batcher that passes rows in `format` to `sink`. No row may exceed `max_bytes`.
    pub(crate) fn new(format: ResultFormat, max_bytes: usize, sink: &'a mut dyn RowSink) -> Self {
        Self { format, max_bytes, columns: Vec::new(), batch: Vec::new(), bytes: 0, rows: 0, sink }
    }

    /// Returns whether the column names are not set yet.
    pub(crate) fn needs_columns(&self) -> bool {
        self.columns.is_empty()
    }

    /// Sets the column names.
    pub(crate) fn set_columns(&mut self, columns: impl Iterator<Item = Text>) {
        self.columns = columns.collect();
        if self.format == ResultFormat::Dict {
            number_repeats(&mut self.columns);
        }
    }

    /// Adds a row, and flushes the batch if it is full.
    pub(crate) async fn push_row(&mut self, cells: Vec<Value>) -> Result<()> {
        let row = match self.format {
            ResultFormat::List => Value::list(cells),
            ResultFormat::Dict => {
                let mut row = Map::with_capacity(cells.len());
                row.extend(self.columns.iter().cloned().zip(cells));
                row.into()
            }
        };
        let bytes = estimated_size(&row);
        if bytes > self.max_bytes {
            return Err(too_large(self.max_bytes));
        }
        self.rows += 1;
        self.bytes += bytes;
        self.batch.push(row);
        if self.batch.len() >= MAX_BATCH_ROWS || self.bytes >= MAX_BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    /// Adds a row with the name and the type of each of `columns`, as the result of a statement that is only described.
    pub(crate) async fn describe(&mut self, columns: &[impl Column]) -> Result<()> {
        self.set_columns(["name", "type"].into_iter().map(Text::from));
        for column in columns {
            self.push_row(vec![column.name().into(), column.type_info().name().to_lowercase().into()])
                .await?;
        }
        Ok(())
    }

    /// Flushes the remaining rows, and returns the column names and the row count.
    pub(crate) async fn finish(mut self) -> Result<(Vec<Text>, u64)> {
        if !self.batch.is_empty() {
            self.flush().await?;
        }
        Ok((self.columns, self.rows))
    }

    async fn flush(&mut self) -> Result<()> {
        let bytes = std::mem::take(&mut self.bytes);
        self.sink.accept(std::mem::take(&mut self.batch), bytes).await
    }
}

/// A sink that collects all rows, up to a limit.
pub(crate) struct RowCollector {
    /// The rows so far.
    pub(crate) rows: Vec<Value>,
    bytes: usize,
    max_rows: usize,
    max_bytes: usize,
    memory: Option<Reservation>,
}

impl RowCollector {
    /// Creates a collector for at most `max_rows` rows and `max_bytes` bytes.
    pub(crate) fn new(max_rows: usize, max_bytes: usize) -> Self {
        Self { rows: Vec::new(), bytes: 0, max_rows, max_bytes, memory: None }
    }

    /// Reserves each batch in `memory` before it keeps it.
    pub(crate) fn within(self, memory: Reservation) -> Self {
        Self { memory: Some(memory), ..self }
    }
}

#[async_trait]
impl RowSink for RowCollector {
    async fn accept(&mut self, rows: Vec<Value>, bytes: usize) -> Result<()> {
        if self.rows.len() + rows.len() > self.max_rows {
            let message = format!("the result has more than {} rows", self.max_rows);
            return Err(Error::new(ErrorKind::Limit, "sql.too_many_rows", message)
                .with_retry(Retry::Never)
                .with_hint("connect `data` as a stream, add a LIMIT, or raise `max_rows`"));
        }
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > self.max_bytes {
            return Err(too_large(self.max_bytes));
        }
        if let Some(memory) = &mut self.memory {
            memory.grow_for_work(bytes as u64)?;
        }

        self.rows.extend(rows);
        Ok(())
    }
}

fn too_large(max_bytes: usize) -> Error {
    Error::new(ErrorKind::Limit, "sql.too_large", format!("the result is larger than {max_bytes} bytes"))
        .with_retry(Retry::Never)
        .with_hint("connect `data` as a stream, select less data, or raise `max_bytes`")
}

/// Estimates the size of `value` in memory, in bytes.
fn estimated_size(value: &Value) -> usize {
    let content_bytes = match value {
        Value::Str(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(items) => items.iter().map(estimated_size).sum(),
        Value::Map(map) => map.values().map(|value| estimated_size(value) + size_of::<Value>()).sum(),
        _ => 0,
    };
    content_bytes + size_of::<Value>()
}

#[cfg(test)]
mod tests {
    use kailash_core::MemoryBudget;

    use super::*;

    #[tokio::test]
    async fn collected_rows_count_in_the_budget() {
        let memory = MemoryBudget::for_run(8 << 20).reservation("the rows");
        let mut collector = RowCollector::new(usize::MAX, usize::MAX).within(memory);
        collector.accept(vec![Value::Null], 6 << 20).await.unwrap();

        let error = collector.accept(vec![Value::Null], 6 << 20).await.unwrap_err();
        assert_eq!(error.code(), "value.memory");
    }
}
