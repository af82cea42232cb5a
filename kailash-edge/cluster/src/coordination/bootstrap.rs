//! Distinguishes the first start of a cluster's first host from a start after it lost its disk.
//!
//! Both find an empty folder and no seeds. The difference is that the members of an existing cluster keep dialing the address,
//! and invite the host that they find there. A host that knows the other founders asks them instead of relying on that.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, OnceLock},
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, Retry, Text, locks::MutexExt};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{Coordinator, net::ClusterId};

/// The maximum number of inviters that are used as seeds.
const MAX_INVITERS: usize = 16;

/// How often the first founder logs the others that it waits for.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The invitations that this process has received.
#[derive(Default)]
pub(super) struct Invitations {
    inviters: Mutex<BTreeSet<Text>>,
    arrived: Notify,
    /// Set when an invitation shows that this host has founded a second cluster.
    conflict: OnceLock<Error>,
}

impl Invitations {
    fn inviters(&self) -> MutexGuard<'_, BTreeSet<Text>> {
        self.inviters.locked()
    }
}

impl Coordinator {
    /// Like [`Coordinator::found`], but a member without a cluster first waits up to `wait` for an invitation. If one
    /// arrives, the member founds no cluster and should join [`Coordinator::inviters`]. Peers must be able to reach it
    /// while it waits.
    ///
    /// # Errors
    /// Storage failures.
    pub async fn found_unless_invited(&self, wait: Duration) -> Result<()> {
        if self.cluster().is_none() && timeout(wait, self.0.invitations.arrived.notified()).await.is_ok() {
            tracing::warn!(target: "kailash_edge::coordinate::bootstrap", inviters = ?self.inviters(), "a cluster expects a member at this address: this host joins it as a new member");
            return Ok(());
        }
        self.found().await.map(drop)
    }

    /// Like [`Coordinator::found_unless_invited`], once all `others` have answered that they belong to no cluster. If one
    /// belongs to a cluster, this member should join it. Only one of the founders may call this.
    ///
    /// # Errors
    /// Storage failures.
    #[doc(hidden)]
    pub async fn found_with(&self, others: &[Text], wait: Duration) -> Result<()> {
        let mut reported = Instant::now();
        while self.cluster().is_none() {
            let answers =
                join_all(others.iter().map(async |other| self.0.peers.at(other).cluster().await)).await;
            if answers.iter().any(Result::is_ok) || !self.inviters().is_empty() {
                return Ok(());
            }
            // Not a majority: the one that is silent may be the only member that still has its disk.
            let mut errors = answers.into_iter().filter_map(Result::err);
            let Some(error) = errors.find(|error| error.code() != "peer.no_cluster") else { break };
            if reported.elapsed() >= REPORT_INTERVAL {
                reported = Instant::now();
                tracing::warn!(target: "kailash_edge::coordinate::bootstrap", %error, "a new cluster waits for all of its founders");
            }
            sleep(self.0.settings.heartbeat).await;
        }
        self.found_unless_invited(wait).await
    }

    /// The addresses of the members that invited this one before it knew any member.
    #[must_use]
    pub fn inviters(&self) -> Vec<Text> {
        self.0.invitations.inviters().iter().cloned().collect()
    }

    /// Records that the member of `cluster` at `address` expects another member here.
    pub(super) fn record_invitation(&self, cluster: ClusterId, address: Text) {
        let invitations = &self.0.invitations;
        let members = self.metrics().membership_config.membership().nodes().count();
        if self.cluster().is_none_or(|own| own == cluster) {
            self.0.restore.add_contact(&address);
            let mut inviters = invitations.inviters();
            if members == 0 && inviters.len() < MAX_INVITERS {
                inviters.insert(address);
                invitations.arrived.notify_one();
            }
        } else if members == 1 && self.identity().get().founder {
            // The invitation came too late: the other members were down or partitioned when this host started.
            invitations.conflict.get_or_init(|| {
                let error = second_cluster(cluster, &address);
                tracing::error!(target: "kailash_edge::coordinate::bootstrap", %error, hint = error.hint(), "this host refuses all coordination");
                error
            });
        }
    }

    /// Fails if this host has founded a second cluster instead of joining the existing one, or is retired.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.second_cluster`; code `coordinate.retired`.
    pub(super) fn check_not_second_cluster(&self) -> Result<()> {
        self.0.invitations.conflict.get().or(self.0.peers.retirement()).cloned().map_or(Ok(()), Err)
    }
}

fn second_cluster(cluster: ClusterId, inviter: &str) -> Error {
    let message = format!(
        "this host has founded a cluster of its own, but {inviter} expects a member of cluster {cluster} at its address"
    );
    Error::new(ErrorKind::Unavailable, "coordinate.second_cluster", message)
        .with_retry(Retry::After(Duration::from_secs(5)))
        .with_hint(
            "to join that cluster, stop this host, move its folder `cluster/` away and start it with `cluster.join`; to stay \
             apart, remove the old member there and restart this host",
        )
}
