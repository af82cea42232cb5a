//! Benchmarks links between two processes against raw sockets.
//!
//! ```text
//! sender process: source ═══ Unix socket or TCP ═══> stage: this process       baseline: the same without a flow
//! ```

mod raw;

use std::{path::Path, time::Duration};

use kailash_core::workflow::Qos;
use tokio::runtime::Runtime;

use super::{
    BenchOptions, BenchResult, Workload,
    arrival_stats::ArrivalStats,
    hop::{CAMERA, HopConfig},
    medians,
    sender::SenderProcess,
    socket::{RawConnection, SenderAddress, SocketKind},
};

/// The modes, as passed to the sender process.
const FLOW: &str = "flow";
const RAW: &str = "raw";

/// A kind of socket and the link that runs over it.
struct SocketCase {
    socket: SocketKind,
    hop: HopConfig,
}

/// Both processes have this list, so the sender needs only an index into it.
const CASES: &[SocketCase] = &[
    SocketCase::flood(SocketKind::Unix, 100, 1),
    SocketCase::flood(SocketKind::Unix, 100, 64),
    SocketCase::flood(SocketKind::Unix, 100 << 10, 1),
    SocketCase::flood(SocketKind::Unix, 1 << 20, 1),
    SocketCase::flood(SocketKind::Tcp, 100, 1),
    SocketCase::flood(SocketKind::Tcp, 100, 64),
    SocketCase::flood(SocketKind::Tcp, 100 << 10, 1),
    SocketCase::flood(SocketKind::Tcp, 1 << 20, 1),
    SocketCase { socket: SocketKind::Unix, hop: PACED },
    SocketCase { socket: SocketKind::Tcp, hop: PACED },
    SocketCase { socket: SocketKind::Tcp, hop: CAMERA },
];

/// Small items, sent one at a time.
const PACED: HopConfig = HopConfig {
    load: Workload { bytes: 100, batch: 1, pause: Duration::from_micros(200) },
    qos: Qos::Reliable,
};

impl SocketCase {
    const fn flood(socket: SocketKind, bytes: usize, batch: usize) -> Self {
        Self {
            socket,
            hop: HopConfig { load: Workload { bytes, batch, pause: Duration::ZERO }, qos: Qos::Reliable },
        }
    }
}

/// Runs the benchmark and prints the results.
pub(super) fn measure(options: &BenchOptions) -> BenchResult {
    let cases = |is_paced: bool| {
        let cases = CASES.iter().enumerate();
        cases.filter(move |(_, case)| case.hop.load.pause.is_zero() != is_paced)
    };
    println!("\n| one hop between two processes | items/s | raw socket | ratio |\n|---|---|---|---|");
    for (index, SocketCase { socket, hop }) in cases(false) {
        let [ours, raw] = medians(options, || {
            Ok([receive(FLOW, index, options)?.rate, receive(RAW, index, options)?.rate])
        })?;
        println!("| {socket:?}, {hop} | {ours:.0} | {raw:.0} | {:.2} |", ours / raw);
    }
    println!("\ntarget at 1 MiB: a ratio of 0.70 over Unix sockets, 0.85 over TCP");

    println!("\nitem age on arrival (one way); the round trip is estimated as twice the p50");
    println!("\n| one hop between two processes | p50, µs | p99, µs | round trip, µs | raw p50 | raw p99 |");
    println!("|---|---|---|---|---|---|");
    for (index, SocketCase { socket, hop }) in cases(true) {
        let [p50, p99, raw_p50, raw_p99] = medians(options, || {
            let [ours, raw] = [receive(FLOW, index, options)?.ages, receive(RAW, index, options)?.ages];
            Ok([ours[0], ours[1], raw[0], raw[1]])
        })?;
        let round_trip = 2.0 * p50;
        println!(
            "| {socket:?}, {hop} | {p50:.1} | {p99:.1} | {round_trip:.1} | {raw_p50:.1} | {raw_p99:.1} |"
        );
    }
    println!("\ntarget: round trips of 15 µs at 100 B, a p50 of 300 µs for the camera (50000 B)");
    Ok(())
}

/// Receives from a sender process for the measurement time, in case `index`.
fn receive(mode: &str, index: usize, options: &BenchOptions) -> BenchResult<ArrivalStats> {
    let SocketCase { socket, hop } = &CASES[index];
    let folder = tempfile::tempdir()?;
    let sender = SenderProcess::spawn(&["sockets", mode, &index.to_string()], folder.path())?;
    let address = SenderAddress { socket: *socket, address: sender.address.clone() };
    let time = hop.load.measurement_time(options);
    match mode {
        FLOW => Runtime::new()?.block_on(hop.receive(sender, address, folder.path(), time)),
        _ => raw::receive(hop.load, &address, sender, time),
    }
}

/// Runs the sender process until it is terminated.
pub(super) fn send(mode: &str, case: &str, folder: &str) -> BenchResult {
    let SocketCase { socket, hop } = CASES.get(case.parse::<usize>()?).ok_or("unknown case")?;
    let connection = RawConnection::accept(*socket, folder)?;
    match mode {
        FLOW => Runtime::new()?
            .block_on(async { hop.send(connection.into_transport()?, Path::new(folder)).await }),
        _ => raw::send(hop.load, connection),
    }
}
