//! Combines placement rules: those for all nodes with those of one node, and those of nodes that share a host.

use std::collections::BTreeSet;

use super::place::{ALL_NODES, DEFAULT_PRIORITY, DEFAULT_STANDBYS, GPU, PlaceRules, PlaceSection};
use crate::{Error, Result, Text};

impl PlaceRules {
    /// Returns the rules of `node`: its own, combined with those for [all nodes](ALL_NODES).
    ///
    /// The hard rules of both apply. The node's own value wins for `near`, `optimize`, `policy`, `priority`, `standbys`
    /// and the amount of each resource. If the hard rules contradict each other, which
    /// [`validate_place`](super::validate_place) rejects, the result allows no host.
    #[must_use]
    pub fn of_node(section: &PlaceSection, node: &str) -> Self {
        // An empty list would allow every host, and no host has an empty id.
        let no_host = |_| Self { hosts: vec![Text::default()], ..Self::default() };
        Self::checked_of_node(section, node).unwrap_or_else(no_host)
    }

    /// Combines the rules of nodes that must share a host: every hard rule applies, and resources add up.
    ///
    /// The group has the highest `priority` and `standbys` of its nodes. For `near`, `optimize` and `policy`, the first
    /// node that has a value of its own wins. More than one GPU is rounded up to whole devices.
    ///
    /// # Errors
    /// Kind `Invalid`, code `place.conflict`, if no host could satisfy them all.
    pub fn of_group(section: &PlaceSection, nodes: &[Text]) -> Result<Self> {
        let members: BTreeSet<&Text> = nodes.iter().collect();
        let mut group = Self::default();
        for (index, node) in nodes.iter().enumerate() {
            let rules = Self::checked_of_node(section, node)?;
            if let Some(other) = rules.apart_from.iter().find(|other| members.contains(other)) {
                let message = format!("`{node}` must share a host with `{other}`, but is apart from it");
                let error = Error::invalid("place.conflict", message).at(format!("place.{node}.apart_from"));
                return Err(error.with_hint(format!("remove `{other}` from `apart_from`")));
            }
            if let Some(rule) = group.contradiction(&rules) {
                let others = format!("the rules of {}, which must share its host", quoted(&nodes[..index]));
                return Err(conflict(node, &rule, &others));
            }
            group.narrow(&rules);
            for (name, amount) in &rules.resources {
                *group.resources.entry(name.clone()).or_default() += amount;
            }
            let is_first = index == 0;
            group.priority = highest(group.priority, rules.priority, DEFAULT_PRIORITY, is_first);
            group.standbys = highest(group.standbys, rules.standbys, DEFAULT_STANDBYS, is_first);
        }
        for rules in nodes.iter().filter_map(|node| section.get(node)).chain(section.get(ALL_NODES)) {
            group.inherit_ranking(rules);
        }
        if let Some(gpus) = group.resources.get_mut(GPU).filter(|gpus| **gpus > 1.0) {
            // A sum of fractions may exceed a whole number by a rounding error.
            *gpus = (*gpus - 1e-9).ceil();
        }
        Ok(group)
    }

    /// Returns these rules, with each field that `other` sets replaced as a whole.
    #[must_use]
    pub fn overridden_by(&self, other: &Self) -> Self {
        fn either<T: Clone + Default + PartialEq>(base: &T, replacement: &T) -> T {
            if *replacement == T::default() { base.clone() } else { replacement.clone() }
        }
        Self {
            hosts: either(&self.hosts, &other.hosts),
            zones: either(&self.zones, &other.zones),
            regions: either(&self.regions, &other.regions),
            capabilities: either(&self.capabilities, &other.capabilities),
            labels: either(&self.labels, &other.labels),
            resources: either(&self.resources, &other.resources),
            gpu_types: either(&self.gpu_types, &other.gpu_types),
            apart_from: either(&self.apart_from, &other.apart_from),
            prefer: either(&self.prefer, &other.prefer),
            near: other.near.or(self.near),
            optimize: other.optimize.or(self.optimize),
            policy: other.policy.or(self.policy),
            priority: other.priority.or(self.priority),
            standbys: other.standbys.or(self.standbys),
        }
    }

    fn checked_of_node(section: &PlaceSection, node: &str) -> Result<Self> {
        check_against_all_nodes(section, node)?;
        let mut combined = Self::default();
        for rules in [node, ALL_NODES].into_iter().filter_map(|key| section.get(key)) {
            combined.narrow(rules);
            combined.inherit_ranking(rules);
            for (name, amount) in &rules.resources {
                combined.resources.entry(name.clone()).or_insert(*amount);
            }
            combined.priority = combined.priority.or(rules.priority);
            combined.standbys = combined.standbys.or(rules.standbys);
        }
        combined.apart_from.retain(|other| other.as_str() != node);
        Ok(combined)
    }

    /// Returns the name of a hard rule that no host can satisfy for both `self` and `other`.
    fn contradiction(&self, other: &Self) -> Option<String> {
        let choices = [
            ("hosts", &self.hosts, &other.hosts),
            ("regions", &self.regions, &other.regions),
            ("gpu_types", &self.gpu_types, &other.gpu_types),
        ];
        for (rule, ours, theirs) in choices {
            if !ours.is_empty() && !theirs.is_empty() && allowed_by_both(ours, theirs).is_empty() {
                return Some(rule.to_owned());
            }
        }
        let differs = |name: &Text, value: &Text| self.labels.get(name).is_some_and(|ours| ours != value);
        other
            .labels
            .iter()
            .find(|(name, value)| differs(name, value))
            .map(|(name, _)| format!("labels.{name}"))
    }

    /// Adds the preferred hosts and the hard rules of `other`, except its resources. They must not contradict ours.
    fn narrow(&mut self, other: &Self) {
        self.hosts = allowed_by_both(&self.hosts, &other.hosts);
        self.regions = allowed_by_both(&self.regions, &other.regions);
        self.gpu_types = allowed_by_both(&self.gpu_types, &other.gpu_types);
        append_new(&mut self.zones, other.zones.iter().map(|zone| zone.to_lowercase().into()));
        append_new(&mut self.capabilities, other.capabilities.iter().cloned());
        append_new(&mut self.apart_from, other.apart_from.iter().cloned());
        append_new(&mut self.prefer, other.prefer.iter().cloned());
        self.labels.extend(other.labels.clone());
    }

    /// Takes the settings for ranking from `other` that `self` does not have.
    fn inherit_ranking(&mut self, other: &Self) {
        self.near = self.near.or(other.near);
        self.optimize = self.optimize.or(other.optimize);
        self.policy = self.policy.or(other.policy);
    }
}

/// Checks that the rules of `node` do not contradict those for all nodes.
pub(super) fn check_against_all_nodes(section: &PlaceSection, node: &str) -> Result<()> {
    let both = section.get(ALL_NODES).zip(section.get(node));
    match both.and_then(|(common, own)| common.contradiction(own)) {
        Some(rule) => Err(conflict(node, &rule, "the rules for all nodes (`*`)")),
        None => Ok(()),
    }
}

fn conflict(node: &str, rule: &str, others: &str) -> Error {
    Error::invalid("place.conflict", format!("no host can satisfy both `{rule}` of `{node}` and {others}"))
        .at(format!("place.{node}.{rule}"))
        .with_hint(format!("change or remove one of the values of `{rule}`"))
}

fn quoted(names: &[Text]) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// Intersects two lists of allowed names. An empty list allows every name.
fn allowed_by_both(first: &[Text], second: &[Text]) -> Vec<Text> {
    if first.is_empty() || second.is_empty() {
        return [first, second].concat();
    }
    let second: BTreeSet<&Text> = second.iter().collect();
    first.iter().filter(|name| second.contains(name)).cloned().collect()
}

fn append_new(names: &mut Vec<Text>, more: impl Iterator<Item = Text>) {
    let mut seen: BTreeSet<Text> = names.iter().cloned().collect();
    names.extend(more.filter(|name| seen.insert(name.clone())));
}

/// Returns the higher of the group's value and that of the next node, where a missing value counts as `default`.
fn highest(group: Option<u8>, node: Option<u8>, default: u8, is_first: bool) -> Option<u8> {
    if is_first || group == node { node } else { Some(group.unwrap_or(default).max(node.unwrap_or(default))) }
}
