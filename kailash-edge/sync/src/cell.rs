//! Cells, the unit of replication: a register that keeps the last write of each replica.
//!
//! The dots of a cell are its causal context, as in dotted version vector sets (P. S. Almeida et al., "Scalable and
//! Accurate Causality Tracking for Eventually Consistent Stores", DAIS 2014). Joining cells is commutative,
//! associative and idempotent, so deltas may be repeated and arrive in any order.

use kailash_core::Text;
use smallvec::SmallVec;

use crate::{
    Hlc, MergeType,
    lineage::{Dot, Lineage, SessionId},
};

/// The part of an entry that a cell holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    /// The whole value. For a map, only whether it exists.
    Whole,
    /// One member of a map.
    Member(Text),
    /// One element of a set, in its canonical encoding.
    Element(Box<[u8]>),
    /// The sum that one session has added to a counter.
    Share(SessionId),
    /// The part of a share that was deleted.
    Reset(SessionId),
}

impl Field {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Member(name) => name.len(),
            Self::Element(element) => element.len(),
            Self::Whole | Self::Share(_) | Self::Reset(_) => 0,
        }
    }

    pub(crate) fn belongs_to(&self, merge: MergeType) -> bool {
        match self {
            Self::Whole => merge.is_whole() || merge == MergeType::Map,
            Self::Member(_) => merge == MergeType::Map,
            Self::Element(_) => merge == MergeType::Set,
            Self::Share(_) | Self::Reset(_) => merge == MergeType::Counter,
        }
    }
}

/// What has become of a write. A status only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Status {
    /// No later write knows of it.
    Current,
    /// A later write replaced the value that was shown in its place. It stays as a conflict.
    Displaced,
    /// A later write replaced it knowingly. Only its dot remains.
    Superseded,
}

/// The last write of one replica to a cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) dot: Dot,
    pub(crate) stamp: Hlc,
    /// The version number of the entry after this write.
    pub(crate) number: u64,
    pub(crate) status: Status,
    /// The encoded value. `None` for a deletion, and once it is superseded.
    pub(crate) value: Option<Box<[u8]>>,
    /// The write that found `stamp` too far in the future. Its dot makes peers fetch that finding.
    pub(crate) demoted_by: Option<Box<Dot>>,
}

impl Version {
    pub(crate) fn advance(&mut self, status: Status) {
        self.status = self.status.max(status);
        if self.status == Status::Superseded {
            self.value = None;
        }
    }
}

/// The versions of a cell, sorted by dot. None precedes another on its line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cell(pub(crate) SmallVec<[Version; 1]>);

impl Cell {
    /// Returns the versions that no later write knows of. There are several after concurrent writes.
    pub(crate) fn current(&self) -> impl Iterator<Item = &Version> {
        self.0.iter().filter(|version| version.status == Status::Current)
    }

    /// Returns the versions that still have their value.
    pub(crate) fn retained(&self) -> impl Iterator<Item = &Version> {
        self.0.iter().filter(|version| version.status != Status::Superseded)
    }

    /// Returns the deletions that no write has replaced.
    pub(crate) fn deletions(&self) -> impl Iterator<Item = &Version> {
        self.retained().filter(|version| version.value.is_none())
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        self.0.iter().all(|version| version.value.is_none())
    }

    /// Returns the highest version number.
    pub(crate) fn number(&self) -> u64 {
        self.0.iter().map(|version| version.number).max().unwrap_or(0)
    }

    /// Returns the writes that a replica must have merged to have all that this cell holds.
    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> {
        self.0
            .iter()
            .flat_map(|version| [Some(version.dot), version.demoted_by.as_deref().copied()])
            .flatten()
    }

    pub(crate) fn value_bytes(&self) -> usize {
        self.0.iter().filter_map(|version| version.value.as_ref()).map(|value| value.len()).sum()
    }

    /// Returns whether the cell holds a write that a reader of this `merge` type does not see.
    pub(crate) fn is_contested(&self, merge: MergeType) -> bool {
        let mut retained = self.retained();
        let Some(first) = retained.next() else { return false };
        match merge {
            MergeType::LastWrite | MergeType::Map => retained.any(|other| other.value != first.value),
            // Values are merged, but a deletion cannot be.
            MergeType::Register | MergeType::Function => {
                retained.any(|other| other.value.is_some() != first.value.is_some())
            }
            MergeType::Counter | MergeType::Set => false,
        }
    }

    /// Merges `other` into this cell. Returns whether that changed it.
    pub(crate) fn join(&mut self, other: Self, lineage: &Lineage) -> bool {
        other.0.into_iter().fold(false, |changed, version| self.join_version(version, lineage) | changed)
    }

    fn join_version(&mut self, new: Version, lineage: &Lineage) -> bool {
        if let Some(same) = self.0.iter_mut().find(|version| version.dot == new.dot) {
            let is_news = new.status > same.status || new.demoted_by > same.demoted_by;
            same.advance(new.status);
            same.demoted_by = same.demoted_by.take().max(new.demoted_by);
            return is_news;
        }
        if self.0.iter().any(|version| lineage.leads_to(new.dot, version.dot)) {
            return false;
        }
        self.0.retain(|version| !lineage.leads_to(version.dot, new.dot));
        self.insert(new);
        true
    }

    pub(crate) fn insert(&mut self, new: Version) {
        self.0.insert(self.0.partition_point(|version| version.dot < new.dot), new);
    }
}

/// A cell with its place, as it is stored and sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Delta {
    pub(crate) key: Text,
    pub(crate) field: Field,
    pub(crate) cell: Cell,
}
