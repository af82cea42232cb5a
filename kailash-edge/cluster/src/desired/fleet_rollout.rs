//! The rollout of one subject, such as a function, to its targets: its record, and the requests that change it.
//!
//! ```text
//! pending ── all hosts have staged ──> in_progress ── the last step passes the gates ──> completed
//!    │                                   │  ^ resume                                        │
//!    │ a failure, a deadline, or undo    │  └─ paused, failed                               │ undo, or its first calls fail
//!    └───────────────────────────────────┴──> rolling_back <────────────────────────────────┘
//!                                                  └──> rolled_back, or failed if a host cannot return
//! ```
//! The record is the whole state and reads no clock, so any process can continue a rollout from its last write.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, ErrorKind, Result, Retry, Text, exec::Timestamp};
use serde::{Deserialize, Serialize};

use super::{CallSample, DeploymentStrategy, HostAssignment, RolloutOptions, RolloutState, VersionRole};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RolloutPhase {
    Staging,
    /// A host that has switched is not ready.
    Switching,
    /// All hosts that have switched are ready.
    Observing,
    Halted,
    Completed,
    RollingBack,
    RolledBack,
}

/// The reason of a rollout that no failure has taken back.
#[doc(hidden)]
pub const UNDONE_ON_REQUEST: &str = "undone on request";

/// What the gates need to judge a version that has completed its rollout with too few calls.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PendingVerdict {
    /// The calls of the previous version.
    pub(super) baseline: CallSample,
    /// Since when enough calls have started.
    pub(super) called_since: Option<Timestamp>,
}

/// The change of the rollout targets to the version `V`.
///
/// A driver repeats three things until the [state](Self::state) has ended: each host follows its
/// [assignment](Self::assignment), the hosts report, and [`step`](Self::step) decides.
///
/// ```
/// use kailash_cluster::desired::{FleetRollout, HostReport, RolloutOptions, RolloutState};
/// use kailash_core::exec::Timestamp;
///
/// let hosts = vec!["a".into(), "b".into()];
/// let now = Timestamp::from_unix_millis(0);
/// let mut rollout = FleetRollout::new("v2", hosts, RolloutOptions::default(), now)?;
/// while !rollout.state().has_ended() {
///     let report = |host: &str| {
///         let serving = rollout.assignment(host).serving;
///         HostReport { rollout: rollout.id(), serving, is_staged: true, ..HostReport::default() }
///     };
///     let reports = rollout.hosts().into_iter().map(|host| (host.clone(), report(host))).collect();
///     rollout.step(&reports, now);
/// }
/// assert_eq!(rollout.state(), RolloutState::Completed);
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FleetRollout<V> {
    id: u64,
    candidate: V,
    previous: Option<V>,
    pub(super) options: RolloutOptions,
    /// The hosts of the candidate, in the order in which they switch.
    pub(super) targets: Vec<Text>,
    previous_hosts: Vec<Text>,
    /// The hosts that have switched, each with its last sample of the previous version.
    pub(super) switched: BTreeMap<Text, CallSample>,
    /// Hosts that were replaced after the end. They serve until their successors do.
    pub(super) retiring: BTreeSet<Text>,
    pub(super) phase: RolloutPhase,
    pub(super) is_paused: bool,
    pub(super) phase_started: Timestamp,
    /// When hosts last switched.
    pub(super) step_started: Timestamp,
    /// How often the current step has started again after an outage.
    #[serde(default)]
    pub(super) outages: u32,
    pub(super) reason: Option<Text>,
    pub(super) failed_hosts: Vec<Text>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unproven: Option<PendingVerdict>,
    /// Whether a host had a version of its own before the first rollout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    replaces_own_version: bool,
}

impl<V> FleetRollout<V> {
    /// Starts the rollout of a first version to `targets`, which switch in this order.
    ///
    /// Every `now` of a rollout must come from one clock. If that may jump, see [`excuse_outage`](Self::excuse_outage).
    ///
    /// # Errors
    /// Code `rollout.options`.
    pub fn new(
        candidate: V,
        mut targets: Vec<Text>,
        options: RolloutOptions,
        now: Timestamp,
    ) -> Result<Self> {
        options.validate()?;
        let mut seen = BTreeSet::new();
        targets.retain(|host| seen.insert(host.clone()));
        Ok(Self {
            id: now.unix_micros().unsigned_abs(),
            candidate,
            previous: None,
            options,
            targets,
            previous_hosts: Vec::new(),
            switched: BTreeMap::new(),
            retiring: BTreeSet::new(),
            phase: RolloutPhase::Staging,
            is_paused: false,
            phase_started: now,
            step_started: now,
            outages: 0,
            reason: None,
            failed_hosts: Vec::new(),
            unproven: None,
            replaces_own_version: false,
        })
    }

    /// Sets the version that `hosts` serve before the rollout. Those that are not targets serve it until the rollout completes.
    #[must_use]
    pub fn with_previous(self, previous: V, hosts: Vec<Text>) -> Self {
        Self { previous: Some(previous), previous_hosts: hosts, ..self }
    }

    /// Records that a host serves a version of its own, to which a rollback returns even if it has had no calls.
    pub fn record_own_version(&mut self) {
        self.replaces_own_version = true;
    }

    /// Starts the rollout that follows this one. Its previous version is the [stable](Self::stable) one.
    ///
    /// # Errors
    /// Code `rollout.in_progress` unless this rollout has ended; `rollout.options`.
    pub fn successor(
        &self,
        candidate: V,
        targets: Vec<Text>,
        options: RolloutOptions,
        now: Timestamp,
    ) -> Result<Self>
    where
        V: Clone,
    {
        if !self.state().has_ended() {
            let message = format!("another rollout has not ended: its state is `{}`", self.state());
            return Err(conflict("rollout.in_progress", message).with_hint("wait for its end, or undo it"));
        }
        let mut next = Self::new(candidate, targets, options, now)?;
        next.id = next.id.max(self.id.saturating_add(1));
        if let Some(stable) = self.stable() {
            let hosts = self.stable_hosts().iter().chain(&self.retiring).cloned().collect();
            next = next.with_previous(stable.clone(), hosts);
        }
        Ok(next)
    }

    /// Returns the number that distinguishes this rollout from earlier ones of its subject.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns how far the rollout has come.
    pub fn state(&self) -> RolloutState {
        match self.phase {
            _ if self.is_paused => RolloutState::Paused,
            RolloutPhase::Staging => RolloutState::Pending,
            RolloutPhase::Switching | RolloutPhase::Observing => RolloutState::InProgress,
            RolloutPhase::Halted => RolloutState::Failed,
            RolloutPhase::Completed => RolloutState::Completed,
            RolloutPhase::RollingBack => RolloutState::RollingBack,
            RolloutPhase::RolledBack => RolloutState::RolledBack,
        }
    }

    /// Returns whether the rollout has completed with too few calls for a verdict. [`step`](Self::step) then judges the
    /// first calls, and may still take the version back.
    pub fn is_unproven(&self) -> bool {
        self.unproven.is_some()
    }

    /// Returns the options.
    pub fn options(&self) -> &RolloutOptions {
        &self.options
    }

    /// Returns why the rollout has failed or was undone.
    pub fn reason(&self) -> Option<&Text> {
        self.reason.as_ref()
    }

    /// Returns the hosts that made the rollout fail.
    pub fn failed_hosts(&self) -> &[Text] {
        &self.failed_hosts
    }

    /// Returns the version that the rollout introduces.
    pub fn candidate(&self) -> &V {
        &self.candidate
    }

    /// Returns the version with this role. A first rollout has no previous one.
    pub fn version(&self, role: VersionRole) -> Option<&V> {
        match role {
            VersionRole::Previous => self.previous.as_ref(),
            VersionRole::Candidate => Some(&self.candidate),
        }
    }

    /// Returns the last version that has completed a rollout and was not undone.
    pub fn stable(&self) -> Option<&V> {
        self.version(self.stable_role())
    }

    /// Returns the hosts of the stable version.
    pub fn stable_hosts(&self) -> &[Text] {
        if self.phase == RolloutPhase::Completed { &self.targets } else { &self.previous_hosts }
    }

    pub(super) fn stable_role(&self) -> VersionRole {
        if self.phase == RolloutPhase::Completed { VersionRole::Candidate } else { VersionRole::Previous }
    }

    /// Returns the hosts that the candidate is meant for.
    pub fn targets(&self) -> &[Text] {
        &self.targets
    }

    /// Returns the hosts of the first step of a canary, or none with another strategy.
    pub fn canaries(&self) -> &[Text] {
        let is_canary = self.options.strategy() == DeploymentStrategy::Canary;
        let count = if is_canary { self.options.batch_size(self.targets.len(), true).get() } else { 0 };
        &self.targets[..count.min(self.targets.len())]
    }

    /// Returns every host that has or had an assignment.
    pub fn hosts(&self) -> BTreeSet<&Text> {
        self.targets.iter().chain(&self.previous_hosts).chain(&self.retiring).collect()
    }

    /// Returns what `host` should do now.
    pub fn assignment(&self, host: &str) -> HostAssignment {
        let is_among = |hosts: &[Text]| hosts.iter().any(|other| other == host);
        let is_stable_host = is_among(self.stable_hosts()) || self.retiring.contains(host);
        let stable = is_stable_host.then(|| self.stable_role());
        let (serving, stages_candidate) = match self.phase {
            RolloutPhase::Completed | RolloutPhase::RollingBack | RolloutPhase::RolledBack => (stable, false),
            _ if self.switched.contains_key(host) => (Some(VersionRole::Candidate), false),
            _ => (stable, is_among(&self.targets)),
        };
        let holds_failed_items = serving == Some(VersionRole::Candidate) && self.holds_failed_items(host);
        HostAssignment { serving, stages_candidate, holds_failed_items }
    }

    /// A held item blocks its flow and so fails the rollout. Only the user can accept a dead letter instead. After the
    /// completion, one bad item is no reason to take a version back.
    fn holds_failed_items(&self, host: &str) -> bool {
        let baseline = self.switched.get(host).copied();
        let accepts_errors = self.options.max_error_increase.is_some_and(|increase| increase > 0.0);
        !accepts_errors && baseline.is_some_and(|baseline| self.has_fallback(baseline))
    }

    /// Stops further hosts from switching, and suspends the deadlines.
    ///
    /// # Errors
    /// Code `rollout.state` if the rollout has ended or is rolling back.
    pub fn pause(&mut self) -> Result<()> {
        if !self.is_advancing() {
            return Err(self.wrong_state("paused"));
        }
        self.is_paused = true;
        Ok(())
    }

    /// Continues a paused or failed rollout. The deadline and the observation of its step start again.
    ///
    /// # Errors
    /// Code `rollout.state` if the rollout is completed, rolling back or rolled back.
    pub fn resume(&mut self, now: Timestamp) -> Result<()> {
        if self.is_paused || self.phase == RolloutPhase::Halted {
            self.is_paused = false;
            self.reason = None;
            self.failed_hosts = Vec::new();
            self.enter(
                if self.switched.is_empty() { RolloutPhase::Staging } else { RolloutPhase::Switching },
                now,
            );
            self.step_started = now;
            self.outages = 0;
        }
        if self.is_advancing() { Ok(()) } else { Err(self.wrong_state("resumed")) }
    }

    /// Returns whether it was undone on request, and not because of a failure.
    #[must_use]
    pub fn is_undone_on_request(&self) -> bool {
        self.reason.as_deref() == Some(UNDONE_ON_REQUEST)
    }

    /// Returns all hosts to the previous version in one step, also after completion. Without a previous version, they
    /// stop serving. A second undo does nothing, so a repeated request cannot bring the candidate back.
    pub fn undo(&mut self, now: Timestamp) {
        if !matches!(self.phase, RolloutPhase::RollingBack | RolloutPhase::RolledBack) {
            if self.phase == RolloutPhase::Completed {
                self.reopen();
            }
            self.is_paused = false;
            self.reason.get_or_insert_with(|| UNDONE_ON_REQUEST.into());
            self.enter(RolloutPhase::RollingBack, now);
        }
    }

    /// Records a `problem` that has come up after the end. A completed rollout is undone, and a rollback has failed.
    pub fn fail(&mut self, problem: &str, now: Timestamp) {
        if self.phase == RolloutPhase::RolledBack {
            let cause = self.reason.take().unwrap_or_default();
            self.reason = Some(format!("{cause}; the rollback has failed: {problem}").into());
            self.enter(RolloutPhase::Halted, now);
        } else {
            self.reason = Some(problem.into());
            self.undo(now);
        }
    }

    /// Moves the stable version to `hosts`. A host that it leaves serves until these are ready or the deadline passes.
    ///
    /// Returns whether that is a change. Only a completed or rolled back rollout with a stable version changes.
    pub fn reassign(&mut self, hosts: Vec<Text>, now: Timestamp) -> bool {
        let current = match self.phase {
            RolloutPhase::Completed => &mut self.targets,
            RolloutPhase::RolledBack if self.previous.is_some() => &mut self.previous_hosts,
            _ => return false,
        };
        if current.iter().collect::<BTreeSet<_>>() == hosts.iter().collect::<BTreeSet<_>>() {
            return false;
        }
        self.retiring.extend(std::mem::replace(current, hosts));
        self.retiring.retain(|host| !current.contains(host));
        self.phase_started = now;
        true
    }

    /// Returns whether [`step`](Self::step) may have something to decide, besides an [unproven](Self::is_unproven) version.
    pub fn needs_reports(&self) -> bool {
        !self.state().has_ended() || !self.retiring.is_empty()
    }

    /// Counts all hosts of a completed rollout as switched again.
    pub(super) fn reopen(&mut self) {
        let baseline = self.unproven.take().map(|pending| pending.baseline).unwrap_or_default();
        self.targets.extend(std::mem::take(&mut self.retiring));
        self.switched = self.targets.iter().map(|host| (host.clone(), baseline)).collect();
    }

    /// Returns whether a rollback leaves a version: that of an earlier rollout, or the hosts' own with the calls `baseline`.
    pub(super) fn has_fallback(&self, baseline: CallSample) -> bool {
        self.previous.is_some() || self.replaces_own_version || baseline.calls > 0
    }

    pub(super) fn enter(&mut self, phase: RolloutPhase, now: Timestamp) {
        self.phase = phase;
        self.phase_started = now;
    }

    fn is_advancing(&self) -> bool {
        matches!(self.phase, RolloutPhase::Staging | RolloutPhase::Switching | RolloutPhase::Observing)
    }

    fn wrong_state(&self, action: &str) -> Error {
        conflict("rollout.state", format!("a rollout in the state `{}` cannot be {action}", self.state()))
            .with_hint("start a new rollout to change the version")
    }
}

fn conflict(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Conflict, code, message).with_retry(Retry::Never)
}
