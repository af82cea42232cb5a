//! Opens and accepts the streams on which a member passes a request about a run to another member.

use std::{
    net::IpAddr,
    sync::{Mutex, Weak},
    time::Duration,
};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use kailash_core::{Result, RunId, Text, locks::MutexExt};
use kailash_host_base::keys::GuestKey;
use kailash_runtime::LinkTransport;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{
    Placement,
    peers::{PeerStream, send_reply},
    protocol::StreamRequest,
};

/// How long a member may take to say whether it has the run.
pub(super) const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks that a member still answers, and how long it may fail them.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const MAX_SILENCE: Duration = Duration::from_secs(10);

/// An open stream to the API of another member.
pub struct MemberStream {
    /// The id of that member.
    pub member: Text,
    /// The stream, which continues with HTTP.
    pub transport: Box<dyn LinkTransport>,
}

/// The run that a client asks for, and who that client is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunLookup {
    /// The run.
    pub run: RunId,
    /// The fields of a [`ForwardedClient`]. They are not nested, because earlier releases read them here.
    key: Option<String>,
    address: IpAddr,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    guest: Option<GuestKey>,
}

impl RunLookup {
    /// Creates the question of `client` for `run`.
    pub fn new(run: RunId, ForwardedClient { key, guest, address }: ForwardedClient) -> Self {
        Self { run, key, address, guest }
    }

    /// Returns who asks.
    pub fn client(&self) -> ForwardedClient {
        ForwardedClient { key: self.key.clone(), guest: self.guest.clone(), address: self.address }
    }
}

/// A client that another member has authenticated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForwardedClient {
    /// The fingerprint of the client's API key.
    pub key: Option<String>,
    /// The rights of that key, if it is one of that member alone, which forwards such keys.
    pub guest: Option<GuestKey>,
    /// The address of the client.
    pub address: IpAddr,
}

/// Serves HTTP on a stream from another member.
pub type StreamHandler = Box<dyn FnOnce(Box<dyn LinkTransport>) -> BoxFuture<'static, ()> + Send>;

/// The HTTP API of this host, for other members.
pub trait RunApi: Send + Sync {
    /// Returns `None` unless this host has the run, and would admit the client.
    fn accept(&self, lookup: &RunLookup) -> Option<StreamHandler>;

    /// Returns the handler for a request that starts a run. Returns `None` unless this host would admit the client.
    fn accept_start(&self, client: &ForwardedClient) -> Option<StreamHandler>;
}

impl Placement {
    /// Passes the requests that other members forward to `api`.
    #[doc(hidden)]
    pub fn serve_run_api(&self, api: Weak<dyn RunApi>) {
        if let Some(agent) = &*self.0.agent {
            *agent.server.run_api.0.locked() = Some(api);
        }
    }

    /// Opens a stream to the API of the member that has the run. If none has, returns those that could not be asked.
    #[doc(hidden)]
    pub async fn open_run_api(&self, lookup: RunLookup) -> Result<MemberStream, Vec<Text>> {
        let Ok(cluster) = self.0.cluster() else { return Err(Vec::new()) };
        let request = StreamRequest::RunApi(lookup);
        let members = cluster.coordinator.status().members;
        let others = members.into_iter().map(|member| member.host).filter(|host| *host != cluster.host);
        let ask = async |host: Text| (cluster.peers.open::<bool>(&host, &request, OPEN_TIMEOUT).await, host);
        let mut answers: FuturesUnordered<_> = others.map(ask).collect();
        let mut silent = Vec::new();
        while let Some((answer, host)) = answers.next().await {
            match answer {
                Ok((true, transport)) => return Ok(MemberStream { member: host, transport }),
                Ok((false, _)) => {}
                Err(_) => silent.push(host),
            }
        }
        Err(silent)
    }

    /// Returns once `member` has not answered for ten seconds.
    ///
    /// The stream of a request cannot tell that: it is as quiet during a long run as when the member is frozen or cut off.
    #[doc(hidden)]
    pub async fn wait_for_silence(&self, member: &str) {
        let Ok(cluster) = self.0.cluster() else { return };
        // Every release answers this question at once.
        let question = StreamRequest::HasFlow(Text::default());
        let mut first_failure = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            let asked = Instant::now();
            if cluster.peers.call::<bool>(member, &question, OPEN_TIMEOUT).await.is_ok() {
                first_failure = None;
            } else if first_failure.get_or_insert(asked).elapsed() >= MAX_SILENCE {
                return;
            }
        }
    }
}

/// Passes streams to the API, which starts after the host, if at all.
#[derive(Default)]
pub(super) struct RunApiEndpoint(Mutex<Option<Weak<dyn RunApi>>>);

impl RunApiEndpoint {
    /// Serves HTTP on `stream` if `accept` returns a handler.
    pub(super) async fn serve(
        &self,
        mut stream: PeerStream,
        accept: impl FnOnce(&dyn RunApi) -> Option<StreamHandler>,
    ) -> Result<()> {
        let handler = self.0.locked().as_ref().and_then(Weak::upgrade).and_then(|api| accept(&*api));
        send_reply(&mut stream, &Ok(handler.is_some())).await?;
        if let Some(handler) = handler {
            handler(stream).await;
        }
        Ok(())
    }
}
