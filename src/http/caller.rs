//! Authorization: the caller of a request, and what its API key allows on each route.

use std::{net::IpAddr, sync::Arc};

use axum::{
    extract::{FromRequestParts, MatchedPath, RawPathParams},
    http::{StatusCode, request::Parts},
};
use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, RunId};
use kailash_edge::orchestration::Workload;

use super::{connections::ClientConnection, path::resolve_run, problem::Problem, state::App};
use crate::host::{
    caller_params::InputRights,
    config::HttpSection,
    keys::{Key, Restrictions, Scope},
};

/// The sender of a request that has passed the guard.
#[derive(Clone)]
pub(super) struct Caller {
    /// `None` on a loopback address where no key is required; such a caller has all scopes.
    pub(super) key: Option<Arc<Key>>,
    pub(super) connection: ClientConnection,
}

/// The identity by which per-client limits are counted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum ClientId {
    Key(String),
    Address(IpAddr),
}

impl Caller {
    pub(super) fn allows(&self, scope: Scope) -> bool {
        self.key.as_ref().is_none_or(|key| key.scopes.allow(scope))
    }

    pub(super) fn restrictions(&self) -> Option<&Restrictions> {
        self.key.as_ref().map(|key| &key.restrictions)
    }

    /// Returns the caller's key, if it has one, and its address.
    pub(super) fn clients(&self) -> impl Iterator<Item = ClientId> + use<> {
        let key = self.key.as_ref().map(|key| ClientId::Key(key.id.clone()));
        key.into_iter().chain([ClientId::Address(self.connection.address())])
    }

    pub(super) fn can_see_workflow(&self, name: &str) -> bool {
        self.restrictions().is_none_or(|restrictions| restrictions.allow_workflow(name))
    }

    pub(super) fn can_see_run(&self, app: &App, run: RunId) -> bool {
        !self.has_workflow_list()
            || app.0.host.runs.summary(run).is_ok_and(|summary| self.can_see_workflow(&summary.workflow))
    }

    /// Data sets and models belong to no workflow, so a key that lists its workflows does not see them.
    pub(super) fn can_see_workload(&self, app: &App, workload: &Workload) -> bool {
        match (workload, workload.flow()) {
            (_, Some(flow)) => self.can_see_workflow(flow),
            (Workload::Run(run), _) => self.can_see_run(app, *run),
            _ => !self.has_workflow_list(),
        }
    }

    /// Returns whether the caller may read outputs and error messages, which may quote values.
    pub(super) fn can_see_outputs(&self) -> bool {
        self.restrictions().is_none_or(|restrictions| !restrictions.hide_outputs)
    }

    /// Returns which inputs of a registered workflow the caller may set.
    pub(super) fn input_rights(&self, config: &HttpSection) -> InputRights {
        if self.allows(Scope::Manage) {
            InputRights::All
        } else if config.execute_overrides_config {
            InputRights::AllButCode
        } else {
            InputRights::Open
        }
    }

    /// Rejects a caller without `scope`.
    pub(super) fn require(&self, scope: Scope) -> Result<(), Problem> {
        if self.allows(scope) {
            return Ok(());
        }
        Err(denied("key.scope", format!("the API key lacks the scope `{}`", scope.as_str())))
    }

    /// Rejects a workflow that the key does not list, whether or not it exists.
    pub(super) fn require_workflow(&self, name: &str) -> Result<(), Problem> {
        if self.can_see_workflow(name) {
            return Ok(());
        }
        Err(denied("key.workflow", format!("the API key does not list the workflow `{name}`")))
    }

    pub(super) fn has_workflow_list(&self) -> bool {
        self.restrictions().is_some_and(|restrictions| restrictions.workflows.is_some())
    }

    /// Applies the restrictions of the key that follow from the path alone. Handlers filter lists and events.
    async fn check_path(&self, scope: Scope, parts: &mut Parts, app: &App) -> Result<(), Problem> {
        let route = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
        let hides_entries = self.restrictions().is_some_and(|restrictions| restrictions.hide_entries);
        let is_of_device = matches!(
            route,
            "/devices/{name}/entries"
                | "/devices/{name}/conflicts"
                | "/settings"
                | "/settings/{key}"
                | "/conflicts"
        );
        if hides_entries && scope == Scope::Read && (has_entries(route) || is_of_device) {
            let message = "the API key may not read entries of the cluster, of collections or of devices";
            return Err(denied("key.entries", message.to_owned()));
        }
        if !self.has_workflow_list() {
            return Ok(());
        }
        if !is_filtered_by_workflow(route) {
            let message = format!(
                "the API key is restricted to certain workflows, and `{route}` covers the whole host"
            );
            return Err(denied("key.workflow", message));
        }
        let parameters = RawPathParams::from_request_parts(parts, app).await;
        for (name, value) in &parameters.map_err(|error| Error::invalid("http.path", error.body_text()))? {
            match name {
                "name" => self.require_workflow(value)?,
                "run" => {
                    let run = resolve_run(app, value).await?;
                    if !self.can_see_run(app, run) {
                        return Err(Error::missing("run.unknown", format!("there is no run {run}")).into());
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns whether a route serves keys that are restricted to certain workflows. All other routes deny such keys, so a
/// new route is closed by default.
pub(super) fn is_filtered_by_workflow(route: &str) -> bool {
    let first = route.split('/').nth(1).unwrap_or_default();
    ["workflows", "execute", "runs", "flows", "placement", "migrations", "events", "ws", "nodes"]
        .contains(&first)
        || ["run", "pipelines", "results", "rollouts", "schedules"].contains(&first)
        || route == "/status/{run}"
}

/// Returns whether a route reads or writes entries of the cluster, of a collection or of the state of a device.
pub(super) fn has_entries(route: &str) -> bool {
    [
        "/cluster/map",
        "/cluster/leases",
        "/cluster/watch",
        "/data/{collection}/entries",
        "/data/{collection}/conflicts",
        "/state",
    ]
    .iter()
    .any(|prefix| route.starts_with(prefix))
}

fn denied(code: &'static str, message: String) -> Problem {
    Error::new(ErrorKind::Denied, code, message).into()
}

/// Extracts a caller that has a scope: see [`ReadAccess`], [`ExecuteAccess`], [`ManageAccess`].
pub(super) struct Authorized<const SCOPE: u8>(pub(super) Caller);

/// A caller with the scope `read`.
pub(super) type ReadAccess = Authorized<0>;
/// A caller with the scope `execute`.
pub(super) type ExecuteAccess = Authorized<1>;
/// A caller with the scope `manage`.
pub(super) type ManageAccess = Authorized<2>;

impl<const SCOPE: u8> FromRequestParts<App> for Authorized<SCOPE> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Problem> {
        let Some(caller) = parts.extensions.remove::<Caller>() else {
            let error = Error::new(ErrorKind::Denied, "key.none", "this route requires an API key");
            let error = error.with_hint("send `Authorization: Bearer KEY`; `kailash keys add` creates a key");
            return Err(Problem::from(error).with_status(StatusCode::UNAUTHORIZED));
        };
        let scope = match SCOPE {
            0 => Scope::Read,
            1 => Scope::Execute,
            _ => Scope::Manage,
        };
        caller.require(scope)?;
        if caller.key.is_some() {
            // Boxed, because it would make the future of every request as large as its own.
            caller.check_path(scope, parts, app).boxed().await?;
        }
        Ok(Self(caller))
    }
}
