//! The members of a set that exist once in a cluster: its schedules and its placed flows.

use std::collections::BTreeSet;

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Workflow, format::document_of, workflow::PlaceSection,
};
use kailash_edge::orchestration::FlowSpec;
use kailash_host_fleet::{
    placement::Placement,
    schedules::{ScheduleRecord, Schedules},
};
use kailash_host_runs::{flows::FlowStatus, workflows::Workflows};
use kailash_runtime::FlowChange;

use super::{
    conflict,
    content::{PlacedDefinition, SetContent},
    subject::stateful_node,
};

pub(super) struct SharedMembers {
    pub(super) workflows: Workflows,
    pub(super) schedules: Schedules,
    pub(super) placement: Placement,
}

impl SharedMembers {
    /// Replaces the members of `left` with those of `wanted`. Idempotent. It continues after a failure, and returns the
    /// first.
    pub(super) async fn switch(&self, left: &SetContent, wanted: &SetContent, is_undo: bool) -> Result<()> {
        let mut flows = wanted.placed_flows()?;
        if is_undo {
            flows.extend(left.step.adopted_flows.clone());
        }
        let left_flows = left.placed_flows()?;
        let mut results = Vec::new();
        for (name, definition) in &flows {
            // An unchanged flow that was stopped, or has ended, must not start again.
            if !left_flows.contains_key(name) || self.placed_definition(name).as_ref() != Some(definition) {
                results
                    .push(self.deploy(definition).await.map_err(|error| error.at(format!("flow `{name}`"))));
            }
        }
        if !is_undo && results.iter().any(Result::is_err) {
            // The set is about to be undone, so nothing may be deleted.
            return results.into_iter().collect();
        }
        results.extend(self.switch_schedules(left, wanted, is_undo).await);
        for name in left_flows.keys().filter(|name| !flows.contains_key(*name)) {
            let is_pruned = !is_undo && wanted.step.pruned.contains_key(name);
            results.push(unless_missing(self.retire(name, is_pruned).await));
        }
        results.into_iter().collect()
    }

    async fn switch_schedules(
        &self,
        left: &SetContent,
        wanted: &SetContent,
        is_undo: bool,
    ) -> Vec<Result<()>> {
        let restored = |name: &Text| left.step.former_schedules.get(name).filter(|_| is_undo);
        let mut results = Vec::new();
        let names =
            left.schedules.keys().chain(wanted.schedules.keys()).chain(left.step.former_schedules.keys());
        for name in names.collect::<BTreeSet<_>>() {
            let is_left = left.schedules.contains_key(name);
            let result = match (restored(name), wanted.schedules.get(name)) {
                (Some(record), _) => self.restore_schedule(name, record, is_left).await,
                (None, Some(definition)) => self.schedules.set(name, definition).await,
                (None, None) if is_left => unless_missing(self.schedules.remove(name, None).await),
                (None, None) => Ok(()),
            };
            results.push(result.map_err(|error| error.at(format!("schedule `{name}`"))));
        }
        results
    }

    /// Undoes a change of a schedule that `is_held` by the set, or else its pruning, after which the name was free.
    async fn restore_schedule(&self, name: &str, record: &ScheduleRecord, is_held: bool) -> Result<()> {
        let current = self.schedules.record(name).await?;
        if !is_held && current.is_some_and(|current| current.definition != record.definition) {
            let message = "another schedule has got this name since it was pruned".to_owned();
            return Err(conflict("set.taken", message).with_hint("remove that one, and apply the folder"));
        }
        self.schedules.restore(name, record).await
    }

    async fn deploy(&self, definition: &PlacedDefinition) -> Result<()> {
        let workflow = self.workflows.build(document_of(&definition.document)?)?;
        let placed =
            self.placement.deploy(&workflow, definition.parameters.clone(), PlaceSection::default()).await?;
        match placed.parts.into_iter().find_map(|part| part.error) {
            Some(error) if placed.flow.standing == FlowStatus::Failed => {
                Err(conflict("flow.unfit", format!("it cannot start: {error}")))
            }
            _ => Ok(()),
        }
    }

    /// Stops a flow. A pruned one is deleted too, unless it has state, items or dead letters.
    async fn retire(&self, name: &Text, is_pruned: bool) -> Result<()> {
        self.placement.stop(name).await?;
        if is_pruned && self.stateful_node(name).await?.is_none() && self.is_drained(name).await? {
            self.placement.remove(name).await?;
        }
        Ok(())
    }

    pub(super) fn placed_definition(&self, name: &str) -> Option<PlacedDefinition> {
        let FlowSpec { document, parameters, files, .. } = self.placement.definition(name)?;
        Some(PlacedDefinition { document, parameters, files })
    }

    pub(super) async fn check_placeable(&self, workflow: &Workflow) -> Result<FlowChange> {
        self.placement.check_deployable(workflow, Map::new()).await
    }

    pub(super) async fn stateful_node(&self, name: &Text) -> Result<Option<Text>> {
        Ok(stateful_node(&self.placement.flow(name).await?.health))
    }

    /// Returns whether all nodes of the flow are known to have neither waiting items nor dead letters.
    async fn is_drained(&self, name: &Text) -> Result<bool> {
        let placed = self.placement.flow(name).await?;
        let nodes: usize = placed.parts.iter().map(|part| part.nodes.len()).sum();
        let is_known = placed.flow.nodes.len() == nodes && placed.health.len() == nodes;
        let waiting = placed.flow.nodes.iter().map(|node| node.waiting as u64);
        let letters = placed.health.values().map(|node| node.dead_letters);
        Ok(is_known && waiting.chain(letters).all(|count| count == 0))
    }
}

fn unless_missing(result: Result<()>) -> Result<(), Error> {
    result.or_else(|error| if error.kind() == ErrorKind::Missing { Ok(()) } else { Err(error) })
}
