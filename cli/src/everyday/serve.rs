//! `kailash serve`: runs a host with its HTTP API until a stop signal arrives.

use std::{process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use futures_util::{FutureExt, future::OptionFuture};
use kailash_core::{
    Workflow,
    validate::{Issue, Issues},
};
use kailash_host::{
    exposure,
    lifecycle::{Host, HostBuilder},
    preflight::check_files,
    sets::devices::ProgramInstaller,
};
use kailash_host_api::{
    ControlSocket, Listener, OwnerApi, Socket,
    workflows::{TrialReport, TrialRequest},
};
use kailash_host_base::{
    config::{Config, LogFormat},
    keys::Keys,
    tls::Tls,
};
use kailash_runtime::task;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::{
    host::{
        container::{files, first_key},
        upgrade::{
            device::{DeviceInstaller, replace_process},
            trial,
        },
    },
    local::{
        custom_tool::own_command,
        data_folder::check_writable,
        host_config::{ConfigArgs, checked_registry, masked_toml, warn_of_variables},
    },
    terminal::{
        logs::{self, TelemetryGuard},
        refusal::Refusal,
        signals::StopSignals,
        term::{TermPainter, err, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash serve                                      on 127.0.0.1:8470, data in ./kailash-data
  kailash serve --config host.toml
  kailash serve --workflows flows --listen 127.0.0.1:9000
  kailash serve --set runs.max_running=8 --set journal.keep_days=7
  kailash serve --check --config host.toml           print the effective config and its security findings

Logs are written to stderr. `telemetry.log` sets the filter (default `info`); RUST_LOG and -v override it.
`telemetry.log_format=json` writes one JSON object per line.

Flags override variables such as KAILASH_HTTP__LISTEN, which override the file, which overrides the defaults.
Without API keys, the host serves only its own user and root, on loopback.
Other users, and listening on any other address, require a key: `kailash keys add NAME`, or KAILASH_FIRST_KEY.

At startup the host skips and reports files that it cannot use; --check fails on them.

SIGTERM, SIGHUP or Ctrl-C: new runs are rejected; active runs finish or are suspended until the next start.
A second SIGTERM or Ctrl-C exits immediately.
Exit status: 0 stopped by a signal, 1 failed, 2 refused before anything started.";

/// The time that in-flight responses get to complete after everything else has stopped.
const RESPONSE_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serve workflows over HTTP
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print the effective config, and its security findings on stderr, without starting the host
    #[arg(long)]
    check: bool,
}

/// Runs the command.
pub(crate) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let config = args.config.config().map_err(Refusal::from)?;
    warn_of_variables(&config)?;
    if args.check {
        use std::io::Write;
        let tls = Tls::open(&config).map_err(Refusal::from)?;
        let registry = checked_registry(&config).map_err(Refusal::from)?;
        let issues: Vec<Issue> = check_files(&config, &registry).iter().map(Issue::from_error).collect();
        if !issues.is_empty() {
            return Err(Refusal { name: None, source: None, issues }.into());
        }
        let text = masked_toml(config.clone()).context("cannot serialize the config")?;
        crate::terminal::term::out().write_all(text.as_bytes())?;
        let findings =
            Keys::open(&config.host.data).and_then(|keys| exposure::findings(&config, &keys, tls.as_ref()));
        for finding in findings.map_err(Refusal::from)? {
            let label = if finding.warning {
                TermPainter::stderr().red("warning")
            } else {
                TermPainter::stderr().yellow("open")
            };
            writeln!(
                err(),
                "{label}[{}]: {}\n  hint: {}",
                finding.code,
                sanitize(&finding.message),
                finding.hint
            )?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    run_host(config, verbose)
}

fn run_trial(host: &Host, workflow: &Workflow, request: &TrialRequest) -> Result<TrialReport, Issues> {
    let services =
        crate::local::load::services_in(host.config.host.folder.clone(), host.node_policy.clone())?;
    kailash_testing::trial::run(host, services.overlaid(host.config.memory_limits()), workflow, request)
}

/// Runs a host with its HTTP API until a stop signal arrives.
pub(crate) fn run_host(config: Config, verbose: u8) -> Result<ExitCode> {
    logs::check_filter(&config.telemetry).map_err(Refusal::from)?;
    // One arena for each worker and one for this thread, so that the workers do not wait for each other.
    kailash_allocator::limit_arenas(std::thread::available_parallelism().map_or(1, usize::from) + 1);
    let telemetry = TelemetryGuard::init(&config.telemetry, verbose).map_err(Refusal::from)?;
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let executor = executor.context("cannot start the async runtime")?;
    let served = executor.block_on(serve(config, &telemetry));
    // Abandoned tasks must not keep the process alive.
    executor.shutdown_timeout(Duration::from_secs(1));
    telemetry.shutdown();
    served
}

/// Writes a status message in the configured log format.
fn log_status(format: LogFormat, message: &str) -> Result<()> {
    use std::io::Write;
    match format {
        LogFormat::Text => writeln!(err(), "{message}")?,
        LogFormat::Json => tracing::info!(target: "kailash::cli::serve", "{message}"),
    }
    Ok(())
}

/// Lets this program run the isolated nodes of flows and compile WebAssembly, unless the config names another.
pub(crate) fn default_to_own_program(config: &mut Config) -> std::io::Result<()> {
    if config.flows.part.is_empty() {
        config.flows.part = own_command("flow", "part")?;
    }
    if cfg!(feature = "wasm") && config.functions.compile_command.is_empty() {
        config.functions.compile_command = own_command("fn", "compile")?;
    }
    Ok(())
}

/// Returns the task that answers `kailash edge` until `stop`, if the host is a device.
fn serve_commands(host: &Arc<Host>, stop: &CancellationToken) -> Option<JoinHandle<()>> {
    host.device.as_ref()?;
    let socket = ControlSocket::bind(host).inspect_err(|error| {
        tracing::warn!(target: "kailash::cli::serve", %error, "cannot create a socket in the data folder, so commands cannot reach this device");
    });
    let socket = socket.ok()?;
    Some(task::spawn(OwnerApi::new(Arc::clone(host)).serve(socket, stop.clone(), RESPONSE_DRAIN_TIMEOUT)))
}

async fn serve(mut config: Config, telemetry: &TelemetryGuard) -> Result<ExitCode> {
    default_to_own_program(&mut config)?;
    // After a power loss during a trial, the former program starts, and it may not read a commit log.
    if trial::is_on_trial() {
        config.disk.commit_log = false;
        config.disk.sync_interval_s = 0.0;
    }

    let format = config.telemetry.log_format;
    let mut signals = StopSignals::new()?;
    // Runs resume as soon as the host starts, so first do everything that can refuse the start.
    let keys = Keys::open_unchecked(&config.host.data);
    check_writable(&config.host.data).and_then(|()| first_key::store(&keys)).map_err(Refusal::from)?;
    files::link(config.host.folder.as_deref()).map_err(Refusal::from)?;
    let socket = Socket::bind(&config.http, &keys).await.map_err(Refusal::from)?;
    let registry = crate::local::load::registry();
    let installer = Arc::new(DeviceInstaller::new(&config.host.data));
    let upgrades: Arc<dyn ProgramInstaller> = Arc::clone(&installer) as _;
    let host = HostBuilder::from(config).node_types(registry).service(upgrades).start();
    let host = Arc::new(host.await.map_err(Refusal::from)?);
    telemetry.forward_warnings(&host);
    let listener =
        Listener::with_trials(socket, Arc::clone(&host), Some(run_trial)).map_err(Refusal::from)?;
    let stop = CancellationToken::new();
    let commands = serve_commands(&host, &stop);
    log_status(format, &format!("kailash serves {}", listener.url()))?;
    let serving = task::spawn(listener.serve(stop.clone(), RESPONSE_DRAIN_TIMEOUT));
    let running = async {
        trial::until_ready(&host).boxed().await;
        crate::local::systemd::report_ready();
        installer.restart_command(&host).boxed().await
    };
    let (failed, restart) = tokio::select! {
        _ = signals.next() => (false, None),
        restart = running => (false, Some(restart)),
        () = host.failed() => (true, None),
    };
    // Shut down gracefully even if stderr is closed.
    drop(log_status(format, "stopping: active runs finish or are suspended"));
    let shutdown = async {
        if !failed {
            host.leave().await;
        }
        host.shutdown().await;
        stop.cancel();
        let served = serving.await.and(OptionFuture::from(commands).await.unwrap_or(Ok(())));
        // Stop explicitly, because a stuck response may still hold a reference to the host.
        host.stop().await;
        #[cfg(feature = "http")]
        if host.device.is_some() {
            host.unload_language_models().await;
        }
        served
    };
    tokio::select! {
        served = shutdown => served.context("the HTTP listener failed")?,
        () = signals.forced() => return Ok(ExitCode::FAILURE),
    }
    if let Some(mut restart) = restart.filter(|_| !signals.has_received()) {
        return Err(replace_process(&mut restart));
    }
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
