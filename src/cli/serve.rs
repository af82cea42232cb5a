//! `kailash serve`: runs a host with its HTTP API until a stop signal arrives.

use std::{path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use futures_util::{FutureExt, future::OptionFuture};
use kailash_core::{
    Registry, Value, Workflow, path_text, secrets,
    validate::{Issue, Issues},
};
use kailash_host::{exposure, lifecycle::Host, preflight::check_files};
use kailash_host_api::{
    ControlSocket, Listener, OwnerApi, Socket,
    workflows::{TrialReport, TrialRequest},
};
use kailash_host_base::{
    cluster_token::check_cluster_token,
    config::{Config, Layers, LogFormat},
    keys::Keys,
    service::HostPurpose,
    tls::Tls,
};
use kailash_runtime::task;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{
    container::{files, first_key},
    data_folder::check_writable,
    logs::{self, TelemetryGuard},
    refusal::Refusal,
    signals::StopSignals,
    term::{TermPainter, err, sanitize},
    upgrade::{
        device::{DeviceInstaller, replace_process},
        trial,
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
Listening on a non-loopback address requires an API key: `kailash keys add NAME`, or KAILASH_FIRST_KEY.

At startup the host skips and reports files that it cannot use; --check fails on them.

SIGTERM, SIGHUP or Ctrl-C: new runs are rejected; active runs finish or are suspended until the next start.
A second SIGTERM or Ctrl-C exits immediately.
Exit status: 0 stopped by a signal, 1 failed, 2 refused before anything started.";

/// The time that in-flight responses get to complete after everything else has stopped.
const RESPONSE_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serve workflows over HTTP
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print the effective config, and its security findings on stderr, without starting the host
    #[arg(long)]
    check: bool,
}

/// The options that make up the config of a host.
#[derive(Debug, clap::Args)]
pub(super) struct ConfigArgs {
    /// Config file, TOML
    #[arg(long, value_name = "FILE", env = "KAILASH_CONFIG")]
    config: Option<PathBuf>,
    /// Address to listen on (`http.listen`)
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// Folder for all data that the host stores (`host.data`)
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// Folder of documents to register at startup (`workflows.folder`)
    #[arg(long, value_name = "FOLDER")]
    workflows: Option<PathBuf>,
    /// Base folder for relative paths in nodes (`host.folder`)
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// Override any config key
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = super::params::text_with_paths())]
    set: Vec<String>,
}

impl ConfigArgs {
    pub(super) fn config(&self) -> kailash_core::Result<Config> {
        // Quote the path so that a folder named `2026` is not parsed as a number.
        let quoted = |path: &PathBuf| toml::Value::from(&*path_text::encode(path)).to_string();
        let flags = [
            ("http.listen", self.listen.clone()),
            ("host.data", self.data.as_ref().map(quoted)),
            ("workflows.folder", self.workflows.as_ref().map(quoted)),
            ("host.folder", self.dir.as_ref().map(quoted)),
        ];
        let flags = flags.iter().filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?)));
        let settings: Vec<String> = self.set.iter().cloned().chain(flags).collect();
        let mut layers = Layers::new();
        if let Some(file) = &self.config {
            layers = layers.file(file)?;
        }
        layers.variables(env_variables())?.settings(settings.iter().map(String::as_str))?.config()
    }
}

/// Returns the environment variables whose names are valid UTF-8. No other name can be a setting.
pub(super) fn env_variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, path_text::encode(&value).into_owned())))
}

/// Prints a warning for each environment variable that nearly names a key of `config`.
pub(super) fn warn_of_variables(config: &Config) -> std::io::Result<()> {
    let warnings = Refusal { name: None, source: None, issues: config.misspelt_variables(env_variables()) };
    super::diagnostics::print(&mut err(), &warnings, TermPainter::stderr())
}

/// Runs the command.
pub(super) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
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
        super::term::out().write_all(text.as_bytes())?;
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

/// Checks what loading `config` has not, and returns the node types as a host with it has them.
pub(super) fn checked_registry(config: &Config) -> kailash_core::Result<Registry> {
    logs::check_filter(&config.telemetry)?;
    check_cluster_token(config)?;
    let mut registry = super::load::registry();
    if !config.vars.is_empty() {
        registry.set_vars(config.vars.clone());
    }
    config.node_policy()?.guard(&mut registry, config.host.folder.as_deref())?;
    Ok(registry)
}

fn run_trial(host: &Host, workflow: &Workflow, request: &TrialRequest) -> Result<TrialReport, Issues> {
    let services = super::load::services_in(host.config.host.folder.clone(), host.node_policy.clone())?;
    crate::testing::trial::run(host, services, workflow, request)
}

/// Formats `config` without its literal secrets.
pub(super) fn masked_toml(mut config: Config) -> Result<String> {
    if let Some(key) = config.edge.as_mut().and_then(|edge| edge.api_key.as_mut()) {
        *key = key.masked();
    }
    let all =
        config.schedules.values_mut().map(|schedule| &mut schedule.parameters).chain([&mut config.vars]);
    for parameters in all.filter(|parameters| !secrets::find("parameters", parameters).is_empty()) {
        let mut json = serde_json::to_value(&*parameters)?;
        secrets::mask_json(&mut json);
        *parameters = Value::from(json).into_map().unwrap_or_default();
    }
    Ok(secrets::mask_urls(toml::to_string(&config)?))
}

/// Runs a host with its HTTP API until a stop signal arrives.
pub(super) fn run_host(config: Config, verbose: u8) -> Result<ExitCode> {
    logs::check_filter(&config.telemetry).map_err(Refusal::from)?;
    raise_file_limit();
    let telemetry = TelemetryGuard::init(&config.telemetry, verbose).map_err(Refusal::from)?;
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let executor = executor.context("cannot start the async runtime")?;
    let served = executor.block_on(serve(config, &telemetry));
    // Abandoned tasks must not keep the process alive.
    executor.shutdown_timeout(Duration::from_secs(1));
    telemetry.shutdown();
    served
}

/// Raises the soft limit on open files: the usual 1,024 are fewer than the connections that a host accepts.
fn raise_file_limit() {
    // Not the hard limit itself: it may be a billion, and some child processes close every descriptor up to the limit.
    const TARGET_LIMIT: u64 = 65_536;
    let limit = getrlimit(Resource::Nofile);
    let raised = Some(limit.maximum.map_or(TARGET_LIMIT, |maximum| maximum.min(TARGET_LIMIT)));
    if limit.current.is_some() && limit.current < raised {
        // With the lower limit, the listener closes idle connections earlier.
        setrlimit(Resource::Nofile, Rlimit { current: raised, ..limit }).unwrap_or_default();
    }
}

/// Writes a status message in the configured log format.
fn log_status(format: LogFormat, message: &str) -> Result<()> {
    use std::io::Write;
    match format {
        LogFormat::Text => writeln!(err(), "{message}")?,
        LogFormat::Json => tracing::info!("{message}"),
    }
    Ok(())
}

/// Lets this program run the isolated nodes of flows and compile WebAssembly, unless the config names another.
pub(super) fn default_to_own_program(config: &mut Config) -> std::io::Result<()> {
    if config.flows.part.is_empty() {
        config.flows.part = own_command("flow", "part")?;
    }
    if cfg!(feature = "wasm") && config.functions.compile_command.is_empty() {
        config.functions.compile_command = own_command("fn", "compile")?;
    }
    Ok(())
}

/// Returns the words that start a subcommand of this program.
pub(super) fn own_command(group: &str, name: &str) -> std::io::Result<Vec<String>> {
    Ok(vec![path_text::encode(&std::env::current_exe()?).into_owned(), group.into(), name.into()])
}

/// Returns the task that answers `kailash edge` until `stop`, if the host is a device.
fn serve_commands(host: &Arc<Host>, stop: &CancellationToken) -> Option<JoinHandle<()>> {
    host.device.as_ref()?;
    let socket = ControlSocket::bind(host).inspect_err(|error| {
        tracing::warn!(%error, "cannot create a socket in the data folder, so commands cannot reach this device");
    });
    let socket = socket.ok()?;
    Some(task::spawn(OwnerApi::new(Arc::clone(host)).serve(socket, stop.clone(), RESPONSE_DRAIN_TIMEOUT)))
}

async fn serve(mut config: Config, telemetry: &TelemetryGuard) -> Result<ExitCode> {
    default_to_own_program(&mut config)?;
    let format = config.telemetry.log_format;
    let mut signals = StopSignals::new()?;
    // Runs resume as soon as the host starts, so first do everything that can refuse the start.
    let keys = Keys::open_unchecked(&config.host.data);
    check_writable(&config.host.data).and_then(|()| first_key::store(&keys)).map_err(Refusal::from)?;
    files::link(config.host.folder.as_deref()).map_err(Refusal::from)?;
    let socket = Socket::bind(&config.http, &keys).await.map_err(Refusal::from)?;
    let registry = super::load::registry();
    let installer = Arc::new(DeviceInstaller::new(&config.host.data));
    let host =
        Host::start_upgradable(HostPurpose::Serve, config, registry, Some(Arc::clone(&installer) as _));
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
        super::systemd::report_ready();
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
