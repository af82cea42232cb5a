//! What a standby costs the owner: CPU time for each item, and syncs. The counter is alone on a follower.

use std::{fs, process::Stdio, time::Duration};

use anyhow::{Context, Result, ensure};
use kailash_benches::{percentile, report};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{process::Command, time::sleep};

use crate::{
    arrivals::{millis_between, monotonic_ns},
    cluster::{BenchCluster, wait_until},
};

const OWNER: usize = 1;
const WARM_UP_TIME: Duration = Duration::from_secs(1);
const CPU_WINDOW: Duration = Duration::from_secs(7);
const SYNC_WINDOW: Duration = Duration::from_secs(3);
/// The unit of the times in `/proc/PID/stat`.
const MICROS_PER_TICK: f64 = 10_000.0;

/// The measurements without or with a standby.
#[derive(Default)]
struct CostSamples {
    cpu_per_item: Vec<f64>,
    items_per_s: Vec<f64>,
    checkpoints_per_s: Vec<f64>,
    syncs: String,
}

pub(crate) async fn measure(cluster: &mut BenchCluster, rounds: usize) -> Result<()> {
    cluster.elect(|leader| leader != OWNER).await?;
    let pid = cluster.pid(OWNER)?;
    let mut results = [CostSamples::default(), CostSamples::default()];
    for round in 1..=rounds {
        for (samples, has_standby) in results.iter_mut().zip([false, true]) {
            cluster.deploy(OWNER, has_standby).await?;
            sleep(WARM_UP_TIME).await;
            let (_, first) = cluster.arrivals.until_steady().await?;
            let ticks = cpu_ticks(pid)?;
            sleep(CPU_WINDOW).await;
            let (_, last) = cluster.arrivals.until_steady().await?;
            let ticks = cpu_ticks(pid)? - ticks;
            let items = (last.number - first.number) as f64;
            let seconds = millis_between(first.arrived_ns, last.arrived_ns) / 1e3;
            samples.cpu_per_item.push(ticks as f64 * MICROS_PER_TICK / items);
            samples.items_per_s.push(items / seconds);
            samples.checkpoints_per_s.push((last.batch - first.batch) as f64 / seconds);
            if round == rounds {
                samples.syncs = count_syncs(cluster, pid).await?;
            }
            let part = cluster.counter(OWNER).await?;
            let is_in_sync =
                part["standbys"].as_object().is_some_and(|all| all.values().any(|state| state == "in_sync"));
            ensure!(is_in_sync == has_standby, "the standbys have changed during the measurement: {part}");
            cluster.remove().await?;
        }
    }

    for (samples, title) in
        results.iter().zip(["The owner without a standby: the floor", "The owner with a standby"])
    {
        report(
            title,
            &[
                ("CPU µs an item", percentile(&samples.cpu_per_item, 0.5)),
                ("items/s", percentile(&samples.items_per_s, 0.5)),
                ("checkpoints/s", percentile(&samples.checkpoints_per_s, 0.5)),
            ],
        );
        println!("  {}", samples.syncs);
    }
    let [without, with] = results.map(|samples| percentile(&samples.cpu_per_item, 0.5));
    println!("  the standby changes the median CPU time by {:+.1} %", (with / without - 1.0) * 100.0);
    Ok(())
}

/// Returns the user and system time of all threads of a process.
fn cpu_ticks(pid: u32) -> Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(") ").context("unexpected process status")?;
    fields.split(' ').skip(11).take(2).map(|ticks| Ok(ticks.parse::<u64>()?)).sum()
}

/// Counts the syncs of a host with strace, and describes the result. Tracing slows the host down, so its batches grow.
async fn count_syncs(cluster: &mut BenchCluster, pid: u32) -> Result<String> {
    let summary = cluster.folder().join("syncs");
    let messages = cluster.folder().join("strace.log");
    let mut command = Command::new("strace");
    command.args(["-c", "-f", "-e", "trace=fdatasync,fsync", "-p", &pid.to_string(), "-o"]).arg(&summary);
    let mut strace =
        match command.stdin(Stdio::null()).stderr(fs::File::create(&messages)?).kill_on_drop(true).spawn() {
            Ok(strace) => strace,
            Err(error) => return Ok(format!("syncs were not counted: cannot start strace: {error}")),
        };
    let has_reported = async || Ok(fs::read_to_string(&messages)?.contains('\n'));
    wait_until("strace attaches", Duration::from_millis(1), has_reported).await?;
    let message = fs::read_to_string(&messages)?;
    if !message.contains(" attached") {
        return Ok(format!("syncs were not counted: {}", message.trim()));
    }

    let started_ns = monotonic_ns();
    sleep(SYNC_WINDOW).await;
    let strace_pid =
        strace.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)).context("strace has exited")?;
    kill_process(strace_pid, Signal::INT)?;
    let ended_ns = monotonic_ns();
    strace.wait().await?;

    let (arrivals, _) = cluster.arrivals.until_steady().await?;
    let batch_at = |time_ns: u64| {
        arrivals
            .iter()
            .find(|arrival| arrival.last_counted_ns >= time_ns)
            .map(|arrival| arrival.batch)
            .context("no item")
    };
    let checkpoints = batch_at(ended_ns)? - batch_at(started_ns)?;
    let summary = fs::read_to_string(summary)?;
    let calls = summary.lines().filter(|line| line.ends_with("sync")).map(|line| {
        line.split_whitespace()
            .nth(3)
            .and_then(|calls| calls.parse::<u64>().ok())
            .context("unexpected output of strace")
    });
    let calls = calls.sum::<Result<u64>>()? as f64;
    Ok(format!(
        "syncs of its host under strace, including those of Raft: {:.0} a second, {:.2} for each checkpoint",
        calls * 1e3 / millis_between(started_ns, ended_ns),
        calls / checkpoints as f64
    ))
}
