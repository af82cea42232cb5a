//! A source of the rows of a file that resumes at its stored position, also after the file was rotated.
//!
//! ```text
//! position (rows, fingerprint) ──> app.log.2.gz: the rest ──> app.log.1 ──> app.log
//! ```
//! Only flows keep positions. A run reads the one file that it opened.

mod cursor;
mod segments;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    node::{Context, Emit, Item, Progress, Source, StageState},
};

use self::cursor::{Cursor, Opener, Position};
pub(super) use self::segments::Segment;
use super::{
    fingerprint::Fingerprint,
    stream::{FileSource, Held, Rows},
};
use crate::policy::NodePolicy;

/// The keys of the state: the configured file, and how many rows were emitted of the file with the fingerprint.
const FILE: &str = "file";
const ROWS: &str = "rows";

/// A source of the rows of a file and of its rotated predecessors.
pub(super) struct RotatingSource<R> {
    path: PathBuf,
    /// The position in a file of another name means nothing here.
    name: Text,
    port: usize,
    policy: NodePolicy,
    open: Opener<R>,
    /// Present once a flow has asked for it.
    state: Option<StageState>,
    cursor: Option<Held<Cursor<R>>>,
    /// Reads the file if no position is stored.
    plain: FileSource<R>,
}

impl<R: Rows> RotatingSource<R> {
    /// A source of the file at `path`, which the state calls `name`. Its rows leave from output `port`.
    pub(super) fn new(
        path: PathBuf,
        name: impl Into<Text>,
        port: usize,
        policy: &NodePolicy,
        open: impl Fn(&Segment) -> Result<R> + Send + Sync + 'static,
    ) -> Self {
        let open: Opener<R> = Arc::new(open);
        let (open_plain, segment) = (Arc::clone(&open), Segment::untracked(&path));
        let plain = FileSource::new(Held::closed(move || open_plain(&segment)), port);
        Self { path, name: name.into(), port, policy: policy.clone(), open, state: None, cursor: None, plain }
    }
}

fn stored_position(state: &mut StageState, name: &Text) -> Result<Position> {
    if state.get(FILE).and_then(Value::as_str) != Some(name.as_str()) {
        state.set(FILE, name.clone());
        state.remove(ROWS);
        Fingerprint::clear(state);
    }
    let rows = state.get(ROWS).and_then(Value::as_u64).unwrap_or(0);
    Ok(Position { rows, fingerprint: Fingerprint::load(state)? })
}

/// Makes an error in the content final: a flow retries without a limit, and the rest of a half-written row may never come.
/// File and line go into the message, because the flow reports the node as the place.
fn for_flow(error: Error) -> Error {
    if error.kind() != ErrorKind::Invalid {
        return error;
    }
    let place = error.place().map(|place| format!("{place}: ")).unwrap_or_default();
    let last = Error::new(ErrorKind::Invalid, error.code().to_owned(), format!("{place}{}", error.message()));
    error.hint().into_iter().fold(last, Error::with_hint)
}

#[async_trait]
impl<R: Rows> Source for RotatingSource<R> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some(state) = &mut self.state else { return self.plain.pull(cx, out).await };
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            unopened => {
                let position = stored_position(state, &self.name)?;
                let (path, policy, open) = (self.path.clone(), self.policy.clone(), Arc::clone(&self.open));
                unopened.insert(Held::Ready(Cursor::new(path, policy, open, position)))
            }
        };
        let (limit, check) = (out.room(), cx.clone());
        let next = cursor.with(cx, move |cursor| cursor.next_batch(limit, &check)).await;
        let Some((rows, position)) = next.map_err(for_flow)? else { return Ok(Progress::End) };
        state.set(ROWS, position.rows);
        match position.fingerprint {
            Some(fingerprint) => fingerprint.store(state),
            None => Fingerprint::clear(state),
        }
        out.emit(self.port, Item::all(rows)).await?;
        Ok(Progress::More)
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(self.state.get_or_insert_default())
    }
}
