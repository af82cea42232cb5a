//! Moves the flows of a device's past out of the way of an assigned version. It deletes nothing.
//!
//! A host refuses a version that cannot continue a flow, and leaves the choice to its operator. A device has none. It
//! *sets the flow aside*: the flow stays stopped under another name, with its state, items and dead letters.

use std::time::Duration;

use kailash_core::{Result, Text, Workflow, validate::Issues, workflow::Params};
use kailash_host_fleet::rollouts::{DocumentKind, SET_KIND};
use tokio::time::sleep;

use crate::sets::{SetRequest, Sets, content::SetContent, merge::within};

/// With the suffix, a name must stay within the limit for workflows.
const MAX_STEM_CHARS: usize = 80;

const REMOVAL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A document of the assigned version, as a device without a past would take it.
struct WantedMember {
    workflow: Workflow,
    is_flow: bool,
}

/// What the past of a device has left in the way of one set.
pub(super) struct Leftovers<'l> {
    pub(super) sets: &'l Sets,
    pub(super) set: &'l Text,
}

impl Leftovers<'_> {
    /// Sets aside the flows that `request` cannot continue.
    ///
    /// A running flow is touched only while the device `is_catching_up`. Otherwise the author of the version has
    /// overlooked its state, and should get the refusal.
    pub(super) async fn make_way(
        &self,
        request: &mut SetRequest,
        is_catching_up: bool,
    ) -> Result<(), Issues> {
        let members = self.members_of(request).await?;
        if is_catching_up {
            // A version that the device has missed may have pruned a workflow of the same name.
            let flows = members.iter().filter(|member| member.is_flow);
            request.flows = flows.map(|member| member.workflow.name().clone()).collect();

            if self.runs_unfit_flow(&members).await? {
                // Each flow then stops, and those that fit continue in the new version.
                self.sets.rollouts.remove(SET_KIND, self.set).await?;
            }
        }
        while self.sets.rollouts.is_removing_set() {
            sleep(REMOVAL_POLL_INTERVAL).await;
        }

        for member in &members {
            self.free_name(member).await.map_err(|error| within(member.workflow.name(), error.into()))?;
        }
        Ok(())
    }

    /// Returns the flows that have made way for the members of the set.
    pub(super) fn flows_set_aside(&self) -> Vec<Text> {
        let members = self.sets.workflows.members_of(self.set);
        let numbered = members.iter().flat_map(|(name, _)| self.set_aside_for(name));
        numbered.map(|(_, flow)| flow).collect()
    }

    async fn members_of(&self, request: &SetRequest) -> Result<Vec<WantedMember>, Issues> {
        let content = SetContent::default().merged(request)?;
        let mut members = Vec::new();
        for (name, member) in &content.documents {
            let version = content.member_version(self.set, member)?;
            let built = self.sets.subjects.plain.build(name, &version).await;
            let workflow = built.map_err(|issues| within(name, issues))?;

            let is_flow = request.flows.contains(name)
                || self.sets.runs.check_not_flow(&workflow, &Params::default()).is_err()
                || self.sets.unused_endless_source(&content, &workflow).is_some();
            members.push(WantedMember { workflow, is_flow });
        }
        Ok(members)
    }

    /// Checks all members, so that the set does not stop for a version that cannot run anyway.
    async fn runs_unfit_flow(&self, members: &[WantedMember]) -> Result<bool, Issues> {
        let mut has_unfit_flow = false;
        for member in members {
            let obstacle = self.obstacle(member).await;
            let obstacle = obstacle.map_err(|error| within(member.workflow.name(), error.into()))?;
            let Some((flow, _)) = obstacle else { continue };
            has_unfit_flow |= self.is_own(&flow) && !self.sets.flows.is_released(&flow).await;
        }
        Ok(has_unfit_flow && self.sets.rollouts.exists(SET_KIND, self.set))
    }

    async fn free_name(&self, member: &WantedMember) -> Result<()> {
        let Sets { flows, workflows, .. } = self.sets;
        let name = member.workflow.name();
        self.set_obstacles_aside(member).await?;
        if self.continued_flow(member).is_some() || self.sets.holding_document(name).is_some() {
            return Ok(());
        }

        // A power loss may have separated the document from its flow.
        if workflows.set_of(name).is_some() {
            workflows.release_rollout(name, DocumentKind::Flow.as_str()).await?;
        }

        // A device that returns to its former set continues where it has left that.
        let latest = self.set_aside_for(name).into_iter().rfind(|(_, flow)| self.is_own(flow));
        if let Some((_, flow)) = latest.filter(|_| member.is_flow) {
            flows.rename_released(&flow, name.clone()).await?;
            self.set_obstacles_aside(member).await?;
        }
        Ok(())
    }

    /// There may be one under the member's name, and another under its former name.
    async fn set_obstacles_aside(&self, member: &WantedMember) -> Result<()> {
        let name = member.workflow.name();
        while let Some((flow, reason)) = self.obstacle(member).await?
            && self.sets.flows.is_released(&flow).await
        {
            let last_number = self.set_aside_for(name).pop().map_or(0, |(number, _)| number);
            let new_name = Text::from(format!("{}{}", prefix_for(name), last_number.saturating_add(1)));
            self.sets.flows.rename_released(&flow, new_name.clone()).await?;
            tracing::warn!(
                target: "kailash::host::sets",
                set = %self.set,
                %flow,
                %new_name,
                reason,
                "a flow is set aside with its state and items, because the assigned version cannot continue it"
            );
        }
        Ok(())
    }

    /// Returns the flow that `member` would continue and cannot, with the reason.
    async fn obstacle(&self, member: &WantedMember) -> Result<Option<(Text, String)>> {
        let mut state_obstacle = None;
        if member.is_flow && member.workflow.document().place.is_none() {
            state_obstacle = self.sets.flows.state_obstacle(&member.workflow).await?;
        }
        let Some(flow) = self.continued_flow(member) else { return Ok(None) };

        // The items of another set were not meant for these nodes, even if they fit.
        let reason = if let Some(other) = self.sets.workflows.set_of(&flow).filter(|set| set != self.set) {
            format!("it comes from the set `{other}`")
        } else if !member.is_flow {
            "a workflow gets its name".to_owned()
        } else if let Some(error) = state_obstacle {
            error.message().to_owned()
        } else {
            return Ok(None);
        };
        Ok(Some((flow, reason)))
    }

    fn continued_flow(&self, WantedMember { workflow, .. }: &WantedMember) -> Option<Text> {
        self.sets.flows.continued_name(workflow.name(), workflow.document().former_name())
    }

    fn is_own(&self, flow: &str) -> bool {
        self.sets.workflows.set_of(flow).as_ref() == Some(self.set)
    }

    /// Returns the flows that have made way for the member `name`, ordered by their numbers.
    fn set_aside_for(&self, name: &str) -> Vec<(u32, Text)> {
        let prefix = prefix_for(name);
        let mut numbered = Vec::new();
        for flow in self.sets.flows.names() {
            if let Some(Ok(number)) = flow.strip_prefix(&prefix).map(str::parse) {
                numbered.push((number, flow));
            }
        }
        numbered.sort();
        numbered
    }
}

fn prefix_for(name: &str) -> String {
    format!("{name:.MAX_STEM_CHARS$}.set-aside-")
}
