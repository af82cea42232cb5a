//! Collections: named sets of entries with one merge type and one set of replicas. Field names are stored.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, RunId, Text, Value, expr::Expr, workflow::PlaceRules,
};
use kailash_sync::{ConflictStrategy, MergeFunction, MergeType};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    directory::HostProfile,
    placement::{Candidate, PlacementRequest, explain},
};

const MAX_NAME_BYTES: usize = 64;
const MAX_REPLICATION_FACTOR: u32 = 64;
const SYNC_INTERVALS_MS: std::ops::RangeInclusive<u64> = 10..=3_600_000;

/// The definition of a collection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
#[schemars(title = "CollectionSpec")]
pub struct CollectionSpec {
    /// How concurrent writes to an entry are merged. It cannot change.
    pub merge: MergeType,
    /// For the merge type `function`: an expression over `values`, the list of concurrent values, oldest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub function: Option<Text>,
    /// Which value a conflict shows. `local` is the collection's home: the host that created it.
    pub conflict_resolution: ConflictStrategy,
    /// Whether the entries are stored in the Raft group, on every member. Writes then need a majority and never
    /// conflict. It cannot change.
    pub strong: bool,
    /// The number of replicas that the placer fills up to. Each host that writes has a replica too.
    #[schemars(range(min = 1, max = 64))]
    pub replication_factor: u32,
    /// Where replicas are placed. The entries never leave the hosts that satisfy `hosts`, `zones`, `regions`,
    /// `capabilities` and `labels`.
    #[schemars(with = "kailash_core::Map")]
    pub place: PlaceRules,
    /// The longest time between two rounds with a peer. A change is sent at once.
    #[schemars(range(min = 10, max = 3_600_000))]
    pub sync_interval_ms: u64,
    /// The definition of the edge model whose records the collection holds.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub model: Value,
}

impl Default for CollectionSpec {
    fn default() -> Self {
        Self {
            merge: MergeType::default(),
            function: None,
            conflict_resolution: ConflictStrategy::default(),
            strong: false,
            replication_factor: 3,
            place: PlaceRules::default(),
            sync_interval_ms: 1000,
            model: Value::Null,
        }
    }
}

impl CollectionSpec {
    /// Creates the default definition with the type `merge`.
    #[must_use]
    pub fn new(merge: MergeType) -> Self {
        Self { merge, ..Self::default() }
    }

    /// Checks the definition.
    ///
    /// # Errors
    /// Kind `Invalid`, code `data.definition`, or the error of its rules or its expression.
    pub fn validate(&self) -> Result<()> {
        let invalid = |message: String| Err(Error::invalid("data.definition", message));
        if !(1..=MAX_REPLICATION_FACTOR).contains(&self.replication_factor) {
            let factor = self.replication_factor;
            return invalid(format!(
                "`replication_factor` must be from 1 to {MAX_REPLICATION_FACTOR}, not {factor}"
            ));
        }
        if !SYNC_INTERVALS_MS.contains(&self.sync_interval_ms) {
            let (min, max) = SYNC_INTERVALS_MS.into_inner();
            return invalid(format!(
                "`sync_interval_ms` must be from {min} to {max}, not {}",
                self.sync_interval_ms
            ));
        }
        if self.function.is_some() != (self.merge == MergeType::Function) {
            return invalid("`function` and the merge type `function` go together".into());
        }
        if self.strong && !matches!(self.merge, MergeType::LastWrite | MergeType::Counter) {
            return invalid(
                "a strong collection has no concurrent writes: its type is `last_write` or `counter`".into(),
            );
        }
        if self.strong && self.is_restricted() {
            let message =
                "strong values are stored on every member of the cluster, so they cannot stay in a zone";
            let hint = "write with `causal` consistency; a `strong` read then syncs with every replica first";
            return Err(Error::invalid("data.definition", message).with_hint(hint));
        }
        self.place.validate()?;
        self.merge_function().map(drop)
    }

    /// Returns whether some hosts may not see the entries.
    #[must_use]
    pub fn is_restricted(&self) -> bool {
        self.restrictions() != PlaceRules::default()
    }

    /// Returns the rules that decide who may see the entries, in one spelling.
    fn restrictions(&self) -> PlaceRules {
        let sorted = |names: &[Text]| names.iter().cloned().collect::<BTreeSet<_>>().into_iter().collect();
        let lowered =
            |names: &[Text]| sorted(&names.iter().map(|name| name.to_lowercase().into()).collect::<Vec<_>>());
        let place = &self.place;
        let mut rules = PlaceRules::default();
        rules.hosts = sorted(&place.hosts);
        rules.labels = place.labels.clone();
        rules.zones = lowered(&place.zones);
        rules.regions = lowered(&place.regions);
        rules.capabilities = sorted(&place.capabilities);
        rules
    }

    /// Checks that `host` may see the entries of the collection `name`.
    pub(super) fn check_host(&self, name: &str, host: &HostProfile) -> Result<()> {
        let rules = self.restrictions();
        if rules == PlaceRules::default() {
            return Ok(());
        }
        let profile = HostProfile { maintenance: false, ..host.clone() };
        let request = PlacementRequest { rules, ..PlacementRequest::default() };
        let verdicts = explain(&[Candidate { profile, ..Candidate::default() }], &request).hosts;
        let reasons: Vec<_> = verdicts
            .iter()
            .flat_map(|verdict| &verdict.rejections)
            .map(|rejection| &*rejection.reason)
            .collect();
        if reasons.is_empty() {
            return Ok(());
        }
        let message =
            format!("the data of `{name}` must not reach the host `{}`: {}", host.id, reasons.join("; "));
        Err(Error::new(ErrorKind::Denied, "data.zone", message).with_hint(
            "use a host that satisfies the collection's rules; `kailash data status` lists its replicas",
        ))
    }

    /// Checks that the entries of the collection `name` can be read under `other`.
    pub(super) fn check_same_type(&self, name: &str, other: &Self) -> Result<()> {
        let describe =
            |spec: &Self| format!("{}`{}`", if spec.strong { "strong " } else { "" }, spec.merge.as_str());
        if (self.merge, self.strong) == (other.merge, other.strong) {
            return Ok(());
        }
        let message =
            format!("the collection `{name}` has the type {}, not {}", describe(self), describe(other));
        Err(mismatch(message).with_hint("a type cannot change: use another collection"))
    }

    /// Checks that entries that were written under `other` can join the collection `name`.
    pub(super) fn check_compatible(&self, name: &str, other: &Self) -> Result<()> {
        self.check_same_type(name, other)?;
        if self.restrictions() == other.restrictions() {
            return Ok(());
        }
        let message = format!("the collection `{name}` is restricted to other zones, regions or hosts");
        Err(mismatch(message)
            .with_hint("use another collection, or change its rules with `kailash data define`"))
    }

    pub(super) fn merge_function(&self) -> Result<Option<MergeFunction>> {
        let Some(source) = &self.function else { return Ok(None) };
        let expression = Expr::compile(source).map_err(|error| error.at("function"))?;
        Ok(Some(Arc::new(move |values| {
            expression
                .eval([(Text::from("values"), Value::list(values.to_vec()))].into_iter().collect::<Map>())
        })))
    }

    pub(super) fn sync_interval(&self) -> Duration {
        Duration::from_millis(self.sync_interval_ms)
    }
}

fn mismatch(message: String) -> Error {
    Error::new(ErrorKind::Conflict, "data.mismatch", message).with_retry(Retry::Never)
}

/// A collection with its replicas.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Collection {
    /// The name.
    pub name: Text,
    /// The definition.
    pub spec: CollectionSpec,
    /// The host that created it.
    pub home: Text,
    /// The hosts that have a replica.
    pub replicas: BTreeSet<Text>,
    /// The hosts that delete their replica once another has all their writes.
    #[serde(default)]
    pub leaving: BTreeSet<Text>,
    /// Counts the collections of this name in the cluster, from 1. It is 0 while only this host knows the collection.
    pub generation: u64,
    /// Whether it was removed. The record stays, so that a host that was offline does not bring the entries back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(skip)]
    pub(super) is_removed: bool,
    /// Identifies it in a recovered cluster too, where generations are reused. An earlier release stores none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub(super) id: Option<RunId>,
    /// The ids of the removed collections of this name, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub(super) removed_ids: Vec<RunId>,
}

impl Collection {
    pub(super) fn new(name: &str, spec: CollectionSpec, home: &Text) -> Self {
        let (replicas, leaving) = Default::default();
        Self {
            name: name.into(),
            spec,
            home: home.clone(),
            replicas,
            leaving,
            generation: 0,
            is_removed: false,
            id: Some(RunId::generate()),
            removed_ids: Vec::new(),
        }
    }
}

/// Checks the name of a collection, which is also the name of a folder.
///
/// # Errors
/// Kind `Invalid`, code `data.name`.
pub fn check_name(name: &str) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if name.len() <= MAX_NAME_BYTES
        && name.starts_with(is_plain)
        && name.chars().all(|c| is_plain(c) || "_-.".contains(c))
    {
        return Ok(());
    }
    let shown: String = name.chars().take(MAX_NAME_BYTES).collect();
    Err(Error::invalid("data.name", format!("`{shown}` is not the name of a collection")).with_hint(format!(
        "use up to {MAX_NAME_BYTES} lower-case letters, digits, `_`, `-` and `.`, and start with a letter or a digit"
    )))
}
