//! Memory use per member, when empty and with 100,000 keys.

use std::time::Duration;

use tokio::time::sleep;

use crate::{
    BenchResult,
    cluster::{Cluster, MEMBERS, System},
    options::Options,
    process::{Memory, Process},
    row::{VALUE, key, value},
};

const KEYS: u64 = 100_000;
const CLIENTS: u64 = 64;
/// Idle time before memory is sampled.
const SETTLE_TIME: Duration = Duration::from_secs(2);

pub(crate) async fn measure(systems: &[System], options: &Options) -> BenchResult {
    println!(
        "\nMB of memory per member (min .. max of {MEMBERS}), empty and with {KEYS} keys of {VALUE} bytes"
    );
    println!(
        "\n| | resident, empty | resident | anonymous | peak resident |\n|---|---|---|---|---|"
    );
    for system in systems {
        let cluster = Cluster::start(system, options).await?;
        sleep(SETTLE_TIME).await;
        let empty = sample(&cluster)?;
        fill(&cluster).await?;
        sleep(SETTLE_TIME).await;
        let full = sample(&cluster)?;
        println!(
            "| {} | {} | {} | {} | {} |",
            system.name(),
            span(&empty, |memory| memory.resident),
            span(&full, |memory| memory.resident),
            span(&full, |memory| memory.anonymous),
            span(&full, |memory| memory.max),
        );
    }
    Ok(())
}

fn sample(cluster: &Cluster) -> BenchResult<Vec<Memory>> {
    cluster.members.iter().map(Process::memory).collect()
}

/// Puts every key once, through the leader.
async fn fill(cluster: &Cluster) -> BenchResult {
    let leader = cluster.ready().await?;
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let mut client = cluster.client(leader).await?;
        clients.push(tokio::spawn(async move {
            for number in (number..KEYS).step_by(CLIENTS as usize) {
                client.put(&key(number), &value(number)).await?;
            }
            BenchResult::Ok(())
        }));
    }
    for client in clients {
        client.await??;
    }
    Ok(())
}

fn span(memory: &[Memory], of: impl Fn(&Memory) -> f64) -> String {
    let mut values: Vec<_> = memory.iter().map(of).collect();
    values.sort_by(f64::total_cmp);
    match values[..] {
        [min, .., max] => format!("{min:.1} .. {max:.1}"),
        _ => "-".to_owned(),
    }
}
