//! The hub's side: turns a request into a release, and shows its rollout like that to hosts.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use kailash_core::{
    Error, Registry, Result, Text, Value, WorkflowBuilder,
    artifact::{ArtifactHash, ArtifactStore, missing_error},
    format::document_of,
    from_value, to_ordered_value,
    validate::Issues,
};
use kailash_host_base::artifacts::Artifacts;
use kailash_host_devices::hub::{
    Hub,
    sets::{AssignedVersion, RolloutDevice, RolloutSnapshot},
};
use kailash_host_fleet::rollouts::{
    DeploymentStrategy, HostSelector, MAX_VERSION_BYTES, RolloutHostStatus, RolloutState, RolloutStatus,
    SubjectVersion,
};
use kailash_host_runs::workflows::check_name;
use kailash_nodes::dataset::{DatasetManifest, MAX_MANIFEST_BYTES};
use kailash_runtime::task;

use super::{
    DEVICES_KIND, DeviceTarget,
    release::{DeviceRelease, group_of},
};
use crate::sets::{
    AppliedSet, SetChange, SetRequest,
    content::{MemberKind, SetContent},
    merge::within,
};

/// The sets that a hub assigns to its devices.
pub struct DeviceSets<'h> {
    /// The hub.
    pub hub: &'h Hub,
    /// The artifacts of its host.
    pub artifacts: &'h Artifacts,
}

impl DeviceSets<'_> {
    /// Starts the rollout of the set `name`. Node types, vars and policy are the device's.
    ///
    /// # Errors
    /// Code `set.invalid`, `artifact.missing`, `rollout.no_hosts` or `rollout.in_progress`.
    pub async fn apply(
        &self,
        name: &str,
        mut request: SetRequest,
        target: DeviceTarget,
    ) -> Result<AppliedSet, Issues> {
        check_name(name).map_err(|error| error.at("name"))?;
        request.options.validate()?;
        request.options.strategy.get_or_insert(DeploymentStrategy::Canary);
        if request.selector != HostSelector::default() {
            return Err(Error::invalid("set.invalid", "a set has either `hosts` or `devices`").into());
        }
        let sets = self.hub.sets();
        sets.check_selector(&target.selector).boxed().await?;
        let (stable, current) = sets.stable(name).boxed().await?.unzip();
        let current: DeviceRelease = current.as_ref().map(from_value).transpose()?.unwrap_or_default();
        let mut next = merge(&current, &request, &target)?;
        let mut changes = compare(&current, &next, &request)?;
        if let Some(stable) = stable.as_ref().filter(|stable| stable.selector != target.selector) {
            changes.push(SetChange::between("devices", name, Some(&stable.selector), None, &target.selector));
        }
        if request.is_dry_run {
            return Ok(AppliedSet { changes, rollout: None });
        }
        let store = self.artifacts.store()?;
        let (artifacts, next) =
            task::blocking(move || Ok((list_artifacts(&mut next, &*store)?, next))).await?;
        let SubjectVersion { version, payload, .. } = encode(&next)?;
        let candidate = AssignedVersion { version, selector: target.selector, artifacts };
        sets.start(name, candidate, &payload, request.options, stable.as_ref()).boxed().await?;
        Ok(AppliedSet { changes, rollout: Some(self.status(name).await?) })
    }

    /// Returns the rollout of a set.
    ///
    /// # Errors
    /// Code `rollout.not_found`.
    pub async fn status(&self, name: &str) -> Result<RolloutStatus> {
        self.hub.sets().snapshot(name).boxed().await.map(status_of)
    }

    /// Returns all rollouts.
    ///
    /// # Errors
    /// Code `hub.storage`.
    pub async fn list(&self) -> Result<Vec<RolloutStatus>> {
        Ok(self.hub.sets().snapshots(|_| true).boxed().await?.into_iter().map(status_of).collect())
    }
}

fn merge(
    current: &DeviceRelease,
    request: &SetRequest,
    target: &DeviceTarget,
) -> Result<DeviceRelease, Issues> {
    let mut content = current.content()?.merged(request)?;
    for (_, member) in content.documents.iter_mut().filter(|(name, _)| request.flows.contains(name)) {
        member.kind = MemberKind::Flow;
    }
    check_secrets(&content)?;
    let members = to_ordered_value(&content)?;
    // A document that stays without being in the request still needs its files.
    let text = members.to_json()?;
    let mut files = current.files.clone();
    files.retain(|path, _| text.contains(group_of(path)));
    files.extend(target.files.clone());
    let next = DeviceRelease { members, files, programs: target.programs.clone(), code: BTreeSet::new() };
    next.check_paths()?;
    Ok(next)
}

/// Refuses a secret in place of its reference, before the hub stores it. The other issues are those of a device.
fn check_secrets(content: &SetContent) -> Result<(), Issues> {
    for (name, member) in &content.documents {
        let builder = WorkflowBuilder::from(document_of(&content.with_vars(member)?)?);
        let built = task::compute_in_place(|| builder.build(&Registry::new()));
        if let Some(issue) =
            built.err().into_iter().flat_map(|issues| issues.0).find(|issue| issue.code == "var.secret")
        {
            return Err(within(name, Issues(vec![issue])));
        }
    }
    Ok(())
}

fn compare(current: &DeviceRelease, next: &DeviceRelease, request: &SetRequest) -> Result<Vec<SetChange>> {
    let documents = |content: &SetContent| -> Result<BTreeMap<Text, Value>> {
        content
            .documents
            .iter()
            .map(|(name, member)| Ok((name.clone(), content.with_vars(member)?)))
            .collect()
    };
    let old = current.content()?;
    let new = next.content()?;
    let programs = SetChange::of_members("program", &current.programs, &next.programs, |_| true);
    Ok([
        SetChange::of_members("document", &documents(&old)?, &documents(&new)?, |name| {
            request.documents.contains_key(name)
        }),
        SetChange::of_members("schedule", &old.schedules, &new.schedules, |name| {
            request.schedules.contains_key(name)
        }),
        SetChange::of_functions(&old, &new, request),
        programs.into_iter().map(SetChange::with_only_version).collect(),
    ]
    .concat())
}

/// Fills in the code of `release`, and returns all its artifacts, which `store` must have. Blocks.
fn list_artifacts(release: &mut DeviceRelease, store: &dyn ArtifactStore) -> Result<BTreeSet<ArtifactHash>> {
    let len_of =
        |hash: &ArtifactHash| Ok::<_, Error>(store.info(hash)?.ok_or_else(|| missing_error(hash))?.len);
    let content = release.content()?;
    for member in content.documents.values() {
        let nodes = document_of(&member.document)?.nodes;
        for hash in nodes.iter().filter_map(|node| node.config.get("artifact")?.as_str()?.parse().ok()) {
            release.code.insert(hash);
            if len_of(&hash)? <= MAX_MANIFEST_BYTES
                && let Some(manifest) = DatasetManifest::decode(&store.get(&hash)?)?
            {
                release.code.extend(manifest.files.iter().map(|file| file.hash));
            }
        }
    }
    for function in content.functions.values() {
        release.code.insert(function.hash.parse()?);
    }
    let archives = release.programs.values().map(|program| &program.archive);
    let all = release.code.iter().chain(release.files.values()).chain(archives);
    all.map(|hash| len_of(hash).map(|_| *hash)).collect()
}

fn encode(release: &DeviceRelease) -> Result<SubjectVersion> {
    let version = SubjectVersion::of(to_ordered_value(release)?)?;
    let bytes = version.payload.to_json()?.len();
    if bytes > MAX_VERSION_BYTES {
        let message = format!("the set has {bytes} bytes, and the limit is {MAX_VERSION_BYTES}");
        return Err(
            Error::invalid("set.invalid", message).with_fixed_limit("split the folder, or name fewer files")
        );
    }
    Ok(version)
}

fn status_of(RolloutSnapshot { name, rollout, devices }: RolloutSnapshot) -> RolloutStatus {
    let AssignedVersion { version, selector, .. } = &rollout.candidate;
    let device_status = |device: &RolloutDevice| {
        let mut status = RolloutHostStatus::default();
        status.id = device.name.clone();
        status.serving = device.report.serving.clone();
        status.ready = rollout.is_ready(device) && device.sickness.is_none();
        status.calls = device.report.calls;
        status.errors = device.report.errors;
        status.error = rollout.remark(device);
        status
    };
    let mut status = RolloutStatus::pending(DEVICES_KIND, name, version.clone(), rollout.options.clone());
    (status.state, status.reason) = rollout.outcome(&devices);
    let mut updated = devices.iter().filter(|device| device.report.serving.as_ref() == Some(version));
    status.unproven = status.state == RolloutState::Completed && updated.all(|device| device.report.unproven);
    status.previous = rollout.previous.as_ref().map(|previous| previous.version.clone());
    status.selector.hosts = selector.names.iter().flatten().cloned().collect();
    status.selector.labels = selector.labels.clone();
    status.hosts = devices.iter().map(device_status).collect();
    status
}
