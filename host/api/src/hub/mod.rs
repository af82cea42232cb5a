//! The routes of a hub: those that devices call with their own keys, and those of operators.
//!
//! ```text
//! /api/v1/…          ──> gate (device key, limits) ──> uplink, flowmason ──────────────────┐
//! /devices…, /hub…   ──> guard (API key, audit) ─────> devices, history, entries, pipelines ┴─> Hub
//! ```

mod devices;
mod entries;
mod flowmason;
mod gate;
mod history;
mod pipelines;
mod requests;
mod uplink;

use axum::{
    extract::FromRequestParts,
    http::{HeaderValue, header, request::Parts},
    response::Response,
};
use kailash_core::{Error, Result};
use kailash_host::lifecycle::Host;
use kailash_host_devices::hub::Hub;

pub(crate) use self::gate::admit;
pub use self::pipelines::HubPipelinesResponse;
use crate::{openapi::Operation, problem::Problem, route::Topic, state::App};

pub(crate) const TOPIC: Topic = Topic {
    name: "hub",
    description: "The devices of a hub, with their results, entries and pipelines.",
    routes: &[devices::routes, history::routes, entries::routes, pipelines::routes, requests::routes],
};

pub(crate) const UPLINK_TOPIC: Topic = Topic {
    name: "uplink",
    description: "The routes that devices call on their hub, with a device key instead of an API key.",
    routes: &[uplink::routes, flowmason::routes],
};

/// Describes a response with documents or entries.
const MASKED: &str = "Secrets that are recognised by their names are shown as `***`.";

/// Describes a route that only a hub serves.
fn on_hub(api: Operation) -> Operation {
    api.error(404, "The host is not a hub.")
}

/// Describes a route with a device in its path.
fn on_device(api: Operation) -> Operation {
    api.path::<String>("name", "The name of the device.")
        .error(404, "The host is not a hub, or there is no such device.")
}

/// Extracts the hub of the host.
struct HostHub(Hub);

impl FromRequestParts<App> for HostHub {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, app: &App) -> Result<Self, Problem> {
        Ok(Self(hub_of(&app.0.host)?.clone()))
    }
}

pub(crate) fn hub_of(host: &Host) -> Result<&Hub> {
    host.hub.as_ref().ok_or_else(|| {
        let hint = "add the section `[devices]` to its config, or start it with `--set devices.keep_days=90`";
        Error::missing("hub.disabled", "this host is not a hub").with_hint(hint)
    })
}

/// Names what a request has created, for the client and for the audit log.
fn with_location(mut response: Response, location: String) -> Response {
    response.headers_mut().extend(HeaderValue::try_from(location).ok().map(|path| (header::LOCATION, path)));
    response
}
