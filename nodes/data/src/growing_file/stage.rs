//! The stage that writes a [`GrowingFile`], and stores its length in each checkpoint.

use async_trait::async_trait;
use kailash_core::{
    Result, Text, Value,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Stage, StageState},
};

use super::{AppendMode, Appended, GrowingFile, RowEncoder};
use crate::blocking_rows::{BlockingHandle, writer_outputs};

/// The state keys: the path as configured, the length of the file, and the number of rows written.
const PATH_KEY: &str = "path";
const LENGTH_KEY: &str = "length";
const ROWS_KEY: &str = "rows";
/// The state key that marks an announced batch.
const ANNOUNCED_KEY: &str = "announced";

impl<E: RowEncoder> GrowingFile<E> {
    /// Returns the stage of a writer whose config names the file as `file_path`.
    pub(crate) fn into_stage(self, file_path: Text, replaces: bool) -> Box<dyn Stage> {
        Box::new(GrowingFileStage {
            file: BlockingHandle::Ready(self),
            file_path,
            replaces,
            state: StageState::default(),
        })
    }
}

struct GrowingFileStage<E> {
    file: BlockingHandle<GrowingFile<E>>,
    file_path: Text,
    /// Whether the first start empties the file.
    replaces: bool,
    state: StageState,
}

impl<E: RowEncoder> GrowingFileStage<E> {
    fn stored(&self, key: &str) -> Option<u64> {
        self.state.get(key).and_then(Value::as_u64)
    }

    /// Continues at the stored length, or else begins the file.
    async fn begin(&mut self, cx: &Context) -> Result<()> {
        let is_same = self.state.get(PATH_KEY).and_then(Value::as_str) == Some(&self.file_path);
        let stored = self.stored(LENGTH_KEY).filter(|_| is_same);
        let replaces = self.replaces;
        // The inner result keeps the handle usable after a failure.
        let begin = move |file: &mut GrowingFile<E>| {
            file.length = stored;
            Ok(stored.map_or_else(|| file.begin(replaces), Ok))
        };
        let length = self.file.with(cx, begin).await??;
        self.state.set(PATH_KEY, self.file_path.clone());
        self.state.set(LENGTH_KEY, length);
        Ok(())
    }
}

#[async_trait]
impl<E: RowEncoder> Stage for GrowingFileStage<E> {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        match self.begin(cx).await {
            // The first batch meets the same failure, and the flow retries it.
            Err(error) if error.kind() == kailash_core::ErrorKind::Unavailable => Ok(()),
            begun => begun,
        }
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        if self.state.get(PATH_KEY).and_then(Value::as_str) != Some(&self.file_path) {
            self.begin(cx).await?;
        }
        let rejected = loop {
            let rows: Vec<Value> = items.iter().map(|item| item.value.clone()).collect();
            let mode = AppendMode { is_announced: self.state.get(ANNOUNCED_KEY).is_some(), is_atomic: false };
            let (appended, length) =
                self.file.with(cx, move |file| Ok((file.append(&rows, mode)?, file.length))).await?;
            self.state.set(LENGTH_KEY, length);
            if let Appended::Done(rejected) = appended {
                break rejected;
            }

            self.state.set(ANNOUNCED_KEY, true);
            out.commit(&mut self.state)?;
            out.flush().await?;
        };

        self.state.remove(ANNOUNCED_KEY);
        self.state.set(ROWS_KEY, self.stored(ROWS_KEY).unwrap_or(0) + (items.len() - rejected.len()) as u64);
        for (position, error) in rejected {
            out.leave_out(items[position].clone(), error).await?;
        }
        Ok(())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        // A file without rows gets its header.
        self.process(MAIN_PORT, Vec::new(), cx, out).await?;
        Ok(writer_outputs(&self.file_path, self.stored(ROWS_KEY).unwrap_or(0)))
    }
}
