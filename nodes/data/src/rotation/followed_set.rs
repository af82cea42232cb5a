//! All files that one node follows, and their stored positions. All functions block.

use std::{collections::BTreeMap, ops::Bound, time::Duration};

use kailash_core::{
    Error, Result, Value,
    node::{Context, StageState},
};
use kailash_nodes_kit::fingerprint;
use tokio::time::Instant;

use super::{
    FILE_KEY,
    claims::FileClaims,
    clear_position,
    cursor::{RotationCursor, SegmentOpener},
    file_pattern::FilePattern,
    followed_file::{FileStamp, FollowedFile, FollowedRead},
    position::ReadPosition,
    segments::SegmentFinder,
    stored_position,
};
use crate::blocking_rows::{RowChunk, RowReader};

/// State keys: the position and the last header of each name, after these prefixes, and the ends of the finished files.
pub(super) const NAME_PREFIX: &str = "follow:";
const HEADER_PREFIX: &str = "header:";
const FINISHED_KEY: &str = "finished";

const MAX_OPEN_FILES: usize = 128;
const LIST_INTERVAL: Duration = Duration::from_millis(500);
/// The wait after a file could not be read. The others are read meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The rows of a file, or why it cannot be read.
pub(super) struct NamedChunk {
    pub(super) name: String,
    pub(super) chunk: Result<RowChunk>,
}

/// The result of a poll.
#[derive(Default)]
pub(super) struct SetPoll {
    pub(super) rows: Option<NamedChunk>,
    /// Whether the next poll may find rows at once.
    pub(super) is_behind: bool,
    /// The entries of the state that have changed. `None` removes one.
    pub(super) changes: Vec<(String, Option<Value>)>,
}

struct SetMember<R> {
    file: FollowedFile<R>,
    stored: Option<Value>,
    stored_header: Option<Value>,
    retry_at: Instant,
}

pub(super) struct FollowedSet<R> {
    pattern: FilePattern,
    open: SegmentOpener<R>,
    claims: FileClaims,
    members: BTreeMap<String, SetMember<R>>,
    /// The name whose turn it is. Names take turns in their order, so files that are named by date are read oldest first.
    turn: Option<String>,
    list_at: Instant,
    has_listed: bool,
}

impl<R: RowReader> FollowedSet<R> {
    /// Continues at the positions in `state`, also at one that was stored without `follow`.
    pub(super) fn restore(
        pattern: FilePattern,
        open: SegmentOpener<R>,
        state: &mut StageState,
    ) -> Result<Self> {
        fingerprint::adopt_state(state)?;
        let plain = stored_position(state)?;
        clear_position(state);
        if let Some(file) = state.remove(FILE_KEY)
            && file
                .as_str()
                .is_some_and(|file| file == pattern.text || pattern.path_of(&pattern.text) == *file)
        {
            state.set(format!("{NAME_PREFIX}{}", pattern.text), plain.encode(None));
        }
        let finished = state.get(FINISHED_KEY).and_then(Value::as_list).unwrap_or_default();
        let claims = FileClaims::new(finished.iter().map(ReadPosition::decode).collect());
        let now = Instant::now();
        let mut set = Self {
            pattern,
            open,
            claims,
            members: BTreeMap::new(),
            turn: None,
            list_at: now,
            has_listed: false,
        };
        let keys: Vec<_> = state.iter().map(|(key, _)| key.clone()).collect();
        for key in &keys {
            match key.strip_prefix(NAME_PREFIX) {
                Some(name) if set.pattern.selects(name) => drop(set.add(name, state.get(key).cloned(), now)),
                Some(_) => drop(state.remove(key)),
                None => {}
            }
        }

        // The name of an emptied file may have a header, but no position.
        for key in &keys {
            match key.strip_prefix(HEADER_PREFIX) {
                Some(name) if set.pattern.selects(name) => {
                    let stored = state.get(&format!("{NAME_PREFIX}{name}")).cloned();
                    let member = set.add(name, stored, now);
                    member.stored_header = state.get(key).cloned();
                    member.file.cursor.header.clone_from(&member.stored_header);
                }
                Some(_) => drop(state.remove(key)),
                None => {}
            }
        }
        Ok(set)
    }

    fn add(&mut self, name: &str, stored: Option<Value>, now: Instant) -> &mut SetMember<R> {
        let path = self.pattern.path_of(name);
        let position = stored.as_ref().map(ReadPosition::decode).unwrap_or_default();
        self.claims.hold(&path, position.fingerprint);
        let segments =
            SegmentFinder::new(path, self.pattern.access.policy.clone(), Some(self.claims.clone()));
        let cursor = RotationCursor::new(segments, self.open.clone(), position);
        let stamp = stored.as_ref().and_then(|stored| stored.get("stamp")?.as_str());
        let stamp = stamp.map(|named| FileStamp { named: named.to_owned(), rotated_length: None });
        let member = SetMember {
            file: FollowedFile::new(cursor, stamp, now),
            stored,
            stored_header: None,
            retry_at: now,
        };
        self.members.entry(name.to_owned()).or_insert(member)
    }

    /// Reads up to `limit` rows of the next file that has some.
    pub(super) fn poll(&mut self, limit: usize, now: Instant, cx: &Context) -> SetPoll {
        let mut poll = SetPoll::default();
        if self.turn.is_none() {
            if let Err(error) = self.list(now, cx, &mut poll) {
                self.list_at = now + RETRY_INTERVAL;
                poll.rows = Some(NamedChunk { name: self.pattern.text.clone(), chunk: Err(error) });
            }
            self.turn = self.members.keys().next().cloned();
        }
        while let Some(name) = self.turn.clone().filter(|_| poll.rows.is_none()) {
            if !self.read(&name, limit, now, cx, &mut poll) {
                let mut later = self.members.range::<str, _>((Bound::Excluded(&*name), Bound::Unbounded));
                self.turn = later.next().map(|(name, _)| name.clone());
            }
        }
        if let Some(finished) = self.claims.take_changed() {
            let ends = finished.into_iter().map(|end| end.encode(None));
            poll.changes.push((FINISHED_KEY.to_owned(), Some(ends.collect())));
        }
        poll
    }

    fn list(&mut self, now: Instant, cx: &Context, poll: &mut SetPoll) -> Result<()> {
        if now < self.list_at {
            return Ok(());
        }
        self.list_at = now + LIST_INTERVAL;
        let names = self.pattern.list(|name| self.members.contains_key(name), cx)?;
        if !std::mem::replace(&mut self.has_listed, true) && names.is_empty() {
            let message = format!("there is no file `{}` yet; waiting for it", self.pattern.text);
            cx.warn("file.awaited", 1, || Error::missing("file.awaited", message));
        }
        // A name without a file and without a position has nothing stored.
        self.members.retain(|name, member| {
            let is_kept = member.stored.is_some() || names.contains_key(name);
            if !is_kept && member.stored_header.is_some() {
                poll.changes.push((format!("{HEADER_PREFIX}{name}"), None));
            }
            is_kept
        });
        for (name, includes_rotated) in names {
            if !self.members.contains_key(&name) {
                self.add(&name, None, now).file.cursor.includes_rotated = includes_rotated;
            }
        }
        Ok(())
    }

    /// Reads from the file `name` into `poll`. Returns whether its turn continues.
    fn read(&mut self, name: &str, limit: usize, now: Instant, cx: &Context, poll: &mut SetPoll) -> bool {
        let Some(member) = self.members.get_mut(name).filter(|member| member.retry_at <= now) else {
            return false;
        };
        let file = &mut member.file;
        let was_open = file.cursor.current.is_some();
        let stamp_before = file.resting_at.clone();
        let position_before = file.cursor.position;
        let chunk = match file.read(limit, now, cx) {
            Ok(FollowedRead::CaughtUp)
                if stamp_before.is_some()
                    && file.resting_at == stamp_before
                    && file.cursor.position == position_before =>
            {
                return false;
            }
            Ok(FollowedRead::CaughtUp) => None,
            Ok(FollowedRead::Behind) => {
                poll.is_behind = true;
                None
            }
            Ok(FollowedRead::Chunk(chunk)) => Some(Ok(chunk)),
            Err(error) => {
                member.retry_at = now + RETRY_INTERVAL;
                Some(Err(error))
            }
        };
        let position = file.cursor.position;
        self.claims.hold(&file.cursor.segments.path, position.fingerprint);
        let stored = (position != ReadPosition::default()).then(|| position.encode(file.lasting_stamp()));
        if stored != member.stored {
            poll.changes.push((format!("{NAME_PREFIX}{name}"), stored.clone()));
            member.stored = stored;
        }
        if file.cursor.header != member.stored_header {
            member.stored_header.clone_from(&file.cursor.header);
            poll.changes.push((format!("{HEADER_PREFIX}{name}"), member.stored_header.clone()));
        }
        if !was_open {
            self.close_excess(name);
        }
        let has_rows = matches!(chunk, Some(Ok(_)));
        poll.rows = chunk.map(|chunk| NamedChunk { name: name.to_owned(), chunk });
        has_rows
    }

    /// Closes the file that has been quiet for longest, if too many are open beside `name`.
    fn close_excess(&mut self, name: &str) {
        let others = self.members.iter_mut().filter(|(other, _)| *other != name);
        let open: Vec<_> =
            others.map(|(_, member)| &mut member.file).filter(|file| file.cursor.current.is_some()).collect();
        if open.len() >= MAX_OPEN_FILES {
            let closable = open.into_iter().filter(|file| file.can_close());
            closable.min_by_key(|file| file.grown_at).into_iter().for_each(FollowedFile::close);
        }
    }
}
