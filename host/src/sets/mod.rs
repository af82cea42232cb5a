//! Sets: workflows, flows, functions, schedules and vars that one rollout stages, serves and undoes together.
//!
//! ```text
//! request ──plan──> the next content ──rollout──> each host serves the documents (subject)
//!                                          └─ at its end ─> the leader stores schedules and placed flows (shared)
//! ```

mod change;
mod content;
#[cfg(feature = "serve")]
pub mod devices;
mod difference;
mod merge;
mod plan;
mod shared;
mod subject;

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value, validate::Issues, workflow::Document};
use kailash_host_fleet::{
    functions::{FunctionCode, Functions},
    placement::Placement,
    rollouts::{HostSelector, RolloutOptions, RolloutRequest, RolloutStatus, Rollouts, SET_KIND, StableSet},
    schedules::{ScheduleDefinition, Schedules},
};
use kailash_host_runs::{flows::Flows, runs::Runs, workflows::Workflows};

pub use self::change::{ChangeAction, SetChange};
use self::{
    content::{HubMark, SetContent},
    shared::SharedMembers,
    subject::SetSubject,
};
use crate::rollout_subjects::DocumentSubjects;

/// What a set should hold.
#[derive(Clone, Debug, Default)]
pub struct SetRequest {
    /// The documents, by name.
    pub documents: BTreeMap<Text, Value>,
    /// The documents that run as flows, besides those that cannot run otherwise.
    pub flows: Vec<Text>,
    /// The schedules, by name.
    pub schedules: BTreeMap<Text, ScheduleDefinition>,
    /// The functions, by name.
    pub functions: BTreeMap<Text, FunctionCode>,
    /// The values for the vars of the documents.
    pub vars: Map,
    /// The hosts that serve the set.
    pub selector: HostSelector,
    /// The strategy and the gates.
    pub options: RolloutOptions,
    /// Whether the set loses the members that the request lacks.
    pub prunes: bool,
    /// Whether only the changes are computed.
    pub is_dry_run: bool,
}

/// What a request changes.
pub struct AppliedSet {
    /// One entry for each member.
    pub changes: Vec<SetChange>,
    /// `None` for a dry run, and if the hosts serve this content already.
    pub rollout: Option<RolloutStatus>,
}

/// A handle to the sets of a host, or of its cluster.
#[derive(Clone)]
pub struct Sets {
    rollouts: Rollouts,
    workflows: Workflows,
    flows: Flows,
    functions: Functions,
    runs: Runs,
    subjects: DocumentSubjects,
    shared: Arc<SharedMembers>,
}

impl Sets {
    /// Creates the handle, and registers the subject of sets with `rollouts`.
    pub(crate) fn new(
        rollouts: &Rollouts,
        subjects: DocumentSubjects,
        runs: &Runs,
        flows: &Flows,
        functions: &Functions,
        schedules: &Schedules,
        placement: &Placement,
    ) -> Self {
        let workflows = subjects.plain.workflows.clone();
        let shared = Arc::new(SharedMembers {
            workflows: workflows.clone(),
            schedules: schedules.clone(),
            placement: placement.clone(),
        });
        let subject = SetSubject::new(subjects.clone(), flows, functions.subject(), &shared);
        rollouts.register(SET_KIND, Arc::new(subject));
        Self {
            rollouts: rollouts.clone(),
            workflows,
            flows: flows.clone(),
            functions: functions.clone(),
            runs: runs.clone(),
            subjects,
            shared,
        }
    }

    /// Starts the rollout that makes the set `name` hold what `request` has.
    ///
    /// # Errors
    /// The issues of every member; code `set.taken` for a name that has another owner; those of [`Rollouts::start`].
    pub async fn apply(&self, name: &str, request: SetRequest) -> Result<AppliedSet, Issues> {
        self.apply_marked(name, request, None).await
    }

    /// Refuses a set from the hub if the device has one of its own under that `name`.
    #[cfg(feature = "serve")]
    async fn check_takes_from_hub(&self, name: &str) -> Result<()> {
        check_origin(name, self.rollouts.stable_set(name).await?.as_ref(), true)
    }

    async fn apply_marked(
        &self,
        name: &str,
        mut request: SetRequest,
        hub: Option<HubMark>,
    ) -> Result<AppliedSet, Issues> {
        let required = request.functions.values().flat_map(|code| &code.spec.required_capabilities);
        request.selector.capabilities.extend(required.cloned());
        let stable = self.rollouts.stable_set(name).await?;
        check_origin(name, stable.as_ref(), hub.is_some())?;
        let plan = self.plan(name, stable.as_ref(), &request).await?;
        if request.is_dry_run || !plan.needs_rollout && hub.is_none() {
            return Ok(AppliedSet { changes: plan.changes, rollout: None });
        }
        let SetRequest { selector, options, .. } = request;
        let version = SetContent { hub, ..plan.content }.encode()?;
        let request = RolloutRequest { kind: SET_KIND.into(), name: name.into(), version, selector, options };
        let rollout = self.rollouts.start_after(request, stable.map(|stable| stable.version.hash)).await?;
        Ok(AppliedSet { changes: plan.changes, rollout: Some(rollout) })
    }

    /// Starts the rollout that replaces one document of the set `name`. Returns `None` if it is unchanged.
    ///
    /// # Errors
    /// As [`Sets::apply`].
    pub async fn deploy_document(
        &self,
        name: &str,
        member: &str,
        document: Value,
    ) -> Result<Option<RolloutStatus>, Issues> {
        self.amend(name, |request| drop(request.documents.insert(member.into(), document))).await
    }

    /// Like [`Sets::deploy_document`], for a schedule.
    ///
    /// # Errors
    /// As [`Sets::apply`].
    pub async fn deploy_schedule(
        &self,
        name: &str,
        member: &str,
        definition: ScheduleDefinition,
    ) -> Result<Option<RolloutStatus>, Issues> {
        self.amend(name, |request| drop(request.schedules.insert(member.into(), definition))).await
    }

    async fn amend(
        &self,
        name: &str,
        change: impl FnOnce(&mut SetRequest),
    ) -> Result<Option<RolloutStatus>, Issues> {
        let stable = self.rollouts.stable_set(name).await?.ok_or_else(|| {
            let message = format!("the first rollout of the set `{name}` has not completed");
            conflict("rollout.in_progress", message).with_hint("wait for its end, or use `kailash apply`")
        })?;
        let vars = SetContent::decode(&stable.version)?.vars;
        let mut request =
            SetRequest { vars, selector: stable.selector, options: stable.options, ..SetRequest::default() };
        change(&mut request);
        Ok(self.apply(name, request).await?.rollout)
    }

    /// Returns the set that holds the document `name`, and that document before it gets the vars of the set.
    #[must_use]
    pub fn holding_document(&self, name: &str) -> Option<(Text, Value)> {
        self.contents().find_map(|(set, mut content)| Some((set, content.documents.remove(name)?.document)))
    }

    /// Gives `document` the vars of the set that holds its name, if one does.
    pub fn add_vars(&self, document: &mut Document) {
        if let Some((_, content)) =
            self.contents().find(|(_, content)| content.documents.contains_key(&document.name))
        {
            document.default_vars_to(&content.vars);
        }
    }

    /// Returns the set that holds the schedule `name`.
    #[must_use]
    pub fn holding_schedule(&self, name: &str) -> Option<Text> {
        self.contents().find(|(_, content)| content.schedules.contains_key(name)).map(|(set, _)| set)
    }

    fn has_flow(&self, name: &str) -> bool {
        self.flows.get(name).is_ok() || self.shared.placement.has_flow(name)
    }

    fn contents(&self) -> impl Iterator<Item = (Text, SetContent)> {
        let versions = self.rollouts.set_versions().into_iter();
        versions.filter_map(|(set, version)| Some((set, SetContent::decode(&version).ok()?)))
    }
}

/// Keeps a device's hub and its local users from replacing each other's sets.
fn check_origin(name: &str, stable: Option<&StableSet>, is_from_hub: bool) -> Result<()> {
    match stable.map(|stable| HubMark::of(&stable.version).is_some()) {
        Some(true) if !is_from_hub => Err(conflict("set.taken", format!("the hub assigns the set `{name}`"))
            .with_hint("apply its folder at the hub")),
        Some(false) if is_from_hub => {
            Err(conflict("set.taken", format!("the device has a set `{name}` of its own"))
                .with_hint(format!("rename one, or run `kailash rollout remove set/{name}` on the device")))
        }
        _ => Ok(()),
    }
}

fn conflict(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never)
}
