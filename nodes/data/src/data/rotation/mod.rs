//! A source of file rows that resumes at its stored position, even after the file is rotated.
//!
//! ```text
//! position (rows, fingerprint) ──> remainder of app.log.2.gz ──> app.log.1 ──> app.log
//! ```
//! Only flows store positions. A run reads only the file that it opened.

mod cursor;
mod segments;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Result, Text, Value,
    node::{Context, Emit, Progress, Source, StageState},
};
use kailash_nodes_kit::{fingerprint::Fingerprint, policy::NodePolicy};

use self::cursor::{ReadPosition, RotationCursor, SegmentOpener};
pub(super) use self::segments::FileSegment;
use super::{
    invalid_line::SkipPolicy,
    stream::{BlockingHandle, FileSource, RowReader, into_permanent_error},
};

/// State keys: the configured file, and the number of rows emitted from the fingerprinted file.
const FILE_KEY: &str = "file";
const ROWS_KEY: &str = "rows";

/// A source of the rows of a file and of its rotated predecessors.
pub(super) struct RotatingSource<R> {
    path: PathBuf,
    /// The configured file name. A position stored under another name is discarded.
    name: Text,
    port: usize,
    policy: NodePolicy,
    open: SegmentOpener<R>,
    /// Set once a flow requests the state.
    state: Option<StageState>,
    cursor: Option<BlockingHandle<RotationCursor<R>>>,
    /// Reads the file when positions are not stored.
    untracked: FileSource<R>,
}

impl<R: RowReader> RotatingSource<R> {
    /// Creates a source for the file at `path`, stored as `name` in the state. It emits rows on output `port`.
    pub(super) fn new(
        path: PathBuf,
        name: impl Into<Text>,
        port: usize,
        skip: SkipPolicy,
        policy: &NodePolicy,
        open: impl Fn(&FileSegment) -> Result<R> + Send + Sync + 'static,
    ) -> Self {
        let open: SegmentOpener<R> = Arc::new(open);
        let open_untracked = Arc::clone(&open);
        let segment = FileSegment::untracked(&path);
        let mut untracked = FileSource::new(BlockingHandle::lazy(move || open_untracked(&segment)), port);
        untracked.skip = skip;
        Self {
            path,
            name: name.into(),
            port,
            policy: policy.clone(),
            open,
            state: None,
            cursor: None,
            untracked,
        }
    }
}

fn load_position(state: &mut StageState, name: &Text) -> Result<ReadPosition> {
    if state.get(FILE_KEY).and_then(Value::as_str) != Some(name.as_str()) {
        state.set(FILE_KEY, name.clone());
        state.remove(ROWS_KEY);
        Fingerprint::clear(state);
    }
    let rows = state.get(ROWS_KEY).and_then(Value::as_u64).unwrap_or(0);
    Ok(ReadPosition { rows, fingerprint: Fingerprint::load(state)? })
}

#[async_trait]
impl<R: RowReader> Source for RotatingSource<R> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some(state) = &mut self.state else { return self.untracked.pull(cx, out).await };
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            unopened => {
                let position = load_position(state, &self.name)?;
                let path = self.path.clone();
                let policy = self.policy.clone();
                let open = Arc::clone(&self.open);
                unopened.insert(BlockingHandle::Ready(RotationCursor::new(path, policy, open, position)))
            }
        };
        let limit = out.room();
        let task_cx = cx.clone();
        let next = cursor.with(cx, move |cursor| cursor.next_batch(limit, &task_cx)).await;
        let Some((chunk, position)) = next.map_err(into_permanent_error)? else { return Ok(Progress::End) };
        let has_advanced = chunk.rows() > 0;
        chunk.emit(self.port, self.untracked.skip, cx, out).await.map_err(into_permanent_error)?;
        if has_advanced {
            state.set(ROWS_KEY, position.rows);
            match position.fingerprint {
                Some(fingerprint) => fingerprint.store(state),
                None => Fingerprint::clear(state),
            }
        }
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(self.state.get_or_insert_default())
    }
}
