//! A session with a server. It ends with its connection, or when it is dropped.

use std::{
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::StreamExt;
use kailash_core::{Error, Result, node::Context};
use opcua_client::{
    ClientBuilder, IdentityToken, Session, SessionBuilder, SessionEventLoop, UARequest,
    services::{Browse, BrowseNext, Read},
};
use opcua_types::{
    BrowseDescription, BrowseResult, ByteString, Error as UaError, NodeId, ReadValueId, StatusCode,
    TimestampsToReturn, VariableId, Variant,
};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    certificates::{OWN_CERTIFICATE, credentials},
    chain::server_certificate,
    config::Server,
    endpoint::{discover, empty_store},
    faults::{FaultScope, describe},
    publisher::Publisher,
    responses::samples,
    transport::{Closure, MAX_FRAMES, MAX_MESSAGE_BYTES, OpenConnection},
    variable::Namespaces,
    wire::{MAX_ARRAY_LENGTH, Sample},
};

/// How long a server keeps the session of a process that has died. A PLC has room for only a few.
const SESSION_TIMEOUT_MS: u32 = 30_000;
const CHANNEL_LIFETIME_MS: u32 = 3_600_000;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Nodes with different timeouts share a session, so each request takes its own.
pub(crate) struct ServerSession {
    server: Server,
    pub(crate) client: Arc<Session>,
    pub(crate) publisher: Arc<Publisher>,
    /// Cancelled when the connection has ended.
    pub(crate) ended: CancellationToken,
    closure: Arc<OnceLock<Closure>>,
    closing: CancellationToken,
    _close_on_drop: DropGuard,
}

impl ServerSession {
    pub(crate) async fn open(server: &Server, cx: &Context) -> Result<Self> {
        let silence = |_| {
            server
                .unavailable("opcua.failed", "does not answer")
                .with_hint("check `address`, or raise `timeout`")
        };
        let mut client = client_settings(server);
        let mut endpoint =
            timeout(server.timeout, discover(server, client.config())).await.map_err(silence)??;
        endpoint.endpoint_url = server.address.url.as_str().into();

        // async-opcua takes no chain, and no certificate that it cannot parse.
        let chain = std::mem::take(&mut endpoint.server_certificate);
        if let Some(certificate) = server_certificate(chain.as_ref()) {
            endpoint.server_certificate = certificate.as_byte_string();
        }
        let (store, own_key, _scratch) = match server.certificates.clone() {
            Some(folder) => {
                let server = server.clone();
                let now = cx.clock().now();
                let own = cx.blocking(move || credentials(&server, &folder, chain.as_ref(), now)).await?;
                client = client.application_uri(own.application_uri);
                (own.store, Some(own.key), Some(own.scratch))
            }
            None => (empty_store(), None, None),
        };
        let identity = match &server.login {
            Some((user, password)) => {
                IdentityToken::new_user_name(user, password.read("opcua.login", cx).await?)
            }
            None => IdentityToken::Anonymous,
        };

        let connection = OpenConnection::to(server, own_key).await?;
        let closure = Arc::clone(&connection.closure);
        let builder =
            SessionBuilder::new(client.config()).with_connector(connection).user_identity_token(identity);
        let (client, events) = builder
            .connect_to_endpoint_directly(endpoint)
            .and_then(|builder| builder.build(Arc::new(store.into())))
            .map_err(|error| refusal(server, error.status(), None))?;
        client.disable_reconnects();

        let closing = CancellationToken::new();
        let session = Self {
            server: server.clone(),
            client,
            publisher: Arc::default(),
            ended: CancellationToken::new(),
            closure,
            _close_on_drop: closing.clone().drop_guard(),
            closing,
        };
        let task = tokio::spawn(session.drive(events));
        let activation = async {
            tokio::select! {
                _ = session.client.wait_for_connection() => Ok(()),
                ended = task => {
                    Err(refusal(server, ended.unwrap_or(StatusCode::BadUnknownResponse), session.closure.get()))
                }
            }
        };
        timeout(server.timeout, activation).await.map_err(silence)??;
        Ok(session)
    }

    /// Returns a future that carries the messages of the session, and returns why it has ended.
    fn drive(&self, events: SessionEventLoop<OpenConnection>) -> impl Future<Output = StatusCode> + use<> {
        let client = Arc::clone(&self.client);
        let publisher = Arc::clone(&self.publisher);
        let closing = self.closing.clone();
        let report_end = self.ended.clone().drop_guard();
        async move {
            let _report_end = report_end;
            let carry = async {
                let mut events = pin!(events.enter());
                while let Some(event) = events.next().await {
                    if let Err(status) = event {
                        return status;
                    }
                }
                StatusCode::BadConnectionClosed
            };
            let serve = async {
                closing.run_until_cancelled(publisher.run(&client)).await;
                drop(timeout(CLOSE_TIMEOUT, client.disconnect()).await);
                StatusCode::Good
            };
            tokio::select! {
                status = carry => status,
                status = serve => status,
            }
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.closing.is_cancelled() && !self.ended.is_cancelled()
    }

    /// Begins to close the session for all of its nodes.
    pub(crate) fn abandon(&self) {
        self.closing.cancel();
    }

    /// Returns what the server has done, as a phrase that follows its address.
    pub(crate) fn describe(&self, error: &UaError) -> String {
        describe(error, self.closure.get())
    }

    /// Returns the error of a whole request, and abandons a session that can no longer be relied on.
    pub(crate) fn fail(&self, error: &UaError) -> Error {
        let failure = self.server.unavailable("opcua.failed", self.describe(error));
        if matches!(FaultScope::of(error.status()), FaultScope::Connection | FaultScope::Session) {
            self.abandon();
        }
        failure
    }

    /// Returns each of `attributes` from one request, never from a cache of the server.
    pub(crate) async fn read(
        &self,
        attributes: Vec<ReadValueId>,
        wait: Duration,
    ) -> Result<Vec<Sample>, UaError> {
        let count = attributes.len();
        let request = Read::new(&self.client).nodes_to_read(attributes).max_age(0.0).timeout(wait);
        let response =
            request.timestamps_to_return(TimestampsToReturn::Both).send(self.client.channel()).await?;

        let samples = samples(response);
        if samples.len() != count {
            return Err(missing_result());
        }
        Ok(samples)
    }

    pub(crate) async fn read_one(&self, attribute: ReadValueId, wait: Duration) -> Result<Sample, UaError> {
        self.read(vec![attribute], wait).await?.pop().ok_or_else(missing_result)
    }

    /// Returns the first page of references.
    pub(crate) async fn browse(
        &self,
        node: BrowseDescription,
        wait: Duration,
    ) -> Result<BrowseResult, UaError> {
        let request = Browse::new(&self.client).nodes_to_browse(vec![node]).timeout(wait);
        let response = request.send(self.client.channel()).await?;
        response.results.into_iter().flatten().next().ok_or_else(missing_result)
    }

    pub(crate) async fn browse_next(
        &self,
        point: ByteString,
        wait: Duration,
    ) -> Result<BrowseResult, UaError> {
        let request = BrowseNext::new(&self.client).continuation_point(point).timeout(wait);
        let response = request.send(self.client.channel()).await?;
        response.results.into_iter().flatten().next().ok_or_else(missing_result)
    }

    /// Reads the namespaces, which a new program of a PLC may renumber. A session that cannot is abandoned.
    pub(crate) async fn namespaces(&self, wait: Duration) -> Result<Namespaces> {
        let table = self.read_one(NodeId::from(VariableId::Server_NamespaceArray).into(), wait).await;
        let failure = match table {
            Ok(Sample { data, .. }) => match data.value.as_ref().and_then(Variant::as_array) {
                Some(uris) => return Ok(Namespaces(uris.iter().map(namespace_uri).collect())),
                None => {
                    let problem = format!("does not list its namespaces: {}", data.status());
                    self.server.unavailable("opcua.failed", problem)
                }
            },
            Err(error) => self.fail(&error),
        };
        self.abandon();
        Err(failure)
    }
}

fn namespace_uri(entry: &Variant) -> String {
    if let Variant::String(uri) = entry { uri.as_ref().to_owned() } else { String::new() }
}

pub(crate) fn missing_result() -> UaError {
    UaError::new(StatusCode::BadUnknownResponse, "the results do not fit the request")
}

fn client_settings(server: &Server) -> ClientBuilder {
    ClientBuilder::new()
        .application_name("Kailash")
        .application_uri("urn:kailash")
        .product_uri("urn:kailash")
        .session_name("Kailash")
        .session_retry_limit(0)
        .session_timeout(SESSION_TIMEOUT_MS)
        .channel_lifetime(CHANNEL_LIFETIME_MS)
        .request_timeout(server.timeout)
        .max_message_size(MAX_MESSAGE_BYTES)
        .max_chunk_count(MAX_FRAMES)
        .max_string_length(MAX_MESSAGE_BYTES)
        .max_byte_string_length(MAX_MESSAGE_BYTES)
        .max_array_length(MAX_ARRAY_LENGTH)
}

/// Returns the error of a server that has refused a session.
fn refusal(server: &Server, status: StatusCode, closure: Option<&Closure>) -> Error {
    let problem = match closure {
        Some(closure) if closure.status == status => format!("gives no session, and {}", closure.problem),
        _ if status == StatusCode::BadDecodingError => {
            "gives no session, because one side cannot decode a message of the other".to_owned()
        }
        _ => format!("refuses the session with {status}"),
    };
    match (status, &server.certificates) {
        (
            StatusCode::BadUserAccessDenied
            | StatusCode::BadIdentityTokenRejected
            | StatusCode::BadIdentityTokenInvalid,
            _,
        ) => server.unavailable("opcua.login", problem).with_hint("check `username` and `password`"),
        (StatusCode::BadTooManySessions, _) | (_, None) => server.unavailable("opcua.failed", problem),
        // Many servers give no reason to a client that they do not trust.
        (_, Some(folder)) => server.unavailable("opcua.security", problem).with_hint(format!(
            "make the machine trust {}, and check its clock",
            folder.join(OWN_CERTIFICATE).display()
        )),
    }
}
