//! Formats the status of a rollout.

use kailash_core::Text;
use kailash_host_fleet::rollouts::{RolloutState, RolloutStatus};

use crate::cli::term::{aligned, one_line};

/// The maximum length of a reason, which may quote a document.
const MAX_REASON_COLUMNS: usize = 400;

/// Returns whether the rollout changes no further without a command.
pub(super) fn is_settled(rollout: &RolloutStatus) -> bool {
    matches!(
        rollout.state,
        RolloutState::Completed | RolloutState::RolledBack | RolloutState::Failed | RolloutState::Paused
    )
}

/// Returns the state, and which hosts serve the new version.
pub(super) fn progress(rollout: &RolloutStatus) -> String {
    let updated = updated_hosts(rollout);
    let names = match updated.len() {
        1..=5 => format!(": {}", updated.join(", ")),
        _ => String::new(),
    };
    let state = shown_state(rollout).replace('_', " ");
    let count = updated.len();
    let total = rollout.hosts.len();
    let line = format!(
        "{}/{}: {state}, version {} on {count} of {total} hosts",
        rollout.kind, rollout.name, rollout.version
    );
    one_line(&(line + &names), MAX_REASON_COLUMNS)
}

/// Returns the lines that explain the state: the reason, and a table of the hosts.
pub(super) fn details(rollout: &RolloutStatus) -> Vec<String> {
    let or_dash = |version: &Option<Text>| version.as_deref().unwrap_or("-").to_owned();
    let header =
        ["HOST", "SERVING", "STAGED", "READY", "CALLS", "ERRORS", "RUNNING", "P95"].map(str::to_owned);
    let rows = rollout.hosts.iter().map(|host| {
        let p95 = host.p95_ms.filter(|ms| *ms > 0.0);
        [
            host.id.to_string(),
            or_dash(&host.serving),
            or_dash(&host.staged),
            if host.ready { "yes" } else { "no" }.to_owned(),
            host.calls.to_string(),
            host.errors.to_string(),
            host.running.to_string(),
            or_dash(&p95.map(|ms| format!("{ms:.1} ms").into())),
        ]
    });
    let reason =
        rollout.reason.iter().map(|reason| format!("reason: {}", one_line(reason, MAX_REASON_COLUMNS)));
    let table = if rollout.hosts.is_empty() { Vec::new() } else { aligned([header].into_iter().chain(rows)) };
    reason.chain(table).collect()
}

/// Returns a table with a row for each rollout.
pub(super) fn table(rollouts: &[RolloutStatus]) -> Vec<String> {
    let header =
        ["ROLLOUT", "STATE", "STRATEGY", "VERSION", "PREVIOUS", "HOSTS", "REASON"].map(str::to_owned);
    let rows = rollouts.iter().map(|rollout| {
        [
            format!("{}/{}", rollout.kind, rollout.name),
            shown_state(rollout),
            rollout.strategy.to_string(),
            rollout.version.to_string(),
            rollout.previous.as_deref().unwrap_or("-").to_owned(),
            format!("{}/{}", updated_hosts(rollout).len(), rollout.hosts.len()),
            one_line(rollout.reason.as_deref().unwrap_or_default(), 60),
        ]
    });
    aligned([header].into_iter().chain(rows))
}

fn shown_state(rollout: &RolloutStatus) -> String {
    if rollout.unproven { format!("{} (unproven)", rollout.state) } else { rollout.state.to_string() }
}

fn updated_hosts(rollout: &RolloutStatus) -> Vec<&str> {
    let updated = rollout
        .hosts
        .iter()
        .filter(|host| !host.serves_previous && host.serving.as_ref() == Some(&rollout.version));
    updated.map(|host| host.id.as_str()).collect()
}
