//! Appends items exactly once to files whose names are computed from them, such as a file for each day.

mod files;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Text, Value,
    node::{
        Body, BoxFuture, CallInputs, CallOutputs, Context, Emit, Inputs, Item, Outcome, Outputs, RunAsync,
        Stage, StageState,
    },
};
use kailash_nodes_kit::fingerprint;

use self::files::{AppendBatch, OpenFiles, StoredFile, is_temporary};
use super::{
    blocking_rows::{BlockingHandle, writer_outputs},
    growing_file::{GrowingFile, RowEncoder},
};

/// State keys: the length of each file and the mark of its announced rows, each with the path after its prefix.
const LENGTH_PREFIX: &str = "length:";
const ANNOUNCED_PREFIX: &str = "announced:";
/// The state key under which ledgers of earlier releases hold items that are not written yet, with their files.
const WAITING_KEY: &str = "waiting";

/// The wait before the waiting items are tried again, unless a batch comes first.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What one call appends, and its outputs once that is done.
pub(super) struct AppendCall {
    pub(super) file_path: Text,
    pub(super) rows: Vec<Value>,
    pub(super) outputs: Outputs,
}

impl AppendCall {
    pub(super) fn of_rows(file_path: Text, rows: Vec<Value>) -> Self {
        Self { outputs: writer_outputs(&file_path, rows.len() as u64), file_path, rows }
    }
}

/// A writer that appends.
pub(super) trait Appender: Send + Sync + 'static {
    type Encoder: RowEncoder;

    /// Takes the `file_path` and the rows out of the `inputs` of a call.
    fn call(&self, inputs: &mut Inputs) -> Result<AppendCall>;

    /// Returns the file at `file_path`, for a call with the remaining `inputs`. Blocks.
    fn file(&self, file_path: &Text, inputs: Inputs) -> Result<GrowingFile<Self::Encoder>>;

    /// Replaces the file with one that also has `rows`, which cannot be appended in place because of `obstacle`. Blocks.
    fn rewrite(&self, _file_path: &Text, _inputs: Inputs, _rows: &[Value], obstacle: Error) -> Result<()> {
        Err(obstacle)
    }
}

/// Returns a body that makes each call with `call`. With an `appender`, it offers flows a stage instead.
pub(super) fn writer_body(call: impl RunAsync + 'static, appender: Option<impl Appender>) -> Body {
    Body::future_with(WriterBody { call: Box::new(call), appender: appender.map(Arc::new) })
}

struct WriterBody<A> {
    call: Box<dyn RunAsync>,
    appender: Option<Arc<A>>,
}

impl<A: Appender> RunAsync for WriterBody<A> {
    fn run(&self, inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        self.call.run(inputs, cx)
    }

    fn as_stage(&self, inputs_of: CallInputs, outputs_of: CallOutputs) -> Option<Box<dyn Stage>> {
        let appender = self.appender.clone()?;
        Some(Box::new(AppendingStage {
            inputs_of,
            outputs_of,
            files: BlockingHandle::Ready(OpenFiles::new(Arc::clone(&appender))),
            appender,
            state: StageState::default(),
            delay: Duration::ZERO,
        }))
    }
}

struct AppendingStage<A: Appender> {
    inputs_of: CallInputs,
    outputs_of: CallOutputs,
    appender: Arc<A>,
    files: BlockingHandle<OpenFiles<A>>,
    state: StageState,
    /// The wait before the waiting items are written.
    delay: Duration,
}

fn length_key(file_path: &str) -> String {
    format!("{LENGTH_PREFIX}{file_path}")
}

fn announced_key(file_path: &str) -> String {
    format!("{ANNOUNCED_PREFIX}{file_path}")
}

impl<A: Appender> AppendingStage<A> {
    /// Writes the waiting items, and then `new` ones. The lengths advance only if no failure is temporary.
    async fn write(&mut self, new: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let waiting = self.state.get(WAITING_KEY).and_then(Value::as_list).unwrap_or_default();
        // A path that depends on the clock may be another one by now.
        let chosen_path = |index: usize| Some(Text::from(waiting.get(index)?.get("file_path")?.as_str()?));
        let kept = waiting.iter().map(|entry| Item::from(entry.get("item").cloned().unwrap_or_default()));
        let items: Vec<Item> = kept.chain(new).collect();
        let call =
            |(index, item): (usize, &Item)| Ok((chosen_path(index), (self.inputs_of)(&item.value, cx)?));
        let batch = AppendBatch::new(&*self.appender, items.iter().enumerate().map(call).collect());
        let batch = self.write_files(batch, cx, out).await?;

        for file_path in batch.closed {
            self.state.remove(&length_key(&file_path));
        }
        for (file_path, length) in batch.written {
            self.state.remove(&announced_key(&file_path));
            if let Some(length) = length {
                self.state.set(length_key(&file_path), length);
            }
        }
        self.state.remove(WAITING_KEY);

        for (item, result) in items.into_iter().zip(batch.results) {
            match result.and_then(|outputs| (self.outputs_of)(&item.value, outputs, cx)) {
                Ok(outputs) => {
                    for (port, value) in outputs.into_iter().enumerate() {
                        let Some(value) = value else { continue };
                        out.emit(port, vec![item.with_value(value)]).await?;
                    }
                }
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        Ok(())
    }

    /// Writes the rows of `batch` to their files, and announces those that need it.
    async fn write_files(
        &mut self,
        mut batch: AppendBatch,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<AppendBatch> {
        loop {
            let stored_file = |file_path: &Text| StoredFile {
                length: self.state.get(&length_key(file_path)).and_then(Value::as_u64),
                is_announced: self.state.get(&announced_key(file_path)).is_some(),
            };
            let stored = batch.unwritten_files().map(stored_file).collect();
            // The inner result keeps the handle usable after a failure.
            let write = move |files: &mut OpenFiles<A>| Ok((files.write_all(&mut batch, stored), batch));
            let (unannounced, rest) = self.files.with(cx, write).await?;
            let unannounced = unannounced?;
            if unannounced.is_empty() {
                return Ok(rest);
            }

            for (file_path, length) in unannounced {
                self.state.set(length_key(&file_path), length);
                self.state.set(announced_key(&file_path), true);
            }
            out.commit(&mut self.state)?;
            out.flush().await?;
            batch = rest;
        }
    }
}

#[async_trait]
impl<A: Appender> Stage for AppendingStage<A> {
    async fn resume(&mut self, _: &Context) -> Result<()> {
        fingerprint::adopt_state(&mut self.state)
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.delay = Duration::ZERO;
        self.write(items, cx, out).await
    }

    fn next_wake(&mut self, _: &Context) -> Option<Duration> {
        self.state.get(WAITING_KEY).map(|_| self.delay)
    }

    async fn wake(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        match self.write(Vec::new(), cx, out).await {
            // A failure here would end the flow, while that of a batch is retried.
            Err(error) if is_temporary(&error) => {
                self.delay = RETRY_INTERVAL;
                cx.warn("file.append", 1, || error);
                Ok(())
            }
            written => written,
        }
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        if self.state.get(WAITING_KEY).is_some() {
            self.write(Vec::new(), cx, out).await?;
        }
        Ok(Outputs::default())
    }
}
