//! `kailash worker`: runs the bodies of nodes for drivers elsewhere, until a signal.

use std::{io::Write, net::SocketAddr, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use kailash::{
    host::{config::Layers, trace::Spans},
    http::Listener,
};
use kailash_core::{
    Error,
    exec::{capability_queue, check_queue},
};
use kailash_nodes::policy::NodePolicy;
use kailash_runtime::{Queue, Worker, WorkerSettings};
use tokio_util::sync::CancellationToken;

use super::{
    broker,
    load::{confined, go_to},
    logs::{self, Telemetry},
    refusal::Refusal,
    signals::StopSignals,
    telemetry,
    term::err,
};

const EXAMPLES: &str = "\
Examples:
  kailash worker --redis redis://10.0.0.5
  kailash worker --queues default:8,images:2         of each queue so many tasks at a time
  kailash worker --capabilities gpu --concurrency 1  also takes what asks for a gpu
  kailash worker --listen                            tells Prometheus what it does, on 127.0.0.1:8471

The address may hold a password: give it in KAILASH_REDIS then, where other users of the machine do not see it.
Relative paths of nodes start from the worker's own folder, and services such as caches are its own.

SIGTERM, SIGHUP or Ctrl-C: the worker finishes its running tasks and leaves the rest to other workers. A second SIGTERM
or Ctrl-C ends the process at once: its tasks are taken over when their lease has ended.
Exit status: 0 stopped by a signal, 1 failed, 2 refused: nothing was begun.";

/// Run nodes for runs elsewhere (`kailash run --runtime distributed`)
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    #[command(flatten)]
    broker: broker::Place,
    /// The queues that it takes tasks from, each with how many of its tasks run at a time
    #[arg(long, value_name = "NAME[:N],...", value_delimiter = ',', default_value = "default", value_parser = asked)]
    queues: Vec<Asked>,
    /// What nodes may ask for that it has
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = name)]
    capabilities: Vec<String>,
    /// How many tasks of a queue run at a time if it does not say; as many as there are cores if this is not given either
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    concurrency: Option<u16>,
    /// How long others leave its tasks to it when it is not heard of any more; the same for all workers
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = super::run::seconds)]
    lease: Duration,
    /// The folder that relative paths of nodes start from
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// The config file of a host, whose section `[nodes]` confines the nodes of this worker
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Serve `/health` and `/metrics`, on 127.0.0.1:8471 or at this address, to anybody who reaches it
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, default_missing_value = "127.0.0.1:8471")]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    telemetry: telemetry::Options,
}

/// A queue that is asked for.
#[derive(Clone, Debug)]
struct Asked {
    name: String,
    concurrency: Option<u16>,
}

fn asked(text: &str) -> Result<Asked, String> {
    let (queue, concurrency) = match text.split_once(':') {
        Some((queue, count)) => {
            let count = count.parse().ok().filter(|count| *count > 0);
            (queue, Some(count.ok_or("how many tasks run at a time is a number from 1 to 65535")?))
        }
        None => (text, None),
    };
    Ok(Asked { name: name(queue)?, concurrency })
}

fn name(text: &str) -> Result<String, String> {
    check_queue(text).map_err(|error| error.message().to_owned())?;
    Ok(text.to_owned())
}

impl Args {
    fn policy(&self) -> kailash_core::Result<NodePolicy> {
        let Some(file) = &self.config else { return Ok(NodePolicy::default()) };
        let config = Layers::new().file(file)?.config()?;
        if config.nodes.is_none() {
            let error = Error::invalid("config.invalid", "the config has no section `[nodes]`");
            return Err(error.at(file.display().to_string()).with_hint("a worker uses no other section"));
        }
        config.node_policy()
    }

    fn settings(&self) -> WorkerSettings {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let usual = self.concurrency.map_or(cores, usize::from);
        let named = self.queues.iter().map(|queue| Queue {
            name: queue.name.clone(),
            concurrency: queue.concurrency.map_or(usual, usize::from),
        });
        let having =
            self.capabilities.iter().map(|name| Queue { name: capability_queue(name), concurrency: usual });
        WorkerSettings {
            host: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            prefix: self.broker.prefix.clone(),
            queues: named.chain(having).collect(),
            lease: self.lease,
            tracer: Some(Arc::new(Spans::default())),
            ..WorkerSettings::default()
        }
    }
}

/// Runs the command.
pub(super) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let section = args.telemetry.section().map_err(Refusal::from)?;
    logs::filter(&section).map_err(Refusal::from)?;
    let telemetry = Telemetry::begin(&section, verbose).map_err(Refusal::from)?;
    let policy = args.policy().map_err(Refusal::from)?;
    if let Some(folder) = &args.dir {
        go_to(folder)?;
    }
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let executor = executor.context("cannot make an executor")?;
    let worked = executor.block_on(work(args, policy));
    // What was given up does not keep the process.
    executor.shutdown_timeout(Duration::from_secs(1));
    telemetry.end();
    worked
}

async fn work(args: &Args, policy: NodePolicy) -> Result<ExitCode> {
    let mut signals = StopSignals::new()?;
    let (registry, services) = confined(policy).map_err(Refusal::from)?;
    let settings = args.settings();
    let queues = settings.queues.iter().map(|queue| format!("{} ({})", queue.name, queue.concurrency));
    let queues = queues.collect::<Vec<_>>().join(", ");
    let worker =
        Worker::connect(args.broker.url().map_err(Refusal::from)?, settings, Arc::new(registry), services);
    let worker = worker.await.map_err(Refusal::from)?;
    let (stop, ended) = (CancellationToken::new(), CancellationToken::new());
    let _ended = ended.clone().drop_guard();
    if let Some(address) = args.listen {
        let listener = Listener::of_worker(address, worker.stats()).await.map_err(Refusal::from)?;
        writeln!(err(), "metrics are at {}/metrics", listener.url())?;
        tokio::spawn(listener.serve(ended, Duration::ZERO));
    }
    writeln!(err(), "kailash works as {}: {queues}", worker.name())?;
    let mut working = tokio::spawn(worker.run(stop.clone()));
    tokio::select! {
        ended = &mut working => return Ok(ended?.map(|()| ExitCode::FAILURE)?),
        _ = signals.next() => {}
    }
    // Tasks are brought to their end also if nobody reads what is said.
    drop(writeln!(err(), "stopping: tasks under way end, the rest is left to others"));
    stop.cancel();
    tokio::select! {
        ended = working => ended??,
        () = signals.forced() => return Ok(ExitCode::FAILURE),
    }
    Ok(ExitCode::SUCCESS)
}
