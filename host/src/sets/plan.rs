//! Checks a request, and derives the next content of a set and its changes from it.

use std::collections::BTreeMap;

use kailash_core::{
    Error, Map, Result, Text, Workflow,
    format::write,
    validate::{Issue, Issues},
    workflow::{Dialect, Params},
};
use kailash_host_fleet::{
    rollouts::{DocumentKind, SET_KIND, StableSet},
    schedules::ScheduleDefinition,
};
use kailash_host_runs::workflows::{check_name, without_mark};

use super::{
    ChangeAction, SetChange, SetRequest, Sets, conflict,
    content::{MemberKind, SetContent, SetDocument, SetStep},
    merge::within,
    subject::{check_drained, stateful_node},
};

pub(super) struct SetPlan {
    pub(super) content: SetContent,
    pub(super) changes: Vec<SetChange>,
    pub(super) needs_rollout: bool,
}

/// A plan in the making.
struct Planner<'p> {
    sets: &'p Sets,
    name: &'p str,
    request: &'p SetRequest,
    current: SetContent,
    next: SetContent,
    workflows: BTreeMap<Text, Workflow>,
    changes: Vec<SetChange>,
}

impl Sets {
    pub(super) async fn plan(
        &self,
        name: &str,
        stable: Option<&StableSet>,
        request: &SetRequest,
    ) -> Result<SetPlan, Issues> {
        check_name(name).map_err(|error| error.at("name"))?;
        request.options.validate()?;
        let current =
            stable.map(|stable| SetContent::decode(&stable.version)).transpose()?.unwrap_or_default();
        let mut next = current.merged(request)?;
        next.step = SetStep { base: stable.map(|stable| stable.version.hash.clone()), ..SetStep::default() };
        let mut planner = Planner {
            sets: self,
            name,
            request,
            current,
            next,
            workflows: BTreeMap::new(),
            changes: Vec::new(),
        };
        planner.plan_members().await?;
        planner.plan_functions().await?;
        let Planner { current, next, mut changes, .. } = planner;
        if let Some(stable) = stable.filter(|stable| stable.selector != request.selector) {
            changes.push(SetChange::between("hosts", name, Some(&stable.selector), None, &request.selector));
        }
        if stable.is_some_and(|stable| !stable.is_served) {
            let mut change = SetChange::new(ChangeAction::Change, "hosts", name);
            change.details.push(
                "some serve another version; the lines above compare with the last complete one".into(),
            );
            changes.push(change);
        }
        let needs_rollout = changes.iter().any(SetChange::has_effect) || next.vars != current.vars;
        Ok(SetPlan { content: next, changes, needs_rollout })
    }
}

impl Planner<'_> {
    /// Reports the issues of all members at once.
    async fn plan_members(&mut self) -> Result<(), Issues> {
        let mut issues: Vec<Issue> = Vec::new();
        for (name, member) in self.next.documents.clone() {
            issues.extend(
                self.plan_document(&name, member)
                    .await
                    .err()
                    .into_iter()
                    .flat_map(|found| within(&name, found).0),
            );
        }
        if issues.is_empty() {
            for (name, definition) in self.next.schedules.clone() {
                let planned = self.plan_schedule(&name, &definition).await;
                issues.extend(
                    planned
                        .err()
                        .into_iter()
                        .flat_map(|error| within(&format!("schedules.{name}"), error.into()).0),
                );
            }
        }
        let mut pruned = self.current.documents.clone();
        pruned.retain(|name, _| !self.next.documents.contains_key(name));
        for (name, member) in pruned {
            issues.extend(self.prune_document(name, member.kind).await.err().as_ref().map(Issue::from_error));
        }
        for name in self.current.schedules.keys().filter(|name| !self.next.schedules.contains_key(*name)) {
            let record = self.sets.shared.schedules.record(name).await?;
            self.next.step.former_schedules.extend(record.map(|record| (name.clone(), record)));
            self.changes.push(SetChange::new(ChangeAction::Remove, "schedule", name));
        }
        if issues.is_empty() { Ok(()) } else { Err(Issues(issues)) }
    }

    async fn plan_functions(&mut self) -> Result<()> {
        for change in SetChange::of_functions(&self.current, &self.next, self.request) {
            let name = &change.name;
            match self.sets.functions.rollout_of(name).await? {
                Some((kind, _)) if kind != SET_KIND => return Err(rolled_out(&kind, name)),
                Some((_, set)) if set != self.name => return Err(held_by(&set, name)),
                _ => {}
            }
            if matches!(change.action, ChangeAction::Add | ChangeAction::Change) {
                self.next.step.changed_functions.insert(name.clone());
            }
            self.changes.push(change);
        }
        Ok(())
    }

    async fn prune_document(&mut self, name: Text, kind: MemberKind) -> Result<()> {
        let Sets { flows, shared, .. } = self.sets;
        let stateful = match kind {
            MemberKind::Workflow => None,
            MemberKind::Flow => {
                check_drained(flows, &name).await?;
                flows.health(&name).ok().as_ref().and_then(stateful_node)
            }
            MemberKind::PlacedFlow => {
                shared.check_drained(&name).await?;
                shared.stateful_node(&name).await.ok().flatten()
            }
        };
        let mut change = SetChange::new(ChangeAction::Remove, kind.name(), &name);
        change.details.extend(stateful.map(|node| {
            format!(
                "it only stops, because `{node}` may hold items; `kailash flow remove {name}` deletes them"
            )
        }));
        self.changes.push(change);
        self.next.step.pruned.insert(name, kind);
        Ok(())
    }

    async fn plan_document(&mut self, name: &Text, mut member: SetDocument) -> Result<(), Issues> {
        let sets = self.sets;
        let versions = &sets.subjects.plain;
        check_name(name)?;
        let workflow = versions.build(name, &self.next.member_version(self.name, &member)?).await?;
        versions.check_masks(&workflow)?;
        member.kind = self.kind_of(name, &workflow)?;
        self.check_free(name, member.kind)?;

        let document = self.next.with_vars(&member)?;
        let own = self.current.documents.get(name).map(|own| self.current.with_vars(own)).transpose()?;
        let mut outside = sets
            .workflows
            .newest(name)
            .ok()
            .map(|newest| write(&without_mark(newest.workflow.document()), Dialect::Own))
            .transpose()?;
        if member.kind == MemberKind::PlacedFlow {
            sets.shared.check_placeable(&workflow).await?;
            if let Some(adopted) = sets.shared.placed_definition(name).filter(|_| own.is_none()) {
                check_no_parameters(name, &adopted.parameters)?;
                outside = Some(adopted.document.clone());
                self.next.step.adopted_flows.insert(name.clone(), adopted);
            }
        }
        let change = SetChange::between(member.kind.name(), name, own.as_ref(), outside.as_ref(), &document);
        if change.action != ChangeAction::Unchanged {
            if member.kind == MemberKind::Flow {
                check_no_parameters(name, &sets.flows.parameters(name).await?)?;
                sets.flows.check_rollout(&workflow, Map::new()).await?;
            }
            self.next.step.changed.insert(name.clone());
        }
        self.changes.push(change.kept_unless(self.request.documents.contains_key(name)));
        self.next.documents.insert(name.clone(), member);
        self.workflows.insert(name.clone(), workflow);
        Ok(())
    }

    fn kind_of(&self, name: &Text, workflow: &Workflow) -> Result<MemberKind> {
        let before = self.current.documents.get(name).map(|member| member.kind);
        let is_flow = self.request.flows.contains(name)
            || before.map_or_else(|| self.sets.has_flow(name), |kind| kind != MemberKind::Workflow)
            || self.sets.runs.check_not_flow(workflow, &Params::default()).is_err();
        let kind = match (is_flow, workflow.document().place.is_some()) {
            (false, _) => MemberKind::Workflow,
            (true, false) => MemberKind::Flow,
            (true, true) => MemberKind::PlacedFlow,
        };
        match before.filter(|before| *before != kind) {
            None => Ok(kind),
            Some(before) => {
                let message = format!("the {} `{name}` cannot become a {}", before.name(), kind.name());
                Err(conflict("set.taken", message).with_hint("give it another name, or prune it first"))
            }
        }
    }

    fn check_free(&self, name: &str, kind: MemberKind) -> Result<()> {
        let sets = self.sets;
        if let Some((other, _)) = sets.holding_document(name).filter(|(other, _)| other != self.name) {
            return Err(held_by(&other, name));
        }
        if let Some(rollout) =
            DocumentKind::ALL.into_iter().find(|kind| sets.rollouts.exists(kind.as_str(), name))
        {
            return Err(rolled_out(rollout.as_str(), name));
        }
        if kind != MemberKind::PlacedFlow && sets.shared.placement.has_flow(name) {
            let message = format!("the cluster places the flow `{name}`");
            return Err(conflict("set.taken", message)
                .with_hint("give the document `place`, and list it under `flows`"));
        }
        let owner = if kind == MemberKind::Flow { DocumentKind::Flow } else { DocumentKind::Workflow };
        let is_own = sets.workflows.set_of(name).is_some_and(|set| set == self.name);
        sets.workflows.check_owner(name, is_own.then_some(owner.as_str()))
    }

    async fn plan_schedule(&mut self, name: &Text, definition: &ScheduleDefinition) -> Result<()> {
        if let Some(other) = self.sets.holding_schedule(name).filter(|other| other != self.name) {
            return Err(held_by(&other, name));
        }
        let target = definition.workflow.as_ref();
        if let Some(target) = target {
            let message = match self.next.documents.get(target) {
                Some(member) if member.kind != MemberKind::Workflow => {
                    Some(format!("`{target}` is a flow, which no run can start"))
                }
                None if self.current.documents.contains_key(target) => {
                    Some(format!("its workflow `{target}` is pruned"))
                }
                _ => None,
            };
            message.map_or(Ok(()), |message| Err(Error::invalid("set.invalid", message).at("workflow")))?;
        }
        let schedules = &self.sets.shared.schedules;
        let own = self.current.schedules.get(name);
        schedules
            .check(
                name,
                definition,
                target.and_then(|target| self.workflows.get(target)),
                own != Some(definition),
            )
            .await?;
        let former = if own == Some(definition) { None } else { schedules.record(name).await? };
        let outside = former.as_ref().map(|record| &record.definition);
        let change = SetChange::between("schedule", name, own, outside, definition);
        self.changes.push(change.kept_unless(self.request.schedules.contains_key(name)));
        self.next.step.former_schedules.extend(former.map(|record| (name.clone(), record)));
        Ok(())
    }
}

/// Refuses to take over a flow whose parameters the set would drop.
fn check_no_parameters(name: &str, parameters: &Map) -> Result<()> {
    if parameters.is_empty() {
        return Ok(());
    }
    let message = format!("the flow `{name}` was deployed with parameters, which a set does not have");
    Err(conflict("set.taken", message)
        .with_hint("write them into its document, and deploy that once without `--param`"))
}

fn rolled_out(kind: &str, name: &str) -> Error {
    conflict("set.taken", format!("the rollout `{kind}/{name}` owns the name `{name}`"))
        .with_hint(format!("remove it: `kailash rollout remove {kind}/{name}`"))
}

fn held_by(set: &str, name: &str) -> Error {
    conflict("set.taken", format!("`{name}` belongs to the set `{set}`"))
        .with_hint("use another name, or prune it there")
}
