//! Seeded rounds of SIGKILL while clients write. `KAILASH_SEED` selects the victims and the timing.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use serde_json::json;
use tokio::time::sleep;

use super::{
    scenario::{DataScenario, HOSTS},
    writers::{CollectionWriter, HostProgress, WritePattern},
};
use crate::faults::{harness::TestCluster, rounds};

/// The name, the merge type and the writes of the collections that need no majority.
const REPLICATED: [(&str, &str, WritePattern); 4] = [
    ("stock", "counter", WritePattern::Additions),
    ("tags", "set", WritePattern::Insertions),
    ("orders", "last_write", WritePattern::OwnKeys),
    ("products", "last_write", WritePattern::SharedKeys),
];

const STRONG: [(&str, &str, WritePattern); 2] =
    [("tickets", "counter", WritePattern::Additions), ("invoices", "last_write", WritePattern::OwnKeys)];

/// By how much a count of each writer must rise before the test continues.
const WRITES_PER_PHASE: usize = 3;

/// Waits until `count` has risen for each of `writers` on each of `hosts`.
async fn wait_for_writes(
    scenario: &DataScenario,
    writers: &[CollectionWriter],
    hosts: &[usize],
    description: &str,
    count: fn(HostProgress) -> usize,
) {
    let counts = || -> Vec<usize> {
        writers
            .iter()
            .flat_map(|writer| hosts.iter().map(move |host| count(writer.progress()[*host])))
            .collect()
    };
    let before = counts();
    let have_risen =
        |now: &Vec<usize>| now.iter().zip(&before).all(|(now, old)| *now >= old + WRITES_PER_PHASE);
    scenario
        .wait_until(&format!("{description} on the hosts {hosts:?}"), async || counts(), have_risen)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_keep_every_acknowledged_write_through_seeded_kills() {
    let seed = std::env::var("KAILASH_SEED").map_or(1, |seed| seed.parse().expect("a seed"));
    let mut rng = StdRng::seed_from_u64(seed);
    let mut scenario = DataScenario::new(TestCluster::new(3).await).await;
    let all = || REPLICATED.into_iter().map(|row| (row, false)).chain(STRONG.map(|row| (row, true)));
    for ((name, merge, _), is_strong) in all() {
        scenario.define(name, json!({ "merge": merge, "strong": is_strong })).await;
    }
    let urls: Vec<_> = scenario.cluster.hosts.iter().map(|host| host.url.clone()).collect();
    let writers: Vec<_> =
        all().map(|((name, _, pattern), _)| CollectionWriter::start(urls.clone(), name, pattern)).collect();
    let replicated = &writers[..REPLICATED.len()];
    let acknowledged = |progress: HostProgress| progress.acknowledged;
    wait_for_writes(&scenario, &writers, &HOSTS, "writes", acknowledged).await;

    // The rounds kill one, two and all three hosts in turn.
    for (round, count) in (1..=rounds(3)).zip([1, 2, 3].into_iter().cycle()) {
        let mut hosts = HOSTS;
        hosts.shuffle(&mut rng);
        let (victims, survivors) = hosts.split_at(count);
        println!("seed {seed}, round {round}: killing the hosts {victims:?}");
        for victim in victims {
            sleep(Duration::from_millis(rng.random_range(0..40))).await;
            scenario.cluster.hosts[*victim].kill().await;
        }
        wait_for_writes(&scenario, replicated, victims, "refused connections", |progress| progress.not_sent)
            .await;
        wait_for_writes(&scenario, replicated, survivors, "writes during the outage", acknowledged).await;
        for victim in victims {
            scenario.cluster.start(*victim);
        }
        wait_for_writes(&scenario, &writers, &HOSTS, "writes after the restart", acknowledged).await;
    }

    let mut histories = Vec::new();
    for writer in writers {
        histories.push(writer.stop().await);
    }
    scenario.cluster.converge().await;
    scenario.converge(&REPLICATED.map(|(name, ..)| name)).await;
    for (((name, ..), is_strong), history) in all().zip(histories) {
        let consistency = if is_strong { "strong" } else { "eventual" };
        for host in HOSTS {
            let values = scenario.values(host, name, consistency).await;
            let conflicts = scenario.conflicts(host, name).await;
            println!("`{name}` on host {host}: {}", history.check(&values, &conflicts));
            assert_eq!(!conflicts.is_empty(), name == "products", "only shared keys conflict: `{name}`");
        }
    }
}
