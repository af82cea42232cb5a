//! `kailash worker`: executes nodes for remote drivers until a stop signal arrives.

use std::{io::Write, net::SocketAddr, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use kailash_core::{
    Error,
    exec::{capability_queue, check_queue},
};
use kailash_host_api::Listener;
use kailash_host_base::{config::Layers, trace::Spans};
use kailash_nodes::policy::NodePolicy;
use kailash_runtime::{Queue, Worker, WorkerProfile, WorkerSettings, task};
use tokio_util::sync::CancellationToken;

use crate::{
    client::broker,
    local::{
        load::{change_dir, confined_nodes},
        telemetry,
    },
    terminal::{
        logs::{self, TelemetryGuard},
        refusal::Refusal,
        signals::StopSignals,
        term::err,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash worker --redis redis://10.0.0.5
  kailash worker --queues default:8,images:2         set the concurrency of each queue
  kailash worker --capabilities gpu --concurrency 1  also run nodes that require a gpu
  kailash worker --zones gdpr --labels site=berlin   also run nodes whose `place` asks for those
  kailash worker --listen                            serve Prometheus metrics on 127.0.0.1:8471

If the URL contains a password, pass it in KAILASH_REDIS, where other users of the machine cannot see it.
Relative paths in nodes resolve against the worker's folder. Services such as caches are local to the worker.

SIGTERM, SIGHUP or Ctrl-C: the worker finishes its running tasks and leaves the rest to other workers. A second
SIGTERM or Ctrl-C exits immediately; other workers take over its tasks when their leases expire.
Exit status: 0 stopped by a signal, 1 failed, 2 refused before anything started.";

/// Execute nodes for distributed runs (`kailash run --runtime distributed`)
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    broker: broker::BrokerOptions,
    /// Queues to take tasks from, each with an optional number of concurrent tasks
    #[arg(long, value_name = "NAME[:N],...", value_delimiter = ',', default_value = "default", value_parser = parse_queue)]
    queues: Vec<QueueArg>,
    /// Capabilities that this worker offers to nodes
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = parse_queue_name)]
    capabilities: Vec<String>,
    /// Compliance zones that this worker is in, for `place`
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    zones: Vec<String>,
    /// Region of this worker, for `place`
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Labels of this worker, for `place`
    #[arg(long, value_name = "NAME=VALUE,...", value_delimiter = ',', value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Concurrent tasks per queue, for queues without a number of their own [default: number of cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    concurrency: Option<u16>,
    /// Time after which other workers take over the tasks of an unresponsive worker; use the same value for all workers
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = crate::everyday::run::parse_seconds)]
    lease: Duration,
    /// Base folder for relative paths in nodes
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// Host config file whose `[nodes]` section confines the nodes of this worker
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Serve `/health` and `/metrics` without authentication, on 127.0.0.1:8471 or on this address
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, default_missing_value = "127.0.0.1:8471")]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    telemetry: telemetry::TelemetryOptions,
}

/// One entry of `--queues`.
#[derive(Clone, Debug)]
struct QueueArg {
    name: String,
    concurrency: Option<u16>,
}

fn parse_queue(text: &str) -> Result<QueueArg, String> {
    let (queue, concurrency) = match text.split_once(':') {
        Some((queue, count)) => {
            let count = count.parse().ok().filter(|count| *count > 0);
            (queue, Some(count.ok_or("the concurrency must be a number from 1 to 65535")?))
        }
        None => (text, None),
    };
    Ok(QueueArg { name: parse_queue_name(queue)?, concurrency })
}

fn parse_queue_name(text: &str) -> Result<String, String> {
    check_queue(text).map_err(|error| error.message().to_owned())?;
    Ok(text.to_owned())
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, such as `site=berlin`")?;
    Ok((name.to_owned(), value.to_owned()))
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

    fn profile(&self) -> WorkerProfile {
        let mut profile = WorkerProfile::default();
        profile.zones.extend(self.zones.iter().cloned());
        profile.region.clone_from(&self.region);
        profile.capabilities.extend(self.capabilities.iter().cloned());
        profile.labels.extend(self.labels.iter().cloned());
        profile
    }

    fn settings(&self) -> WorkerSettings {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let default_concurrency = self.concurrency.map_or(cores, usize::from);
        let named = self.queues.iter().map(|queue| Queue {
            name: queue.name.clone(),
            concurrency: queue.concurrency.map_or(default_concurrency, usize::from),
        });
        let capability_queues = self
            .capabilities
            .iter()
            .map(|name| Queue { name: capability_queue(name), concurrency: default_concurrency });
        WorkerSettings {
            host: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            prefix: self.broker.prefix.clone(),
            queues: named.chain(capability_queues).collect(),
            lease: self.lease,
            tracer: Some(Arc::new(Spans::default())),
            ..WorkerSettings::default()
        }
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let section = args.telemetry.section().map_err(Refusal::from)?;
    logs::check_filter(&section).map_err(Refusal::from)?;
    let telemetry = TelemetryGuard::init(&section, verbose).map_err(Refusal::from)?;
    let policy = args.policy().map_err(Refusal::from)?;
    if let Some(folder) = &args.dir {
        change_dir(folder)?;
    }
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let executor = executor.context("cannot start the async runtime")?;
    let result = executor.block_on(run_worker(args, policy));
    // Abandoned tasks must not keep the process alive.
    executor.shutdown_timeout(Duration::from_secs(1));
    telemetry.shutdown();
    result
}

async fn run_worker(args: &Args, policy: NodePolicy) -> Result<ExitCode> {
    let mut signals = StopSignals::new()?;
    let (registry, services) = confined_nodes(policy).map_err(Refusal::from)?;
    let settings = args.settings().with_profile(&args.profile()).map_err(Refusal::from)?;
    let queues = settings.queues.iter().map(|queue| format!("{} ({})", queue.name, queue.concurrency));
    let queues = queues.collect::<Vec<_>>().join(", ");
    let worker =
        Worker::connect(args.broker.url().map_err(Refusal::from)?, settings, Arc::new(registry), services);
    let worker = worker.await.map_err(Refusal::from)?;
    let stop = CancellationToken::new();
    let ended = CancellationToken::new();
    let _ended = ended.clone().drop_guard();
    if let Some(address) = args.listen {
        let listener = Listener::of_worker(address, worker.stats()).await.map_err(Refusal::from)?;
        writeln!(err(), "metrics are at {}/metrics", listener.url())?;
        task::spawn(listener.serve(ended, Duration::ZERO));
    }
    writeln!(err(), "kailash works as {}: {queues}", worker.name())?;
    let mut worker_task = task::spawn(worker.run(stop.clone()));
    tokio::select! {
        ended = &mut worker_task => return Ok(ended?.map(|()| ExitCode::FAILURE)?),
        _ = signals.next() => {}
    }
    // Finish the running tasks even if stderr is closed.
    drop(writeln!(err(), "stopping: running tasks finish, the rest is left to other workers"));
    stop.cancel();
    tokio::select! {
        ended = worker_task => ended??,
        () = signals.forced() => return Ok(ExitCode::FAILURE),
    }
    Ok(ExitCode::SUCCESS)
}
