//! Benchmarks the round trip of an item between two processes, with one item in flight.
//!
//! ```text
//! ping ═══ Unix socket ═══> echo: child process
//! pong <══ Unix socket ═══════┘                              baseline: a byte string over one socket, both ways
//! ```

use std::{
    io::{Read, Write},
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use kailash_core::{
    Kind, Registry, Result, Services, Text, Value, Workflow, WorkflowBuilder,
    locks::MutexExt,
    node::{
        Backpressure, Body, Context, Emit, Input, Inputs, Item, Output, Outputs, Progress, Source, Spec,
        Stage,
    },
    workflow::Params,
};
use kailash_runtime::{FlowRuntime, SocketFolder};
use tokio::{sync::Notify, task::JoinHandle};

use super::{
    BenchOptions, BenchResult,
    arrival_stats::WARM_UP,
    medians,
    sender::SenderProcess,
    socket::{RawConnection, SenderAddress, SocketKind},
};

/// The size of an item, in bytes.
const ITEM_BYTES: usize = 100;

/// The modes, as passed to the other process.
const FLOW: &str = "flow";
const RAW: &str = "raw";

/// Runs the benchmark and prints the results.
pub(super) fn measure(options: &BenchOptions) -> BenchResult {
    let [p50, p99, raw_p50, raw_p99] = medians(options, || {
        let [p50, p99] = measure_trips(FLOW, options)?;
        let [raw_p50, raw_p99] = measure_trips(RAW, options)?;
        Ok([p50, p99, raw_p50, raw_p99])
    })?;
    println!("\n| round trip between two processes | p50, µs | p99, µs | raw p50 | raw p99 |");
    println!("|---|---|---|---|---|");
    println!("| Unix, {ITEM_BYTES} B | {p50:.1} | {p99:.1} | {raw_p50:.1} | {raw_p99:.1} |");
    println!("\ntarget: 20 µs");
    Ok(())
}

/// Measures the p50 and p99 of the round-trip time, in µs.
fn measure_trips(mode: &str, options: &BenchOptions) -> BenchResult<[f64; 2]> {
    let folder = tempfile::tempdir()?;
    let echo = SenderProcess::spawn(&["round_trip", mode], folder.path())?;
    let mut trips = match mode {
        FLOW => executor()?.block_on(flow(folder.path(), options.duration))?,
        _ => raw(&echo.address, options.duration)?,
    };
    echo.terminate()?;
    trips.sort_unstable();
    let percentile = |percent: usize| trips.get(trips.len() * percent / 100).copied().unwrap_or_default();
    Ok([50, 99].map(|percent| percentile(percent).as_secs_f64() * 1e6))
}

/// Runs the other process: echoes items until the process is terminated.
pub(super) fn send(mode: &str, folder: &str) -> BenchResult {
    if mode == FLOW {
        return executor()?.block_on(async {
            let task = start_nodes(Path::new(folder), &["echo"], &RoundTripProbe::default())?;
            println!("{folder}");
            Ok(task.await??)
        });
    }
    let RawConnection::Unix(mut socket) = RawConnection::accept(SocketKind::Unix, folder)? else {
        return Err("expected a Unix socket".into());
    };
    let mut item = [0; ITEM_BYTES];
    loop {
        socket.read_exact(&mut item)?;
        socket.write_all(&item)?;
    }
}

/// Builds the same executor as `kailash flow part`.
fn executor() -> BenchResult<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

fn raw(address: &str, time: Duration) -> BenchResult<Vec<Duration>> {
    let peer = SenderAddress { socket: SocketKind::Unix, address: address.to_owned() };
    let RawConnection::Unix(mut socket) = peer.connect()? else {
        return Err("expected a Unix socket".into());
    };
    let mut item = [7; ITEM_BYTES];
    let mut trips = Vec::new();
    let started = Instant::now();
    while started.elapsed() < WARM_UP + time {
        let sent_at = Instant::now();
        socket.write_all(&item)?;
        socket.read_exact(&mut item)?;
        if started.elapsed() > WARM_UP {
            trips.push(sent_at.elapsed());
        }
    }
    Ok(trips)
}

/// Measures round trips through a flow for `time`.
async fn flow(folder: &Path, time: Duration) -> BenchResult<Vec<Duration>> {
    let trips = RoundTripProbe::default();
    let task = start_nodes(folder, &["ping", "pong"], &trips)?;
    tokio::time::sleep(WARM_UP).await;
    trips.take();
    tokio::time::sleep(time).await;
    task.abort();
    Ok(trips.take())
}

/// Starts `local_nodes`. They find the other nodes through the sockets in `folder`.
fn start_nodes(
    folder: &Path,
    local_nodes: &[&'static str],
    trips: &RoundTripProbe,
) -> BenchResult<JoinHandle<Result<()>>> {
    let sockets = SocketFolder::new(folder);
    let nodes = local_nodes.iter().map(|node| Text::from(*node));
    let runtime = FlowRuntime::new(Services::default()).only(nodes, Arc::new(sockets.clone()));
    let flow = runtime.start(&build_workflow(trips)?, &Params::new())?;
    for node in local_nodes {
        let listener = sockets.listen(node)?;
        let control = flow.control();
        tokio::spawn(async move {
            while let Ok(transport) = SocketFolder::accept(&listener).await {
                let control = control.clone();
                tokio::spawn(async move { control.serve(transport).await });
            }
        });
    }
    Ok(tokio::spawn(async { flow.wait().await.map(drop) }))
}

fn build_workflow(trips: &RoundTripProbe) -> BenchResult<Workflow> {
    let mut registry = Registry::new();
    let ping = trips.clone();
    let pong = trips.clone();
    let output = || [Output::new("out", Kind::Any, "").streaming()];
    let input = || [Input::required("items", Kind::Any, "").streaming()];
    registry.register_body(Spec::new("Ping", "bench", "").outputs(output()), move |_| {
        let trips = ping.clone();
        Ok(Body::source(move |_: Inputs, _: &Context| Ok(Box::new(trips.clone()) as Box<dyn Source>)))
    })?;
    let echo = Spec::new("Echo", "bench", "").inputs(input()).outputs(output());
    registry.register_body(echo, |_| {
        Ok(Body::stage(|_: Inputs, _: &Context| Ok(Box::new(EchoStage) as Box<dyn Stage>)))
    })?;
    registry.register_body(Spec::new("Pong", "bench", "").inputs(input()), move |_| {
        let trips = pong.clone();
        Ok(Body::stage(move |_: Inputs, _: &Context| Ok(Box::new(trips.clone()) as Box<dyn Stage>)))
    })?;
    let mut builder = WorkflowBuilder::new("round trip");
    for (id, name) in [("ping", "Ping"), ("echo", "Echo"), ("pong", "Pong")] {
        builder.add_node(name, id, Value::Null);
    }
    builder.connect("ping.out", "echo.items").stream().connect("echo.out", "pong.items").stream();
    Ok(builder.build(&registry)?)
}

/// The source and the last stage, which share the round-trip times.
#[derive(Clone, Default)]
struct RoundTripProbe(Arc<ProbeState>);

#[derive(Default)]
struct ProbeState {
    /// Notified when an item has returned.
    returned: Notify,
    durations: Mutex<Vec<Duration>>,
}

impl RoundTripProbe {
    fn take(&self) -> Vec<Duration> {
        std::mem::take(&mut *self.0.durations.locked())
    }
}

#[async_trait]
impl Source for RoundTripProbe {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let sent_at = Instant::now();
        out.emit(0, vec![Value::bytes(vec![7_u8; ITEM_BYTES]).into()]).await?;
        self.0.returned.notified().await;
        self.0.durations.locked().push(sent_at.elapsed());
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

#[async_trait]
impl Stage for RoundTripProbe {
    async fn process(&mut self, _: usize, _: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        self.0.returned.notify_one();
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

/// Forwards its items unchanged.
struct EchoStage;

#[async_trait]
impl Stage for EchoStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, out: &mut dyn Emit) -> Result<()> {
        out.emit(0, items).await
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}
