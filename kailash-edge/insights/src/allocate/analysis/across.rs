//! What only shows when resources are looked at together: contention, fragmentation, imbalance.

use std::collections::BTreeMap;

use super::findings::{Bottleneck, Contention, Fragmentation, Imbalance};
use crate::allocate::ResourceKey;

/// A resource as it is now.
pub(crate) struct Present<'a> {
    pub(crate) key: &'a ResourceKey,
    pub(crate) utilization: f64,
    pub(crate) available: f64,
    pub(crate) requested: f64,
}

/// A difference in utilisation from which it pays to move work.
const UNEVEN: f64 = 0.3;

pub(crate) fn contention(bottlenecks: &[Bottleneck]) -> Vec<Contention> {
    let mut shared: BTreeMap<(bool, &str), Vec<&ResourceKey>> = BTreeMap::new();
    for Bottleneck { key, .. } in bottlenecks {
        shared.entry((true, key.edge_node())).or_default().push(key);
        shared.entry((false, key.resource_type())).or_default().push(key);
    }
    let several = shared.into_iter().filter(|(_, members)| members.len() > 1);
    several
        .map(|((edge, name), members)| {
            let names: Vec<&str> =
                members.iter().map(|key| if edge { key.resource_type() } else { key.edge_node() }).collect();
            let names = names.join(", ");
            let reason = if edge {
                format!("{names} are short together on {name}: move work away rather than add one of them")
            } else {
                format!("{name} is short on {names} at once: moving work between them won't help")
            };
            Contention { shared: name.to_owned(), members: members.into_iter().cloned().collect(), reason }
        })
        .collect()
}

fn by_type<'a>(present: &'a [Present<'a>]) -> BTreeMap<&'a str, Vec<&'a Present<'a>>> {
    let mut types: BTreeMap<&str, Vec<&Present<'_>>> = BTreeMap::new();
    for resource in present {
        types.entry(resource.key.resource_type()).or_default().push(resource);
    }
    types.retain(|_, edges| edges.len() > 1);
    types
}

pub(crate) fn fragmentation(present: &[Present<'_>]) -> Vec<Fragmentation> {
    let judged = by_type(present).into_iter().map(|(name, edges)| {
        let free: f64 = edges.iter().map(|edge| edge.available).sum();
        let largest_free = edges.iter().map(|edge| edge.available).fold(0.0, f64::max);
        let requested = edges.iter().map(|edge| edge.requested).fold(0.0, f64::max);
        let reason = format!(
            "{free:.3} of {name} are free on {} edge nodes, but at most {largest_free:.3} on one, and \
             {requested:.3} were asked for at once",
            edges.len()
        );
        Fragmentation { resource_type: name.to_owned(), free, largest_free, requested, reason }
    });
    judged.filter(|found| found.requested > found.largest_free && found.requested <= found.free).collect()
}

pub(crate) fn imbalance(present: &[Present<'_>]) -> Vec<Imbalance> {
    let judged = by_type(present).into_iter().filter_map(|(name, edges)| {
        let order =
            |left: &&&Present<'_>, right: &&&Present<'_>| left.utilization.total_cmp(&right.utilization);
        let (busiest, idlest) = (edges.iter().max_by(order)?, edges.iter().min_by(order)?);
        let (high, low) = (busiest.utilization, idlest.utilization);
        let [busiest, idlest] = [busiest, idlest].map(|edge| edge.key.edge_node().to_owned());
        let reason =
            format!("{name} is {:.0} % used on {busiest} and {:.0} % on {idlest}", high * 100.0, low * 100.0);
        Some(Imbalance { resource_type: name.to_owned(), busiest, idlest, difference: high - low, reason })
    });
    judged.filter(|found| found.difference >= UNEVEN).collect()
}
