//! Benchmarks keyed events between two processes. Stage replicas store the heat level of each machine and emit only
//! changes.
//!
//! ```text
//! sender process: machines ═══ Unix socket ═══> changes (2, by machine) ──> nothing: this process
//! ```

use std::{
    path::Path,
    time::{Duration, Instant},
};

use kailash_core::{Registry, Workflow};
use kailash_runtime::System;
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use super::{
    BenchOptions, BenchResult,
    arrival_stats::WARM_UP,
    medians,
    sender::SenderProcess,
    socket::{RawConnection, SenderAddress, SocketKind},
    split_flow,
};

/// The number of machines.
const MACHINES: u32 = 100;

/// A temperature reading of a machine.
#[derive(Serialize, Deserialize)]
struct MachineReading {
    machine: String,
    celsius: f64,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum HeatLevel {
    Cold,
    Nominal,
    Hot,
}

/// Every machine heats up slowly and then cools down at once.
fn readings() -> impl Iterator<Item = MachineReading> {
    (0..).map(|n: u32| MachineReading {
        machine: format!("machine-{}", n % MACHINES),
        celsius: f64::from(n / MACHINES % 120),
    })
}

/// Returns the heat level of a machine if it has changed.
fn changed(
    last: &mut Option<HeatLevel>,
    MachineReading { machine, celsius }: MachineReading,
) -> Option<(String, HeatLevel)> {
    let heat = match celsius {
        ..20.0 => HeatLevel::Cold,
        ..80.0 => HeatLevel::Nominal,
        _ => HeatLevel::Hot,
    };
    (last.replace(heat) != Some(heat)).then_some((machine, heat))
}

/// Builds the workflow that the two processes share.
fn monitor() -> BenchResult<Workflow> {
    let mut system = System::new("temperatures", Registry::new());
    let machines = system.source("machines", readings);
    let changes =
        system.stage_by("changes", |reading: &MachineReading| reading.machine.clone(), None, changed);
    let discard = system.sink("nothing", |_: (String, HeatLevel)| ());
    system.replicas(&changes, 2, Some("machine"));
    system.link(&machines).to(&changes).to(&discard);
    Ok(system.workflow()?)
}

/// Runs the benchmark and prints the result.
pub(super) fn measure(options: &BenchOptions) -> BenchResult {
    let [rate] = medians(options, || {
        let folder = tempfile::tempdir()?;
        let sender = SenderProcess::spawn(&["keyed"], folder.path())?;
        Ok([Runtime::new()?.block_on(receive(sender, folder.path(), options.duration))?])
    })?;
    println!("\n| keyed events between two processes | events/s |\n|---|---|");
    println!("| changes of {MACHINES} machines, 2 replicas | {rate:.0} |");
    println!("\ntarget: 240000, ten times the rate of REFlow between two engines");
    Ok(())
}

/// Measures how many events per second reach the stage.
async fn receive(sender: SenderProcess, folder: &Path, time: Duration) -> BenchResult<f64> {
    let address = SenderAddress { socket: SocketKind::Unix, address: sender.address.clone() };
    let flow = split_flow::start(&monitor()?, &["changes", "nothing"], address, folder)?;
    let control = flow.control();
    let received = || control.stats().first().map_or(0, |changes| changes.taken);
    tokio::time::sleep(WARM_UP).await;
    let started = Instant::now();
    let before = received();
    tokio::time::sleep(time).await;
    #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
    let rate = (received() - before) as f64 / started.elapsed().as_secs_f64();
    split_flow::shutdown(sender, flow).await?;
    Ok(rate)
}

/// Runs the sender process: emits readings until the process is terminated.
pub(super) fn send(folder: &str) -> BenchResult {
    let workflow = monitor()?;
    let connection = RawConnection::accept(SocketKind::Unix, folder)?;
    let folder = Path::new(folder);
    Runtime::new()?.block_on(async {
        split_flow::send(&workflow, "machines", connection.into_transport()?, folder).await
    })
}
