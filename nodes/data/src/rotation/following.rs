//! The source of a reader with `follow: true`. It polls, because network shares send no events.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Map, Result, Value,
    node::{Context, Emit, Item, Progress, Source, StageState},
};
use kailash_nodes_kit::pull::within_pull;
use tokio::time::{Instant, sleep};

use super::{
    SourceSettings,
    cursor::SegmentOpener,
    file_pattern::FilePattern,
    followed_set::{FollowedSet, NamedChunk},
};
use crate::blocking_rows::{BlockingHandle, RowChunk, RowReader, into_permanent_error};

/// The wait between polls doubles from the first to the second while nothing is written.
const MIN_WAIT: Duration = Duration::from_millis(25);
const MAX_WAIT: Duration = Duration::from_millis(500);

/// The field of a row that is not a map, beside the name of its file. `into` uses the same.
const VALUE_FIELD: &str = "value";

pub(super) struct FollowingSource<R> {
    /// Taken by the first pull, after a flow has restored the state.
    pattern: Option<FilePattern>,
    open: SegmentOpener<R>,
    files: BlockingHandle<FollowedSet<R>>,
    settings: SourceSettings,
    state: StageState,
    wait: Duration,
    /// Whether the last poll has not found the end of all files.
    is_behind: bool,
}

impl<R: RowReader> FollowingSource<R> {
    pub(super) fn new(pattern: FilePattern, open: SegmentOpener<R>, settings: SourceSettings) -> Self {
        let files = BlockingHandle::Consumed;
        Self {
            pattern: Some(pattern),
            open,
            files,
            settings,
            state: StageState::default(),
            wait: MIN_WAIT,
            is_behind: true,
        }
    }

    fn add_name(&self, chunk: RowChunk, name: &str) -> RowChunk {
        let Some(field) = &self.settings.file_field else { return chunk };
        let RowChunk::Rows(rows) = chunk else { return chunk };
        let name = Value::from(name);
        let with_name = |row: Value| {
            let mut fields =
                row.into_map().unwrap_or_else(|other| Map::from_iter([(VALUE_FIELD.into(), other)]));
            fields.insert(field.clone(), name.clone());
            fields.into()
        };
        RowChunk::Rows(rows.into_iter().map(with_name).collect())
    }
}

#[async_trait]
impl<R: RowReader> Source for FollowingSource<R> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        // A checkpoint has the last changes by now, and a flow without checkpoints would collect them for ever.
        self.state.forget_changes();
        if let Some(pattern) = self.pattern.take() {
            self.files =
                BlockingHandle::Ready(FollowedSet::restore(pattern, self.open.clone(), &mut self.state)?);
        }
        let limit = out.room();
        let now = Instant::now();
        let task_cx = cx.clone();
        let poll = self.files.with(cx, move |files| Ok(files.poll(limit, now, &task_cx))).await?;
        cx.check()?;
        self.is_behind = poll.rows.is_some() || poll.is_behind;
        match poll.rows {
            Some(NamedChunk { name, chunk: Ok(chunk) }) => {
                self.wait = MIN_WAIT;
                self.add_name(chunk, &name).emit(self.settings.port, self.settings.skip, cx, out).await?;
            }
            Some(NamedChunk { name, chunk: Err(error) }) => {
                out.leave_out(Item::from(name), into_permanent_error(error)).await?;
            }
            None if poll.is_behind => {}
            None => {
                // A stop or a change of the flow would otherwise wait for the end of this pause.
                within_pull(out, sleep(self.wait)).await;
                self.wait = MAX_WAIT.min(self.wait * 2);
            }
        }
        for (key, value) in poll.changes {
            match value {
                Some(value) => self.state.set(key, value),
                None => drop(self.state.remove(&key)),
            }
        }
        Ok(Progress::More)
    }

    fn has_backlog(&self) -> bool {
        self.is_behind
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}
