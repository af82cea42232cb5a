//! What users ask of rollouts: start, status, pause, resume, undo and remove.

use kailash_core::{Error, ErrorKind, Result, Retry, Text, exec::Timestamp, locks::MutexExt, to_value};
use kailash_edge::{
    coordination::state::Encoded,
    desired::{FleetRollout, RolloutOptions, RolloutState, VersionRole, is_stale_write},
    fleet::{FleetHost, FleetHostStatus, HostSelector, select},
};

use super::{
    FleetMember, RolloutStatus, Rollouts, SubjectKey, SubjectVersion,
    fleet::unknown_host,
    records::{RolloutRecord, RolloutView, SelectedVersion},
};

/// A record has at most 1 MiB, and holds two versions.
pub const MAX_VERSION_BYTES: usize = 400 << 10;
const MAX_NAME_BYTES: usize = 200;
const MAX_ROLLOUTS: usize = 10_000;

/// The request to roll out a version.
#[derive(Clone, Debug)]
pub struct RolloutRequest {
    /// What is rolled out: `workflow`, `function`, `flow` or `pipeline`.
    pub kind: Text,
    /// Its name.
    pub name: Text,
    /// The new version.
    pub version: SubjectVersion,
    /// The hosts that should serve it.
    pub selector: HostSelector,
    /// The strategy, the gates and the deadline.
    pub options: RolloutOptions,
}

impl Rollouts {
    /// Starts a rollout, and returns without waiting for its end. Offline and draining hosts are left out.
    ///
    /// Repeating the request of a rollout that is running or completed changes nothing, so clients may retry it.
    ///
    /// # Errors
    /// Code `rollout.in_progress` while another version is rolled out; `rollout.no_hosts`, `rollout.unknown_host`,
    /// `rollout.request`, `rollout.options`, `rollout.limit`, `rollout.unreadable`; no quorum.
    pub async fn start(&self, request: RolloutRequest) -> Result<RolloutStatus> {
        self.start_if(request, |_| true).await
    }

    /// Like [`start`](Self::start), for a version that was derived from the stable one with the hash `base`.
    #[doc(hidden)]
    pub async fn start_after(&self, request: RolloutRequest, base: Option<Text>) -> Result<RolloutStatus> {
        self.start_if(request, |stable| stable == base.as_ref()).await
    }

    async fn start_if(
        &self,
        request: RolloutRequest,
        accepts_stable: impl Fn(Option<&Text>) -> bool,
    ) -> Result<RolloutStatus> {
        let RolloutRequest { kind, name, version, selector, options } = request;
        let key = SubjectKey { kind, name };
        let candidate = SelectedVersion { subject: version, selector };
        options.validate()?;
        if let Some(parameters) = candidate.subject.payload.get("parameters") {
            parameters.check_no_json_tags().map_err(|error| error.at("parameters"))?;
        }
        self.check_request(&key, &candidate)?;
        if let Some(links) = &self.0.links {
            links.refresh().await?;
        }
        let view = self.0.store.fresh_view().await?;
        let hosts: Vec<_> =
            self.0.survey(&view).await.into_iter().map(FleetMember::into_selectable).collect();
        let decide = |view: &RolloutView, now| {
            let Some(last) = view.rollouts.get(&key).map(|record| &*record.value) else {
                if view.rollouts.len() >= MAX_ROLLOUTS {
                    return Err(limit(format!("there are already {MAX_ROLLOUTS} rollouts"))
                        .with_fixed_limit("remove those that are no longer needed"));
                }
                let targets = choose_targets(&key, &hosts, &candidate.selector, &[])?;
                let rollout = FleetRollout::new(candidate.clone(), targets, options.clone(), now)?;
                return Ok(RolloutRecord { rollout, moves: Vec::new(), settled: None });
            };
            let is_abandoned = matches!(
                last.rollout.state(),
                RolloutState::RollingBack | RolloutState::RolledBack | RolloutState::Failed
            );
            if *last.rollout.candidate() == candidate && !is_abandoned {
                return Ok(last.clone());
            }
            if last.unsettled(&key).is_some()
                || !accepts_stable(last.rollout.stable().map(|stable| &stable.subject.hash))
            {
                let error =
                    conflict("rollout.in_progress", format!("another rollout of `{key}` is just ending"));
                return Err(error.with_hint("repeat the request"));
            }
            let targets = choose_targets(&key, &hosts, &candidate.selector, last.rollout.stable_hosts())?;
            let rollout = last.rollout.successor(candidate.clone(), targets, options.clone(), now);
            Ok(RolloutRecord {
                rollout: rollout.map_err(|error| error.at(key.to_string()))?,
                moves: last.moves.clone(),
                settled: None,
            })
        };
        self.update(&key, decide).await
    }

    /// Returns the latest rollout of every subject. Without a quorum, the records may be outdated.
    ///
    /// # Errors
    /// The local store is damaged.
    pub async fn list(&self) -> Result<Vec<RolloutStatus>> {
        let view = self.0.store.readable_view().await?;
        let keys: Vec<_> = view.rollouts.keys().cloned().collect();
        Ok(self.0.statuses(&view, &keys).await)
    }

    /// Returns the rollouts that have failed or were rolled back for a failure, as `KIND/NAME`. It asks no other host.
    #[doc(hidden)]
    pub fn failures(&self) -> Vec<(Text, RolloutState)> {
        let view = self.0.store.view();
        let rollouts = view.rollouts.iter().map(|(key, record)| (key, &record.value.rollout));
        rollouts
            .filter(|(_, rollout)| matches!(rollout.state(), RolloutState::Failed | RolloutState::RolledBack))
            .filter(|(_, rollout)| !rollout.is_undone_on_request())
            .map(|(key, rollout)| (key.to_string().into(), rollout.state()))
            .collect()
    }

    /// Returns the rollouts that [`list`](Self::list) omits, as `KIND/NAME` with the reason.
    #[doc(hidden)]
    pub fn unreadable(&self, is_visible: impl Fn(&str, &str) -> bool) -> Vec<(String, Error)> {
        let view = self.0.store.view();
        let keys = view.unreadable.keys().filter(|key| is_visible(&key.kind, &key.name));
        keys.filter_map(|key| Some((key.to_string(), check_readable(&view, key).err()?))).collect()
    }

    /// Returns the latest rollout of a subject. Without a quorum, its record may be outdated.
    ///
    /// # Errors
    /// Code `rollout.not_found`.
    pub async fn status(&self, kind: &str, name: &str) -> Result<RolloutStatus> {
        let view = self.0.store.readable_view().await?;
        let key = SubjectKey::new(kind, name);
        check_readable(&view, &key)?;
        self.0.statuses(&view, std::slice::from_ref(&key)).await.pop().ok_or_else(|| not_found(&key))
    }

    /// Stops further hosts from switching, and suspends the deadlines. A high error rate still ends the rollout.
    ///
    /// # Errors
    /// Code `rollout.not_found`; `rollout.state` if the rollout has ended or is rolling back; no quorum.
    pub async fn pause(&self, kind: &str, name: &str) -> Result<RolloutStatus> {
        self.steer(kind, name, |rollout, _| rollout.pause()).await
    }

    /// Continues a paused or failed rollout.
    ///
    /// # Errors
    /// Code `rollout.not_found`; `rollout.state` if the rollout is completed or was taken back; no quorum.
    pub async fn resume(&self, kind: &str, name: &str) -> Result<RolloutStatus> {
        self.steer(kind, name, FleetRollout::resume).await
    }

    /// Returns all hosts to the previous version and its selector, also after completion. A second undo does nothing.
    ///
    /// # Errors
    /// Code `rollout.not_found`; `rollout.no_previous` for a first version that has completed; no quorum.
    pub async fn undo(&self, kind: &str, name: &str) -> Result<RolloutStatus> {
        let undo = |rollout: &mut FleetRollout<SelectedVersion>, now| {
            if rollout.state() == RolloutState::Completed && rollout.version(VersionRole::Previous).is_none()
            {
                let message = format!(
                    "`{}` is the first version, so there is none to return to",
                    rollout.candidate().subject.version
                );
                return Err(conflict("rollout.no_previous", message)
                    .with_hint("remove the rollout to stop serving it"));
            }
            rollout.undo(now);
            Ok(())
        };
        self.steer(kind, name, undo).await
    }

    /// Deletes the rollout in any state, which makes every host stop serving the subject. A host that is offline does
    /// so when it returns. The hosts delete the state of a flow, also one that has outlived its rollout.
    ///
    /// # Errors
    /// Code `rollout.not_found`; no quorum.
    pub async fn remove(&self, kind: &str, name: &str) -> Result<()> {
        let store = &self.0.store;
        let key = SubjectKey::new(kind, name);
        loop {
            let view = store.fresh_view().await?;
            let revision = view.rollouts.get(&key).map(|record| record.revision);
            let revision = revision.or_else(|| view.unreadable.get(&key).copied());
            if revision.is_none() && !self.0.has_state(&key) {
                return Err(not_found(&key));
            }
            if let Some(record) = view.rollouts.get(&key) {
                self.0.dissolve(&key, &record.value).await?;
            }
            match store.remove(&key, revision).await {
                Ok(()) => break,
                Err(error) if is_stale_write(&error) => {}
                Err(error) => return Err(error),
            }
        }
        // So that the caller's next request to this host no longer finds the subject.
        self.0.wait_for_members(|members| !members.contains_key(&key) && !self.0.has_state(&key)).await;
        Ok(())
    }

    async fn steer(
        &self,
        kind: &str,
        name: &str,
        change: impl Fn(&mut FleetRollout<SelectedVersion>, Timestamp) -> Result<()>,
    ) -> Result<RolloutStatus> {
        let key = SubjectKey::new(kind, name);
        let decide = |view: &RolloutView, now| {
            let mut record =
                RolloutRecord::clone(&view.rollouts.get(&key).ok_or_else(|| not_found(&key))?.value);
            change(&mut record.rollout, now).map_err(|error| error.at(key.to_string()))?;
            Ok(record)
        };
        self.update(&key, decide).await
    }

    /// Writes the record that `decide` derives from a fresh view, and decides again if another writer was faster.
    async fn update(
        &self,
        key: &SubjectKey,
        decide: impl Fn(&RolloutView, Timestamp) -> Result<RolloutRecord>,
    ) -> Result<RolloutStatus> {
        let store = &self.0.store;
        loop {
            let view = store.fresh_view().await?;
            check_readable(&view, key)?;
            let now = store.now().await?;
            let record = decide(&view, now)?;
            let stored = view.rollouts.get(key);
            if stored.is_some_and(|stored| *stored.value == record) {
                break;
            }
            match store.put(key, &record, stored.map(|stored| stored.revision)).await {
                Ok(()) => break,
                Err(error) if is_stale_write(&error) => {}
                Err(error) => return Err(error),
            }
        }
        self.status(&key.kind, &key.name).await
    }

    fn check_request(&self, key: &SubjectKey, candidate: &SelectedVersion) -> Result<()> {
        let invalid =
            |message: String, hint: String| Err(Error::invalid("rollout.request", message).with_hint(hint));
        if self.0.subject(&key.kind).is_none() {
            let kinds: Vec<_> = self.0.subjects.locked().keys().map(|kind| format!("`{kind}`")).collect();
            return invalid(
                format!("this host cannot roll out the kind {:?}", key.kind),
                format!("use one of {}", kinds.join(", ")),
            );
        }
        let SubjectVersion { version, hash, .. } = &candidate.subject;
        for (what, text) in [("name", &key.name), ("version", version), ("hash", hash)] {
            let has_slash = what == "name" && text.contains('/');
            if text.is_empty() || text.len() > MAX_NAME_BYTES || has_slash || text.contains(char::is_control)
            {
                let shown: String = text.chars().take(MAX_NAME_BYTES).collect();
                let hint = format!(
                    "use 1 to {MAX_NAME_BYTES} bytes without control characters, and no `/` in a name"
                );
                return invalid(format!("{shown:?} is not a valid {what} for a rollout"), hint);
            }
        }
        if candidate.selector.replicas == Some(0) {
            return invalid(
                "`replicas` is 0".into(),
                "use at least 1, or remove the rollout to stop serving".into(),
            );
        }
        let bytes = Encoded::of(&to_value(candidate)?)?.len();
        if bytes > MAX_VERSION_BYTES {
            return Err(limit(format!(
                "the version of `{key}` has {bytes} bytes, and the limit is {MAX_VERSION_BYTES}"
            ))
            .with_fixed_limit("store large content as an artifact, and name it by its hash"));
        }
        Ok(())
    }
}

/// Returns the hosts of a new version. It prefers the `current` ones that can take it.
fn choose_targets(
    key: &SubjectKey,
    hosts: &[FleetHost],
    selector: &HostSelector,
    current: &[Text],
) -> Result<Vec<Text>> {
    if let Some(unknown) = selector.hosts.iter().find(|id| hosts.iter().all(|host| host.id != **id)) {
        return Err(unknown_host(unknown));
    }
    let is_eligible = |host: &&FleetHost| host.status == FleetHostStatus::Online && !host.is_draining;
    let mut eligible: Vec<_> = hosts.iter().filter(is_eligible).cloned().collect();
    key.lift_limits(&mut eligible);
    let targets = select(&eligible, selector, current);
    if targets.is_empty() {
        let matching = hosts.iter().filter(|host| selector.matches(host)).count();
        let state = if matching == 0 { "" } else { ", and these are offline, draining or full" };
        let message =
            format!("no host can take `{key}`: {matching} of {} match the selector{state}", hosts.len());
        return Err(conflict("rollout.no_hosts", message)
            .with_hint("compare the hosts, labels and capabilities with `kailash fleet list`"));
    }
    Ok(targets)
}

pub(super) fn check_readable(view: &RolloutView, key: &SubjectKey) -> Result<()> {
    if !view.unreadable.contains_key(key) {
        return Ok(());
    }
    Err(conflict("rollout.unreadable", format!("this release cannot read the rollout of `{key}`"))
        .with_hint("send the request to a host with the release that started it"))
}

fn not_found(key: &SubjectKey) -> Error {
    Error::missing("rollout.not_found", format!("there is no rollout of {:?}", key.to_string()))
        .with_hint("`kailash rollout status` lists the rollouts")
}

fn conflict(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never)
}

fn limit(message: String) -> Error {
    Error::new(ErrorKind::Limit, "rollout.limit", message).with_retry(Retry::Never)
}
