//! Findings that span several resources: contention, fragmentation and imbalance.

use std::collections::BTreeMap;

use super::findings::{Bottleneck, Contention, Fragmentation, Imbalance};
use crate::resources::ResourceKey;

/// The current state of a resource.
pub(crate) struct ResourceSnapshot<'a> {
    pub(crate) key: &'a ResourceKey,
    pub(crate) utilization: f64,
    pub(crate) available: f64,
    pub(crate) requested: f64,
}

/// The smallest difference in utilization that justifies moving work.
const IMBALANCE_THRESHOLD: f64 = 0.3;

pub(crate) fn contention(bottlenecks: &[Bottleneck]) -> Vec<Contention> {
    let mut shared: BTreeMap<(bool, &str), Vec<&ResourceKey>> = BTreeMap::new();
    for Bottleneck { key, .. } in bottlenecks {
        shared.entry((true, key.edge_node())).or_default().push(key);
        shared.entry((false, key.resource_type())).or_default().push(key);
    }
    let contended = shared.into_iter().filter(|(_, members)| members.len() > 1);
    contended
        .map(|((edge, name), members)| {
            let names: Vec<&str> =
                members.iter().map(|key| if edge { key.resource_type() } else { key.edge_node() }).collect();
            let names = names.join(", ");
            let reason = if edge {
                format!("{names} are all bottlenecks on {name}: move work away instead of adding one of them")
            } else {
                format!("{name} is a bottleneck on {names} at the same time: moving work between them will not help")
            };
            Contention { shared: name.to_owned(), members: members.into_iter().cloned().collect(), reason }
        })
        .collect()
}

fn by_type<'a>(snapshots: &'a [ResourceSnapshot<'a>]) -> BTreeMap<&'a str, Vec<&'a ResourceSnapshot<'a>>> {
    let mut types: BTreeMap<&str, Vec<&ResourceSnapshot<'_>>> = BTreeMap::new();
    for resource in snapshots {
        types.entry(resource.key.resource_type()).or_default().push(resource);
    }
    types.retain(|_, edges| edges.len() > 1);
    types
}

pub(crate) fn fragmentation(snapshots: &[ResourceSnapshot<'_>]) -> Vec<Fragmentation> {
    let candidates = by_type(snapshots).into_iter().map(|(name, edges)| {
        let free: f64 = edges.iter().map(|edge| edge.available).sum();
        let largest_free = edges.iter().map(|edge| edge.available).fold(0.0, f64::max);
        let requested = edges.iter().map(|edge| edge.requested).fold(0.0, f64::max);
        let reason = format!(
            "{free:.3} of {name} are free on {} edge nodes, but at most {largest_free:.3} on one, and \
             {requested:.3} were requested at once",
            edges.len()
        );
        Fragmentation { resource_type: name.to_owned(), free, largest_free, requested, reason }
    });
    candidates
        .filter(|finding| finding.requested > finding.largest_free && finding.requested <= finding.free)
        .collect()
}

pub(crate) fn imbalance(snapshots: &[ResourceSnapshot<'_>]) -> Vec<Imbalance> {
    let candidates = by_type(snapshots).into_iter().filter_map(|(name, edges)| {
        let order = |left: &&&ResourceSnapshot<'_>, right: &&&ResourceSnapshot<'_>| {
            left.utilization.total_cmp(&right.utilization)
        };
        let busiest = edges.iter().max_by(order)?;
        let idlest = edges.iter().min_by(order)?;
        let high = busiest.utilization;
        let low = idlest.utilization;
        let [busiest, idlest] = [busiest, idlest].map(|edge| edge.key.edge_node().to_owned());
        let reason =
            format!("{name} is {:.0} % used on {busiest} and {:.0} % on {idlest}", high * 100.0, low * 100.0);
        Some(Imbalance { resource_type: name.to_owned(), busiest, idlest, difference: high - low, reason })
    });
    candidates.filter(|finding| finding.difference >= IMBALANCE_THRESHOLD).collect()
}
