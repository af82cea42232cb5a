//! Put throughput and latency. Each round runs every row on every system, one system at a time.

use crate::{
    BenchResult,
    cluster::{Cluster, System},
    figures::{figure, median},
    floor,
    load::{self, Load},
    options::Options,
    row::{KEYS, Row, VALUE},
};

/// The rounds of each row, for each system.
type Measurements = Vec<Vec<Vec<Load>>>;
/// A reported metric: name, decimal places and accessor.
type Figure = (&'static str, usize, fn(&Load) -> f64);

const FIGURES: [Figure; 4] = [
    ("puts/s", 0, |load| load.rate),
    ("p50, ms", 2, |load| load.p50),
    ("p99, ms", 2, |load| load.p99),
    ("member CPU, µs per put", 0, |load| load.cpu),
];

pub(crate) async fn measure(systems: &[System], options: &Options) -> BenchResult {
    let rows = Row::selected(options.clients);
    let mut floors = Vec::new();
    let mut measured: Measurements = systems.iter().map(|_| rows.iter().map(|_| Vec::new()).collect()).collect();
    for round in 0..options.rounds {
        floors.push(floor::syncs(&options.folder)?);
        for step in 0..systems.len() {
            // Rotate the order, so that each system runs first equally often.
            let index = (step + round) % systems.len();
            let cluster = Cluster::start(&systems[index], options).await?;
            for (row, loads) in rows.iter().zip(&mut measured[index]) {
                eprint!("\rround {} {:<8} {} clients  ", round + 1, systems[index].name(), row.clients);
                loads.push(load::put(&cluster, row, options.time).await?);
            }
        }
    }
    eprintln!();
    let rounds = options.rounds;
    let seconds = options.time.as_secs();
    println!(
        "\nputs of {VALUE} bytes over {KEYS} keys; medians of {rounds} rounds of {seconds} s, ratios within a round"
    );
    println!("append of {VALUE} bytes and fdatasync, one at a time: {:.0} per second", median(floors));
    print(&measured, systems, &rows);
    Ok(())
}

fn print(measured: &Measurements, systems: &[System], rows: &[Row]) {
    let of = |name: &str, row: usize| -> &[Load] {
        let index = systems.iter().position(|system| system.name() == name);
        index.map_or(&[], |index| &measured[index][row])
    };
    println!(
        "\n| clients | to | measure | Kailash | etcd | ratio | min .. max |\n|---|---|---|---|---|---|---|"
    );
    for (index, row) in rows.iter().enumerate() {
        let kailash = of("kailash", index);
        let etcd = of("etcd", index);
        for (name, digits, measure) in FIGURES {
            let [ours, theirs] =
                [kailash, etcd].map(|loads| figure(median(loads.iter().map(measure)), digits));
            let mut ratios: Vec<_> =
                kailash.iter().zip(etcd).map(|(ours, theirs)| measure(ours) / measure(theirs)).collect();
            ratios.sort_by(f64::total_cmp);
            let [min, max] =
                [ratios.first(), ratios.last()].map(|ratio| figure(ratio.copied().unwrap_or(f64::NAN), 2));
            println!(
                "| {} | {} | {name} | {ours} | {theirs} | {} | {min} .. {max} |",
                row.clients,
                row.to(),
                figure(median(ratios), 2),
            );
        }
    }
}
