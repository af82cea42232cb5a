//! Describes a ready unit in the terms of its document: its named values, and a fingerprint of what it is asked to do.

use kailash_core::{
    Map, Text, Value,
    node::{Effect, Outputs, UnitKey},
    workflow::{Node, NodeDraft},
};
use serde::Serialize;

use super::state::{ReadyUnit, Schedule};
use crate::plan::{ScopeMember, ScopePlan, UnitPlan};

/// A hash of the settings and the inputs of a unit.
pub(crate) type Fingerprint = [u8; 16];

impl Schedule {
    pub(crate) fn planned(&self, ready: &ReadyUnit) -> &UnitPlan {
        &self.plan.scopes[ready.scope as usize].units[ready.unit.node as usize]
    }

    /// Returns whether a failure of `unit` becomes a value instead of failing the run.
    pub(crate) fn handles_failure(&self, unit: UnitKey) -> bool {
        self.failure_handler(unit.frame).is_some()
    }

    /// Returns the ids of the unit's nodes with side effects.
    pub(crate) fn effectful_members(&self, ready: &ReadyUnit) -> Vec<Text> {
        self.nodes_of(ready)
            .filter(|node| node.config.effect == Effect::Effectful)
            .map(|node| node.id.clone())
            .collect()
    }

    /// Returns the inputs by name, without those that a secret feeds. In a pipeline, a name starts with its node.
    pub(crate) fn named_inputs(&self, ready: &ReadyUnit) -> Map {
        let scope = &self.plan.scopes[ready.scope as usize];
        let members = self.planned(ready).members.clone();
        if members.len() == 1 {
            return self.inputs_of(ready.unit, ready.unit).unwrap_or_default();
        }
        let of_member = |member: u32| {
            let key = UnitKey { node: scope.member_number(member), ..ready.unit };
            let inputs = self.inputs_of(ready.unit, key).unwrap_or_default().into_iter();
            inputs.map(move |(name, value)| (format!("{}.{name}", scope.unit_name(key.node)).into(), value))
        };
        members.flat_map(of_member).collect::<Vec<(Text, Value)>>().into_iter().collect()
    }

    /// Returns `outputs` by name, like [`Schedule::named_inputs`].
    pub(crate) fn named_outputs(&self, ready: &ReadyUnit, outputs: &Outputs) -> Map {
        let is_single = self.planned(ready).members.len() == 1;
        let names = self.nodes_of(ready).flat_map(|node| {
            node.config.ports.outputs.iter().map(move |output| match is_single {
                true => output.name.clone(),
                false => format!("{}.{}", node.id, output.name).into(),
            })
        });
        names.enumerate().filter_map(|(index, name)| Some((name, outputs.get(index)?.clone()))).collect()
    }

    /// Returns a hash that changes with the unit's inputs, its settings, and the vars that these name.
    pub(crate) fn fingerprint(&self, ready: &ReadyUnit) -> Fingerprint {
        let mut hasher = blake3::Hasher::new();
        for draft in self.drafts_of(ready.unit) {
            let config = encoded(&sorted(draft.config.iter()));
            hasher.update(&encoded(&(&draft.type_name, &draft.into))).update(&config);
            let config = String::from_utf8_lossy(&config);
            for var in &self.plan.workflow.document().vars {
                if config.contains("vars") && config.contains(var.name.as_str()) {
                    hasher.update(&encoded(&var.value.as_ref().or(var.default.as_ref())));
                }
            }
        }
        let scope = &self.plan.scopes[ready.scope as usize];
        let planned = self.planned(ready);
        let names = &scope.input_names[planned.inputs.start as usize..planned.inputs.end as usize];
        let inputs =
            names.iter().enumerate().filter_map(|(index, name)| Some((name, ready.inputs.get(index)?)));
        hasher.update(&encoded(&sorted(inputs)));
        let outermost = members_of(scope, planned).iter().filter(|_| scope.outermost);
        for extra in outermost.filter_map(|member| self.bound.extra(member.node)) {
            hasher.update(&encoded(&sorted(extra.iter().map(|(name, value)| (name, value)))));
        }
        hasher.finalize().as_bytes().first_chunk().copied().unwrap_or_default()
    }

    fn nodes_of(&self, ready: &ReadyUnit) -> impl Iterator<Item = &Node> {
        let scope = &self.plan.scopes[ready.scope as usize];
        let members = members_of(scope, self.planned(ready)).iter();
        members.filter_map(|member| scope.workflow.as_ref()?.nodes().get(member.node as usize))
    }

    /// Returns the nodes of `unit` as their document has them. An internal node stands for the node that encloses it.
    fn drafts_of(&self, mut unit: UnitKey) -> Vec<&NodeDraft> {
        while let Some(frame) = self.frames[unit.frame as usize].as_deref() {
            let scope = &self.plan.scopes[frame.scope as usize];
            let members = members_of(scope, &scope.units[unit.node as usize]).iter();
            let drafts: Vec<&NodeDraft> = members
                .filter(|member| !member.id.starts_with(':'))
                .filter_map(|member| scope.workflow.as_ref()?.document().nodes.get(member.node as usize))
                .collect();
            match frame.parent {
                Some(parent) if drafts.is_empty() => unit = parent,
                _ => return drafts,
            }
        }
        Vec::new()
    }
}

fn members_of<'s>(scope: &'s ScopePlan, unit: &UnitPlan) -> &'s [ScopeMember] {
    &scope.members[unit.members.start as usize..unit.members.end as usize]
}

/// Sorts by name, so that the order of a document's keys does not count.
fn sorted<'v>(entries: impl Iterator<Item = (&'v Text, &'v Value)>) -> Vec<(&'v Text, &'v Value)> {
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by_key(|(name, _)| *name);
    entries
}

/// A value that cannot be encoded has failed its run at the journal, so no fingerprint of it is ever compared.
fn encoded(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec(value).unwrap_or_default()
}
