//! Runs the controller while this host is the Raft leader, or stands in for a leader of an earlier release.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use futures_util::future::join_all;
use kailash_core::{
    Result,
    exec::{Clock, SystemClock},
};
use kailash_edge::{
    desired::is_stale_write,
    orchestration::{ClusterView, Controller, ControllerSettings},
};
use tokio::time::{Instant, sleep};

use super::{client::ClusterClient, measure::measure_hosts};

/// The interval at which the controller decides although nothing has changed.
const TICK: Duration = Duration::from_secs(1);

/// The age at which the measurements of the hosts are renewed.
const MEASURE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run_controller(
    cluster: Arc<ClusterClient>,
    settings: ControllerSettings,
) -> Result<Infallible> {
    let mut views = cluster.views.subscribe();
    let clock = SystemClock::default();
    let mut controller = None;
    let mut loads = BTreeMap::new();
    let mut measured = None::<Instant>;
    loop {
        let leader = cluster.coordinator.leader().map(|(_, leader)| leader.host);
        let is_leader =
            leader.is_some_and(|leader| cluster.view().controller(&leader) == Some(&cluster.host));
        if is_leader
            && !cluster.view().flows.is_empty()
            && measured.is_none_or(|at| at.elapsed() > MEASURE_INTERVAL)
        {
            loads = measure_hosts(&cluster.peers, &cluster.view()).await;
            measured = Some(Instant::now());
        }
        let view = Arc::clone(&views.borrow_and_update());
        if is_leader {
            let mut view = ClusterView::clone(&view);
            for (id, host) in &mut view.hosts {
                host.load = loads.get(id).cloned().unwrap_or_default();
            }
            let controller = controller.get_or_insert_with(|| Controller::new(settings.clone()));
            let changes = controller.plan(&view, clock.monotonic(), cluster.now());
            let written = join_all(changes.iter().map(|change| change.write(&cluster.store))).await;
            for error in written.into_iter().filter_map(Result::err).filter(|error| !is_stale_write(error)) {
                tracing::warn!(
                    target: "kailash::host::placement::controller",
                    %error,
                    "cannot store a placement decision"
                );
            }
            // Deciding again on a view with only some of these writes could reserve a resource twice.
            if !changes.is_empty() && cluster.fresh_view().await.is_err() {
                sleep(TICK).await;
            }
        } else {
            controller = None;
        }
        tokio::select! {
            _ = views.changed() => {}
            () = sleep(TICK), if view.needs_leases() || !view.parts.is_empty() => {}
        }
    }
}
