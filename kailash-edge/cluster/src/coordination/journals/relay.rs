//! Relays signals and cancellations to the host that drives a run.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, Text, exec::TAKEN_OVER, locks::MutexExt, node::BoxFuture,
};
use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

use super::{Journals, unexpected_response};
use crate::coordination::{
    Coordinator,
    host_lifecycle::member_of,
    net::{PeerRequest, PeerResponse},
    owned_state::is_peer_failure,
    raft::MemberId,
    state::{Encoded, TimerKey},
};

/// A request to the host that drives a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunRequest {
    /// Delivers a signal to the run.
    #[serde(serialize_with = "signal_by_field_names")]
    Signal {
        /// The signal's name.
        name: Text,
        /// The signal's value.
        value: Encoded,
        /// The sender's idempotency key.
        #[serde(default)]
        key: Option<Text>,
    },
    /// Cancels the run.
    Cancel,
    /// Stops the run without letting its sagas compensate.
    Terminate,
}

/// Writes a signal as a map, in which a member of the previous release ignores `key`. It would refuse a longer list.
fn signal_by_field_names<S: Serializer>(
    name: &Text,
    value: &Encoded,
    key: &Option<Text>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut fields = serializer.serialize_map(Some(3))?;
    fields.serialize_entry("name", name)?;
    fields.serialize_entry("value", value)?;
    fields.serialize_entry("key", key)?;
    fields.end()
}

/// Handles requests from other hosts for the runs that this host drives.
pub trait RunDriver: Send + Sync {
    /// Executes a request from another host on `run`.
    ///
    /// # Errors
    /// The failure of the request; kind `Conflict`, code [`TAKEN_OVER`], if this host does not drive the run.
    fn asked(&self, run: RunId, request: RunRequest) -> BoxFuture<'static, Result<()>>;
}

impl Journals {
    /// Registers `driver` as the handler of run requests from other hosts.
    pub fn serve(&self, driver: Arc<dyn RunDriver>) {
        *self.0.coordinator.0.run_driver.locked() = Some(driver);
    }

    /// Sends a request to the host that drives `run`.
    ///
    /// # Errors
    /// The error that the host returns; kind `Conflict`, code [`TAKEN_OVER`], if no other host drives the run. Kind
    /// `Unavailable`, code `run.unreached`, if the host does not respond; the outcome is then unknown.
    pub async fn relay(&self, run: RunId, request: RunRequest) -> Result<()> {
        let coordinator = &self.0.coordinator;
        let driver = self.head(run)?.and_then(|head| member_of(&TimerKey::Lease(head.driver.lease)));
        let Some(driver) = driver.filter(|driver| *driver != coordinator.member()) else {
            return Err(not_owner_error(run));
        };
        self.ask(driver, run, request).await
    }

    /// Returns the other members whose hosts are up.
    #[must_use]
    pub fn other_members(&self) -> Vec<MemberId> {
        let coordinator = &self.0.coordinator;
        let members = coordinator.status().members.into_iter().map(|member| member.id);
        members
            .filter(|id| *id != coordinator.member() && matches!(coordinator.lifecycle(*id), Ok(Some(_))))
            .collect()
    }

    /// Sends a request to `member`, which takes `run` over if it is suspended.
    ///
    /// # Errors
    /// As [`Journals::relay`]; code [`TAKEN_OVER`] if the run is active on another host.
    pub async fn ask(&self, member: MemberId, run: RunId, request: RunRequest) -> Result<()> {
        let coordinator = &self.0.coordinator;
        let peer = coordinator.0.peers.member(member);
        let request = PeerRequest::Run { run, ask: request };
        match peer.forward(&request, coordinator.span(), coordinator.0.settings.patience).await {
            Ok(PeerResponse::Run) => Ok(()),
            Ok(_) => Err(unexpected_response()),
            Err(error) if is_peer_failure(&error) => {
                let host = coordinator.host_of(member);
                let message = format!(
                    "host `{host}`, which was asked about run {run}, does not respond: {}",
                    error.message()
                );
                Err(Error::new(ErrorKind::Unavailable, "run.unreached", message).with_retry(Retry::Now))
            }
            Err(error) => Err(error),
        }
    }
}

impl Coordinator {
    /// Passes a run request from another host to the registered driver.
    pub(in crate::coordination) async fn serve_run_request(
        &self,
        run: RunId,
        request: RunRequest,
    ) -> Result<PeerResponse> {
        let driver = self.0.run_driver.locked().clone();
        driver.ok_or_else(|| not_owner_error(run))?.asked(run, request).await.map(|()| PeerResponse::Run)
    }
}

fn not_owner_error(run: RunId) -> Error {
    Error::new(ErrorKind::Conflict, TAKEN_OVER, format!("the host does not drive run {run}"))
        .with_retry(Retry::Now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::msgpack::decode;

    /// The request as the previous release declares it.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum PreviousRequest {
        Signal { name: Text, value: Encoded },
    }

    #[test]
    fn signal_is_understood_by_this_release_and_the_previous_one() {
        let value = Encoded::of(&17.into()).unwrap();
        let with_key = |key| RunRequest::Signal { name: "go".into(), value: value.clone(), key };
        let previous = PreviousRequest::Signal { name: "go".into(), value: value.clone() };

        let sent = rmp_serde::to_vec(&with_key(Some("k".into()))).unwrap();
        let received = rmp_serde::to_vec(&previous).unwrap();

        assert_eq!(decode::<RunRequest>(&sent).unwrap(), with_key(Some("k".into())));
        assert_eq!(decode::<PreviousRequest>(&sent).unwrap(), previous);
        assert_eq!(decode::<RunRequest>(&received).unwrap(), with_key(None));
    }
}
