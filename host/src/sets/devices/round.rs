//! Takes the next step of one set towards its assigned version, and reports the result.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use kailash_core::{Error, Result, Text, from_value, validate::Issues};
use kailash_host_devices::uplink::{ReleaseReply, SetAssignment, SetAssignments, SetPhase, SetReport};
use kailash_host_fleet::rollouts::{RolloutOptions, SET_KIND, describe_failure};
use kailash_host_runs::{flows::FlowStatus, workflows::check_name};
use kailash_runtime::task;
use semver::Version;

use super::{
    ProgramArchive, ProgramOrder, SetAgent,
    download::{ReleaseDownload, own_program, refused},
    files, files_folder,
    leftovers::Leftovers,
    local::{AssignedSet, NextStep},
    release::{DeviceRelease, group_of},
};
use crate::{rollout_subjects::is_flow_working, sets::content::HubMark};

/// Why each set has failed before its rollout. A restart forgets that, since it may bring another config.
pub(super) type Refusals = BTreeMap<Text, Text>;

/// One look at one set.
pub(super) struct SetRound<'r> {
    pub(super) agent: &'r SetAgent,
    pub(super) assignments: &'r SetAssignments,
    pub(super) all_local: &'r BTreeMap<Text, AssignedSet>,
    pub(super) name: &'r Text,
    pub(super) assignment: &'r SetAssignment,
    /// The assigned version, or else the one that the device keeps.
    pub(super) version: Option<&'r Text>,
    pub(super) local: Option<&'r AssignedSet>,
}

impl SetRound<'_> {
    /// Returns whether `step` was taken.
    pub(super) async fn run(
        &self,
        step: &NextStep,
        are_several_changing: bool,
        refusals: &mut Refusals,
    ) -> bool {
        let taken = self.take(step).await;
        // A member may be on its way from another set to this one.
        let may_pass =
            |error: &Error| is_transient(error) || are_several_changing && error.code() == "set.taken";

        match (&taken, step) {
            _ if self.agent.is_switching() => {
                self.report(SetPhase::Applying, Some("trying another program".into()));
            }
            (Ok(()), NextStep::Nothing) => self.report(SetPhase::Running, self.remarks()),
            (Ok(()), NextStep::GiveUp(cause)) => self.report(SetPhase::Failed, Some(cause.clone())),
            (Ok(()), _) => self.report(SetPhase::Applying, None),
            (Err(error), _) if step.is_final() => {
                self.report(SetPhase::Failed, Some(describe_failure(error)));
            }
            (Err(error), _) if may_pass(error) => {
                self.report(SetPhase::Applying, Some(describe_failure(error)));
            }
            (Err(error), _) => {
                tracing::warn!(target: "kailash::host::sets", set = %self.name, %error, "cannot run a set from the hub");
                refusals.insert(self.name.clone(), describe_failure(error));
            }
        }
        taken.is_ok()
    }

    fn stable(&self) -> Option<&HubMark> {
        self.local.and_then(AssignedSet::stable)
    }

    fn leftovers(&self) -> Leftovers<'_> {
        Leftovers { sets: &self.agent.sets, set: self.name }
    }

    /// Returns how a device that runs the set differs from one without a past.
    fn remarks(&self) -> Option<Text> {
        let own_program = &self.stable()?.program_version;
        let mut remarks = Vec::new();
        for flow in self.leftovers().flows_set_aside() {
            remarks.push(format!("it keeps a flow that it could not continue as `{flow}`"));
        }
        if self.agent.files_of(self.name).join(files::SET_ASIDE).exists() {
            let folder = files_folder(self.name);
            remarks.push(format!("it keeps changed files in `{folder}/{}`", files::SET_ASIDE));
        }
        if let Some(other) = own_program.as_ref().and_then(|version| self.set_with_later_program(version)) {
            remarks.push(format!("the set `{other}` names a later program, which takes precedence"));
        }

        if remarks.is_empty() { None } else { Some(remarks.join("; ").into()) }
    }

    async fn take(&self, step: &NextStep) -> Result<()> {
        let stable = self.stable().map(|stable| &stable.version);
        match (step, self.version) {
            _ if self.agent.is_switching() => Ok(()),
            (NextStep::Install, Some(version)) => self.install(version).boxed().await,
            (NextStep::RestoreFiles, Some(version)) => self.restore_files(version).boxed().await,
            (NextStep::Undo, _) => self.agent.sets.rollouts.undo(SET_KIND, self.name).await.map(drop),
            (NextStep::GiveUp(cause), version) if version != stable => {
                self.take_back_program(version, cause.clone()).await
            }
            (NextStep::Nothing | NextStep::GiveUp(_), _) => {
                self.take_back_program(self.assignment.undone.as_ref(), "the rollout was undone".into()).await
            }
            _ => Ok(()),
        }
    }

    async fn install(&self, version: &Text) -> Result<()> {
        check_name(self.name)?;
        self.report(SetPhase::Applying, None);

        let (release, reply) = tokio::select! {
            fetched = self.fetch(version) => fetched?,
            () = self.wait_for_other_assignments() => return Ok(()),
        };
        if self.agent.is_switching() {
            return Ok(());
        }

        // No operator is near a device.
        let mut request = release.request(RolloutOptions { rollback_on_error: None, ..reply.options })?;
        let is_working = |name: &&Text| is_flow_working(&self.agent.sets.flows.counts(name));
        let program = own_program(&release)?;
        let mark = HubMark {
            version: version.clone(),
            attempt: self.assignment.attempt,
            program: program.map(|source| source.program),
            program_version: program.map(|source| source.version.clone()),
            groups: groups_of(&release),
            files: release.files.clone(),
            working_flows: request.documents.keys().filter(is_working).cloned().collect(),
        };

        tracing::info!(target: "kailash::host::sets", set = %self.name, %version, "applying a set from the hub");
        self.agent.sets.check_takes_from_hub(self.name).await?;
        self.leftovers().make_way(&mut request, &reply).boxed().await.map_err(first_error)?;
        let downloads = self.agent.downloads.clone();
        task::blocking(move || downloads.keep(&release.code)).await?;
        self.agent.sets.apply_marked(self.name, request, Some(mark)).await.map(drop).map_err(first_error)
    }

    async fn wait_for_other_assignments(&self) {
        let mut assignments = self.agent.device.watch_assignments();
        drop(assignments.wait_for(|latest| latest.as_ref() != Some(self.assignments)).await);
    }

    /// Returns whether a file of the running version is missing or has changed.
    pub(super) async fn lacks_file(&self) -> Result<bool> {
        // The hub hands out only the files of a version that it assigns.
        let Some(stable) = self.stable().filter(|_| self.assignment.version.is_some()) else {
            return Ok(false);
        };

        let folder = self.agent.files_of(self.name);
        let hashes = stable.files.clone();
        let is_lacking = move |(path, hash): (Text, _)| files::is_lacking(&folder.join(path.as_str()), hash);
        task::blocking(move || Ok(hashes.into_iter().any(is_lacking))).await
    }

    async fn restore_files(&self, version: &Text) -> Result<()> {
        let Self { agent, name: set, .. } = *self;
        let hub = agent.device.set_downloader().await?;
        let reply = hub.release(set, version, Some(version.clone())).await?;
        let release: DeviceRelease = from_value(&reply.content)?;

        let progress = |text: String| self.report(SetPhase::Applying, Some(text.into()));
        let download = ReleaseDownload { agent, set, hub, progress: &progress };
        tokio::select! {
            fetched = download.fetch_content(&release) => fetched?,
            () = self.wait_for_other_assignments() => return Ok(()),
        }
        let downloads = agent.downloads.clone();
        task::blocking(move || downloads.keep(&release.code)).await?;
        tracing::warn!(target: "kailash::host::sets", %set, "files of a set were missing or changed, and are restored");

        // A node may have read the damaged file at its start.
        let flows = &agent.sets.flows;
        for (name, _) in agent.sets.workflows.members_of(set) {
            if flows
                .get(&name)
                .is_ok_and(|flow| matches!(flow.standing, FlowStatus::Running | FlowStatus::Failed))
            {
                flows.restart(&name).await?;
            }
        }
        Ok(())
    }

    async fn fetch(&self, version: &Text) -> Result<(DeviceRelease, ReleaseReply)> {
        let agent = self.agent;
        let progress = |text: String| self.report(SetPhase::Applying, Some(text.into()));
        let hub = agent.device.set_downloader().await?;
        let reply =
            hub.release(self.name, version, self.stable().map(|stable| stable.version.clone())).await?;
        let release: DeviceRelease = from_value(&reply.content)?;

        let folder = agent.files_of(self.name);
        let mut kept = groups_of(&release);
        kept.extend(self.local.map(AssignedSet::needed_groups).unwrap_or_default());
        task::blocking(move || files::remove_other_groups(&folder, &kept)).await?;

        // The program comes first, because only it may know the node types of the set.
        let download = ReleaseDownload { agent, set: self.name, hub, progress: &progress };
        if let Some(source) = own_program(&release)?.filter(|source| self.may_install(source)) {
            let embedded = || refused("a device inside another program cannot replace that".into());
            let order = ProgramOrder {
                set: self.name.clone(),
                version: version.clone(),
                attempt: self.assignment.attempt,
                program: source.program,
                options: reply.options.clone(),
            };
            download.install_program(source, order, agent.installer.clone().ok_or_else(embedded)?).await?;
        }

        if !agent.is_switching() {
            download.fetch_content(&release).await?;
        }
        Ok((release, reply))
    }

    /// Of the programs that its sets name, a device runs the latest, in whatever order it has got them.
    fn may_install(&self, source: &ProgramArchive) -> bool {
        self.set_with_later_program(&source.version).is_none()
    }

    fn set_with_later_program(&self, version: &str) -> Option<&Text> {
        let own = Version::parse(version).ok()?;
        for (name, other) in self.all_local.iter().filter(|(name, _)| *name != self.name) {
            let Some(mark) = other.stable().filter(|mark| mark.program.is_some()) else { continue };
            // A mark of an earlier release lacks the version. That set may have brought the running program.
            let version = mark.program_version.as_deref().unwrap_or(env!("CARGO_PKG_VERSION"));
            if Version::parse(version).is_ok_and(|version| version > own) {
                return Some(name);
            }
        }
        None
    }

    async fn take_back_program(&self, version: Option<&Text>, cause: Text) -> Result<()> {
        let Some((installer, version)) = self.agent.installer.clone().zip(version.cloned()) else {
            return Ok(());
        };
        let set = self.name.clone();
        let needed = self.stable().and_then(|stable| stable.program);
        task::blocking(move || match needed {
            Some(program) if installer.runs(program)? => Ok(()),
            _ => installer.take_back(&set, &version, &cause),
        })
        .await
    }

    fn report(&self, phase: SetPhase, detail: Option<Text>) {
        let report = SetReport {
            version: self.version.cloned().unwrap_or_default(),
            attempt: self.assignment.attempt,
            phase,
            detail,
            ..self.local.map(AssignedSet::observation).unwrap_or_default()
        };
        self.agent.device.report_sets(|reports| drop(reports.insert(self.name.clone(), report)));
    }
}

/// Returns whether `error` passes by itself, or is no fault of the version.
fn is_transient(error: &Error) -> bool {
    // Whatever a hub, a proxy or a sign-in page answers, the version has not been tried.
    error.code().starts_with("hub.")
        || matches!(error.code(), "artifact.busy" | "host.stopping" | "rollout.in_progress")
}

fn groups_of(release: &DeviceRelease) -> BTreeSet<Text> {
    release.files.keys().map(|path| group_of(path).into()).collect()
}

fn first_error(issues: Issues) -> Error {
    let first = issues.errors().next().cloned();
    first.map_or_else(|| issues.into(), Error::from)
}
