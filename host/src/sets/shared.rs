//! The members of a set that exist once in a cluster: its schedules and its placed flows.

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Workflow, format::document_of, workflow::PlaceSection,
};
use kailash_host_fleet::{placement::Placement, schedules::Schedules};
use kailash_host_runs::{flows::FlowStatus, workflows::Workflows};

use super::{
    conflict,
    content::{PlacedDefinition, SetContent},
    subject::check_none_wait,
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
        let mut schedules = wanted.schedules.clone();
        let mut flows = wanted.placed_flows()?;
        if is_undo {
            schedules.extend(left.step.adopted_schedules.clone());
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
        for (name, definition) in &schedules {
            results.push(
                self.schedules
                    .set(name, definition)
                    .await
                    .map_err(|error| error.at(format!("schedule `{name}`"))),
            );
        }
        for name in left.schedules.keys().filter(|name| !schedules.contains_key(*name)) {
            results.push(unless_missing(self.schedules.remove(name, None).await));
        }
        for name in left_flows.keys().filter(|name| !flows.contains_key(*name)) {
            let is_pruned = !is_undo && wanted.step.pruned.contains_key(name);
            results.push(unless_missing(self.retire(name, is_pruned).await));
        }
        results.into_iter().collect()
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

    /// Stops a flow. A pruned one is deleted too, unless items have arrived since it was checked.
    async fn retire(&self, name: &Text, is_pruned: bool) -> Result<()> {
        self.placement.stop(name).await?;
        if is_pruned && self.check_drained(name).await.is_ok() {
            self.placement.remove(name).await?;
        }
        Ok(())
    }

    pub(super) fn placed_definition(&self, name: &str) -> Option<PlacedDefinition> {
        self.placement
            .definition(name)
            .map(|(document, parameters)| PlacedDefinition { document, parameters })
    }

    pub(super) async fn check_placeable(&self, workflow: &Workflow) -> Result<()> {
        self.placement.check_deployable(workflow, Map::new()).await
    }

    pub(super) async fn check_drained(&self, name: &Text) -> Result<()> {
        let placed = match self.placement.flow(name).await {
            Err(error) if error.kind() == ErrorKind::Missing => return Ok(()),
            placed => placed?,
        };
        let nodes: usize = placed.parts.iter().map(|part| part.nodes.len()).sum();
        let is_known = placed.flow.nodes.len() == nodes && placed.health.len() == nodes;
        let waiting = placed.flow.nodes.iter().map(|node| node.waiting as u64);
        let letters = placed.health.values().map(|node| node.dead_letters);
        check_none_wait(name, is_known.then(|| waiting.chain(letters).sum()))
    }
}

fn unless_missing(result: Result<()>) -> Result<(), Error> {
    result.or_else(|error| if error.kind() == ErrorKind::Missing { Ok(()) } else { Err(error) })
}
