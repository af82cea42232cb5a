//! State with one owner per id: the owning host executes all operations, including those of other hosts.
//!
//! ```text
//! host B: operation ── owner of the id? ── lease `owner/ID` ── host A ──> entries `state/ID/KEY`, under A's token
//!                                      └─ no owner: B acquires the lease
//! ```
//! The entries are stored in the replicated map. Each write carries the lease's fencing token, so an owner that has
//! lost its lease cannot write.

use kailash_core::{Error, ErrorKind, Result, Text, exec::FencingToken};
use serde::{Deserialize, Serialize};

use super::{
    Consistency, Coordinator,
    host_lifecycle::LIFECYCLE_PREFIX,
    net::{PeerRequest, PeerResponse},
    propose::UNCONFIRMED,
    raft::MemberId,
    state::{Command, CommandResponse, DRIVER, Encoded, Entry, Expect, Fence, GROUP},
};

/// The prefixes of the entry and lease names that Kailash reserves.
const RESERVED_PREFIXES: [&str; 7] =
    ["state/", "owner/", "lock/", "schedule/", LIFECYCLE_PREFIX, GROUP, DRIVER];

/// Returns whether an entry or lease name is reserved. Clients may read it, but change it only through the feature that
/// owns it.
#[must_use]
pub fn is_reserved(name: &str) -> bool {
    RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// The maximum number of entries that one request returns for a state id.
const MAX_LISTED_ENTRIES: usize = 10_000;

/// A request to the owner of a state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateRequest {
    /// Reads the entry with this key.
    Get(Text),
    /// Reads all entries.
    All,
    /// Sets an entry if it meets the precondition.
    Put {
        /// The entry's key.
        key: Text,
        /// The new value.
        value: Encoded,
        /// The precondition.
        expect: Expect,
    },
    /// Removes an entry.
    Delete(Text),
    /// Adds a number to an entry.
    Increment {
        /// The entry's key.
        key: Text,
        /// The number to add.
        by: Encoded,
    },
    /// Appends a value to a list.
    Append {
        /// The entry's key.
        key: Text,
        /// The value to append.
        value: Encoded,
    },
}

/// The response of a state's owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateResponse {
    /// The entry, if it exists.
    Found(Option<Entry>),
    /// All entries with their keys.
    All(Vec<(Text, Entry)>),
    /// The response to a write.
    Changed(CommandResponse),
}

/// The outcome of a request to a state's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerOutcome {
    /// The owner has responded.
    Served {
        /// The owner's host.
        by: Text,
        /// The owner's response.
        told: StateResponse,
    },
    /// The owner is unreachable.
    Elsewhere {
        /// The owner's host.
        owner: Text,
        /// The reason, including whether a write may still have reached the owner.
        why: Text,
    },
}

impl Coordinator {
    /// Executes `request` on the owner of `state_id`. This host becomes the owner if there is none.
    ///
    /// # Errors
    /// The rejection of a write; kind `Unavailable`, code `coordinate.no_quorum`; kind `Conflict`, code `state.owner`,
    /// if the owner keeps changing.
    pub async fn call_owner(&self, state_id: &str, request: StateRequest) -> Result<OwnerOutcome> {
        for _ in 0..MAX_OWNER_ATTEMPTS {
            let (owner, token) = self.owner_of(state_id).await?;
            let result = if owner == self.member() {
                self.execute_as_owner(state_id, token, request.clone()).await
            } else {
                let peer = self.0.peers.member(owner);
                let unreachable_owner =
                    |reason: Text| Ok(OwnerOutcome::Elsewhere { owner: self.host_of(owner), why: reason });
                // Without a connection nothing was sent.
                if let Err(error) = peer.cluster().await {
                    return unreachable_owner(error.message().into());
                }
                let peer_request = PeerRequest::State { state_id: state_id.into(), ask: request.clone() };
                match peer.forward(&peer_request, self.span(), self.0.settings.patience).await {
                    Ok(PeerResponse::State(response)) => Ok(response),
                    Ok(_) => continue,
                    Err(error) if is_peer_failure(&error) => {
                        return unreachable_owner(match request {
                            StateRequest::Get(_) | StateRequest::All => error.message().into(),
                            _ => format!("{}; {UNCONFIRMED}", error.message()).into(),
                        });
                    }
                    Err(error) => Err(error),
                }
            };
            match result {
                Ok(response) => return Ok(OwnerOutcome::Served { by: self.host_of(owner), told: response }),
                Err(error) if error.code() == "lease.lost" => {
                    self.0.held_leases.remove(&owner_lease(state_id), token);
                }
                Err(error) => return Err(error),
            }
        }
        let message = format!("the owner of the state `{state_id}` keeps changing");
        Err(Error::new(ErrorKind::Conflict, "state.owner", message))
    }

    /// Executes a request from another host, if this member is the owner.
    pub(super) async fn serve_if_owner(&self, state_id: &str, request: StateRequest) -> Result<PeerResponse> {
        match self.own_token(&owner_lease(state_id)).await? {
            Some(token) => self.execute_as_owner(state_id, token, request).await.map(PeerResponse::State),
            None => Ok(PeerResponse::Leader(None)),
        }
    }

    /// Returns the token of `lease` if this member holds it. After a restart, the member may hold a lease that this
    /// process does not renew yet.
    async fn own_token(&self, lease: &Text) -> Result<Option<FencingToken>> {
        if let Some(token) = self.held_token(lease) {
            return Ok(Some(token));
        }
        let own = self.member().to_string();
        let held = self.holder(lease, Consistency::Linearizable).await?.value;
        if held.is_some_and(|held| *held.holder == *own) {
            self.campaign_for_lease(lease, &own).await?;
        }
        Ok(self.held_token(lease))
    }

    /// Returns the owner of a state and the token of its lease. This host becomes the owner if there is none.
    async fn owner_of(&self, state_id: &str) -> Result<(MemberId, FencingToken)> {
        let lease = owner_lease(state_id);
        if let Some(token) = self.held_token(&lease) {
            return Ok((self.member(), token));
        }
        let held = match self.holder(&lease, Consistency::Linearizable).await?.value {
            Some(held) if *held.holder != *self.member().to_string() => held,
            // The lease is free, or this member acquired it before a restart.
            _ => self.campaign_for_lease(&lease, &self.member().to_string()).await?,
        };
        let owner =
            held.holder.parse().map_err(|_| Error::internal("the owner of a state is not a member id"))?;
        Ok((owner, held.token))
    }

    async fn execute_as_owner(
        &self,
        state_id: &str,
        token: FencingToken,
        request: StateRequest,
    ) -> Result<StateResponse> {
        let fence = Some(Fence { lease: owner_lease(state_id), token });
        let entry = |key: &Text| entry_key(state_id, key);
        let command = match request {
            StateRequest::Get(key) => {
                let read = self.get(&entry(&key), Consistency::Linearizable).await?;
                return Ok(StateResponse::Found(read.value));
            }
            StateRequest::All => {
                let prefix = entry_key(state_id, "");
                let listed =
                    self.list(&prefix, &prefix, MAX_LISTED_ENTRIES, Consistency::Linearizable).await?;
                let entries =
                    listed.value.into_iter().map(|(key, entry)| (Text::from(&key[prefix.len()..]), entry));
                return Ok(StateResponse::All(entries.collect()));
            }
            StateRequest::Put { key, value, expect } => {
                Command::Put { key: entry(&key), value, expect, ttl: None, fence }
            }
            StateRequest::Delete(key) => Command::Delete { key: entry(&key), expect: Expect::Any, fence },
            StateRequest::Increment { key, by } => Command::Increment { key: entry(&key), by, fence },
            StateRequest::Append { key, value } => Command::Append { key: entry(&key), value, fence },
        };
        Ok(StateResponse::Changed(self.propose(command).await?.answer))
    }

    /// Returns the name of a member's host.
    pub(super) fn host_of(&self, member: MemberId) -> Text {
        if member == self.member() {
            return self.host();
        }
        let metrics = self.metrics();
        let node = metrics.membership_config.membership().get_node(&member);
        node.map_or_else(|| member.to_string().into(), |node| node.host.clone())
    }
}

/// The maximum number of attempts for one request while the owner changes.
const MAX_OWNER_ATTEMPTS: usize = 5;

/// Returns whether `error` is a communication failure rather than a peer's response.
pub(super) fn is_peer_failure(error: &Error) -> bool {
    error.code().starts_with("peer.")
}

/// Returns the name of the lease that a state's owner holds.
fn owner_lease(state_id: &str) -> Text {
    format!("owner/{state_id}").into()
}

/// Returns the key in the replicated map for entry `key` of a state.
fn entry_key(state_id: &str, key: &str) -> Text {
    format!("state/{}/{key}", name_of_state(state_id)).into()
}

/// Escapes a state id for use inside a key. The result contains no `/`.
#[must_use]
pub fn name_of_state(state_id: &str) -> String {
    state_id.replace('%', "%25").replace('/', "%2F")
}
