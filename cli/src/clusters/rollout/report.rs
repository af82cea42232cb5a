//! The status of a rollout as a host reports it, and its text.

use kailash_host::sets::devices::DEVICES_KIND;
use serde::Deserialize;

use crate::terminal::term::{aligned, one_line, sanitize};

/// The maximum length of a reason, which may quote a document.
const MAX_REASON_COLUMNS: usize = 400;

/// What is shown of a `RolloutStatus`, which would refuse the states, strategies and options of a later release.
#[derive(Debug, Deserialize)]
pub(super) struct RolloutReport {
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) state: String,
    #[serde(default)]
    unproven: bool,
    strategy: String,
    pub(super) version: String,
    previous: Option<String>,
    reason: Option<String>,
    pub(super) hosts: Vec<MemberReport>,
}

#[derive(Debug, Deserialize)]
pub(super) struct MemberReport {
    id: String,
    serving: Option<String>,
    #[serde(default)]
    serves_previous: bool,
    staged: Option<String>,
    ready: bool,
    calls: u64,
    errors: u64,
    running: u64,
    p95_ms: Option<f64>,
    error: Option<String>,
}

impl RolloutReport {
    /// Returns whether the rollout changes no further without a command.
    pub(super) fn is_settled(&self) -> bool {
        matches!(self.state.as_str(), "completed" | "rolled_back" | "failed" | "paused")
    }

    /// Returns the state, and which hosts serve the new version.
    pub(super) fn progress(&self) -> String {
        let updated = self.updated_hosts();
        let names = match updated.len() {
            1..=5 => format!(": {}", updated.join(", ")),
            0 if self.kind == DEVICES_KIND
                && self.hosts.iter().all(|host| host.error.is_some())
                && self.state == "pending" =>
            {
                "; it waits for a device, also if you end this command".into()
            }
            _ => String::new(),
        };
        let state = self.shown_state().replace('_', " ");
        let count = updated.len();
        let total = self.hosts.len();
        let line = format!(
            "{}/{}: {state}, version {} on {count} of {total} {}s",
            self.kind,
            self.name,
            self.version,
            self.member_noun()
        );
        one_line(&(line + &names), MAX_REASON_COLUMNS)
    }

    /// Returns the lines that explain the state: the reason, and a table of the hosts.
    pub(super) fn details(&self) -> Vec<String> {
        let or_dash = |version: &Option<String>| version.clone().unwrap_or_else(|| "-".to_owned());
        let member = self.member_noun().to_uppercase();
        let header =
            [&member, "SERVING", "STAGED", "READY", "CALLS", "ERRORS", "RUNNING", "P95"].map(str::to_owned);
        let rows = self.hosts.iter().map(|host| {
            let p95 = host.p95_ms.filter(|ms| *ms > 0.0);
            [
                host.id.clone(),
                or_dash(&host.serving),
                or_dash(&host.staged),
                if host.ready { "yes" } else { "no" }.to_owned(),
                host.calls.to_string(),
                host.errors.to_string(),
                host.running.to_string(),
                or_dash(&p95.map(|ms| format!("{ms:.1} ms"))),
            ]
        });
        let reason =
            self.reason.iter().map(|reason| format!("reason: {}", one_line(reason, MAX_REASON_COLUMNS)));
        let table =
            if self.hosts.is_empty() { Vec::new() } else { aligned([header].into_iter().chain(rows)) };
        let device =
            self.reason.as_ref().and_then(|reason| reason.strip_prefix("device `")?.split('`').next());
        let hints = device.into_iter().flat_map(|device| self.hints(device));
        reason.chain(hints).chain(table).chain(self.notes()).collect()
    }

    /// Returns what an operator can do about the `device` that has stopped the rollout.
    fn hints(&self, device: &str) -> [String; 2] {
        let device = sanitize(device);
        let skip = format!("kailash rollout skip {DEVICES_KIND}/{} {device}", sanitize(&self.name));
        let next =
            if self.state == "rolled_back" { ", and apply again" } else { ", or `retry` after its repair" };
        [
            format!("hint: `kailash hub events {device} --json` has its warnings"),
            format!("hint: if the device is at fault, run `{skip}`{next}"),
        ]
    }

    /// Returns a line for each device that is away, busy or has failed, unless the reason names it.
    pub(super) fn notes(&self) -> Vec<String> {
        let note = |host: &MemberReport| Some(format!("device `{}`: {}", host.id, host.error.as_ref()?));
        let notes = self.hosts.iter().filter(|_| self.kind == DEVICES_KIND).filter_map(note);
        notes
            .filter(|note| self.reason.as_ref().is_none_or(|reason| !reason.contains(note)))
            .map(|note| one_line(&note, MAX_REASON_COLUMNS))
            .collect()
    }

    fn member_noun(&self) -> &'static str {
        if self.kind == DEVICES_KIND { "device" } else { "host" }
    }

    /// Returns a table with a row for each rollout.
    pub(super) fn table(rollouts: &[Self]) -> Vec<String> {
        let header =
            ["ROLLOUT", "STATE", "STRATEGY", "VERSION", "PREVIOUS", "HOSTS", "REASON"].map(str::to_owned);
        let rows = rollouts.iter().map(|rollout| {
            [
                format!("{}/{}", rollout.kind, rollout.name),
                rollout.shown_state(),
                rollout.strategy.clone(),
                rollout.version.clone(),
                rollout.previous.clone().unwrap_or_else(|| "-".to_owned()),
                format!("{}/{}", rollout.updated_hosts().len(), rollout.hosts.len()),
                one_line(rollout.reason.as_deref().unwrap_or_default(), 60),
            ]
        });
        aligned([header].into_iter().chain(rows))
    }

    fn shown_state(&self) -> String {
        if self.unproven { format!("{} (unproven)", self.state) } else { self.state.clone() }
    }

    fn updated_hosts(&self) -> Vec<&str> {
        let updated = self
            .hosts
            .iter()
            .filter(|host| !host.serves_previous && host.serving.as_ref() == Some(&self.version));
        updated.map(|host| host.id.as_str()).collect()
    }
}
