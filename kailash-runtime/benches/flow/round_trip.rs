//! There and back: an item to another process, and what comes of it back to this one, before the next item leaves.
//!
//! ```text
//! ping ═══ Unix socket ═══> echo: this program, begun again
//! pong <══ Unix socket ═══════┘                              the floor: a byte string over one socket, both ways
//! ```

use std::{
    io::{Read, Write},
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use kailash_core::{
    Kind, Registry, Result, Services, Text, Value, Workflow, WorkflowBuilder,
    node::{
        Backpressure, Body, Context, Emit, Input, Inputs, Item, Output, Outputs, Progress, Source, Spec,
        Stage,
    },
    workflow::Params,
};
use kailash_runtime::{FlowRuntime, SocketFolder};
use tokio::{sync::Notify, task::JoinHandle};

use super::{
    Done, Options,
    arrived::WARM_UP,
    medians,
    sender::Sender,
    socket::{Connection, Place, Socket},
};

/// The size of an item, in bytes.
const BYTES: usize = 100;

/// How items travel, as the other process is told.
const FLOW: &str = "flow";
const RAW: &str = "raw";

/// Prints the figures.
pub(super) fn measure(options: &Options) -> Done {
    let [half, most, raw_half, raw_most] = medians(options, || {
        let ([half, most], [raw_half, raw_most]) = (trips(FLOW, options)?, trips(RAW, options)?);
        Ok([half, most, raw_half, raw_most])
    })?;
    println!("\n| there and back between two processes | p50, µs | p99, µs | raw p50 | raw p99 |");
    println!("|---|---|---|---|---|");
    println!("| Unix, {BYTES} B | {half:.1} | {most:.1} | {raw_half:.1} | {raw_most:.1} |");
    println!("\nwanted: 20 µs");
    Ok(())
}

/// How long items take there and back, in µs: half of them at most so much, and 99 of 100.
fn trips(how: &str, options: &Options) -> Done<[f64; 2]> {
    let folder = tempfile::tempdir()?;
    let other = Sender::begin(&["round_trip", how], folder.path())?;
    let mut trips = match how {
        FLOW => executor()?.block_on(flow(folder.path(), options.time))?,
        _ => raw(&other.address, options.time)?,
    };
    other.end()?;
    trips.sort_unstable();
    let at = |percent: usize| trips.get(trips.len() * percent / 100).copied().unwrap_or_default();
    Ok([50, 99].map(|percent| at(percent).as_secs_f64() * 1e6))
}

/// Is the other process: sends back what comes until it is ended.
pub(super) fn send(how: &str, folder: &str) -> Done {
    if how == FLOW {
        return executor()?.block_on(async {
            let working = work(Path::new(folder), &["echo"], &Trips::default())?;
            println!("{folder}");
            Ok(working.await??)
        });
    }
    let Connection::Unix(mut socket) = Connection::accept(Socket::Unix, folder)? else {
        return Err("it is another socket".into());
    };
    let mut item = [0; BYTES];
    loop {
        socket.read_exact(&mut item)?;
        socket.write_all(&item)?;
    }
}

/// As `kailash flow part` has it.
fn executor() -> Done<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

fn raw(address: &str, time: Duration) -> Done<Vec<Duration>> {
    let place = Place { socket: Socket::Unix, address: address.to_owned() };
    let Connection::Unix(mut socket) = place.connect()? else { return Err("it is another socket".into()) };
    let (mut item, mut trips, began) = ([7; BYTES], Vec::new(), Instant::now());
    while began.elapsed() < WARM_UP + time {
        let left = Instant::now();
        socket.write_all(&item)?;
        socket.read_exact(&mut item)?;
        if began.elapsed() > WARM_UP {
            trips.push(left.elapsed());
        }
    }
    Ok(trips)
}

/// Has items go there and back for a time.
async fn flow(folder: &Path, time: Duration) -> Done<Vec<Duration>> {
    let trips = Trips::default();
    let working = work(folder, &["ping", "pong"], &trips)?;
    tokio::time::sleep(WARM_UP).await;
    trips.take();
    tokio::time::sleep(time).await;
    working.abort();
    Ok(trips.take())
}

/// Has those nodes work that are `here`; the others are found by their sockets in `folder`.
fn work(folder: &Path, here: &[&'static str], trips: &Trips) -> Done<JoinHandle<Result<()>>> {
    let sockets = SocketFolder::new(folder);
    let nodes = here.iter().map(|node| Text::from(*node));
    let runtime = FlowRuntime::new(Services::default()).only(nodes, Arc::new(sockets.clone()));
    let flow = runtime.start(&circuit(trips)?, &Params::new())?;
    for node in here {
        let (listener, control) = (sockets.listen(node)?, flow.control());
        tokio::spawn(async move {
            while let Ok(wire) = SocketFolder::accept(&listener).await {
                let control = control.clone();
                tokio::spawn(async move { control.serve(wire).await });
            }
        });
    }
    Ok(tokio::spawn(async { flow.wait().await.map(drop) }))
}

fn circuit(trips: &Trips) -> Done<Workflow> {
    let (mut registry, ping, pong) = (Registry::new(), trips.clone(), trips.clone());
    let output = || [Output::new("out", Kind::Any, "").streaming()];
    let input = || [Input::required("items", Kind::Any, "").streaming()];
    registry.register_body(Spec::new("Ping", "bench", "").outputs(output()), move |_| {
        let trips = ping.clone();
        Ok(Body::source(move |_: Inputs, _: &Context| Ok(Box::new(trips.clone()) as Box<dyn Source>)))
    })?;
    let echo = Spec::new("Echo", "bench", "").inputs(input()).outputs(output());
    registry.register_body(echo, |_| {
        Ok(Body::stage(|_: Inputs, _: &Context| Ok(Box::new(Echo) as Box<dyn Stage>)))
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

/// What the source and the last stage share: how long items took.
#[derive(Clone, Default)]
struct Trips(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Rung when an item is back.
    back: Notify,
    took: Mutex<Vec<Duration>>,
}

impl Trips {
    fn lock(&self) -> MutexGuard<'_, Vec<Duration>> {
        self.0.took.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self) -> Vec<Duration> {
        std::mem::take(&mut *self.lock())
    }
}

#[async_trait]
impl Source for Trips {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let left = Instant::now();
        out.emit(0, vec![Value::bytes(vec![7_u8; BYTES]).into()]).await?;
        self.0.back.notified().await;
        self.lock().push(left.elapsed());
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

#[async_trait]
impl Stage for Trips {
    async fn process(&mut self, _: usize, _: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        self.0.back.notify_one();
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

/// Sends on what comes.
struct Echo;

#[async_trait]
impl Stage for Echo {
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
