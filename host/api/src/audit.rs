//! Writes an audit entry for each authenticated request that is not a read.

use std::sync::{Arc, Mutex};

use axum::{
    extract::Request,
    http::{Method, StatusCode, Uri, header},
    response::Response,
};
use kailash_core::locks::MutexExt;
use kailash_host_base::{
    audit::{AuditEntry, AuditLog, Series},
    keys::Scope,
};
use kailash_host_devices::uplink::{FlowAction, Requester};
use percent_encoding::percent_decode_str;

use crate::{caller::Caller, path::run_of};

/// The maximum length of the path in an entry.
const MAX_TARGET_CHARS: usize = 256;

/// How the requests for a route are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audit {
    /// As a change, which is on disk before the response is sent.
    Change,
    /// As activity, which is frequent and must not evict changes.
    Activity,
    /// As activity, and only with a response: a run is recorded when it starts, whatever happens to the request.
    Run,
    /// As a change, unless the status 202 says that the upload is unfinished.
    Upload,
}

/// Marks the response to a request that started a run. The run already has an audit entry.
#[derive(Clone, Copy)]
pub(crate) struct RunStarted;

/// Lets a handler say what its request acts on, where the path does not. The entry gets it even if the client disconnects.
#[derive(Clone, Default)]
pub(crate) struct AuditTarget(Arc<Mutex<String>>);

impl AuditTarget {
    pub(crate) fn set(&self, target: String) {
        *self.0.locked() = target;
    }
}

/// A request whose entry is not recorded yet. If the client disconnects, the handler is dropped midway and may have
/// made its change. Dropping this value therefore records the entry without a status.
pub(crate) struct AuditedRequest<'a> {
    log: &'a AuditLog,
    caller: Caller,
    method: Method,
    audit: Audit,
    uri: Uri,
    target: Option<AuditTarget>,
    is_recorded: bool,
}

impl<'a> AuditedRequest<'a> {
    pub(crate) fn start(log: &'a AuditLog, caller: &Caller, audit: Audit, request: &Request) -> Option<Self> {
        (!request.method().is_safe()).then(|| Self {
            log,
            caller: caller.clone(),
            method: request.method().clone(),
            audit,
            uri: request.uri().clone(),
            target: request.extensions().get().cloned(),
            is_recorded: audit == Audit::Run,
        })
    }

    /// Records the entry. Returns whether it is a change, which should be flushed before the response is sent.
    pub(crate) fn finish(mut self, response: &Response) -> bool {
        self.is_recorded = true;
        if response.extensions().get::<RunStarted>().is_some() {
            return false;
        }
        let is_partial = self.audit == Audit::Upload && response.status() == StatusCode::ACCEPTED;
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
        match self.audit {
            // A key without `manage` must not be able to evict the changes of others.
            Audit::Change | Audit::Upload if self.caller.allows(Scope::Manage) => Series::Changes,
            _ => Series::Activity,
        }
    }

    fn entry(&self) -> AuditEntry<'_> {
        let path = percent_decode_str(self.uri.path()).decode_utf8_lossy();
        let mut entry = AuditEntry::new(
            // A client can make up a method of any length.
            format!("{:.16} {}", self.method.as_str(), self.caller.route),
            path.chars().take(MAX_TARGET_CHARS).collect::<String>(),
        );
        if let Some(target) =
            self.target.as_ref().map(|target| target.0.locked()).filter(|target| !target.is_empty())
        {
            entry.target = target.chars().take(MAX_TARGET_CHARS).collect::<String>().into();
        }
        entry.key = self.caller.key.as_ref().map(|key| key.id.as_str().into());
        entry.address = Some(self.caller.connection.address());
        entry.run = run_of(self.caller.route, &path);
        entry
    }
}

impl Drop for AuditedRequest<'_> {
    fn drop(&mut self) {
        if !self.is_recorded {
            self.log.record(self.series(), &self.entry());
        }
    }
}

/// Records an entry about a request for a device, there or at its hub. A change is on disk when this returns.
pub(crate) async fn audit_device_request(
    log: &AuditLog,
    action: &FlowAction,
    requester: &Requester,
    entry: &AuditEntry<'_>,
) {
    // A key without `manage` must not be able to evict the changes of others.
    let is_change = action.is_change() && requester.scopes.allow(Scope::Manage);
    let series = if is_change { Series::Changes } else { Series::Activity };

    log.record(series, entry);
    if action.is_change() {
        log.flush(series).await;
    }
}
