//! A session with a server. It ends with its connection, or when it is dropped.

use std::{future::Future, pin::pin, sync::Arc, time::Duration};

use futures_util::StreamExt;
use kailash_core::{Error, Result, node::Context};
use opcua_client::{ClientBuilder, IdentityToken, Session, SessionBuilder, SessionEventLoop};
use opcua_crypto::X509;
use opcua_types::{
    DataValue, Error as UaError, NodeId, ReadValueId, StatusCode, TimestampsToReturn, VariableId, Variant,
};
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

use crate::{
    certificates::{OWN_CERTIFICATE, credentials},
    config::Server,
    endpoint::{discover, empty_store},
    frame_check::{MAX_FRAMES, MAX_MESSAGE_BYTES},
    transport::OpenConnection,
    variable::Namespaces,
};

const MAX_ARRAY_LENGTH: usize = 1_000_000;
/// The most operations in one request, until a server refuses that many.
const FIRST_BATCH: usize = 1000;
/// How long a server keeps the session of a process that has died. A PLC has room for only a few.
const SESSION_TIMEOUT_MS: u32 = 30_000;
const CHANNEL_LIFETIME_MS: u32 = 3_600_000;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct ServerSession {
    pub(crate) server: Server,
    pub(crate) client: Arc<Session>,
    /// Dropping it closes the session.
    keep_open: oneshot::Sender<()>,
    task: JoinHandle<StatusCode>,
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
        let (store, _scratch) = match server.certificates.clone() {
            Some(folder) => {
                let presented = X509::from_byte_string(&endpoint.server_certificate).map_err(|_| {
                    server.unavailable("opcua.security", "has a certificate that cannot be read")
                })?;
                let server = server.clone();
                let own = cx.blocking(move || credentials(&server, &folder, &presented)).await?;
                client = client.application_uri(own.application_uri);
                (own.store, Some(own.scratch))
            }
            None => (empty_store(), None),
        };
        let identity = match &server.login {
            Some((user, password)) => {
                IdentityToken::new_user_name(user, password.read("opcua.login", cx).await?)
            }
            None => IdentityToken::Anonymous,
        };
        let connection = OpenConnection::to(server).await?;
        let builder =
            SessionBuilder::new(client.config()).with_connector(connection).user_identity_token(identity);
        let (client, events) = builder
            .connect_to_endpoint_directly(endpoint)
            .and_then(|builder| builder.build(Arc::new(store.into())))
            .map_err(|error| refusal(server, error.status()))?;
        client.disable_reconnects();
        let (keep_open, dropped) = oneshot::channel();
        let mut task = tokio::spawn(drive(Arc::clone(&client), events, dropped));
        let activation = async {
            tokio::select! {
                _ = client.wait_for_connection() => Ok(()),
                ended = &mut task => Err(refusal(server, ended.unwrap_or(StatusCode::BadUnknownResponse))),
            }
        };
        timeout(server.timeout, activation).await.map_err(silence)??;
        Ok(Self { server: server.clone(), client, keep_open, task })
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.task.is_finished()
    }

    /// Waits until the server knows, because the process may end next.
    pub(crate) async fn close(self) {
        drop(self.keep_open);
        drop(self.task.await);
    }

    /// Returns the error of a whole request.
    pub(crate) fn failure(&self, status: StatusCode) -> Error {
        let problem = match status {
            StatusCode::BadTimeout => "does not answer".to_owned(),
            StatusCode::BadCommunicationError
            | StatusCode::BadConnectionClosed
            | StatusCode::BadNotConnected => "has closed the connection".to_owned(),
            _ => format!("has failed a request with {status}"),
        };
        self.server.unavailable("opcua.failed", problem)
    }

    /// Returns a result for each of `operations`. Sends them in requests that are small enough for the server.
    pub(crate) async fn in_batches<T: Clone, R, F: Future<Output = Result<Vec<R>, UaError>>>(
        &self,
        mut operations: &[T],
        send: impl Fn(Vec<T>) -> F,
    ) -> Result<Vec<R>> {
        const TOO_LARGE: [StatusCode; 3] = [
            StatusCode::BadTooManyOperations,
            StatusCode::BadRequestTooLarge,
            StatusCode::BadResponseTooLarge,
        ];
        let mut results = Vec::with_capacity(operations.len());
        let mut limit = FIRST_BATCH;
        while !operations.is_empty() {
            let (batch, rest) = operations.split_at(limit.min(operations.len()));
            match send(batch.to_vec()).await.map_err(|error| error.status()) {
                Ok(answers) if answers.len() == batch.len() => {
                    results.extend(answers);
                    operations = rest;
                }
                Ok(_) => return Err(self.failure(StatusCode::BadUnknownResponse)),
                Err(status) if TOO_LARGE.contains(&status) && batch.len() > 1 => limit = batch.len() / 2,
                Err(status) => return Err(self.failure(status)),
            }
        }
        Ok(results)
    }

    /// Returns each of `attributes`, never from a cache of the server.
    pub(crate) async fn read(&self, attributes: &[ReadValueId]) -> Result<Vec<DataValue>> {
        let send =
            |batch: Vec<_>| async move { self.client.read(&batch, TimestampsToReturn::Both, 0.0).await };
        self.in_batches(attributes, send).await
    }

    /// Checks that the server answers, by reading its state. A server that has frozen leaves its sessions open.
    pub(crate) async fn ping(&self) -> Result<()> {
        self.read(&[NodeId::from(VariableId::Server_ServerStatus_State).into()]).await.map(drop)
    }

    /// Reads the namespaces, which a new program of a PLC may renumber.
    pub(crate) async fn namespaces(&self) -> Result<Namespaces> {
        let table = self.read(&[NodeId::from(VariableId::Server_NamespaceArray).into()]).await?;
        let uris = table[0].value.as_ref().and_then(Variant::as_array).ok_or_else(|| {
            self.server
                .unavailable("opcua.failed", format!("does not list its namespaces: {}", table[0].status()))
        })?;
        let uris = uris
            .iter()
            .map(|uri| if let Variant::String(uri) = uri { uri.as_ref().to_owned() } else { String::new() });
        Ok(Namespaces(uris.collect()))
    }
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
        // Otherwise the keys of the channel would be renewed by the machine's clock.
        .ignore_clock_skew(true)
        .max_message_size(MAX_MESSAGE_BYTES)
        .max_chunk_count(MAX_FRAMES)
        .max_string_length(MAX_MESSAGE_BYTES)
        .max_byte_string_length(MAX_MESSAGE_BYTES)
        .max_array_length(MAX_ARRAY_LENGTH)
}

/// Carries the messages of a session, and returns why it has ended.
async fn drive(
    client: Arc<Session>,
    events: SessionEventLoop<OpenConnection>,
    dropped: oneshot::Receiver<()>,
) -> StatusCode {
    let carry = async {
        let mut events = pin!(events.enter());
        loop {
            match events.next().await {
                // `ignore_clock_skew` would also shift the values that are times.
                Some(Ok(_)) => {
                    client.encoding_context().write().options_mut().client_offset = Default::default();
                }
                Some(Err(status)) => break status,
                None => break StatusCode::BadConnectionClosed,
            }
        }
    };
    let close = async {
        drop(dropped.await);
        drop(timeout(CLOSE_TIMEOUT, client.disconnect()).await);
        StatusCode::Good
    };
    tokio::select! {
        status = carry => status,
        status = close => status,
    }
}

/// Returns the error of a server that has refused a session.
fn refusal(server: &Server, status: StatusCode) -> Error {
    let problem = format!("refuses the session with {status}");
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
