//! Holds the lease under which this host runs parts. When it expires, the standbys take over.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use kailash_core::{
    Error, Result, Text,
    exec::{FencingToken, Grant, Lease},
};
use kailash_edge::{
    coordination::state::{Command, CommandResponse},
    desired::DESIRED_PREFIX,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{client::ClusterClient, part::DrainPhase};

/// The time to live of the lease.
const LEASE_TTL: Duration = Duration::from_secs(2);

/// The time between two renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(400);

/// The delay before the next attempt after an error.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The lease of this process.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeldLease {
    token: FencingToken,
    /// Counted from before the last renewal was sent, so the leader never expires the lease earlier.
    pub(super) valid_until: Instant,
    /// From when this host may take parts over. Whatever interrupted its own lease may have hit their owners too, which
    /// get one time to live to recover.
    pub(super) takeover_from: Instant,
}

impl HeldLease {
    /// Returns the token, unless the lease may have expired.
    pub(super) fn valid_token(&self) -> Option<FencingToken> {
        (Instant::now() < self.valid_until).then_some(self.token)
    }
}

/// Returns the name of the lease of `host`.
pub(super) fn lease_name(host: &str) -> Text {
    format!("{DESIRED_PREFIX}lease/{host}").into()
}

/// Returns the host that a lease belongs to.
pub(super) fn host_of_lease(lease: &str) -> Option<&str> {
    lease.strip_prefix(DESIRED_PREFIX)?.strip_prefix("lease/")
}

/// Acquires and renews the lease of this host.
pub(super) struct LeaseKeeper {
    cluster: Arc<ClusterClient>,
    phase: watch::Receiver<DrainPhase>,
    pub(super) held: watch::Sender<Option<HeldLease>>,
}

impl LeaseKeeper {
    pub(super) fn new(cluster: &Arc<ClusterClient>, phase: watch::Receiver<DrainPhase>) -> Self {
        Self { cluster: Arc::clone(cluster), phase, held: watch::Sender::new(None) }
    }

    /// Holds the lease whenever the cluster needs it.
    pub(super) async fn run(self: Arc<Self>) -> Result<Infallible> {
        let mut phase = self.phase.clone();
        loop {
            self.cluster.wait_for_view(|view| view.needs_leases().then_some(())).await;
            if *phase.borrow() == DrainPhase::Leaving {
                return std::future::pending().await;
            }
            let grant = match self.acquire().await {
                Ok(grant) => grant,
                Err(error) => {
                    tracing::debug!(
                        target: "kailash::host::placement::lease",
                        %error,
                        "cannot acquire the placement lease of this host"
                    );
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            };
            let is_lost = tokio::select! {
                () = self.renew(&grant) => true,
                () = self.cluster.wait_for_view(|view| (!view.needs_leases()).then_some(())) => false,
                _ = phase.wait_for(|phase| *phase == DrainPhase::Leaving) => false,
            };
            self.held.send_replace(None);
            if is_lost {
                tracing::warn!(
                    target: "kailash::host::placement::lease",
                    "the placement lease of this host has expired"
                );
            } else if let Err(error) = self.cluster.coordinator.release(&grant).await {
                tracing::debug!(
                    target: "kailash::host::placement::lease",
                    %error,
                    "cannot release the placement lease; it will expire"
                );
            }
        }
    }

    /// Takes the lease with a new token. It does not become free in between if an earlier process of this host held it.
    async fn acquire(&self) -> Result<Grant> {
        let lease = lease_name(&self.cluster.host);
        let ttl = LEASE_TTL.as_millis() as u64;
        let propose = async |command| match self.cluster.coordinator.propose(command).await?.answer {
            CommandResponse::Held(grant) => Ok(grant.token),
            _ => Err(Error::internal("unexpected response to a lease command")),
        };
        let token =
            propose(Command::Campaign { lease: lease.clone(), candidate: self.cluster.host.clone(), ttl })
                .await?;
        let sent = Instant::now();
        let token =
            propose(Command::HandOver { lease: lease.clone(), token, to: self.cluster.host.clone() }).await?;
        self.extend(token, sent);
        Ok(Grant { key: lease, holder: self.cluster.host.clone(), token })
    }

    /// Records that the cluster has confirmed the lease, in reply to a request that was `sent` then.
    fn extend(&self, token: FencingToken, sent: Instant) {
        self.held.send_modify(|lease| {
            let valid_until = sent + LEASE_TTL;
            *lease = Some(match lease.filter(|held| held.valid_token().is_some()) {
                Some(held) => HeldLease { valid_until: valid_until.max(held.valid_until), ..held },
                None => HeldLease { token, valid_until, takeover_from: Instant::now() + LEASE_TTL },
            });
        });
    }

    /// Renews the lease until the cluster reports that it has expired. Renewals overlap: a slow one still counts, and one
    /// that a failed leader never answers delays no other.
    async fn renew(&self, grant: &Grant) {
        let mut due = Instant::now() + RENEWAL_INTERVAL;
        let mut renewals = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = sleep_until(due) => {
                    let sent = Instant::now();
                    due = sent + RENEWAL_INTERVAL;
                    renewals.push(async move { (sent, timeout(LEASE_TTL, self.cluster.coordinator.renew(grant, LEASE_TTL)).await) });
                }
                Some((sent, renewal)) = renewals.next() => match renewal {
                    Ok(Ok(())) => self.extend(grant.token, sent),
                    Ok(Err(error)) if error.code() == "lease.lost" => return,
                    Ok(Err(_)) => due = due.min(Instant::now() + RETRY_DELAY),
                    Err(_) => {}
                },
            }
        }
    }
}
