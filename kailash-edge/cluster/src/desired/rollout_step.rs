//! The decisions of a [`FleetRollout`]: when hosts switch, and when they all return.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Text, exec::Timestamp};

use super::{
    CallSample, DeploymentStrategy, FleetRollout, HostReport, MemberHealth, Rollout, RolloutMember,
    RolloutStep, RolloutStrategy, VersionRole,
    fleet_rollout::{PendingVerdict, RolloutPhase},
    rollout_gates::{GatePatience, HealthGates},
    rollout_outage::MAX_OUTAGES,
};

/// How long a rollback waits for a host that does not report. That host follows the record when it returns.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a step without `observe_s` waits for calls, and for the latency of a cold version to settle.
const WARM_UP: Duration = Duration::from_secs(10);

/// The least time for which a node must fail before that fails a step. A new connection may need a second attempt.
const IDLE_PATIENCE: Duration = Duration::from_secs(5);

/// How many observations and deadlines a step may take in total, so that a flapping host cannot prolong it forever.
const MAX_STEP_ATTEMPTS: u32 = 3;

/// The number of hosts that a reason names.
const MAX_NAMED_HOSTS: usize = 5;

/// Separates the cause of a rollback from that of its failure.
const ROLLBACK_FAILURE: &str = "; the rollback has failed on host";

type CurrentReports<'r> = BTreeMap<&'r Text, &'r HostReport>;

/// Why a rollout cannot continue.
struct StepFailure {
    reason: String,
    hosts: Vec<Text>,
}

impl StepFailure {
    fn new(hosts: Vec<Text>, problem: impl std::fmt::Display) -> Self {
        Self { reason: format!("{}: {problem}", name_hosts(&hosts)), hosts }
    }
}

impl<V> FleetRollout<V> {
    /// Takes the next decision from the latest `reports`, by host. Returns whether the record has changed.
    ///
    /// Leave out a host that did not answer: it is never healthy, and its absence restarts the observation. A step
    /// never both switches a host and judges it, so calls that are made between two steps reach the gates.
    pub fn step(&mut self, reports: &BTreeMap<Text, HostReport>, now: Timestamp) -> bool {
        let reports: CurrentReports<'_> =
            reports.iter().filter(|(_, report)| report.rollout == self.id()).collect();
        let outcome = match self.phase {
            RolloutPhase::Staging | RolloutPhase::Switching | RolloutPhase::Observing => {
                self.advance(&reports, now)
            }
            RolloutPhase::RollingBack => Ok(self.finish_rollback(&reports, now)),
            RolloutPhase::Completed | RolloutPhase::RolledBack => self
                .judge_first_calls(&reports, now)
                .map(|has_changed| self.release_retiring(&reports, now) || has_changed),
            RolloutPhase::Halted => Ok(false),
        };
        outcome.unwrap_or_else(|failure| {
            self.reason = Some(self.with_last_error(failure.reason, &reports).into());
            self.failed_hosts = failure.hosts;
            self.is_paused = false;
            let rolls_back = self.options.rollback_on_error();
            self.enter(if rolls_back { RolloutPhase::RollingBack } else { RolloutPhase::Halted }, now);
            true
        })
    }

    /// Adds the node and the error behind the numbers of a gate to its `reason`, unless that names one already.
    fn with_last_error(&self, reason: String, reports: &CurrentReports<'_>) -> String {
        let names_cause = reports.values().any(|report| {
            let mut causes = report.failure.iter().chain(report.idle_node.iter().map(|node| &node.reason));
            causes.any(|cause| reason.contains(cause.as_str()))
        });
        let serving = self.candidate_reports(reports);
        match serving.iter().find_map(|(_, report)| report.last_error.as_ref()) {
            Some(error) if !names_cause => format!("{reason}; the last error is in {error}"),
            _ => reason,
        }
    }

    fn advance(&mut self, reports: &CurrentReports<'_>, now: Timestamp) -> Result<bool, StepFailure> {
        let failure_of = |host: &Text| reports.get(host)?.failure.as_ref();
        if let Some(failure) = self.targets.iter().find_map(failure_of) {
            let hosts = self.targets.iter().filter(|host| failure_of(host).is_some());
            return Err(StepFailure::new(hosts.cloned().collect(), failure));
        }
        if self.outages >= MAX_OUTAGES {
            let problem = format!("was down {MAX_OUTAGES} times before the new version had passed");
            return Err(StepFailure::new(self.targets.clone(), problem));
        }
        self.check_error_rates(reports)?;
        if self.is_paused {
            return Ok(false);
        }
        let was_observing = self.phase == RolloutPhase::Observing;
        let unready = self.unready_hosts(reports);
        if !unready.is_empty() {
            if was_observing {
                self.enter(RolloutPhase::Switching, now);
            } else if now.saturating_since(self.phase_started) >= self.options.deadline() {
                let verb = if self.phase == RolloutPhase::Staging { "stage" } else { "serve" };
                let deadline = self.options.deadline().as_secs_f64();
                let problem = format!("did not {verb} the new version within the deadline of {deadline} s");
                return Err(StepFailure::new(unready, problem));
            }
            return Ok(was_observing);
        }
        let starts_observing = self.phase == RolloutPhase::Switching;
        if starts_observing {
            self.enter(RolloutPhase::Observing, now);
        }
        if self.phase == RolloutPhase::Observing && !self.has_passed(reports, now)? {
            return Ok(starts_observing);
        }
        self.switch_next_batch(reports, now);
        Ok(true)
    }

    /// Returns the hosts that the current step waits for.
    fn unready_hosts(&self, reports: &CurrentReports<'_>) -> Vec<Text> {
        let is_ready = |host: &Text| match self.phase {
            RolloutPhase::Staging => reports.get(host).is_some_and(|report| report.is_staged),
            _ => !self.switched.contains_key(host) || serves(reports, host, Some(VersionRole::Candidate)),
        };
        self.targets.iter().filter(|host| !is_ready(host)).cloned().collect()
    }

    fn gates(&self, reports: &CurrentReports<'_>) -> HealthGates<'_> {
        let waiting = reports.iter().filter(|(host, report)| {
            report.serving != Some(VersionRole::Candidate) && !self.switched.contains_key(**host)
        });
        let samples = waiting.map(|(_, report)| report.sample).chain(self.switched.values().copied());
        HealthGates {
            options: &self.options,
            baseline: CallSample::merge(samples),
            had_outage: self.outages > 0,
        }
    }

    fn candidate_reports<'r>(&self, reports: &CurrentReports<'r>) -> Vec<(&'r Text, &'r HostReport)> {
        let serving = reports.iter().filter(|(host, report)| {
            let has_switched = self.phase == RolloutPhase::Completed || self.switched.contains_key(**host);
            report.serving == Some(VersionRole::Candidate) && has_switched
        });
        serving.map(|(host, report)| (*host, *report)).collect()
    }

    /// Fails as soon as enough calls show too many errors, on one host or on all together.
    fn check_error_rates(&self, reports: &CurrentReports<'_>) -> Result<(), StepFailure> {
        let gates = self.gates(reports);
        let serving = self.candidate_reports(reports);
        let check = |sample| gates.is_representative(sample).then(|| gates.check_errors(sample)).flatten();
        for (host, report) in &serving {
            if let Some(problem) = check(report.sample) {
                return Err(StepFailure::new(vec![Text::clone(host)], problem));
            }
        }
        let total = CallSample::merge(serving.iter().map(|(_, report)| report.sample));
        check(total).map_or(Ok(()), |problem| Err(self.gate_failure(problem)))
    }

    /// Returns whether the observation of the current step is over, and the candidate has passed the gates.
    fn has_passed(&self, reports: &CurrentReports<'_>, now: Timestamp) -> Result<bool, StepFailure> {
        let is_after_canary = self.options.strategy() == DeploymentStrategy::Canary
            && self.switched.len() > self.canaries().len();
        let (observation, min_calls) = match is_after_canary {
            true => (Duration::ZERO, 0),
            false => (self.options.observation(), self.options.min_calls.unwrap_or(0)),
        };
        let gates = self.gates(reports);
        let serving = self.candidate_reports(reports);
        let total = CallSample::merge(serving.iter().map(|(_, report)| report.sample));
        let observed = now.saturating_since(self.phase_started);
        let limit = observation + self.options.deadline();
        let is_observed =
            observed >= observation && serving.iter().all(|(_, report)| report.sampled_for >= observation);
        if Self::has_idle_node(&serving, observed, observation, limit)? {
            return Ok(false);
        }

        let is_warming_up = self.options.observe_s.is_none() && observed < WARM_UP;
        // Otherwise the defaults would judge a version under traffic before any call has reached it.
        let lacks_calls =
            total.is_stream || self.options.min_calls.is_none() && !gates.is_representative(total);
        let awaits_calls =
            lacks_calls && is_warming_up && !is_after_canary && gates.is_representative(gates.baseline);
        if is_observed && !awaits_calls {
            let patience = match observed >= limit {
                true => GatePatience::None,
                false if is_warming_up => GatePatience::CallsAndLatency,
                false => GatePatience::Calls,
            };
            if gates.pass(total, min_calls, patience).map_err(|problem| self.gate_failure(problem))? {
                return Ok(true);
            }
        }
        if now.saturating_since(self.step_started) >= limit.max(WARM_UP) * MAX_STEP_ATTEMPTS {
            return Err(self.gate_failure("the new version was not served for one whole observation"));
        }
        Ok(false)
    }

    /// Returns whether the step must wait for a node that has done no work yet. It fails once that has lasted for the
    /// `observation`, or up to its `limit` if no error explains it.
    fn has_idle_node(
        serving: &[(&Text, &HostReport)],
        observed: Duration,
        observation: Duration,
        limit: Duration,
    ) -> Result<bool, StepFailure> {
        let mut has_idle_node = false;
        for (host, report) in serving {
            let Some(node) = &report.idle_node else { continue };
            let patience = if node.has_error { observation.max(IDLE_PATIENCE).min(limit) } else { limit };
            if observed >= patience {
                return Err(StepFailure::new(vec![Text::clone(host)], &node.reason));
            }
            has_idle_node = true;
        }
        Ok(has_idle_node)
    }

    /// Applies the gates to an unproven version. Returns whether the record has changed.
    fn judge_first_calls(
        &mut self,
        reports: &CurrentReports<'_>,
        now: Timestamp,
    ) -> Result<bool, StepFailure> {
        let Some(mut pending) = self.unproven else { return Ok(false) };
        let gates =
            HealthGates { options: &self.options, baseline: pending.baseline, had_outage: self.outages > 0 };
        let serving = self.candidate_reports(reports);
        let total = CallSample::merge(serving.iter().map(|(_, report)| report.sample));
        if total.calls.saturating_add(total.running) >= gates.representative_calls() {
            pending.called_since.get_or_insert(now);
        }
        let is_warm = pending.called_since.is_some_and(|since| now.saturating_since(since) >= WARM_UP);
        let patience = if is_warm { GatePatience::Calls } else { GatePatience::CallsAndLatency };
        let verdict = match serving.iter().find_map(|(_, report)| report.failure.as_ref()) {
            Some(failure) => Err(failure.to_string()),
            None => gates.pass(total, gates.representative_calls(), patience),
        };
        let adds_flow = serving.iter().any(|(_, report)| report.adds_flow);
        match verdict {
            Ok(false) => return Ok(self.unproven.replace(pending) != Some(pending)),
            Ok(true) => {}
            Err(problem) if self.has_fallback(pending.baseline) && !adds_flow => {
                self.reopen();
                return Err(self.gate_failure(problem));
            }
            // A rollback would stop the only version.
            Err(problem) => {
                let problem = self.with_last_error(problem, reports);
                self.reason = Some(format!("{problem}; there is no version to return to").into());
            }
        }
        self.unproven = None;
        Ok(true)
    }

    fn gate_failure(&self, problem: impl std::fmt::Display) -> StepFailure {
        StepFailure::new(self.switched.keys().cloned().collect(), problem)
    }

    /// Switches the next hosts, or completes the rollout. All hosts that have switched are healthy.
    fn switch_next_batch(&mut self, reports: &CurrentReports<'_>, now: Timestamp) {
        let mut rolling = Rollout::new(VersionRole::Candidate, Some(VersionRole::Previous));
        let max_unavailable = self.options.batch_size(self.targets.len(), self.switched.is_empty());
        rolling.strategy = RolloutStrategy::Rolling { max_unavailable };
        let member = |host: &Text| {
            let role =
                if self.switched.contains_key(host) { VersionRole::Candidate } else { VersionRole::Previous };
            RolloutMember::new(role, Some(role), MemberHealth::Healthy)
        };
        let members: BTreeMap<_, _> = self.targets.iter().map(member).enumerate().collect();
        let RolloutStep::Update(batch) = rolling.step(&members) else {
            let gates = self.gates(reports);
            let total =
                CallSample::merge(self.candidate_reports(reports).iter().map(|(_, report)| report.sample));
            let pending = PendingVerdict { baseline: gates.baseline, called_since: None };
            self.unproven = (!gates.is_proof(total)).then_some(pending);
            self.switched.clear();
            return self.enter(RolloutPhase::Completed, now);
        };
        for host in batch.into_iter().map(|position| &self.targets[position]) {
            let report = reports.get(host).filter(|report| report.serving != Some(VersionRole::Candidate));
            self.switched.insert(host.clone(), report.map(|report| report.sample).unwrap_or_default());
        }
        self.step_started = now;
        self.outages = 0;
        self.enter(RolloutPhase::Switching, now);
    }

    fn finish_rollback(&mut self, reports: &CurrentReports<'_>, now: Timestamp) -> bool {
        let waited = now.saturating_since(self.phase_started);
        let is_behind = |host: &&Text| {
            let has_changed = self.switched.contains_key(*host)
                || self.switched.len() == self.targets.len() && self.stable_hosts().contains(*host);
            has_changed && !serves(reports, host, self.assignment(host).serving)
                || serves(reports, host, Some(VersionRole::Candidate))
        };
        let behind: Vec<Text> = self.hosts().into_iter().filter(is_behind).cloned().collect();
        let is_awaited = |host: &Text| waited < SILENCE_TIMEOUT || reports.contains_key(host);
        if waited < self.options.deadline() && behind.iter().any(is_awaited) {
            return false;
        }
        if let Some(host) = behind.iter().find(|host| reports.contains_key(*host)) {
            return self.fail_rollback(host, "the deadline has passed", now);
        }
        if !behind.is_empty() {
            let reason = self.reason.take().unwrap_or_default();
            self.reason =
                Some(format!("{reason}; {} did not confirm the rollback", name_hosts(&behind)).into());
        }
        self.switched.clear();
        self.enter(RolloutPhase::RolledBack, now);
        true
    }

    /// Ends a rollback as failed, because `host` cannot serve the previous version. All hosts stay assigned to that
    /// version. Returns whether a rollback was in progress.
    pub fn fail_rollback(&mut self, host: &str, problem: &str, now: Timestamp) -> bool {
        if self.phase != RolloutPhase::RollingBack {
            return false;
        }
        let reason = self.reason.take().unwrap_or_default();
        // Each further undo may fail again.
        let cause = reason.split(ROLLBACK_FAILURE).next().unwrap_or_default();
        self.reason = Some(format!("{cause}{ROLLBACK_FAILURE} `{host}`: {problem}").into());
        self.switched.clear();
        self.enter(RolloutPhase::Halted, now);
        true
    }

    fn release_retiring(&mut self, reports: &CurrentReports<'_>, now: Timestamp) -> bool {
        let is_ready = |host: &Text| serves(reports, host, Some(self.stable_role()));
        let is_overdue = now.saturating_since(self.phase_started) >= self.options.deadline();
        let hosts = self.stable_hosts();
        // Without any successor, the retiring hosts are the only ones that serve.
        let is_replaced = hosts.iter().all(is_ready) || is_overdue && hosts.iter().any(is_ready);
        is_replaced && !std::mem::take(&mut self.retiring).is_empty()
    }
}

fn serves(reports: &CurrentReports<'_>, host: &Text, role: Option<VersionRole>) -> bool {
    reports.get(host).is_some_and(|report| report.serving == role)
}

fn name_hosts(hosts: &[Text]) -> String {
    let named: Vec<_> = hosts.iter().take(MAX_NAMED_HOSTS).map(|host| format!("`{host}`")).collect();
    match hosts.len() {
        1 => format!("host {}", named.join(", ")),
        count if count > named.len() => {
            format!("hosts {} and {} more", named.join(", "), count - named.len())
        }
        _ => format!("hosts {}", named.join(", ")),
    }
}
