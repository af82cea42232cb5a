//! Carries out on a device what operators ask through its hub.
//!
//! Each request becomes calls of the device's own routes, with the rights of the operator's key. The answers, the masking
//! of secrets and the audit entries are therefore those of a local call.

use std::{
    num::NonZeroU32,
    sync::{Arc, OnceLock},
};

use axum::http::{Request, header};
use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Error, Result, exec::Timestamp};
use kailash_host::lifecycle::Host;
use kailash_host_base::{
    audit::{AuditEntry, Series},
    keys::{Key, Restrictions},
};
use kailash_host_devices::{
    device::RequestExecutor,
    uplink::{FlowAction, RequestOffer, Requester},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{audit::audit_device_request, caller::Forwarded, owner::OwnerApi};

/// The hub has applied the rate of the key. The device's own default would break off a request for many dead letters.
const CALLS_PER_SECOND: u32 = 1_000_000;

/// Serves the requests of the hub, if `host` is a device that allows some.
pub(crate) async fn serve(host: Arc<Host>) {
    if let Some(device) = host.device.clone() {
        device.serve_requests(&RouteExecutor { host, api: OnceLock::new() }).boxed().await;
    }
}

struct RouteExecutor {
    host: Arc<Host>,
    /// It is built at the first request, so that it takes no memory on most devices.
    api: OnceLock<OwnerApi>,
}

impl RouteExecutor {
    async fn call_routes(&self, offer: &RequestOffer, action: &FlowAction) -> Result<(u16, String)> {
        // The entry comes first, so that a crash cannot leave a change without one.
        audit_device_request(
            &self.host.audit,
            action,
            &offer.requester,
            &audit_entry(offer, action.to_string()),
        )
        .await;

        let api = self.api.get_or_init(|| OwnerApi::new(Arc::clone(&self.host)));
        let caller = Forwarded { key: Some(Arc::new(key_of(&offer.requester))), is_start: false };
        for (method, path) in action.calls(|name| utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()) {
            let request = Request::builder().method(method).uri(format!("/{path}"));
            let request =
                request.header(header::HOST, "localhost").extension(caller.clone()).body(Vec::new());
            let request =
                request.map_err(|error| Error::internal(format!("cannot build a request: {error}")))?;

            // A change of a dead letter has a body only if it fails.
            let (status, body) = api.call(request).boxed().await?;
            if !body.is_empty() {
                return Ok((status.as_u16(), String::from_utf8_lossy(&body).into_owned()));
            }
        }
        Ok((204, "null".to_owned()))
    }
}

impl RequestExecutor for RouteExecutor {
    fn execute<'a>(
        &'a self,
        offer: &'a RequestOffer,
        action: &'a FlowAction,
    ) -> BoxFuture<'a, Result<(u16, String)>> {
        self.call_routes(offer, action).boxed()
    }

    fn note_refusal(&self, offer: &RequestOffer, error: &Error) {
        self.host
            .audit
            .record(Series::Activity, &audit_entry(offer, format!("refused with {}", error.code())));
    }
}

fn audit_entry(offer: &RequestOffer, target: String) -> AuditEntry<'static> {
    let mut entry = AuditEntry::new(format!("hub request {:.32}", offer.id.as_str()), target);
    entry.key = Some(key_id(&offer.requester).into());
    entry
}

/// The prefix keeps the keys of the hub apart from those of the device.
fn key_id(requester: &Requester) -> String {
    if requester.key.is_empty() { "hub".to_owned() } else { format!("hub:{:.32}", requester.key.as_str()) }
}

fn key_of(requester: &Requester) -> Key {
    let mut restrictions = Restrictions::default();
    restrictions.workflows.clone_from(&requester.workflows);
    restrictions.hide_outputs = requester.hide_outputs;
    restrictions.rate_per_s = NonZeroU32::new(CALLS_PER_SECOND);

    let mut key = Key::stand_in(&key_id(requester), restrictions, Timestamp::from_unix_millis(0));
    key.scopes = requester.scopes.clone();
    key
}
