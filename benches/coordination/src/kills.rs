//! Failover benchmark: kills the leader repeatedly under write load, then reads back every acknowledged put.
//!
//! Each member has one client. The gap runs from the kill to the first acknowledgement of any put sent after the leader
//! exited.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use crate::{
    BenchResult,
    cluster::{Client, Cluster, MEMBERS, System},
    figures::report,
    options::Options,
    row::value,
};

/// Duration of the load before and after the leader is killed.
const LOAD_BEFORE_KILL: Duration = Duration::from_millis(1000);
const LOAD_AFTER_KILL: Duration = Duration::from_millis(300);
/// Timeout of one put, and the delay after a failed put.
const PUT_TIMEOUT: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// Maximum time without an acknowledgement.
const MAX_GAP: Duration = Duration::from_secs(30);
/// Number of concurrent clients that read the keys back.
const READERS: usize = 16;

struct FailoverStats {
    /// Failover gaps in ms.
    gaps: Vec<f64>,
    acknowledged: usize,
    lost: usize,
}

pub(crate) async fn measure(systems: &[System], options: &Options) -> BenchResult {
    for system in systems {
        let FailoverStats { gaps, acknowledged, lost } = kill(system, options).await?;
        if lost > 0 {
            return Err(format!("{} has lost {lost} of {acknowledged} puts", system.name()).into());
        }
        let row = format!("{}, the next put after `kill -9` of the leader", system.name());
        gaps.into_iter().for_each(|gap| report(&row, "p50, ms", gap));
    }
    Ok(())
}

async fn kill(system: &System, options: &Options) -> BenchResult<FailoverStats> {
    let mut cluster = Cluster::start(system, options).await?;
    let mut gaps = Vec::new();
    let mut acknowledged = Vec::new();
    for round in 0..options.kills {
        eprint!("\rkill {} {:<8}", round + 1, system.name());
        let leader = cluster.ready().await?;
        let (stop, stopped) = watch::channel(false);
        let (last, mut latest) = watch::channel(None);
        let last = Arc::new(last);
        let writers: Vec<_> = (0..MEMBERS)
            .map(|member| {
                let (system, address) = cluster.address(member);
                let numbers = (round * MEMBERS + member) as u64 * 1_000_000..;
                tokio::spawn(write(system, address, numbers, Arc::clone(&last), stopped.clone()))
            })
            .collect();
        sleep(LOAD_BEFORE_KILL).await;
        if latest.borrow().is_none() {
            return Err("nothing was acknowledged before the leader was killed".into());
        }
        let killed = Instant::now();
        cluster.members[leader].kill()?;
        cluster.members[leader].wait()?;
        let exited = Instant::now();
        let acked_at = timeout(MAX_GAP, after(&mut latest, exited)).await;
        let acked_at = acked_at.map_err(|_| "nothing is acknowledged after the leader is gone")??;
        let gap = acked_at - killed;
        gaps.push(gap.as_secs_f64() * 1e3);
        sleep(LOAD_AFTER_KILL).await;
        stop.send_replace(true);
        for writer in writers {
            acknowledged.append(&mut writer.await?);
        }
        cluster.restart(leader)?;
    }
    cluster.ready().await?;
    eprintln!();
    Ok(FailoverStats { gaps, acknowledged: acknowledged.len(), lost: lost(&cluster, acknowledged).await? })
}

/// An acknowledged put.
#[derive(Clone, Copy)]
struct Ack {
    sent: Instant,
    acked_at: Instant,
}

/// Returns the acknowledgement time of the first put sent after `exited`.
async fn after(latest: &mut watch::Receiver<Option<Ack>>, exited: Instant) -> BenchResult<Instant> {
    // Copy the value, because the borrow blocks the writers.
    let ack = *latest.wait_for(|ack| ack.is_some_and(|ack| ack.sent > exited)).await?;
    Ok(ack.ok_or("no acknowledgement")?.acked_at)
}

/// Puts `numbers` sequentially until `stopped`, and returns the acknowledged ones. A put without a response has an
/// unknown outcome and is not checked.
async fn write(
    system: System,
    address: String,
    numbers: impl Iterator<Item = u64>,
    last: Arc<watch::Sender<Option<Ack>>>,
    stopped: watch::Receiver<bool>,
) -> Vec<u64> {
    let mut connection = None;
    let mut acknowledged = Vec::new();
    for number in numbers {
        if *stopped.borrow() {
            break;
        }
        let sent = Instant::now();
        match timeout(PUT_TIMEOUT, attempt(&mut connection, &system, &address, number)).await {
            Ok(Ok(())) => {
                acknowledged.push(number);
                last.send_replace(Some(Ack { sent, acked_at: Instant::now() }));
            }
            Ok(Err(_)) => {
                connection = None;
                sleep(RETRY_DELAY).await;
            }
            Err(_) => connection = None,
        }
    }
    acknowledged
}

async fn attempt(connection: &mut Option<Client>, system: &System, address: &str, number: u64) -> BenchResult {
    if connection.is_none() {
        *connection = Some(Client::connect(system, address).await?);
    }
    match connection {
        Some(client) => client.put(&key(number), &value(number)).await,
        None => Err("no connection".into()),
    }
}

fn key(number: u64) -> String {
    format!("kill-{number:09}")
}

/// Counts the acknowledged puts that cannot be read.
async fn lost(cluster: &Cluster, acknowledged: Vec<u64>) -> BenchResult<usize> {
    let share = acknowledged.len().div_ceil(READERS).max(1);
    let mut readers = Vec::new();
    for (index, numbers) in acknowledged.chunks(share).enumerate() {
        let mut client = cluster.client(index % MEMBERS).await?;
        let numbers = numbers.to_vec();
        readers.push(tokio::spawn(async move {
            let mut lost = 0;
            for number in numbers {
                lost += usize::from(client.get(&key(number)).await? != Some(value(number)));
            }
            BenchResult::Ok(lost)
        }));
    }
    let mut lost = 0;
    for reader in readers {
        lost += reader.await??;
    }
    Ok(lost)
}
