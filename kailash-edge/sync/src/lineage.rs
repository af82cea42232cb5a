//! Names of writes, and the order between the writes of one replica across its restarts.
//!
//! A replica numbers its writes within a *session*, which lasts from one start to the next. Each session names the last
//! write before it as its parent, so the writes of a replica form a line. A replica that is restored from a backup
//! forks that line, and cannot reuse the name of a write that it has forgotten:
//!
//! ```text
//! a:1 ── a:2 ── a:3 ── a:4          the backup was taken after a:2
//!          └─── b:1 ── b:2          b:2 follows a:2, and is concurrent with a:3
//! ```
//! A [`VersionVector`] holds only the tip of each line, so it does not grow with restarts. PostgreSQL's timelines use
//! the same idea.

use std::{collections::HashMap, fmt, str::FromStr};

use indexmap::IndexMap;
use kailash_core::{Error, Result, Text};
use serde::{Deserialize, Serialize};

/// Identifies the time from one start of a replica to the next. It must be random, and is never used twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionId(pub u64);

/// The unique name of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    pub(crate) session: SessionId,
    /// The number of the write in its session, from 1.
    pub(crate) counter: u64,
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}.{}", self.session.0, self.counter)
    }
}

/// A set of writes, given by the last one of each line. As text it is a token for causal reads and writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct VersionVector(pub(crate) Vec<Dot>);

impl From<Dot> for VersionVector {
    fn from(dot: Dot) -> Self {
        Self(vec![dot])
    }
}

impl fmt::Display for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dots: Vec<_> = self.0.iter().map(Dot::to_string).collect();
        f.write_str(&dots.join("-"))
    }
}

impl FromStr for VersionVector {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = |dot: &str| {
            let (session, counter) = dot.split_once('.')?;
            let session = SessionId(u64::from_str_radix(session, 16).ok()?);
            Some(Dot { session, counter: counter.parse().ok()? })
        };
        let dots: Option<Vec<_>> = text.split_terminator('-').take(MAX_TOKEN_DOTS + 1).map(parse).collect();
        dots.filter(|dots| dots.len() <= MAX_TOKEN_DOTS).map(Self).ok_or_else(|| {
            Error::invalid("sync.token", "the causal token is malformed")
                .with_hint("pass the token of an earlier read or write unchanged")
        })
    }
}

/// The most writers that a token from outside may name. Joining vectors takes quadratic time.
const MAX_TOKEN_DOTS: usize = 1024;

/// The writes of a [`VersionVector`] by session, for many tests.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteSet(HashMap<SessionId, u64>);

impl WriteSet {
    pub(crate) fn contains(&self, dot: Dot) -> bool {
        self.0.get(&dot.session).is_some_and(|count| dot.counter <= *count)
    }
}

/// A session in which a replica has written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Writer {
    pub(crate) session: SessionId,
    /// The replica's last write before this session.
    pub(crate) parent: Option<Dot>,
    pub(crate) host: Text,
}

#[derive(Clone, Debug)]
struct Node {
    writer: Writer,
    /// The first session of the line, and the number of sessions since.
    root: SessionId,
    depth: u32,
}

/// All sessions whose writes a replica may hold, each after its parent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lineage(IndexMap<SessionId, Node>);

impl Lineage {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, session: SessionId) -> bool {
        self.0.contains_key(&session)
    }

    /// Returns the writers from position `start` on.
    pub(crate) fn writers(&self, start: usize) -> impl Iterator<Item = &Writer> {
        self.0.get_range(start..).into_iter().flat_map(|nodes| nodes.values().map(|node| &node.writer))
    }

    /// Adds a writer. Returns false if it was already there.
    pub(crate) fn add(&mut self, writer: Writer) -> bool {
        if self.contains(writer.session) {
            return false;
        }
        let parent = writer.parent.and_then(|parent| self.0.get(&parent.session));
        let (root, depth) = parent.map_or((writer.session, 0), |parent| (parent.root, parent.depth + 1));
        self.0.insert(writer.session, Node { writer, root, depth });
        true
    }

    pub(crate) fn host(&self, dot: Dot) -> Text {
        self.0.get(&dot.session).map(|node| node.writer.host.clone()).unwrap_or_default()
    }

    pub(crate) fn parent(&self, dot: Dot) -> Option<Dot> {
        self.0.get(&dot.session)?.writer.parent
    }

    /// Returns the last write of each session on the line that ends at `tip`, latest first.
    pub(crate) fn line(&self, tip: Dot) -> impl Iterator<Item = Dot> {
        // The limit ends a cycle in damaged records.
        std::iter::successors(Some(tip), |dot| self.parent(*dot)).take(self.len() + 1)
    }

    /// Returns the numbered [line](Self::line) of `tip`, back to where it meets another line in `merged`.
    pub(crate) fn unforked_line(&self, tip: Dot, merged: &VersionVector) -> HashMap<SessionId, (usize, Dot)> {
        let others = merged.0.iter().copied().filter(|other| *other != tip);
        let others = self.write_set(&VersionVector(others.collect()));
        let line = self.line(tip).take_while(|dot| !others.0.contains_key(&dot.session));
        line.enumerate().map(|(distance, dot)| (dot.session, (distance, dot))).collect()
    }

    pub(crate) fn write_set(&self, vector: &VersionVector) -> WriteSet {
        let mut counts = HashMap::new();
        for tip in &vector.0 {
            for dot in self.line(*tip) {
                if let Some(count) = counts.get_mut(&dot.session) {
                    *count = dot.counter.max(*count);
                    break;
                }
                counts.insert(dot.session, dot.counter);
            }
        }
        WriteSet(counts)
    }

    /// Returns the number of writes of `session` on the line that ends at `tip`.
    fn reach(&self, tip: Dot, session: SessionId) -> u64 {
        if tip.session == session {
            return tip.counter;
        }
        let (Some(mut node), Some(wanted)) = (self.0.get(&tip.session), self.0.get(&session)) else {
            return 0;
        };
        while node.root == wanted.root && node.depth > wanted.depth {
            let Some(parent) = node.writer.parent else { break };
            if parent.session == session {
                return parent.counter;
            }
            let Some(next) = self.0.get(&parent.session) else { break };
            node = next;
        }
        0
    }

    /// Returns whether `dot` is `tip` or an earlier write on its line.
    pub(crate) fn leads_to(&self, dot: Dot, tip: Dot) -> bool {
        dot.counter <= self.reach(tip, dot.session)
    }

    /// Returns the number of writes of `session` that `vector` includes.
    pub(crate) fn count_in(&self, vector: &VersionVector, session: SessionId) -> u64 {
        vector.0.iter().map(|tip| self.reach(*tip, session)).max().unwrap_or(0)
    }

    pub(crate) fn includes(&self, vector: &VersionVector, dot: Dot) -> bool {
        dot.counter <= self.count_in(vector, dot.session)
    }

    /// Adds `dot` and all writes before it to `vector`.
    pub(crate) fn insert(&self, vector: &mut VersionVector, dot: Dot) {
        if !self.includes(vector, dot) {
            vector.0.retain(|tip| !self.leads_to(*tip, dot));
            let position = vector.0.partition_point(|tip| *tip < dot);
            vector.0.insert(position, dot);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dot(session: u64, counter: u64) -> Dot {
        Dot { session: SessionId(session), counter }
    }

    /// Session 1 is continued by 2 and then 3. Session 4 starts from a backup of 1, and 5 is another replica.
    fn forked() -> Lineage {
        let parents = [None, Some(dot(1, 9)), Some(dot(2, 4)), Some(dot(1, 5)), None];
        let mut lineage = Lineage::default();
        for (session, parent) in (1..).map(SessionId).zip(parents) {
            lineage.add(Writer { session, parent, host: "a".into() });
        }
        lineage
    }

    #[test]
    fn a_restored_replica_follows_only_the_writes_in_its_backup() {
        let lineage = forked();
        assert!(lineage.leads_to(dot(1, 9), dot(3, 1)));
        assert!(lineage.leads_to(dot(1, 5), dot(4, 1)));
        assert!(!lineage.leads_to(dot(1, 6), dot(4, 100)));
        assert!(!lineage.leads_to(dot(4, 1), dot(3, 100)));
        assert!(!lineage.leads_to(dot(1, 1), dot(5, 100)));
    }

    #[test]
    fn a_vector_keeps_one_dot_for_each_line() {
        let lineage = forked();
        let mut vector = VersionVector::default();
        for next in [dot(1, 7), dot(5, 2), dot(2, 1), dot(4, 3), dot(3, 2), dot(1, 8)] {
            lineage.insert(&mut vector, next);
        }
        assert_eq!(vector.0, [dot(3, 2), dot(4, 3), dot(5, 2)]);
        assert_eq!(vector.to_string().parse::<VersionVector>().unwrap(), vector);
    }

    #[test]
    fn a_malformed_or_huge_token_is_rejected() {
        assert_eq!("".parse::<VersionVector>().unwrap(), VersionVector::default());
        for token in ["x", "1.", "1.1--1.2", &"1.1-".repeat(2000)] {
            assert_eq!(token.parse::<VersionVector>().unwrap_err().code(), "sync.token");
        }
    }
}
