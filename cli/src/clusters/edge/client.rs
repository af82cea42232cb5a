//! Calls the API of a device: in the process that holds its data folder, or else in this one.

use std::{io, os::unix::net::UnixStream, sync::Arc};

use axum::http::Request;
use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Value, from_value, validate::Issue};
use kailash_host::lifecycle::Host;
use kailash_host_api::{OwnerApi, SocketPath};
use kailash_host_base::{config::Config, service::HostPurpose};
use reqwest::{Client, Method, StatusCode, header};
use serde::{Deserialize, de::DeserializeOwned};

use super::{settings::DeviceSettings, turn::FolderTurn};
use crate::{
    client::remote::{ClientError, parse_response},
    everyday::serve,
    local::load,
    terminal::{refusal::Refusal, warning::warn},
};

/// The API of the device in one data folder.
pub(super) struct DeviceClient {
    /// The config of this command. A running device may have another.
    pub(super) config: Config,
    transport: DeviceTransport,
}

enum DeviceTransport {
    Socket { http: Client, _location: SocketPath },
    InProcess { api: OwnerApi, host: Arc<Host> },
}

/// The members of a problem response that a diagnostic shows, and those of its issues.
#[derive(Deserialize)]
struct DeviceIssue {
    code: String,
    #[serde(alias = "detail")]
    message: String,
    place: Option<String>,
    hint: Option<String>,
    severity: Option<String>,
    #[serde(default)]
    issues: Vec<DeviceIssue>,
}

impl DeviceClient {
    pub(super) async fn open(
        settings: &DeviceSettings,
        config: Config,
        purpose: HostPurpose,
        turn: &mut FolderTurn<'_>,
    ) -> Result<Self, Refusal> {
        loop {
            if let Some(transport) = connect(settings)? {
                let client = Self { config, transport };
                client.check_overrides(settings).await?;
                return Ok(client);
            }
            if turn.try_take() {
                match Host::start_for(purpose, for_one_command(config.clone())?, load::registry()).await {
                    Ok(host) => {
                        let host = Arc::new(host);
                        let api = OwnerApi::new(Arc::clone(&host));
                        return Ok(Self { config, transport: DeviceTransport::InProcess { api, host } });
                    }
                    Err(error) if error.code() != "log.locked" => return Err(error.into()),
                    // A host that takes no turns has the folder, such as one inside another program.
                    Err(_) => {}
                }
            }
            tokio::time::sleep(turn.next_delay()?).await;
        }
    }

    /// Rejects flags that a running device would ignore. Those that repeat its hub are harmless.
    async fn check_overrides(&self, settings: &DeviceSettings) -> Result<(), Refusal> {
        for change in &settings.overrides {
            let is_harmless = match change.key.split_once('.') {
                Some(("edge", "cloud_url")) => {
                    let status = self.get("/status").await?;
                    let hub = status.get("sync").and_then(|sync| sync.get("hub")?.as_str());
                    let trimmed = |url: Option<&str>| url.map(|url| url.trim_end_matches('/').to_owned());
                    trimmed(hub) == trimmed(change.value.as_str())
                }
                Some(("edge", "api_key")) => {
                    drop(warn("the running device uses its own key, not the one in the arguments"));
                    true
                }
                _ => false,
            };
            if !is_harmless {
                let message =
                    format!("a command cannot change `{}` while the device is running", change.name);
                let hint =
                    "leave it out, or stop the device; `kailash edge config set` applies at its next start";
                return Err(Error::new(ErrorKind::Conflict, "device.running", message)
                    .with_hint(hint)
                    .into());
            }
        }
        Ok(())
    }

    /// Returns whether another process holds the folder.
    pub(super) fn is_running(&self) -> bool {
        matches!(self.transport, DeviceTransport::Socket { .. })
    }

    /// Stops the host if this process has started it.
    pub(super) async fn close(self) {
        if let DeviceTransport::InProcess { host, .. } = self.transport {
            host.shutdown().await;
            host.stop().await;
        }
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, Refusal> {
        self.send(Method::GET, path, None, None).await
    }

    /// Sends a request, and returns the JSON of its successful response; null if it has none.
    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        idempotency_key: Option<&str>,
    ) -> Result<Value, Refusal> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("http://localhost{path}"))
            .header(header::HOST, "localhost")
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(key) = idempotency_key {
            request = request.header("idempotency-key", key);
        }
        let body = body.map(Value::to_json).transpose()?.unwrap_or_default().into_bytes();
        let request = request
            .body(body)
            .map_err(|error| Error::internal(format!("cannot build a request: {error}")))?;
        let (status, body) = match &self.transport {
            DeviceTransport::InProcess { api, .. } => api.call(request).await?,
            DeviceTransport::Socket { http, .. } => over_socket(http, request).await.map_err(|_| {
                ClientError::disconnected(
                    "the device has stopped before it answered; a run resumes at its next start",
                )
            })?,
        };
        match (status.is_success(), body.is_empty()) {
            (true, true) => Ok(Value::Null),
            (true, false) => {
                parse_response(&body).map_err(|error| Error::invalid("json.syntax", error.to_string()).into())
            }
            (false, _) => Err(refusal_of(status, &body)),
        }
    }
}

/// Reads the members of a response that a command needs.
pub(super) fn decode<T: DeserializeOwned>(response: &Value) -> Result<T, Refusal> {
    from_value(response).map_err(|error| {
        let message = format!("cannot read the answer of the device: {}", error.message());
        let hint = "restart the device if it runs another release of Kailash";
        Refusal::from_issue(Issue::error("host.stranger", message).hint(hint))
    })
}

/// Waits until no command uses the data folder. Does not wait for a running device, whose locks refuse a second one.
#[expect(clippy::disallowed_methods, reason = "no executor runs yet, and another process sends no event")]
pub(super) fn wait_for_commands(settings: &DeviceSettings) -> Result<FolderTurn<'_>, Error> {
    let mut turn = FolderTurn::new(&settings.data)?;
    while !turn.try_take() && connect(settings)?.is_none() {
        std::thread::sleep(turn.next_delay()?);
    }
    Ok(turn)
}

/// Returns a transport to the process that listens in the data folder, if one does.
fn connect(settings: &DeviceSettings) -> Result<Option<DeviceTransport>, Error> {
    let location = SocketPath::of(&settings.data).map_err(|error| Error::io(&settings.data, error))?;
    match UnixStream::connect(&location.path) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            return Err(Error::io(&location.path, error)
                .with_hint("run the command as the user that runs the device"));
        }
        Err(_) => return Ok(None),
    }
    // Without roots, the client does not read the certificates of the system. A run may take any time, so there is no
    // timeout.
    let http = Client::builder().unix_socket(location.path.as_path()).tls_certs_only([]).no_proxy().build();
    let http = http.map_err(|error| Error::internal(format!("cannot create the HTTP client: {error}")))?;
    Ok(Some(DeviceTransport::Socket { http, _location: location }))
}

async fn over_socket(http: &Client, request: Request<Vec<u8>>) -> reqwest::Result<(StatusCode, Bytes)> {
    let response = http.execute(request.try_into()?).await?;
    Ok((response.status(), response.bytes().await?))
}

/// Turns off what only a device that keeps running should start.
fn for_one_command(mut config: Config) -> Result<Config, Error> {
    config.edge.get_or_insert_default().auto_sync = false;
    config.schedules.clear();
    serve::default_to_own_program(&mut config)
        .map_err(|error| Error::internal(format!("cannot find this program: {error}")))?;
    Ok(config)
}

fn refusal_of(status: StatusCode, body: &[u8]) -> Refusal {
    let Ok(mut problem) = serde_json::from_slice::<DeviceIssue>(body) else {
        return ClientError::from_response("the data folder's socket", status, body).into();
    };
    let mut issues = std::mem::take(&mut problem.issues);
    issues.retain(|issue| issue.severity.as_deref() != Some("warning"));
    if issues.is_empty() {
        issues.push(problem);
    }
    let issues = issues.into_iter().map(|DeviceIssue { code, message, place, hint, .. }| {
        let issue = place.into_iter().fold(Issue::error(&code, message), Issue::at);
        hint.into_iter().fold(issue, Issue::hint)
    });
    Refusal { name: None, source: None, issues: issues.collect() }
}
