//! The caller of a request, and what its API key allows.

use std::{net::IpAddr, sync::Arc};

use axum::{
    extract::FromRequestParts,
    http::{StatusCode, request::Parts},
};
use kailash_core::{Error, ErrorKind, RunId};
use kailash_edge::orchestration::Workload;
use kailash_host::lifecycle::Host;
use kailash_host_base::{
    caller_params::InputRights,
    keys::{Key, Restrictions, Scope},
};
use kailash_host_runs::runs::Submitter;

use crate::{connections::ClientConnection, problem::Problem};

/// Replaces the stored error of a schedule or a migration for a key that hides outputs.
pub(crate) const HIDDEN_ERROR: &str = "the API key hides error messages";

/// The sender of a request that has passed the guard.
#[derive(Clone)]
pub(crate) struct Caller {
    /// `None` for a caller on loopback who needs no key, and has all scopes.
    pub(crate) key: Option<Arc<Key>>,
    pub(crate) connection: ClientConnection,
    /// The path of the route that it calls, with placeholders.
    pub(crate) route: &'static str,
    /// Whether another member has forwarded the request, because this one satisfies the `place` of its workflow.
    pub(crate) is_forwarded_start: bool,
}

/// Marks a request that another member has authenticated.
#[derive(Clone)]
pub(crate) struct Forwarded {
    pub(crate) key: Option<Arc<Key>>,
    /// Whether the request starts a run. That member has checked that the client may run its document.
    pub(crate) is_start: bool,
}

/// The identity by which per-client limits are counted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ClientId {
    Key(String),
    Address(IpAddr),
}

impl Caller {
    pub(crate) fn allows(&self, scope: Scope) -> bool {
        self.key.as_ref().is_none_or(|key| key.scopes.allow(scope))
    }

    pub(crate) fn restrictions(&self) -> Option<&Restrictions> {
        self.key.as_ref().map(|key| &key.restrictions)
    }

    /// Returns the caller's key, if it has one, and its address.
    pub(crate) fn clients(&self) -> impl Iterator<Item = ClientId> + use<> {
        let key = self.key.as_ref().map(|key| ClientId::Key(key.id.clone()));
        key.into_iter().chain([ClientId::Address(self.connection.address())])
    }

    pub(crate) fn can_see_workflow(&self, name: &str) -> bool {
        self.restrictions().is_none_or(|restrictions| restrictions.allow_workflow(name))
    }

    pub(crate) fn can_see_panel(&self, name: &str) -> bool {
        let panels = self.restrictions().and_then(|restrictions| restrictions.panels.as_ref());
        panels.is_none_or(|panels| panels.iter().any(|panel| panel == name))
    }

    pub(crate) fn has_panel_list(&self) -> bool {
        self.restrictions().is_some_and(|restrictions| restrictions.panels.is_some())
    }

    pub(crate) fn can_see_run(&self, host: &Host, run: RunId) -> bool {
        !self.has_workflow_list()
            || host.runs.summary(run).is_ok_and(|summary| self.can_see_workflow(&summary.workflow))
    }

    /// Data sets and models belong to no workflow, so a key that lists its workflows does not see them.
    pub(crate) fn can_see_workload(&self, host: &Host, workload: &Workload) -> bool {
        match (workload, workload.flow()) {
            (_, Some(flow)) => self.can_see_workflow(flow),
            (Workload::Run(run), _) => self.can_see_run(host, *run),
            _ => !self.has_workflow_list(),
        }
    }

    /// Returns whether the caller may read outputs and error messages, which may quote values.
    pub(crate) fn can_see_outputs(&self) -> bool {
        self.restrictions().is_none_or(|restrictions| !restrictions.hide_outputs)
    }

    /// Checks that the caller may see the values inside a workflow: the inputs of its nodes, and the items, the state and
    /// the dead letters of its flow. Every route that shows those asks here.
    pub(crate) fn check_may_see_values(&self, declares_outputs: bool) -> Result<(), Problem> {
        if !self.can_see_outputs() {
            return Err(denied("key.outputs", "this API key may not see the items of a flow".to_owned()));
        }

        // Declared outputs promise that the other values stay on the host.
        if declares_outputs {
            self.require(Scope::Manage)?;
        }
        Ok(())
    }

    /// Returns which inputs of a registered workflow the caller may set.
    pub(crate) fn input_rights(&self) -> InputRights {
        if self.allows(Scope::Manage) { InputRights::All } else { InputRights::OnlyData }
    }

    /// Returns the origin of a run that the request starts. Only `POST` starts runs.
    pub(crate) fn submitter(&self) -> Submitter {
        let route = ["POST ", self.route].concat();
        Submitter {
            key: self.key.clone(),
            address: Some(self.connection.address()),
            ..Submitter::internal(route)
        }
    }

    /// Rejects a caller without `scope`.
    pub(crate) fn require(&self, scope: Scope) -> Result<(), Problem> {
        if self.allows(scope) {
            return Ok(());
        }
        Err(denied("key.scope", format!("the API key lacks the scope `{}`", scope.as_str())))
    }

    /// Rejects a workflow that the key does not list, whether or not it exists.
    pub(crate) fn require_workflow(&self, name: &str) -> Result<(), Problem> {
        if self.can_see_workflow(name) {
            return Ok(());
        }
        Err(denied("key.workflow", format!("the API key does not list the workflow `{name}`")))
    }

    pub(crate) fn has_workflow_list(&self) -> bool {
        self.restrictions().is_some_and(|restrictions| restrictions.workflows.is_some())
    }
}

pub(crate) fn denied(code: &'static str, message: String) -> Problem {
    Error::new(ErrorKind::Denied, code, message).into()
}

pub(crate) fn key_required() -> Problem {
    let error = Error::new(ErrorKind::Denied, "key.none", "this route requires an API key");
    let error = error.with_hint("send `Authorization: Bearer KEY`; `kailash keys add` creates a key");
    Problem::from(error).with_status(StatusCode::UNAUTHORIZED)
}

/// The refusal of a host without API keys.
pub(crate) fn untrusted_user() -> Problem {
    let message = "this caller requires an API key: a host without keys serves only its own user, root and the groups in \
                   `http.trusted_groups`";
    let error = Error::new(ErrorKind::Denied, "key.none", message).with_hint(
        "as the host's user, create a key with `kailash keys add NAME`; send it as `Authorization: Bearer KEY`",
    );
    Problem::from(error).with_status(StatusCode::UNAUTHORIZED)
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        parts.extensions.remove::<Self>().ok_or_else(key_required)
    }
}
