//! Connects ahead of a cut-over to the hosts that this one will need then, so that the pause includes no handshake.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use futures_util::future::join_all;
use kailash_core::{Result, Text};
use kailash_edge::orchestration::{ClusterView, MigrationPhase, PartId};

use super::client::ClusterClient;

pub(super) async fn connect_ahead(cluster: Arc<ClusterClient>) -> Result<Infallible> {
    let mut prepared = BTreeMap::new();
    loop {
        let changed = |view: &ClusterView| {
            Some(streams_after_cutover(view, &cluster.host)).filter(|now| *now != prepared)
        };
        prepared = cluster.wait_for_view(changed).await;
        join_all(prepared.iter().map(|(host, count)| cluster.peers.keep_spares(host, *count))).await;
        if prepared.is_empty() {
            cluster.peers.close_old_spares();
        }
    }
}

/// Returns how many streams `host` will open to each other host when the imminent cut-overs happen.
fn streams_after_cutover(view: &ClusterView, host: &Text) -> BTreeMap<Text, usize> {
    let mut streams = BTreeMap::new();
    for (id, part) in &view.parts {
        let is_imminent = |migration: &Text| {
            let phase = view.migrations.get(migration).map(|migration| migration.value.phase);
            matches!(phase, Some(MigrationPhase::Sync | MigrationPhase::Cutover))
        };
        let Some(target) = part.value.target.as_ref().filter(|target| is_imminent(&target.migration)) else {
            continue;
        };
        let neighbours = view
            .flow_of(id)
            .and_then(|flow| flow.value.parts.get(&id.part))
            .into_iter()
            .flat_map(|spec| &spec.neighbours);
        let linked = neighbours.filter_map(|name| {
            Some(&view.parts.get(&PartId { part: name.clone(), ..id.clone() })?.value.owner)
        });
        let peers: Vec<&Text> = if target.host == *host {
            linked.chain(part.value.standbys.keys()).chain([&part.value.owner]).collect()
        } else {
            linked.filter(|owner| *owner == host).map(|_| &target.host).collect()
        };
        for peer in peers.into_iter().filter(|peer| *peer != host) {
            *streams.entry(peer.clone()).or_default() += 1;
        }
    }
    streams
}
