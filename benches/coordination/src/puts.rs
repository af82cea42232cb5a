//! Put throughput and latency. Each round runs every row on every system, one system at a time.

use crate::{
    BenchResult,
    cluster::{Cluster, System},
    figures::report,
    floor, load,
    options::Options,
    row::Row,
};

pub(crate) async fn measure(systems: &[System], options: &Options) -> BenchResult {
    for round in 0..options.rounds {
        report("floor: one synced append at a time", "puts/s", floor::syncs(&options.folder)?);
        // Rotate the order, so that each system runs first equally often.
        for system in systems.iter().cycle().skip(round).take(systems.len()) {
            let cluster = Cluster::start(system, options).await?;
            for row in Row::selected(options.clients) {
                let load = load::put(&cluster, &row, options.time).await?;
                let name = format!("{}, {} at {}", system.name(), row.clients, row.to());
                report(&name, "puts/s", load.rate);
                report(&name, "p50, ms", load.p50);
                report(&name, "p99, ms", load.p99);
                report(&name, "CPU µs of all members", load.cpu);
            }
        }
    }
    Ok(())
}
