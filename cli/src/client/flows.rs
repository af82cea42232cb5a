//! Reaches the flows of a host, or those of a device through its hub. Both give the same answers.

use std::{
    io::Write,
    time::{Duration, Instant},
};

use kailash_core::validate::Issue;
use kailash_host_devices::uplink::{DeviceRequest, FlowAction, RequestState};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use super::remote::{ClientError, HostClient, encode_segment, poll_until};
use crate::terminal::{
    term::{err, sanitize},
    text::shell_word,
    time_argument,
};

/// After this time, the command says what it waits for.
const SILENT_WAIT: Duration = Duration::from_secs(4);

/// The options that select a device of a hub.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct DeviceOptions {
    /// Device to ask through the hub at --url; its `edge.hub_requests` must allow that
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) device: Option<String>,
    /// Time within which the device must fetch the request [default: three sync intervals, at least a minute]
    #[arg(long, global = true, value_name = "DURATION", value_parser = time_argument::duration)]
    expires: Option<Duration>,
}

impl DeviceOptions {
    /// Returns a client for the selected device of `host`, or for `host` itself.
    pub(crate) fn client(&self, host: HostClient) -> FlowClient {
        FlowClient { host, options: self.clone() }
    }

    /// Returns the option that another command needs to reach the same flows.
    pub(crate) fn hint(&self) -> String {
        match &self.device {
            Some(device) => format!("--device {}", shell_word(device)),
            None => "--url URL".to_owned(),
        }
    }
}

/// A client for the flows of one host or device.
pub(crate) struct FlowClient {
    /// The host, or the hub of the device.
    pub(crate) host: HostClient,
    pub(crate) options: DeviceOptions,
}

impl FlowClient {
    /// Carries out `action`, and returns its response. One without a body is null.
    pub(crate) async fn ask<T: DeserializeOwned>(&self, action: FlowAction) -> Result<T, ClientError> {
        let body = match &self.options.device {
            Some(device) => self.ask_device(device, &action).await?,
            None => self.ask_host(&action).await?,
        };
        T::deserialize(&body).map_err(|error| ClientError::not_a_host(self.host.url(), &error.to_string()))
    }

    async fn ask_host(&self, action: &FlowAction) -> Result<Json, ClientError> {
        for (method, path) in action.calls(encode_segment) {
            let response = self.host.execute(self.host.request(method, &path, "application/json")?).await?;
            if response.status() != StatusCode::NO_CONTENT {
                return self.host.read_json(response).await;
            }
        }
        Ok(Json::Null)
    }

    async fn ask_device(&self, device: &str, action: &FlowAction) -> Result<Json, ClientError> {
        let path = format!("devices/{}/requests", encode_segment(device));
        let body = json!({ "action": action, "valid_s": self.options.expires.map(|time| time.as_secs()) });
        let added = self.host.send_json(Method::POST, &path, &body).await;
        let request: DeviceRequest = added.map_err(|mut error| {
            if error.issue.code == "http.path" {
                error.issue.hint = Some("`--device` needs a hub of this release at --url".into());
            }
            error
        })?;

        let path = format!("{path}/{}", encode_segment(&request.id));
        let ended = self.wait_for_end(device, &path, &request).await.map_err(|mut error| {
            if error.transient && action.is_change() {
                let hint = format!(
                    "the hub has the request, and the device may carry it out until {}",
                    request.expires_at
                );
                error.issue.hint = Some(hint);
            }
            error
        })?;

        let Some(status) = ended.status else { return Err(unanswered(device, ended.state)) };
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
        if !status.is_success() {
            return Err(ClientError::from_response(
                self.host.url(),
                status,
                ended.body.to_string().as_bytes(),
            ));
        }
        Ok(ended.body)
    }

    async fn wait_for_end(
        &self,
        device: &str,
        path: &str,
        request: &DeviceRequest,
    ) -> Result<DeviceRequest, ClientError> {
        let started = Instant::now();
        let mut has_explained = false;
        poll_until(async || {
            let current: DeviceRequest = self.host.get_json(path, &[]).await?;
            if !matches!(current.state, RequestState::Waiting | RequestState::Fetched) {
                return Ok(Some(current));
            }

            if current.state == RequestState::Waiting && !has_explained && started.elapsed() > SILENT_WAIT {
                has_explained = true;
                // A closed stderr must not end the wait.
                drop(writeln!(
                    err(),
                    "waiting for the next sync of {}; the request stands until {}, also if you end this command",
                    sanitize(device),
                    request.expires_at
                ));
            }
            Ok(None)
        })
        .await
    }
}

fn unanswered(device: &str, state: RequestState) -> ClientError {
    let issue = match state {
        RequestState::Expired => {
            let message =
                format!("the request has expired before `{device}` fetched it, so nothing was done");
            Issue::error("device.request_expired", message).hint(
                "the device must be online and run `kailash edge start`; `--expires` gives it more time",
            )
        }
        RequestState::Dropped => {
            let message =
                format!("`{device}` has restarted before it fetched the request, so nothing was done");
            Issue::error("device.request_expired", message).hint("repeat the command")
        }
        _ => {
            let message =
                format!("`{device}` has fetched the request, and then has restarted or fallen silent");
            Issue::error("device.request_unanswered", message)
                .hint("it may have happened, and is not repeated; look at the flow before you ask again")
        }
    };
    ClientError::new(issue, true)
}
