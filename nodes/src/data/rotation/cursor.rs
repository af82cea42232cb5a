//! Reads batches of rows across rotations. Everything here blocks.
//!
//! A batch counts only if the file still matches the fingerprint after it was read. Otherwise the file was truncated
//! meanwhile, and the cursor looks for its position again as it does after a restart.

use std::{fs::File, os::unix::fs::MetadataExt, path::PathBuf, sync::Arc};

use kailash_core::{Error, Result, Value, node::Context};

use super::segments::{Segment, Segments};
use crate::{
    data::{
        files,
        fingerprint::{Fingerprint, PART_BYTES},
        stream::Rows,
    },
    policy::NodePolicy,
};

/// Opens a file at its first row.
pub(super) type Opener<R> = Arc<dyn Fn(&Segment) -> Result<R> + Send + Sync>;

/// How many rows of which file were read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    pub(super) rows: u64,
    /// `None` before the first row, for a pipe, and in a position of release 0.1.0.
    pub(super) fingerprint: Option<Fingerprint>,
}

/// A reader of a file and of what it was rotated to.
pub(super) struct Cursor<R> {
    segments: Segments,
    open: Opener<R>,
    position: Position,
    current: Option<Current<R>>,
}

/// The file that is being read.
struct Current<R> {
    rows: R,
    segment: Segment,
    /// For fingerprints; `None` for a pipe or a device.
    file: Option<File>,
}

impl<R: Rows> Cursor<R> {
    pub(super) fn new(path: PathBuf, policy: NodePolicy, open: Opener<R>, position: Position) -> Self {
        Self { segments: Segments::new(path, policy), open, position, current: None }
    }

    /// Up to `limit` rows, and the position after them; `None` at the end of the newest file.
    pub(super) fn next_batch(
        &mut self,
        limit: usize,
        cx: &Context,
    ) -> Result<Option<(Vec<Value>, Position)>> {
        loop {
            cx.check()?;
            let next = match self.current.take() {
                None => self.resume()?,
                Some(mut current) => match self.read(&mut current, limit)? {
                    None => continue,
                    Some(rows) if rows.is_empty() => self.after_end()?,
                    Some(rows) => {
                        self.current = Some(current);
                        return Ok(Some((rows, self.position)));
                    }
                },
            };
            let Some((segment, position)) = next else { return Ok(None) };
            self.open(&segment, position, cx)?;
        }
    }

    /// The next rows of `current`; `None` if it has to be looked for again.
    fn read(&mut self, current: &mut Current<R>, limit: usize) -> Result<Option<Vec<Value>>> {
        let rows = current.rows.batch(limit);
        let mut fingerprint = self.position.fingerprint;
        // A packed file does not change, and keeps the fingerprint that it was found by.
        if let (Some(file), Some(before)) = (&current.file, fingerprint)
            && !current.segment.is_packed
        {
            let failed = |error| Error::io(&current.segment.path, error);
            let length = current.rows.bytes_read().max(before.length);
            // Taken before the check, so that it is never that of new content.
            fingerprint = Some(Fingerprint::of(file, length).map_err(failed)?);
            if !before.matches(file).map_err(failed)? {
                return Ok(None);
            }
            // A last row that was cut off is no error once the file is rotated.
            if rows.is_err()
                && !current.segment.is_rotated
                && self.segments.find(&before)?.is_some_and(|found| found.is_rotated)
            {
                return Ok(None);
            }
        }
        let rows = rows?;
        self.position = Position { rows: self.position.rows + rows.len() as u64, fingerprint };
        Ok(Some(rows))
    }

    /// Where reading resumes.
    fn resume(&self) -> Result<Option<(Segment, Position)>> {
        let Some(fingerprint) = &self.position.fingerprint else {
            return Ok(Some((self.segments.live()?, self.position)));
        };
        if let Some(segment) = self.segments.find(fingerprint)? {
            return Ok(Some((segment, self.position)));
        }
        let live = self.segments.live()?;
        tracing::warn!(
            path = %live.path.display(),
            rows_read = self.position.rows,
            "the file was replaced or truncated and is read from its beginning; its former content was not found beside it, \
             so unread rows of that are lost"
        );
        Ok((!live.is_empty()).then(|| (live, Position::default())))
    }

    /// What follows the end of the current file.
    fn after_end(&self) -> Result<Option<(Segment, Position)>> {
        let Some(fingerprint) = &self.position.fingerprint else { return Ok(None) };
        let next = match self.segments.find(fingerprint)? {
            // A copy, which may have more rows.
            Some(found) if found.inode != Some(fingerprint.inode) => return Ok(Some((found, self.position))),
            Some(found) if found.is_rotated => self.segments.after(Some(&found))?,
            Some(_) => None,
            None => self.segments.after(None)?,
        };
        Ok(next.map(|segment| (segment, Position::default())))
    }

    /// Makes `segment` the current file, at `position`. Changes nothing if another file has taken its name meanwhile.
    fn open(&mut self, segment: &Segment, position: Position, cx: &Context) -> Result<()> {
        let open = || -> Result<_> {
            let file = segment.inode.map(|_| files::open(&segment.path)).transpose()?;
            let fingerprint =
                file.as_ref().map(|file| first_fingerprint(segment, file, position)).transpose()?;
            let mut rows = (self.open)(segment)?;
            let has_all_rows = rows.pass_over(position.rows, cx)?;
            Ok((Current { rows, segment: segment.clone(), file }, fingerprint, has_all_rows))
        };
        let opened = open();
        if segment.has_moved() {
            return Ok(());
        }
        let ((current, fingerprint, has_all_rows), path) = (opened?, segment.path.display());
        if !has_all_rows && position.fingerprint.is_none() && fingerprint.is_some() {
            tracing::warn!(
                %path,
                rows_read = position.rows,
                "the file has fewer rows than were read of it, and is read from its beginning"
            );
            self.position = Position::default();
            return Ok(());
        }
        if segment.is_rotated {
            tracing::info!(%path, after_rows = position.rows, "reading a rotated file");
        }
        (self.current, self.position) = (Some(current), Position { rows: position.rows, fingerprint });
        Ok(())
    }
}

/// The fingerprint of a file that was just opened at `position`.
fn first_fingerprint(segment: &Segment, file: &File, position: Position) -> Result<Fingerprint> {
    let failed = |error| Error::io(&segment.path, error);
    let inode = file.metadata().map_err(failed)?.ino();
    match position.fingerprint {
        Some(mut fingerprint) => {
            fingerprint.inode = inode;
            Ok(fingerprint)
        }
        None if segment.is_packed => Fingerprint::of_stream(inode, segment.content()?).map_err(failed),
        None => Fingerprint::of(file, PART_BYTES as u64).map_err(failed),
    }
}
