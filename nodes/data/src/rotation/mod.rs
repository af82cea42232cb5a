//! A source of file rows that resumes at its stored position, even after the file is rotated.
//!
//! ```text
//! position (rows, fingerprint) ──> remainder of app.log.2.gz ──> app.log.1 ──> app.log
//! ```
//! Only flows store positions. A run reads only the file that it opened. With `follow`, each name has such a cursor,
//! which waits at the end.

mod claims;
mod cursor;
mod file_pattern;
mod file_text;
#[cfg(test)]
mod follow_tests;
mod followed_file;
mod followed_set;
mod following;
#[cfg(test)]
mod header_tests;
#[cfg(test)]
mod overwrite_tests;
mod position;
mod replacement;
mod segments;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Text, Value,
    node::{Body, Context, Emit, Inputs, Outcome, Progress, Source, StageState},
};
use kailash_nodes_kit::{
    fingerprint::Fingerprint,
    policy::{FileAccess, NodePolicy},
};

pub(super) use self::segments::FileSegment;
use self::{
    cursor::{RotationCursor, SegmentOpener},
    file_pattern::FilePattern,
    followed_set::NAME_PREFIX,
    following::FollowingSource,
    position::ReadPosition,
    segments::SegmentFinder,
};
use super::{
    blocking_rows::{BlockingHandle, FileSource, RowReader, into_permanent_error, needs_flow_error},
    cr_endings::has_cr_endings,
    encoding::Encoding,
    invalid_line::SkipPolicy,
};

/// State keys: the configured file, and the number of rows emitted from the fingerprinted file.
const FILE_KEY: &str = "file";
const ROWS_KEY: &str = "rows";
/// The state key that is present if the rows were counted with CR as a line ending.
const CR_KEY: &str = "cr";

/// What the readers of text, CSV and JSON Lines have in common as sources.
#[derive(Clone)]
pub(super) struct SourceSettings {
    pub(super) access: FileAccess,
    /// The output that gets the rows.
    pub(super) port: usize,
    pub(super) skip: SkipPolicy,
    pub(super) follow: bool,
    pub(super) file_field: Option<Text>,
}

impl SourceSettings {
    pub(super) fn check(follow: bool, file_field: Option<&str>) -> Result<()> {
        let error = || Error::invalid("config.invalid", "`file_field` needs `follow: true`").at("file_field");
        if file_field.is_some() && !follow { Err(error()) } else { Ok(()) }
    }

    /// Opens the source for the input `file_path`. Without `follow`, a position is stored under `name`.
    pub(super) fn open<R: RowReader>(
        &self,
        file_path: &str,
        name: impl Into<Text>,
        encoding: Option<Encoding>,
        cx: &Context,
        open: impl Fn(&FileSegment) -> Result<R> + Send + Sync + 'static,
    ) -> Result<Box<dyn Source>> {
        let open = SegmentOpener { open: Arc::new(open), encoding };
        if !self.follow {
            return Ok(Box::new(RotatingSource::new(file_path, name.into(), self, open)?));
        }
        if cx.flow_start().is_none() {
            return Err(needs_flow_error("follow"));
        }
        let pattern = FilePattern::new(file_path, self.access.clone())?;
        Ok(Box::new(FollowingSource::new(pattern, open, self.clone())))
    }
}

/// Returns a body that reads a file at once with `read_all`, or refuses that if the node should `follow` it.
pub(super) fn whole_form<Fut>(
    follow: bool,
    read_all: impl Fn(Inputs, Context) -> Fut + Send + Sync + 'static,
) -> Body
where
    Fut: Future<Output = Result<Outcome>> + Send + 'static,
{
    if follow { Body::inline(|_, _| Err(needs_flow_error("follow"))) } else { Body::future(read_all) }
}

/// A source of the rows of a file and of its rotated predecessors.
struct RotatingSource<R> {
    path: PathBuf,
    /// The configured file name. A position stored under another name is discarded.
    name: Text,
    /// The state key under which a reader with `follow` has the position in this file.
    followed_key: String,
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
    /// Creates a source for the input `file_path`, stored as `name` in the state.
    fn new(file_path: &str, name: Text, settings: &SourceSettings, open: SegmentOpener<R>) -> Result<Self> {
        let path = settings.access.readable(file_path)?;
        let port = settings.port;
        let open_untracked = Arc::clone(&open.open);
        let mut segment = FileSegment::untracked(&path);
        let rows = BlockingHandle::lazy(move || {
            segment.has_cr_endings = has_cr_endings(&segment.path);
            open_untracked(&segment)
        });
        let mut untracked = FileSource::new(rows, port);
        untracked.skip = settings.skip;
        Ok(Self {
            path,
            name,
            followed_key: format!("{NAME_PREFIX}{file_path}"),
            port,
            policy: settings.access.policy.clone(),
            open,
            state: None,
            cursor: None,
            untracked,
        })
    }
}

/// Returns the position in the file `name`, also one that was stored with `follow`, under `followed_key`.
fn load_position(state: &mut StageState, name: &Text, followed_key: &str) -> Result<ReadPosition> {
    if state.get(FILE_KEY).and_then(Value::as_str) != Some(name.as_str()) {
        let followed = state.remove(followed_key);
        state.set(FILE_KEY, name.clone());
        match followed {
            Some(followed) => store_position(state, ReadPosition::decode(&followed)),
            None => clear_position(state),
        }
    }
    stored_position(state)
}

fn store_position(state: &mut StageState, position: ReadPosition) {
    state.set(ROWS_KEY, position.rows);
    if position.has_cr_endings {
        state.set(CR_KEY, true);
    } else {
        state.remove(CR_KEY);
    }
    match position.fingerprint {
        Some(fingerprint) => fingerprint.store(state),
        None => Fingerprint::clear(state),
    }
}

/// Returns the position that a reader without `follow` has stored.
fn stored_position(state: &StageState) -> Result<ReadPosition> {
    Ok(ReadPosition {
        rows: state.get(ROWS_KEY).and_then(Value::as_u64).unwrap_or(0),
        fingerprint: Fingerprint::load(state)?,
        has_cr_endings: state.get(CR_KEY).is_some(),
        ..ReadPosition::default()
    })
}

fn clear_position(state: &mut StageState) {
    state.remove(ROWS_KEY);
    state.remove(CR_KEY);
    Fingerprint::clear(state);
}

#[async_trait]
impl<R: RowReader> Source for RotatingSource<R> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some(state) = &mut self.state else { return self.untracked.pull(cx, out).await };
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            unopened => {
                let position = load_position(state, &self.name, &self.followed_key)?;
                let segments = SegmentFinder::new(self.path.clone(), self.policy.clone(), None);
                let open = self.open.clone();
                unopened.insert(BlockingHandle::Ready(RotationCursor::new(segments, open, position)))
            }
        };
        let limit = out.room();
        let task_cx = cx.clone();
        let next = cursor.with(cx, move |cursor| cursor.next_batch(limit, &task_cx)).await;
        let Some((chunk, position)) = next.map_err(into_permanent_error)? else { return Ok(Progress::End) };
        let has_advanced = chunk.rows() > 0;
        chunk.emit(self.port, self.untracked.skip, cx, out).await.map_err(into_permanent_error)?;
        if has_advanced {
            store_position(state, position);
        }
        Ok(Progress::More)
    }

    fn has_backlog(&self) -> bool {
        true
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(self.state.get_or_insert_default())
    }
}
