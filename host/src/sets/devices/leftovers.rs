//! Moves the flows of a device's past out of the way of an assigned version. It deletes nothing.
//!
//! A host refuses a version that cannot continue a flow, and leaves the choice to its operator. A device has none. It
//! *sets the flow aside*: the flow stays stopped under another name, with its state, items and dead letters.

use std::time::Duration;

use kailash_core::{Result, Text, Workflow, validate::Issues, workflow::Params};
use kailash_host_devices::uplink::{ReleaseReply, SET_ASIDE_INFIX};
use kailash_host_fleet::rollouts::{DocumentKind, SET_KIND};
use tokio::time::sleep;

use crate::sets::{SetRequest, Sets, conflict, content::SetContent, merge::within};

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
    /// A running flow is touched only while the device is catching up. Otherwise the author of the version has
    /// overlooked its state, and should get the refusal.
    pub(super) async fn make_way(
        &self,
        request: &mut SetRequest,
        release: &ReleaseReply,
    ) -> Result<(), Issues> {
        let members = self.members_of(request).await?;
        if release.is_catching_up {
            // A version that the device has missed may have pruned a workflow of the same name.
            let flows = members.iter().filter(|member| member.is_flow);
            request.flows = flows.map(|member| member.workflow.name().clone()).collect();

            if self.sets.rollouts.exists(SET_KIND, self.set) {
                self.stop_if_unfit(&members, release.has_passed_canaries).await?;
                self.warn_of_missed_renamings(&members);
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

    /// Returns the flows that the device has set aside, for any of its sets.
    pub(super) fn flows_set_aside(&self) -> Vec<Text> {
        self.sets.flows.names().into_iter().filter(|flow| flow.contains(SET_ASIDE_INFIX)).collect()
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
                || self.sets.is_flow_by_default(&content, &workflow);
            members.push(WantedMember { workflow, is_flow });
        }
        Ok(members)
    }

    /// Stops the whole set if one of its flows cannot continue. Those that fit then continue in the new version.
    async fn stop_if_unfit(&self, members: &[WantedMember], has_passed_canaries: bool) -> Result<(), Issues> {
        // All members are checked, so that the set does not stop for a version that cannot run anyway.
        let mut unfit = None;
        for member in members {
            let obstacle = self.obstacle(member).await;
            let obstacle = obstacle.map_err(|error| within(member.workflow.name(), error.into()))?;
            if let Some((flow, reason)) = obstacle
                && self.is_own(&flow)
                && !self.sets.flows.is_released(&flow).await
            {
                unfit = Some((flow, reason));
            }
        }
        let Some((flow, reason)) = unfit else { return Ok(()) };

        // The device gives up its way back, which a canary needs.
        if !has_passed_canaries {
            let message = format!(
                "the canary lacks the previous version, and cannot continue its flow `{flow}`: {reason}"
            );
            return Err(conflict("flow.unfit", message)
                .with_hint("apply again when it has caught up")
                .into());
        }
        Ok(self.sets.rollouts.remove(SET_KIND, self.set).await?)
    }

    /// A document names only its last former name, so a flow that was renamed twice finds nothing to continue.
    fn warn_of_missed_renamings(&self, members: &[WantedMember]) {
        for member in members {
            if member.workflow.document().former_name().is_some() && self.continued_flow(member).is_none() {
                tracing::warn!(
                    target: "kailash::host::sets",
                    flow = %member.workflow.name(),
                    hint = "a flow with an even earlier name stays stopped, and keeps its state",
                    "a renamed flow starts empty, because the device has missed its former name"
                );
            }
        }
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
        for name in [Some(name.as_str()), member.workflow.document().former_name()].into_iter().flatten() {
            let latest = self.set_aside_for(name).into_iter().rfind(|(_, flow)| self.is_own(flow));
            if let Some((_, flow)) = latest.filter(|_| member.is_flow && workflows.owner(name).is_none()) {
                flows.rename_released(&flow, name.into()).await?;
                return self.set_obstacles_aside(member).await;
            }
        }
        Ok(())
    }

    /// There may be one under the member's name, and another under its former name.
    async fn set_obstacles_aside(&self, member: &WantedMember) -> Result<()> {
        while let Some((flow, reason)) = self.obstacle(member).await?
            && self.sets.flows.is_released(&flow).await
        {
            // After a power loss in the middle of this step, the flow has such a name already.
            let name = flow.split(SET_ASIDE_INFIX).next().unwrap_or_default();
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

    /// Returns the flows that were set aside from the name `name`, ordered by their numbers.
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
    format!("{name:.MAX_STEM_CHARS$}{SET_ASIDE_INFIX}")
}
