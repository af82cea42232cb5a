//! Writes an audit entry for each authenticated request that is not a read.

use axum::{
    extract::Request,
    http::{Method, StatusCode, Uri, header},
    response::Response,
};
use percent_encoding::percent_decode_str;

use super::caller::{Caller, has_entries};
use crate::host::{
    audit::{AuditEntry, AuditLog, Series},
    keys::Scope,
};

/// The maximum length of the path in an entry.
const MAX_TARGET_CHARS: usize = 256;

/// Marks the response to a request that started a run. The run already has an audit entry.
#[derive(Clone, Copy)]
pub(super) struct RunStarted;

/// A request whose entry is not recorded yet. If the client disconnects, the handler is dropped midway and may have
/// made its change. Dropping this value therefore records the entry without a status.
pub(super) struct AuditedRequest<'a> {
    log: &'a AuditLog,
    caller: Caller,
    method: Method,
    route: &'a str,
    uri: Uri,
    is_recorded: bool,
}

impl<'a> AuditedRequest<'a> {
    pub(super) fn start(
        log: &'a AuditLog,
        caller: &Caller,
        route: &'a str,
        request: &Request,
    ) -> Option<Self> {
        (!request.method().is_safe() && !route.is_empty()).then(|| Self {
            log,
            caller: caller.clone(),
            method: request.method().clone(),
            route,
            uri: request.uri().clone(),
            // A run is recorded when it starts, whatever happens to the request.
            is_recorded: starts_a_run(route),
        })
    }

    /// Records the entry. Returns whether it is a change, which should be flushed before the response is sent.
    pub(super) fn finish(mut self, response: &Response) -> bool {
        self.is_recorded = true;
        if response.extensions().get::<RunStarted>().is_some() {
            return false;
        }
        // A range of an unfinished upload changes no artifact.
        let is_partial = self.route.starts_with("/artifacts/") && response.status() == StatusCode::ACCEPTED;
        // After a server error, it is unknown whether the change was made.
        let series =
            if response.status().is_client_error() || is_partial { Series::Activity } else { self.series() };
        let mut entry = self.entry();
        entry.status = Some(response.status().as_u16());
        // The header names what was created: a version of a workflow, or a migration.
        if let Some(location) = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok())
        {
            entry.target = location.into();
        }
        self.log.record(series, &entry);
        series == Series::Changes
    }

    fn series(&self) -> Series {
        let is_activity = has_entries(self.route)
            || starts_a_run(self.route)
            // A key without `manage` must not be able to evict the changes of others.
            || !self.caller.allows(Scope::Manage)
            || matches!(self.route, "/functions/{name}/invoke" | "/functions/{name}/warm")
            || ["/signal", "/cancel", "/acknowledge", "/placement", "/validate", "/sync"]
                .iter()
                .any(|action| self.route.ends_with(action));
        if is_activity { Series::Activity } else { Series::Changes }
    }

    fn entry(&self) -> AuditEntry<'_> {
        let path = percent_decode_str(self.uri.path()).decode_utf8_lossy();
        let mut entry = AuditEntry::new(
            // A client can make up a method of any length.
            format!("{:.16} {}", self.method.as_str(), self.route),
            path.chars().take(MAX_TARGET_CHARS).collect::<String>(),
        );
        entry.key = self.caller.key.as_ref().map(|key| key.id.as_str().into());
        entry.address = Some(self.caller.connection.address());
        let run = self.route.split('/').zip(path.split('/')).find(|(part, _)| *part == "{run}");
        entry.run = run.and_then(|(_, run)| run.parse().ok());
        entry
    }
}

fn starts_a_run(route: &str) -> bool {
    matches!(route, "/execute" | "/workflows/{name}/execute" | "/execute/{name}" | "/run/{name}")
}

impl Drop for AuditedRequest<'_> {
    fn drop(&mut self) {
        if !self.is_recorded {
            self.log.record(self.series(), &self.entry());
        }
    }
}
