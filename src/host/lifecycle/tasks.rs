//! Starts the background tasks of the audit log, the clock, the certificate and the runs.

use std::time::Duration;

use kailash_core::RunStatus;

use crate::host::{
    Cluster, Identity,
    audit::AuditLog,
    clock::HostClock,
    config::Config,
    runs::{BacklogRamp, Runs},
    supervisor::{FailurePolicy, Supervisor},
};

/// Creates the audit log, and starts its writer.
pub(super) fn start_audit_log(config: &Config, supervisor: &mut Supervisor) -> AuditLog {
    let audit = AuditLog::new(config);
    let writer = audit.clone();
    supervisor.start("audit", FailurePolicy::Restart, move |stop| writer.clone().write_until(stop));
    audit
}

/// Saves the clock periodically. A host that spares its flash does so only while a run is suspended.
pub(super) fn spawn_clock(config: &Config, clock: HostClock, runs: Runs, supervisor: &mut Supervisor) {
    let spares_flash = config.spares_flash();
    supervisor.start("clock", FailurePolicy::Restart, move |stop| {
        let runs = runs.clone();
        clock.clone().save_until(move || !spares_flash || runs.count(RunStatus::Suspended) > 0, stop)
    });
}

/// Watches the files of the TLS certificate, if the host has one.
pub(super) fn spawn_certificate_watch(identity: &Identity, supervisor: &mut Supervisor) {
    if let Some(tls) = identity.tls.clone() {
        supervisor.start("certificate", FailurePolicy::Restart, move |stop| tls.clone().watch_files(stop));
    }
}

/// Starts the tasks that take over, wake, resume and delete runs, and the one that watches the journal.
pub(super) fn spawn_run_tasks(config: &Config, runs: &Runs, cluster: &Cluster, supervisor: &mut Supervisor) {
    let takeover_runs = runs.clone();
    let coordinator = cluster.coordination().if_started().cloned();
    supervisor.start("takeover", FailurePolicy::Restart, move |stop| {
        takeover_runs.clone().watch_remote_runs(coordinator.clone(), stop)
    });
    let timer_runs = runs.clone();
    supervisor.start("timers", FailurePolicy::Restart, move |stop| timer_runs.clone().run_timers(stop));
    let duration = Duration::from_secs(config.runs.slow_start_s);
    let ramp = BacklogRamp { max_running: config.runs.max_running, duration };
    let backlog_runs = runs.clone();
    supervisor.start("backlog", FailurePolicy::Restart, move |stop| {
        backlog_runs.clone().resume_backlog(ramp, stop)
    });
    let retention_runs = runs.clone();
    supervisor.start("retention", FailurePolicy::Restart, move |stop| {
        retention_runs.clone().enforce_retention(stop)
    });
    let journal_runs = runs.clone();
    supervisor
        .start("journal", FailurePolicy::StopHost, move |stop| journal_runs.clone().watch_journal(stop));
}
