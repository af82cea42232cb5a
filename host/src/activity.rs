//! Samples functions and collections for the monitor, so that their last hour can be plotted.

use std::{collections::BTreeMap, time::Instant};

use kailash_core::Text;
use kailash_edge::{
    data::DataService,
    monitor::{LOCAL, Measurement, Monitoring},
};
use kailash_host_fleet::functions::Functions;

/// Records the calls a second of each function, and the changes that each collection has not yet synced.
pub(crate) struct ActivitySampler {
    sampled_at: Instant,
    /// The calls of each function at that time.
    calls: BTreeMap<Text, u64>,
}

impl ActivitySampler {
    pub(crate) fn start() -> Self {
        Self { sampled_at: Instant::now(), calls: BTreeMap::new() }
    }

    pub(crate) fn sample_functions(&mut self, functions: &Functions, monitoring: &Monitoring) {
        let seconds = std::mem::replace(&mut self.sampled_at, Instant::now()).elapsed().as_secs_f64();
        for (name, new_calls) in self.new_calls(functions.local_calls()) {
            record(monitoring, "function_calls", ("function", &name), new_calls as f64 / seconds);
        }
    }

    /// Returns the calls since the last sample, without the idle functions.
    fn new_calls(&mut self, calls: BTreeMap<Text, u64>) -> Vec<(Text, u64)> {
        let before = std::mem::replace(&mut self.calls, calls);
        let difference = |(name, &total): (&Text, &u64)| {
            // A new version counts from 0.
            let earlier = before.get(name).filter(|earlier| **earlier <= total);
            (name.clone(), total - earlier.unwrap_or(&0))
        };
        self.calls.iter().map(difference).filter(|(_, calls)| *calls > 0).collect()
    }
}

/// Records the backlog of the slowest peer of each collection that has one. Blocks while a replica is busy.
pub(crate) fn sample_collections(data: &DataService, monitoring: &Monitoring) {
    for status in data.collections().iter().filter_map(|collection| data.status(&collection.name).ok()) {
        if let Some(pending) = status.peers.values().filter_map(|peer| peer.pending).max() {
            record(monitoring, "data_pending", ("collection", &status.collection.name), pending as f64);
        }
    }
}

fn record(monitoring: &Monitoring, metric: &str, tag: (&str, &str), value: f64) {
    let measurement = Measurement { edge_node: LOCAL, metric, tags: &[tag], value, at: None };
    // The monitor counts the samples that it rejects.
    monitoring.with(|monitor, now| monitor.record_metric(now, &measurement).ok());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_function_is_left_out_and_a_new_version_counts_from_zero() {
        let mut sampler = ActivitySampler::start();
        let mut sample =
            |total| sampler.new_calls([("convert".into(), total)].into()).pop().map(|(_, calls)| calls);
        assert_eq!([sample(5), sample(5), sample(12), sample(3)], [Some(5), None, Some(7), Some(3)]);
    }
}
