//! Appends items exactly once to files whose names are computed from them, such as a file for each day.
//!
//! A [`GrowingFile`] recognises repeated rows only if its length was stored before they were written. So the items for a
//! new file wait in the state for one checkpoint, which stores that length.

mod files;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Text, Value,
    node::{
        Body, BoxFuture, CallInputs, Context, Emit, Inputs, Item, Outcome, Outputs, RunAsync, Stage,
        StageState,
    },
    value,
};
use kailash_nodes_kit::fingerprint;

use self::files::{OpenFiles, is_temporary};
use super::{
    blocking_rows::BlockingHandle,
    growing_file::{GrowingFile, RowEncoder},
};

/// State keys: the length of each file, after this prefix, and the items that wait for a checkpoint, with their files.
const LENGTH_PREFIX: &str = "length:";
const WAITING_KEY: &str = "waiting";

/// The wait before the waiting items are tried again, unless a batch comes first.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A writer that appends.
pub(super) trait Appender: Send + Sync + 'static {
    type Encoder: RowEncoder;

    /// Takes the `file_path` and the rows out of the `inputs` of a call.
    fn rows(&self, inputs: &mut Inputs) -> Result<(Text, Vec<Value>)>;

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

    fn as_stage(&self, inputs_of: CallInputs) -> Option<Box<dyn Stage>> {
        let files = BlockingHandle::Ready(OpenFiles::new(self.appender.clone()?));
        Some(Box::new(AppendingStage {
            inputs_of,
            files,
            state: StageState::default(),
            delay: Duration::ZERO,
        }))
    }
}

struct AppendingStage<A: Appender> {
    inputs_of: CallInputs,
    files: BlockingHandle<OpenFiles<A>>,
    state: StageState,
    /// The wait before the waiting items are written.
    delay: Duration,
}

fn length_key(file_path: &str) -> String {
    format!("{LENGTH_PREFIX}{file_path}")
}

impl<A: Appender> AppendingStage<A> {
    /// Writes the waiting items, and then `new` ones. The state changes only if no failure is temporary.
    async fn write(&mut self, new: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let waiting = self.state.get(WAITING_KEY).and_then(Value::as_list).unwrap_or_default();
        // A path that depends on the clock may be another one by now.
        let chosen_path = |index: usize| Some(Text::from(waiting.get(index)?.get("file_path")?.as_str()?));
        let kept = waiting.iter().map(|entry| Item::from(entry.get("item").cloned().unwrap_or_default()));
        let items: Vec<Item> = kept.chain(new).collect();
        let call =
            |(index, item): (usize, &Item)| Ok((chosen_path(index), (self.inputs_of)(&item.value, cx)?));
        let calls: Vec<_> = items.iter().enumerate().map(call).collect();
        let lengths = self.lengths();
        // The inner result keeps the handle usable after a failure.
        let write = move |files: &mut OpenFiles<A>| Ok(files.write_all(calls, &lengths));
        let written = self.files.with(cx, write).await??;

        written.closed.iter().for_each(|file_path| drop(self.state.remove(&length_key(file_path))));
        written
            .lengths
            .into_iter()
            .for_each(|(file_path, length)| self.state.set(length_key(&file_path), length));
        self.state.remove(WAITING_KEY);
        if !written.waiting.is_empty() {
            let entry = |(item, file_path): (usize, Text)| value!({"item": (items[item].value.clone()), "file_path": file_path});
            self.state.set(WAITING_KEY, written.waiting.into_iter().map(entry).collect::<Value>());
        }
        for (item, error) in written.failed {
            out.leave_out(items[item].clone(), error).await?;
        }
        Ok(())
    }

    fn lengths(&self) -> HashMap<Text, u64> {
        let entries = self.state.iter();
        entries
            .filter_map(|(key, length)| Some((key.strip_prefix(LENGTH_PREFIX)?.into(), length.as_u64()?)))
            .collect()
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
        while self.state.get(WAITING_KEY).is_some() {
            self.write(Vec::new(), cx, out).await?;
        }
        Ok(Outputs::default())
    }
}
