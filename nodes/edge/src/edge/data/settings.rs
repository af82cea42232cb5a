//! The settings of a collection that a node states, their comparison with an existing one, and the default names.

use std::collections::BTreeSet;

use kailash_core::{Error, ErrorKind, Result, Retry, Text, workflow::PlacementGoal};
use kailash_edge::{
    data::{Collection, CollectionSpec, check_name},
    sync::{ConflictStrategy, MergeType},
};

use super::{
    choices::{CONFLICT_RESOLUTION, EDGE_STRATEGY, MERGE},
    request::{bounded, names},
};
use crate::edge::operation_inputs::OperationInputs;

/// The name of the collection with default settings, and the first part of the other default collections' names.
pub(super) const DEFAULT_COLLECTION: &str = "default";

const STRONG: &str = "strong";
const MAX_REPLICATION_FACTOR: u32 = 64;
const MAX_NAMES: usize = 256;
const DIGEST_CHARS: usize = 12;

/// The settings that the inputs state. One that is absent has its default in a new collection, and agrees with every
/// existing one.
#[derive(Debug)]
pub(super) struct StatedSettings {
    merge: Option<MergeType>,
    function: Option<Text>,
    conflict_resolution: Option<ConflictStrategy>,
    pub(super) replication_factor: Option<u32>,
    zones: BTreeSet<Text>,
    prefer: Vec<Text>,
    goal: Option<PlacementGoal>,
}

impl StatedSettings {
    pub(super) fn parse(inputs: &OperationInputs) -> Result<Self> {
        let function = inputs.text("function").map(Text::from);
        let factor = inputs.get("replication_factor");
        Ok(Self {
            merge: MERGE.in_inputs(inputs)?.or(function.as_ref().map(|_| MergeType::Function)),
            function,
            conflict_resolution: CONFLICT_RESOLUTION.in_inputs(inputs)?,
            replication_factor: factor
                .map(|_| bounded(inputs, "replication_factor", 1..=MAX_REPLICATION_FACTOR))
                .transpose()?,
            zones: normalized(&names(inputs, "compliance_zones", MAX_NAMES)?),
            prefer: names(inputs, "preferred_locations", MAX_NAMES)?,
            goal: EDGE_STRATEGY.in_inputs(inputs)?,
        })
    }

    /// Returns the definition of a new collection, whose type is `merge` unless one is stated.
    pub(super) fn definition(&self, merge: MergeType, is_strong: bool) -> CollectionSpec {
        let mut spec = CollectionSpec::new(self.merge.unwrap_or(merge));
        spec.function = self.function.clone();
        spec.strong = is_strong;
        spec.place.zones = self.zones.iter().cloned().collect();
        // Every member stores a strong collection, and its writes never conflict.
        if !is_strong {
            spec.conflict_resolution = self.conflict_resolution.unwrap_or_default();
            spec.replication_factor = self.replication_factor.unwrap_or(spec.replication_factor);
            spec.place.prefer.clone_from(&self.prefer);
            spec.place.optimize = self.goal.filter(|goal| *goal != PlacementGoal::Balanced);
        }
        spec
    }

    /// Rejects a collection that would merge, show or spread entries otherwise than stated.
    pub(super) fn check(&self, Collection { name, spec, .. }: &Collection) -> Result<()> {
        let mismatch = |input: &str, actual: &str, stated: &str| {
            let message = format!("the collection `{name}` has `{actual}`, not `{stated}`");
            let error = Error::new(ErrorKind::Conflict, "data.mismatch", message).with_retry(Retry::Never);
            Err(error.at(input).with_hint(format!("omit `{input}`, or use another collection")))
        };
        if let Some(merge) = self.merge.filter(|merge| *merge != spec.merge) {
            return mismatch("merge", spec.merge.as_str(), merge.as_str());
        }
        if let Some(function) = self.function.as_deref().filter(|own| Some(*own) != spec.function.as_deref())
        {
            return mismatch("function", spec.function.as_deref().unwrap_or("no function"), function);
        }
        if let Some(strategy) = self.conflict_resolution
            && strategy != spec.conflict_resolution
            && !spec.strong
        {
            let [actual, stated] =
                [spec.conflict_resolution, strategy].map(|of| CONFLICT_RESOLUTION.name_of(&of));
            return mismatch("conflict_resolution", actual, stated);
        }
        let zones = normalized(&spec.place.zones);
        if !self.zones.is_empty() && self.zones != zones {
            return mismatch("compliance_zones", &listed(&zones), &listed(&self.zones));
        }
        Ok(())
    }

    /// Describes the stated wishes for replicas that `collection` does not follow. They are no reason to refuse a write:
    /// another document or an operator may have changed them.
    pub(super) fn unmet_wishes(&self, Collection { name, spec, .. }: &Collection) -> Vec<String> {
        let mut unmet = Vec::new();
        if spec.strong {
            return unmet;
        }
        let mut report = |input: &str, actual: &str, stated: &str| {
            unmet.push(format!("`{input}` of the collection `{name}` stays `{actual}`, not `{stated}`"));
        };
        if let Some(factor) = self.replication_factor.filter(|factor| *factor != spec.replication_factor) {
            report("replication_factor", &spec.replication_factor.to_string(), &factor.to_string());
        }
        if !self.prefer.is_empty() && self.prefer != spec.place.prefer {
            report("preferred_locations", &listed(&spec.place.prefer), &listed(&self.prefer));
        }
        let actual = spec.place.optimize.unwrap_or_default();
        if let Some(goal) = self.goal.filter(|goal| *goal != actual) {
            report("edge_strategy", EDGE_STRATEGY.name_of(&actual), EDGE_STRATEGY.name_of(&goal));
        }
        unmet
    }
}

/// Returns zones in one spelling. The placer ignores their order and their case.
fn normalized(zones: &[Text]) -> BTreeSet<Text> {
    zones.iter().map(|zone| zone.to_lowercase().into()).collect()
}

fn listed<'n>(names: impl IntoIterator<Item = &'n Text>) -> String {
    format!("[{}]", names.into_iter().map(Text::as_str).collect::<Vec<_>>().join(", "))
}

pub(super) fn is_default(name: &str) -> bool {
    name.split('.').next() == Some(DEFAULT_COLLECTION)
}

/// Returns the name of the default collection with this [definition](StatedSettings::definition).
///
/// It has one part for each setting that differs from the default, and a digest for those that have no short spelling.
/// Entries are stored under these names, so they must not change.
pub(super) fn default_name(spec: &CollectionSpec) -> Text {
    let defaults = CollectionSpec::default();
    let mut parts = vec![DEFAULT_COLLECTION.to_owned()];
    if spec.strong {
        parts.push(STRONG.into());
    }
    if spec.merge != defaults.merge {
        parts.push(spec.merge.as_str().into());
    }
    if spec.conflict_resolution != defaults.conflict_resolution {
        parts.push(CONFLICT_RESOLUTION.name_of(&spec.conflict_resolution).into());
    }
    if spec.replication_factor != defaults.replication_factor {
        parts.push(format!("r{}", spec.replication_factor));
    }
    let base = parts.join(".");
    let place = &spec.place;
    parts.extend(place.zones.iter().map(Text::to_string));
    let name = parts.join(".");
    let is_complete = spec.function.is_none() && place.prefer.is_empty() && place.optimize.is_none();
    if is_complete && place.zones.iter().all(|zone| is_unambiguous(zone)) && check_name(&name).is_ok() {
        return name.into();
    }
    let goal = EDGE_STRATEGY.name_of(&place.optimize.unwrap_or_default());
    let mut digest = blake3::Hasher::new();
    for list in [spec.function.as_slice(), &place.zones, &place.prefer, &[Text::from(goal)]] {
        digest.update(&(list.len() as u64).to_le_bytes());
        for text in list {
            digest.update(&(text.len() as u64).to_le_bytes()).update(text.as_bytes());
        }
    }
    format!("{base}.{}", &digest.finalize().to_hex()[..DIGEST_CHARS]).into()
}

/// Returns whether a zone, as a part of a name, cannot be mistaken for other settings.
fn is_unambiguous(zone: &str) -> bool {
    let is_factor = zone.strip_prefix('r').is_some_and(|digits| digits.parse::<u32>().is_ok());
    let is_keyword = zone == STRONG || MERGE.parse(zone).is_ok() || CONFLICT_RESOLUTION.parse(zone).is_ok();
    !(zone.is_empty() || zone.contains('.') || is_factor || is_keyword)
}
