//! Who may call a route, and the check of an API key against it.

use axum::{
    extract::{FromRequestParts, RawPathParams},
    http::request::Parts,
};
use futures_util::FutureExt;
use kailash_core::Error;
use kailash_host_base::keys::Scope;

use crate::{
    caller::{Caller, denied, key_required},
    path::resolve_run,
    problem::Problem,
    state::App,
};

/// Who may call a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// An API key with this scope.
    Key(Scope, Visibility),
    /// Anyone. A key that is sent must be valid.
    Open,
    /// Anyone, under any load. A probe that got 429 would consider the host dead.
    Probe,
    /// A device of the hub, within the limits of devices.
    #[cfg(feature = "sql")]
    Device(DeviceCredential),
}

/// What a route exposes, which decides whether restricted keys may call it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visibility {
    /// Serves keys that list their workflows. The path parameters `name` and `run` are checked against the list, and the
    /// handler filters everything else.
    ByWorkflow,
    /// Like `ByWorkflow`, and the only kind that serves keys which list their panels. The handler checks both lists.
    ByPanel,
    /// Denies keys that list their workflows.
    WholeHost,
    /// Like `WholeHost`, and also denies keys that hide entries.
    Entries,
}

/// What a device presents to its hub.
#[cfg(feature = "sql")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeviceCredential {
    Key,
    /// A key that is checked only if it is sent.
    OptionalKey,
    /// A code in the body, which the handler checks.
    EnrolmentCode,
}

/// Returns the caller as a route with `access` may see it. Only the routes of panels serve a key for panels, and to an open
/// route it is no key at all. This comes first, because another member to which a request is forwarded may know no panels.
pub(crate) fn confine_panel_key(caller: Caller, access: Option<Access>) -> Result<Option<Caller>, Problem> {
    match access {
        _ if !caller.has_panel_list() => Ok(Some(caller)),
        Some(Access::Key(_, Visibility::ByPanel)) => Ok(Some(caller)),
        Some(Access::Key(..)) => Err(denied("key.panel", "the API key reaches only its panels".to_owned())),
        _ => Ok(None),
    }
}

/// Rejects a request unless its caller has `scope`, and no restriction that excludes `visibility`.
pub(crate) async fn authorize(
    scope: Scope,
    visibility: Visibility,
    parts: &mut Parts,
    app: &App,
) -> Result<(), Problem> {
    let caller = parts.extensions.get::<Caller>().ok_or_else(key_required)?;
    caller.require(scope)?;
    let hides_entries = caller.restrictions().is_some_and(|restrictions| restrictions.hide_entries);
    if hides_entries && visibility == Visibility::Entries {
        let message = "the API key may not read entries of the cluster, of collections or of devices";
        return Err(denied("key.entries", message.to_owned()));
    }
    if !caller.has_workflow_list() {
        return Ok(());
    }
    if !matches!(visibility, Visibility::ByWorkflow | Visibility::ByPanel) {
        let route = caller.route;
        let message =
            format!("the API key is restricted to certain workflows, and `{route}` covers the whole host");
        return Err(denied("key.workflow", message));
    }
    // Boxed, because it would make the future of every request as large as its own.
    check_path(caller.clone(), parts, app).boxed().await
}

/// Rejects a path that names a workflow or a run that the caller may not see.
async fn check_path(caller: Caller, parts: &mut Parts, app: &App) -> Result<(), Problem> {
    let parameters = RawPathParams::from_request_parts(parts, app).await;
    for (name, value) in &parameters.map_err(|error| Error::invalid("http.path", error.body_text()))? {
        match name {
            "name" => caller.require_workflow(value)?,
            "run" => {
                let run = resolve_run(app, value).await?;
                if !caller.can_see_run(&app.0.host, run) {
                    return Err(Error::missing("run.unknown", format!("there is no run {run}")).into());
                }
            }
            _ => {}
        }
    }
    Ok(())
}
