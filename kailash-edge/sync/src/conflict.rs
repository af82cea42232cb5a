//! Conflicts: concurrent versions of an entry that its merge type cannot combine.

use kailash_core::{Error, ErrorKind, Result, Retry, Text, Value, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    MergeType, Resolution, VersionVector,
    cell::{Cell, Field, Version},
    entry::{Cells, View, map_of, timestamp},
    value::decode,
};

/// The versions of an entry that were written without knowing of each other. Every replica reports it until one of them
/// [settles](crate::Change::Resolve) it. Ordinary writes do not, but a host's later write replaces its own version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "DataConflict")]
pub struct Conflict {
    /// The key.
    pub key: Text,
    /// A digest of the versions, which changes when one is added or replaced.
    pub id: Text,
    /// The members of a map that differ. Empty for other types, and if only a deletion is in conflict.
    pub fields: Vec<Text>,
    /// The last version of each host, oldest first.
    pub versions: Vec<ConflictVersion>,
}

/// One side of a conflict.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ConflictVersion {
    /// The name of the write. A host that was restored from a backup can have two versions.
    pub id: Text,
    /// The host that wrote it.
    pub host: Text,
    /// Its time, by the clock of that host.
    pub timestamp: Timestamp,
    /// Whether that time was too far in the future to count.
    pub is_clock_ahead: bool,
    /// Whether it is a deletion.
    pub is_deleted: bool,
    /// The value of the entry if this version is kept. Null for a deletion.
    pub value: Value,
    /// Whether reads return this value.
    pub is_shown: bool,
}

impl Conflict {
    /// Returns the value that `resolution` names, or `None` for a deletion. `shown` gives the value of the entry.
    pub(crate) fn choose(
        &self,
        resolution: &Resolution,
        shown: impl FnOnce() -> Result<Option<Value>>,
    ) -> Result<Option<Value>> {
        let name = match resolution {
            Resolution::Current => return shown(),
            Resolution::Value(value) => return Ok(Some(value.clone())),
            Resolution::Delete => return Ok(None),
            Resolution::Keep(name) => name,
        };
        let mut named = self.versions.iter().filter(|version| version.host == *name || version.id == *name);
        let problem = match (named.next(), named.next()) {
            (Some(version), None) => return Ok((!version.is_deleted).then(|| version.value.clone())),
            (None, _) => "no version",
            _ => "more than one version",
        };
        let choices: Vec<_> =
            self.versions.iter().map(|version| format!("{} ({})", version.id, version.host)).collect();
        let message = format!("the conflict of `{}` has {problem} from `{name}`", self.key);
        Err(Error::invalid("sync.version", message).with_hint(format!("keep one of {}", choices.join(", "))))
    }

    pub(crate) fn check_id(&self, expected: Option<&Text>) -> Result<()> {
        if expected.is_none_or(|expected| *expected == self.id) {
            return Ok(());
        }
        let message = format!("the conflict of `{}` has changed since it was read", self.key);
        let error =
            Error::new(ErrorKind::Conflict, "sync.conflict_changed", message).with_retry(Retry::Never);
        Err(error.with_hint("look at its versions again"))
    }
}

impl View<'_> {
    /// Returns the conflict among the cells of `key`, if there is one.
    pub(crate) fn conflict(self, key: &Text, cells: &Cells<'_>) -> Result<Option<Conflict>> {
        let merge = self.settings.merge;
        let contested: Cells<'_> =
            cells.iter().copied().filter(|(_, cell)| cell.is_contested(merge)).collect();
        let rivals = || contested.iter().flat_map(|(_, cell)| cell.retained());
        // A host may have written the members of a map at different times: its last write stands for them all.
        let mut tips = VersionVector::default();
        rivals().for_each(|version| self.lineage.insert(&mut tips, version.dot));
        let mut sides: Vec<_> =
            tips.0.iter().filter_map(|tip| rivals().find(|version| version.dot == *tip)).collect();
        if sides.is_empty() {
            return Ok(None);
        }
        sides.sort_by_key(|side| (side.demoted_by.is_none(), side.stamp, side.dot));
        let versions = sides.into_iter().map(|side| self.side(side, cells)).collect::<Result<_>>()?;
        let fields = contested.iter().filter_map(|(field, _)| match field {
            Field::Member(name) => Some(name.clone()),
            _ => None,
        });
        let dots: String = rivals().map(|version| format!("{} ", version.dot)).collect();
        let id = blake3::hash(dots.as_bytes()).to_hex()[..12].into();
        Ok(Some(Conflict { key: key.clone(), id, fields: fields.collect(), versions }))
    }

    /// Describes the entry as it would be if the writes up to `tip` won.
    fn side<'c>(self, tip: &'c Version, cells: &Cells<'c>) -> Result<ConflictVersion> {
        let own =
            |cell: &'c Cell| cell.retained().find(|version| self.lineage.leads_to(version.dot, tip.dot));
        let pick = |field: &'c Field, cell: &'c Cell| {
            own(cell).or_else(|| self.winner(field, cell))?.value.as_deref()
        };
        let (value, is_shown) = if self.settings.merge == MergeType::Map {
            let marker = cells.first().filter(|(field, _)| **field == Field::Whole);
            // The marker of this side may be superseded or still in transit. Its members must be shown all the same,
            // unless it has deleted the map after them.
            let own_marker = marker.and_then(|(_, cell)| own(cell));
            let has_members = cells.iter().filter_map(|(_, cell)| own(cell)).any(|member| {
                member.value.is_some()
                    && own_marker.is_none_or(|marker| !self.lineage.leads_to(member.dot, marker.dot))
            });
            let exists = has_members || marker.is_some_and(|(field, cell)| pick(field, cell).is_some());
            let value = exists.then(|| map_of(cells, pick)).transpose()?;
            let is_shown = value == self.value(cells)?;
            (value, is_shown)
        } else {
            let is_shown = match self.settings.merge {
                MergeType::LastWrite => {
                    cells.iter().all(|(field, cell)| self.shown(field, cell) == tip.value.as_deref())
                }
                _ => tip.value.is_some(),
            };
            (tip.value.as_deref().map(decode).transpose()?, is_shown)
        };
        Ok(ConflictVersion {
            id: tip.dot.to_string().into(),
            host: self.lineage.host(tip.dot),
            timestamp: timestamp(tip.stamp),
            is_clock_ahead: tip.demoted_by.is_some(),
            is_deleted: value.is_none(),
            value: value.unwrap_or_default(),
            is_shown,
        })
    }
}
