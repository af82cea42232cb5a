//! Adapters that run blocking file readers and writers as stream sources and stages, one batch per blocking task.
//!
//! ```text
//! pull:    BlockingHandle ──take──> cx.blocking(read ≤ 1024 rows, ≤ 256 KiB) ──put back──> BlockingHandle, emit
//! process: BlockingHandle ──take──> cx.blocking(write the batch)             ──put back──> BlockingHandle
//! ```
//! A failure or cancellation drops the reader or writer. A dropped writer removes its temporary file.

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    columns::{Columns, segments},
    node::{Context, Emit, Item, Outcome, Outputs, Progress, Source, Stage},
};

use super::invalid_line::{InvalidLine, LinePart, SkipPolicy};

/// Maximum number of rows in a batch.
pub(crate) const BATCH_ROWS: usize = 1024;
/// Smaller batches are cheaper as values than as columns.
pub(crate) const MIN_COLUMN_ROWS: usize = 8;

/// A batch is complete once it reaches this size. Its values take about six times as much memory.
const BATCH_BYTES: u64 = 256 << 10;

/// A blocking reader of rows.
pub(crate) trait RowReader: Send + Sized + 'static {
    /// Returns the next row. Returns `None` at the end, and before an invalid line until that is taken.
    fn next_row(&mut self) -> Result<Option<Value>>;
    /// Returns the number of bytes read so far.
    fn bytes_read(&self) -> u64;

    /// Takes the invalid line at which [`RowReader::next_row`] has stopped.
    fn take_invalid(&mut self) -> Option<InvalidLine> {
        None
    }

    /// Returns the next row after the invalid lines that `skip` allows, or `None` at the end.
    fn next_valid_row(&mut self, skip: SkipPolicy, cx: &Context) -> Result<Option<Value>> {
        loop {
            if let Some(row) = self.next_row()? {
                return Ok(Some(row));
            }
            let Some(line) = self.take_invalid() else { return Ok(None) };
            skip.apply(&line, cx)?;
            cx.check()?;
        }
    }

    /// Returns what a later file of the same name needs to be read without a header of its own.
    fn header(&self) -> Option<&Value> {
        None
    }

    /// Returns whether the file is read with the header of an earlier one.
    fn lacks_header(&self) -> bool {
        false
    }

    /// Returns the maximum number of rows to convert at once, if a row can be far larger than its bytes in the file.
    fn max_rows(&self) -> usize {
        usize::MAX
    }

    /// Reads up to `limit` rows. The result is empty at the end, and before an invalid line.
    fn read_batch(&mut self, limit: usize) -> Result<Vec<Value>> {
        let mut rows = Vec::new();
        let start = self.bytes_read();
        let limit = limit.min(BATCH_ROWS).min(self.max_rows());
        while rows.len() < limit && self.bytes_read() - start < BATCH_BYTES {
            let Some(row) = self.next_row()? else { break };
            rows.push(row);
        }
        Ok(rows)
    }

    /// Reads the next rows as columns. After `None`, call [`RowReader::read_batch`], which returns the rows or signals
    /// the end.
    fn read_columns(&mut self) -> Result<Option<Columns>> {
        Ok(None)
    }

    /// Reads the next rows, as columns if requested and possible. Returns `None` at the end.
    fn read_chunk(&mut self, wants_columns: bool, limit: usize) -> Result<Option<RowChunk>> {
        if wants_columns && let Some(columns) = self.read_columns()? {
            return Ok(Some(RowChunk::Columns(columns)));
        }
        let rows = self.read_batch(limit)?;
        Ok(if rows.is_empty() {
            self.take_invalid().map(RowChunk::Invalid)
        } else {
            Some(RowChunk::Rows(rows))
        })
    }

    /// Returns whether the format was detected from so few rows that a grown file must be opened again.
    fn is_provisional(&self) -> bool {
        false
    }

    /// Returns whether the reader holds back a row that the next lines of a growing file may continue.
    fn holds_row(&self) -> bool {
        false
    }

    /// Lets the next read return the row that is held back.
    fn release_row(&mut self) {}

    /// Returns by how much the rows since the last call advance a position beyond their number.
    fn take_position_offset(&mut self) -> i64 {
        0
    }

    /// Skips `count` rows, valid or not. Returns `false` if there are fewer.
    fn skip_rows(&mut self, mut count: u64, cx: &Context) -> Result<bool> {
        while count > 0 {
            cx.check()?;
            let limit = usize::try_from(count).unwrap_or(usize::MAX);
            let Some(chunk) = self.read_chunk(false, limit)? else { return Ok(false) };
            count = count.saturating_sub(chunk.rows());
        }
        Ok(true)
    }

    /// Reads all remaining rows.
    fn read_all(mut self, skip: SkipPolicy, cx: &Context) -> Result<Vec<Value>> {
        let mut rows = Vec::new();
        while let Some(row) = self.next_valid_row(skip, cx)? {
            rows.push(row);
            if rows.len() % BATCH_ROWS == 0 {
                cx.check()?;
            }
        }
        Ok(rows)
    }
}

/// A batch of rows, either as values or as columns, or the invalid line between two batches.
pub(crate) enum RowChunk {
    Rows(Vec<Value>),
    Columns(Columns),
    Invalid(InvalidLine),
}

impl RowChunk {
    /// Returns the number of rows by which the chunk advances a position.
    pub(crate) fn rows(&self) -> u64 {
        match self {
            Self::Rows(rows) => rows.len() as u64,
            Self::Columns(columns) => columns.len() as u64,
            Self::Invalid(line) => u64::from(line.part == LinePart::Whole),
        }
    }

    pub(crate) async fn emit(
        self,
        port: usize,
        skip: SkipPolicy,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        match self {
            Self::Rows(rows) => out.emit(port, Item::all(rows)).await,
            Self::Columns(columns) => out.emit_columns(port, columns).await,
            Self::Invalid(line) => {
                let Err(error) = skip.apply(&line, cx) else { return Ok(()) };
                let error = if cx.flow_start().is_some() { into_permanent_error(error) } else { error };
                out.leave_out(line.text.into(), error).await
            }
        }
    }
}

/// Makes a content error non-retryable: a flow retries without limit, and a partial row may never be completed. The
/// file and line move into the message, because the flow reports the node as the location.
pub(crate) fn into_permanent_error(error: Error) -> Error {
    if error.kind() != ErrorKind::Invalid {
        return error;
    }
    let location = error.place().map(|location| format!("{location}: ")).unwrap_or_default();
    let permanent =
        Error::new(ErrorKind::Invalid, error.code().to_owned(), format!("{location}{}", error.message()));
    error.hint().into_iter().fold(permanent, Error::with_hint)
}

/// A blocking writer of rows. It leaves no file behind unless it is finished.
pub(crate) trait RowWriter: Send + Sized + 'static {
    /// Writes a row.
    fn write_row(&mut self, row: &Value) -> Result<()>;
    /// Completes the file and returns its row count.
    fn finish(self) -> Result<u64>;

    /// Writes rows and checks for cancellation periodically.
    fn write_all(&mut self, rows: &[Value], cx: &Context) -> Result<()> {
        for segment in segments(rows) {
            cx.check()?;
            match &segment.batch {
                Some((columns, rows)) => self.write_columns(columns, rows)?,
                None => segment.items.iter().try_for_each(|row| self.write_row(row))?,
            }
        }
        Ok(())
    }

    /// Writes the selected `rows` of `columns`.
    fn write_columns(&mut self, columns: &Columns, rows: &[u32]) -> Result<()> {
        rows.iter().try_for_each(|row| self.write_row(&columns.row(*row).into()))
    }
}

/// Writes nothing if there is no writer.
impl<W: RowWriter> RowWriter for Option<W> {
    fn write_row(&mut self, row: &Value) -> Result<()> {
        self.as_mut().map_or(Ok(()), |writer| writer.write_row(row))
    }

    fn finish(self) -> Result<u64> {
        self.map_or(Ok(0), W::finish)
    }

    fn write_columns(&mut self, columns: &Columns, rows: &[u32]) -> Result<()> {
        self.as_mut().map_or(Ok(()), |writer| writer.write_columns(columns, rows))
    }
}

type OpenFn<T> = Box<dyn FnOnce() -> Result<T> + Send>;

/// A blocking resource that is opened on first use and dropped on its first failure.
pub(crate) enum BlockingHandle<T> {
    /// Not opened yet.
    Closed(OpenFn<T>),
    /// Open and idle.
    Ready(T),
    /// In use, finished or failed.
    Consumed,
}

impl<T: Send + 'static> BlockingHandle<T> {
    /// Creates a handle that calls `open` on a blocking thread at first use.
    pub(crate) fn lazy(open: impl FnOnce() -> Result<T> + Send + 'static) -> Self {
        Self::Closed(Box::new(open))
    }

    fn into_inner(self) -> Result<T> {
        match self {
            Self::Closed(open) => open(),
            Self::Ready(resource) => Ok(resource),
            Self::Consumed => Err(Error::internal("a file was used after it was finished or had failed")),
        }
    }

    /// Runs `job` with the resource on a blocking thread.
    pub(crate) async fn with<R: Send + 'static>(
        &mut self,
        cx: &Context,
        job: impl FnOnce(&mut T) -> Result<R> + Send + 'static,
    ) -> Result<R> {
        let handle = std::mem::replace(self, Self::Consumed);
        let task = move || {
            let mut resource = handle.into_inner()?;
            job(&mut resource).map(|result| (resource, result))
        };
        let (resource, result) = cx.blocking(task).await?;
        *self = Self::Ready(resource);
        Ok(result)
    }

    /// Runs `job` on a blocking thread and consumes the resource.
    async fn consume<R: Send + 'static>(
        &mut self,
        cx: &Context,
        job: impl FnOnce(T) -> Result<R> + Send + 'static,
    ) -> Result<R> {
        let handle = std::mem::replace(self, Self::Consumed);
        cx.blocking(move || job(handle.into_inner()?)).await
    }
}

/// A source of rows that does not checkpoint its position.
pub(crate) struct FileSource<R> {
    rows: BlockingHandle<R>,
    /// The output port on which rows are emitted.
    port: usize,
    pub(crate) skip: SkipPolicy,
}

impl<R: RowReader> FileSource<R> {
    /// Creates a source that emits `rows` on output `port`.
    pub(crate) fn new(rows: BlockingHandle<R>, port: usize) -> Self {
        keep_freed_batches();
        Self { rows, port, skip: SkipPolicy::default() }
    }
}

/// glibc returns free memory to the kernel once that is twice the largest block freed so far (`M_MMAP_THRESHOLD` in
/// mallopt(3)). Without a block of this size, each batch would fault its pages in again, for a fifth of the time.
fn keep_freed_batches() {
    drop(std::hint::black_box(Vec::<u8>::with_capacity(4 << 20)));
}

#[async_trait]
impl<R: RowReader> Source for FileSource<R> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let wants_columns = out.carries_columns();
        let limit = out.room();
        let chunk = self.rows.with(cx, move |rows| rows.read_chunk(wants_columns, limit)).await?;
        let Some(chunk) = chunk else { return Ok(Progress::End) };
        chunk.emit(self.port, self.skip, cx, out).await?;
        Ok(Progress::More)
    }

    fn has_backlog(&self) -> bool {
        true
    }
}

/// A stage that writes its input rows to a file and outputs `file_path` and `rows_written`.
pub(crate) struct FileStage<S> {
    /// The writer.
    pub(crate) sink: BlockingHandle<S>,
    /// The path as configured.
    pub(crate) file_path: Text,
}

#[async_trait]
impl<S: RowWriter> Stage for FileStage<S> {
    async fn process(
        &mut self,
        _port: usize,
        items: Vec<Item>,
        cx: &Context,
        _out: &mut dyn Emit,
    ) -> Result<()> {
        let rows = Item::values(items);
        let task_cx = cx.clone();
        self.sink.with(cx, move |sink| sink.write_all(&rows, &task_cx)).await
    }

    async fn process_columns(
        &mut self,
        _port: usize,
        columns: Columns,
        cx: &Context,
        _out: &mut dyn Emit,
    ) -> Result<()> {
        self.sink.with(cx, move |sink| sink.write_columns(&columns, &columns.all_rows())).await
    }

    async fn finish(&mut self, cx: &Context, _out: &mut dyn Emit) -> Result<Outputs> {
        let rows = self.sink.consume(cx, S::finish).await?;
        Ok(writer_outputs(&self.file_path, rows))
    }
}

/// Writes all `rows` at once and outputs `file_path` and `rows_written`.
pub(crate) async fn write_rows<S: RowWriter>(
    open: impl FnOnce() -> Result<S> + Send + 'static,
    rows: Vec<Value>,
    file_path: Text,
    cx: &Context,
) -> Result<Outcome> {
    let task_cx = cx.clone();
    let rows = cx.blocking(move || {
        let mut sink = open()?;
        sink.write_all(&rows, &task_cx)?;
        sink.finish()
    });
    Ok(writer_outputs(&file_path, rows.await?).into())
}

pub(crate) fn writer_outputs(file_path: &Text, rows: u64) -> Outputs {
    [Some(Value::Str(file_path.clone())), Some(Value::from(rows))].into_iter().collect()
}

/// Returns the error for a node whose `parameter` makes it endless, if it is used outside a flow.
pub(crate) fn needs_flow_error(parameter: &str) -> Error {
    Error::invalid(
        "file.follow",
        format!("with `{parameter}`, the node never ends, so it must be a source of a flow"),
    )
    .with_hint(format!("use `kailash flow run`, or remove `{parameter}`"))
}
