//! Rolls out a set on this host, by passing each of its members to the subject of its kind.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, Weak},
};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Text, locks::MutexExt};
use kailash_edge::desired::{CallSample, IdleNode};
use kailash_host_fleet::rollouts::{DocumentKind, RolloutSubject, SubjectVersion};
use kailash_host_runs::flows::{FlowStatus, Flows};
use kailash_runtime::NodeHealth;

use super::{
    content::{MemberKind, SetContent, flow_names},
    shared::SharedMembers,
};
use crate::rollout_subjects::DocumentSubjects;

pub(super) struct SetSubject {
    subjects: DocumentSubjects,
    flows: Flows,
    functions: Arc<dyn RolloutSubject>,
    /// Weak, because schedules hold the rollouts that hold this subject.
    shared: Weak<SharedMembers>,
    sets: Mutex<HashMap<Text, LocalSet>>,
}

/// What this host has of a set.
#[derive(Default)]
struct LocalSet {
    /// The changed documents of the version that was staged or served last.
    judged: Vec<(Text, MemberKind)>,
    judged_functions: BTreeSet<Text>,
    /// The functions that are staged or served. None outlives the process.
    functions: BTreeSet<Text>,
}

impl SetSubject {
    pub(super) fn new(
        subjects: DocumentSubjects,
        flows: &Flows,
        functions: Arc<dyn RolloutSubject>,
        shared: &Arc<SharedMembers>,
    ) -> Self {
        Self {
            subjects,
            flows: flows.clone(),
            functions,
            shared: Arc::downgrade(shared),
            sets: Mutex::default(),
        }
    }

    /// The hosts only register a placed flow. The cluster deploys it when the rollout has completed.
    fn subject(&self, kind: MemberKind) -> Option<&dyn RolloutSubject> {
        match kind {
            MemberKind::Workflow => Some(&*self.subjects.workflow),
            MemberKind::Flow => Some(&*self.subjects.flow),
            MemberKind::PlacedFlow => None,
        }
    }

    fn judged(&self, set: &str) -> impl Iterator<Item = (Text, &dyn RolloutSubject)> {
        let judged = self.sets.locked().get(set).map(|local| local.judged.clone()).unwrap_or_default();
        judged.into_iter().filter_map(|(name, kind)| Some((name, self.subject(kind)?)))
    }

    /// Returns the sum of the samples of the members that the gates judge.
    fn merge_samples(&self, set: &str, sample_of: fn(&dyn RolloutSubject, &str) -> CallSample) -> CallSample {
        let functions = self.local(set, |local| local.judged_functions.clone());
        let functions = functions.iter().map(|name| self.functions.observed(name));
        CallSample::merge(self.judged(set).map(|(name, subject)| sample_of(subject, &name)).chain(functions))
    }

    fn judge(&self, set: &str, content: &SetContent) {
        let changed = content.documents.iter().filter(|(name, _)| content.step.changed.contains(*name));
        self.local(set, |local| {
            local.judged = changed.map(|(name, member)| (name.clone(), member.kind)).collect();
            local.judged_functions.clone_from(&content.step.changed_functions);
        });
    }

    fn local<T>(&self, set: &str, access: impl FnOnce(&mut LocalSet) -> T) -> T {
        access(self.sets.locked().entry(set.into()).or_default())
    }

    async fn release_other_functions(&self, set: &str, content: &SetContent) -> Result<()> {
        let kept = content.functions.keys().cloned().collect();
        let known = self.local(set, |local| std::mem::replace(&mut local.functions, kept));
        for name in known.iter().filter(|name| !content.functions.contains_key(*name)) {
            self.functions.serve(name, None).await?;
        }
        Ok(())
    }

    /// Returns the flows of this host that a flow of `content` continues under another name.
    fn renamed_flows(&self, content: &SetContent) -> Vec<Text> {
        let mut renamed = Vec::new();
        for (name, member) in content.documents.iter().filter(|(_, member)| member.kind == MemberKind::Flow) {
            renamed.extend(
                self.flows.continued_name(name, member.former_name()).filter(|former| former != name),
            );
        }
        renamed
    }

    /// Releases the documents of `set` that `content` lacks, and its flows that are none there. A flow with durable links
    /// only stops, and a pruned one first processes the items in them. The flows that are about to be `renamed` run on.
    async fn release_others(&self, set: &str, content: &SetContent, renamed: &[Text]) -> Result<()> {
        for (name, kind) in self.subjects.plain.workflows.members_of(set) {
            let is_flow = kind == DocumentKind::Flow.as_str();
            let stays = content
                .documents
                .get(&name)
                .is_some_and(|member| !is_flow || member.kind == MemberKind::Flow);
            if stays {
                continue;
            }

            if is_flow && renamed.contains(&name) {
                self.flows.offer_for_renaming(&name).await.map_err(|error| within(&name, error))?;
                continue;
            }
            if is_flow && content.step.pruned.contains_key(&name) {
                self.flows.drain(&name).await.map_err(|error| within(&name, error))?;
            }
            let subject: &dyn RolloutSubject =
                if is_flow { &*self.subjects.flow } else { &*self.subjects.workflow };
            subject.serve(&name, None).await.map_err(|error| within(&name, error))?;
        }
        Ok(())
    }
}

#[async_trait]
impl RolloutSubject for SetSubject {
    async fn stage(&self, set: &str, version: &SubjectVersion) -> Result<()> {
        let content = SetContent::decode(version)?;
        for (name, member) in &content.documents {
            let version = content.member_version(set, member)?;
            let staged = match self.subject(member.kind) {
                Some(subject) => subject.stage(name, &version).await,
                None => self.subjects.plain.stage(name, &version).await.map(drop),
            };
            staged.map_err(|error| within(name, error))?;
        }
        for (name, version) in &content.functions {
            self.local(set, |local| local.functions.insert(name.clone()));
            self.functions.stage(name, version).await.map_err(|error| within(name, error))?;
        }
        self.judge(set, &content);
        Ok(())
    }

    async fn serve(&self, set: &str, version: Option<&SubjectVersion>) -> Result<()> {
        let content = version.map(SetContent::decode).transpose()?.unwrap_or_default();
        let mut members: Vec<_> = content.documents.iter().collect();
        // A flow may start runs of the workflows.
        members.sort_by_key(|(_, member)| member.kind == MemberKind::Flow);
        // First, because a new flow may need the port or the files of one that leaves.
        let renamed = self.renamed_flows(&content);
        self.release_others(set, &content, &renamed).await?;
        // Functions come before the documents that call them, and leave after them.
        for (name, version) in &content.functions {
            self.functions.serve(name, Some(version)).await.map_err(|error| within(name, error))?;
        }
        for (name, member) in members {
            let version = content.member_version(set, member)?;
            let served = match self.subject(member.kind) {
                Some(subject) => subject.serve(name, Some(&version)).await,
                None => self.subjects.plain.serve(name, &version).await.map(drop),
            };
            served.map_err(|error| within(name, error))?;
        }
        for name in content.hub.iter().flat_map(|mark| &mark.working_flows) {
            self.subjects.flow.recall_working(name);
        }
        if !renamed.is_empty() {
            self.release_others(set, &content, &[]).await?;
        }
        self.release_other_functions(set, &content).await?;
        self.judge(set, &content);
        if version.is_none() {
            self.sets.locked().remove(set);
        }
        Ok(())
    }

    async fn complete(&self, set: &str, version: &SubjectVersion) -> Result<()> {
        let pruned = SetContent::decode(version)?.step.pruned;
        for (name, _) in self.subjects.plain.workflows.members_of(set) {
            // A flow with state, items or dead letters stays stopped.
            let is_idle = self.flows.get(&name).is_ok_and(|flow| flow.standing != FlowStatus::Running);
            if !pruned.contains_key(&name) || !is_idle {
                continue;
            }

            if self.flows.is_empty(&name).await.unwrap_or(false) {
                self.subjects.flow.delete_state(&name).await?;
            } else {
                let message = format!(
                    "the pruned flow `{name}` only stops, because it has state, items or dead letters"
                );
                let error = super::conflict("set.waiting", message);
                tracing::info!(target: "kailash::host::sets::subject", set, code = error.code(), "{error}; `kailash flow remove` deletes it");
            }
        }
        Ok(())
    }

    async fn settle(
        &self,
        left: Option<&SubjectVersion>,
        wanted: Option<&SubjectVersion>,
        is_undo: bool,
    ) -> Result<()> {
        let stopping = || Error::new(ErrorKind::Unavailable, "host.stopping", "the host is stopping");
        let shared = self.shared.upgrade().ok_or_else(stopping)?;
        let left = left.map(SetContent::decode).transpose()?.unwrap_or_default();
        // No version lies before the first, so only its removal can undo it.
        let is_undo = is_undo || wanted.is_none() && left.step.base.is_none();
        let wanted = wanted.map(SetContent::decode).transpose()?.unwrap_or_default();
        shared.switch(&left, &wanted, is_undo).await
    }

    async fn start_schedules(&self, candidate: &SubjectVersion) -> Result<()> {
        let Some(shared) = self.shared.upgrade() else { return Ok(()) };
        for (name, definition) in &SetContent::decode(candidate)?.schedules {
            shared.schedules.set(name, definition).await?;
        }
        Ok(())
    }

    fn serves_own_version(&self, set: &str) -> bool {
        self.judged(set).any(|(name, subject)| subject.serves_own_version(&name))
    }

    fn observed(&self, set: &str) -> CallSample {
        self.merge_samples(set, |subject, name| subject.observed(name))
    }

    fn baseline(&self, set: &str) -> CallSample {
        self.merge_samples(set, |subject, name| subject.baseline(name))
    }

    fn last_error(&self, set: &str) -> Option<Text> {
        self.judged(set)
            .find_map(|(name, subject)| Some(format!("`{name}`, {}", subject.last_error(&name)?).into()))
    }

    fn idle_node(&self, set: &str) -> Option<IdleNode> {
        // Every member is asked, because each one follows its nodes from look to look.
        let of_member = |(name, subject): (Text, &dyn RolloutSubject)| {
            let node = subject.idle_node(&name)?;
            Some(IdleNode { reason: format!("`{name}`: {}", node.reason).into(), ..node })
        };
        self.judged(set).filter_map(of_member).min_by_key(|node| !node.has_error)
    }

    fn adds_flow(&self, previous: Option<&SubjectVersion>, candidate: &SubjectVersion) -> bool {
        !flow_names(candidate).is_subset(&previous.map(flow_names).unwrap_or_default())
    }

    async fn hold_failed_items(&self, set: &str, holds: bool) -> Result<()> {
        let judged: Vec<Text> = self.judged(set).map(|(name, _)| name).collect();
        let members = self.subjects.plain.workflows.members_of(set).into_iter().map(|(name, _)| name);
        for name in members.chain(judged.clone()).filter(|name| self.flows.get(name).is_ok()) {
            self.subjects.flow.hold_failed_items(&name, holds && judged.contains(&name)).await?;
        }
        Ok(())
    }

    fn held_failure(&self, set: &str) -> Option<Error> {
        self.judged(set).find_map(|(name, subject)| Some(within(&name, subject.held_failure(&name)?)))
    }
}

fn within(member: &str, error: Error) -> Error {
    let place = error.place().map_or_else(|| format!("`{member}`"), |place| format!("`{member}`, {place}"));
    error.at(place)
}

/// Returns a node whose saved state may hold items.
pub(super) fn stateful_node(health: &BTreeMap<Text, NodeHealth>) -> Option<Text> {
    health.iter().find(|(_, health)| health.holds_state).map(|(node, _)| node.clone())
}
