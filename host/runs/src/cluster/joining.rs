//! Makes a starting host found or join its cluster.

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Result, Retry, Text};
use kailash_edge::coordination::Coordinator;
use kailash_host_base::config::ClusterSection;

use super::RETRY_DELAY;

/// Founds a cluster if the config names no other host, and returns the work that waits for the others.
pub(super) async fn begin(
    coordinator: &Coordinator,
    config: &ClusterSection,
    address: &str,
) -> Result<BoxFuture<'static, ()>> {
    let is_other = |other: &&String| *other != address;
    let founders: Vec<Text> = config.founders.iter().filter(is_other).map(Text::from).collect();
    let seeds: Vec<Text> = config.join.iter().map(Text::from).chain(founders.iter().cloned()).collect();
    let wait = config.bootstrap_wait();
    if seeds.is_empty() && config.listen.is_some() {
        coordinator.found_unless_invited(wait).await?;
    } else if seeds.is_empty() {
        coordinator.found().await?;
    }
    // A host with `join` never founds a cluster.
    let may_found = config.join.is_empty()
        && !founders.is_empty()
        && config.founders.first().is_some_and(|first| first == address);
    let coordinator = coordinator.clone();
    let voter = config.voter;
    Ok(async move {
        while may_found && let Err(error) = coordinator.found_with(&founders, wait).await {
            tracing::error!(target: "kailash::host::cluster", %error, "cannot found the cluster; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
        }
        join(coordinator, seeds, voter).await;
    }
    .boxed())
}

/// Joins the cluster of a seed, or the one that invited this host, and announces this member's address.
async fn join(coordinator: Coordinator, seeds: Vec<Text>, voter: bool) {
    loop {
        let inviters = coordinator.inviters().into_iter().filter(|inviter| !seeds.contains(inviter));
        let seeds: Vec<Text> = seeds.iter().cloned().chain(inviters).collect();
        let joined = match seeds.is_empty() {
            false => coordinator.join(&seeds, voter).await.map(drop),
            true => coordinator.announce().await,
        };
        match joined {
            Ok(()) => return,
            Err(error) if error.retry() == Retry::Never => {
                return tracing::error!(
                    target: "kailash::host::cluster",
                    %error,
                    "this host does not belong to the cluster that it is configured to join"
                );
            }
            // The seeds of a member may be lost for good.
            Err(error) if coordinator.status().quorum => {
                tracing::debug!(target: "kailash::host::cluster", %error, "cannot reach a seed");
            }
            Err(error) => {
                tracing::warn!(target: "kailash::host::cluster", %error, ?seeds, "cannot reach the cluster yet");
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
