//! Checks a request, and derives the next content of a set and its changes from it.

use std::collections::BTreeMap;

use kailash_core::{
    Error, Map, Result, Text, Value, Workflow,
    format::write,
    validate::{Issue, Issues},
    workflow::{Dialect, Params},
};
use kailash_host_fleet::{
    rollouts::{DocumentKind, SET_KIND, StableSet},
    schedules::ScheduleDefinition,
};
use kailash_host_runs::workflows::{check_name, without_mark};
use kailash_runtime::FlowChange;

use super::{
    ChangeAction, SetChange, SetRequest, Sets, conflict,
    content::{MemberKind, SetContent, SetDocument, SetStep},
    merge::within,
    subject::stateful_node,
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
    /// The former names of the flows that continue under a new one.
    renamed: Vec<Text>,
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
            renamed: Vec::new(),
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

    /// Returns whether `workflow` has a node for flows, and nothing would run it as a workflow.
    pub(super) fn is_flow_by_default(&self, content: &SetContent, workflow: &Workflow) -> bool {
        workflow.node_for_flows().is_some() && !self.is_run(content, workflow)
    }

    /// Returns whether `workflow` is made for callers, or a schedule or another document starts its runs.
    fn is_run(&self, content: &SetContent, workflow: &Workflow) -> bool {
        if workflow.has_signature() {
            return true;
        }

        let name = workflow.name();
        let is_scheduled =
            content.schedules.values().any(|schedule| schedule.workflow.as_ref() == Some(name));
        let is_called_in_set =
            content.documents.values().any(|member| starts_runs_of(&member.document, name));

        let mut stored =
            self.workflows.names().into_iter().filter_map(|other| self.workflows.newest(&other).ok());
        let is_called = stored.any(|other| {
            write(other.workflow.document(), Dialect::Own)
                .is_ok_and(|document| starts_runs_of(&document, name))
        });
        is_scheduled || is_called_in_set || is_called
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
        pruned.retain(|name, _| !self.next.documents.contains_key(name) && !self.renamed.contains(name));
        for (name, member) in pruned {
            self.prune_document(name, member.kind).await;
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

    async fn prune_document(&mut self, name: Text, kind: MemberKind) {
        let Sets { flows, shared, .. } = self.sets;
        let health = match kind {
            MemberKind::Workflow => BTreeMap::new(),
            MemberKind::Flow => flows.health(&name).unwrap_or_default(),
            MemberKind::PlacedFlow => {
                shared.placement.flow(&name).await.map(|flow| flow.health).unwrap_or_default()
            }
        };
        let stateful = stateful_node(&health);
        let letters: u64 = health.values().map(|node| node.dead_letters).sum();

        let mut change = SetChange::new(ChangeAction::Remove, kind.name(), &name);
        change.details.extend(stateful.map(|node| {
            format!(
                "it only stops, because `{node}` may hold items; `kailash flow remove {name}` deletes them"
            )
        }));
        if letters > 0 {
            change.details.push(format!(
                "it only stops, and keeps its dead letters until `kailash flow remove {name}`"
            ));
        }
        self.changes.push(change);
        self.next.step.pruned.insert(name, kind);
    }

    async fn plan_document(&mut self, name: &Text, mut member: SetDocument) -> Result<(), Issues> {
        let sets = self.sets;
        let versions = &sets.subjects.plain;
        check_name(name)?;
        let workflow = versions.build(name, &self.next.member_version(self.name, &member)?).await?;
        versions.check_warnings(&workflow)?;
        member.kind = self.kind_of(name, &workflow)?;
        member.files = workflow.hash_of_files()?;
        self.check_free(name, member.kind)?;

        let document = self.next.with_vars(&member)?;
        let former = self.former_name(name, &workflow, member.kind)?;
        let earlier = self.current.documents.get(former.as_ref().unwrap_or(name));
        let changes_kind = earlier.is_some_and(|earlier| earlier.kind != member.kind);
        let changes_files = earlier.is_some_and(|earlier| earlier.files != member.files);
        let own = earlier.map(|own| self.current.with_vars(own)).transpose()?;
        let mut outside = sets
            .workflows
            .newest(name)
            .ok()
            .map(|newest| write(&without_mark(newest.workflow.document()), Dialect::Own))
            .transpose()?;
        let mut plan = FlowChange::default();
        if member.kind == MemberKind::PlacedFlow {
            plan = sets.shared.check_placeable(&workflow).await?;
            let deployed_as = former.as_ref().unwrap_or(name);
            if let Some(adopted) = sets.shared.placed_definition(deployed_as).filter(|_| own.is_none()) {
                check_no_parameters(deployed_as, &adopted.parameters)?;
                outside = Some(adopted.document.clone());
                self.next.step.adopted_flows.insert(deployed_as.clone(), adopted);
            }
        }

        let mut change =
            SetChange::between(member.kind.name(), name, own.as_ref(), outside.as_ref(), &document);
        if changes_kind {
            change.action = ChangeAction::Change;
            change.details.push(format!("it becomes a {}", member.kind.name()));
        }
        if changes_files && change.action == ChangeAction::Unchanged {
            change.action = ChangeAction::Change;
            change.details.push("a `workflow_file` has changed".into());
        }
        if change.action != ChangeAction::Unchanged {
            if member.kind == MemberKind::Flow {
                check_no_parameters(name, &sets.flows.parameters(former.as_ref().unwrap_or(name)).await?)?;
                plan = sets.flows.check_rollout(&workflow, Map::new()).await?;
            }
            if plan.is_notable() {
                change.details.extend(plan.nodes.iter().map(|node| format!("node {node}")));
            }
            self.next.step.changed.insert(name.clone());
        }
        if let Some(source) = workflow.endless_source()
            && member.kind == MemberKind::Workflow
            && !self.sets.is_run(&self.next, &workflow)
        {
            change.details.push(format!(
                "warning: nothing runs it, although `{source}` has no limit; list it under `flows` in kailash.yaml"
            ));
        }

        self.renamed.extend(former);
        self.changes.push(change.kept_unless(self.request.documents.contains_key(name)));
        self.next.documents.insert(name.clone(), member);
        self.workflows.insert(name.clone(), workflow);
        Ok(())
    }

    /// Returns the former name of a flow that continues under `name`, and checks that the set may have that flow.
    fn former_name(&self, name: &Text, workflow: &Workflow, kind: MemberKind) -> Result<Option<Text>> {
        let is_new = !self.current.documents.contains_key(name) && !self.sets.has_flow(name);
        let Some(former) = self.continued_flow(name, workflow).filter(|_| is_new) else { return Ok(None) };

        self.check_free(former, kind)?;
        Ok(Some(former.into()))
    }

    /// Returns the existing flow that `workflow` names as its former self, or whose renaming it undoes.
    fn continued_flow<'w>(&'w self, name: &str, workflow: &'w Workflow) -> Option<&'w str> {
        let former = self.current.renamed_from(name, workflow.document().former_name(), self.request);
        former.filter(|former| self.sets.has_flow(former))
    }

    fn kind_of(&self, name: &Text, workflow: &Workflow) -> Result<MemberKind> {
        let before = self.current.documents.get(name).map(|member| member.kind);
        let is_new = before.is_none() && self.sets.workflows.newest(name).is_err();
        let is_flow = self.request.flows.contains(name)
            || before.map_or_else(|| self.sets.has_flow(name), |kind| kind != MemberKind::Workflow)
            || self.sets.runs.check_not_flow(workflow, &Params::default()).is_err()
            || before.is_none() && self.continued_flow(name, workflow).is_some()
            || is_new && self.sets.is_flow_by_default(&self.next, workflow);
        let kind = match (is_flow, workflow.document().place.is_some()) {
            (false, _) => MemberKind::Workflow,
            (true, false) => MemberKind::Flow,
            (true, true) => MemberKind::PlacedFlow,
        };
        match before.filter(|before| *before != kind && *before != MemberKind::Workflow) {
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
        let is_own = sets.workflows.set_of(name).is_some_and(|set| set == self.name);
        if is_own { Ok(()) } else { sets.workflows.check_owner(name, None) }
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

/// Returns whether `document` has a `StartRun` for the workflow `name`, at any depth.
fn starts_runs_of(document: &Value, name: &str) -> bool {
    let text_at = |value: &Value, key| value.get(key).and_then(Value::as_str).map(str::to_owned);
    match document {
        Value::Map(fields) => {
            let is_start =
                text_at(document, "type").is_some_and(|type_name| type_name.starts_with("StartRun"));
            let target = document.get("config").and_then(|config| text_at(config, "workflow"));
            is_start && target.as_deref() == Some(name)
                || fields.values().any(|value| starts_runs_of(value, name))
        }
        Value::List(values) => values.iter().any(|value| starts_runs_of(value, name)),
        _ => false,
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
