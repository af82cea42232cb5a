//! `kailash serve`: a host with its HTTP API, until a signal.

use std::{path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use kailash::{
    host::{
        Host, Tls, check_cluster_token, check_files,
        config::{Config, Layers, LogFormat},
        exposure,
        keys::Keys,
    },
    http::{Listener, Socket},
};
use kailash_core::{path_text, validate::Issue};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio_util::sync::CancellationToken;

use super::{
    logs::{self, Telemetry},
    refusal::Refusal,
    signals::StopSignals,
    term::{Paint, clean, err},
};

const EXAMPLES: &str = "\
Examples:
  kailash serve                                      on 127.0.0.1:8470, data in ./kailash-data
  kailash serve --config host.toml
  kailash serve --workflows flows --listen 127.0.0.1:9000
  kailash serve --set runs.max_running=8 --set journal.keep_days=7
  kailash serve --check --config host.toml           print the whole config and what it leaves open

Logs go to stderr: `telemetry.log` says what, `info` at first; RUST_LOG and -v go before it. `telemetry.log_format=json`
makes each an object.

Settings come from defaults, then the file, then variables like KAILASH_HTTP__LISTEN, then flags.
An address that others can reach needs an API key first: `kailash keys add NAME`.

A host starts without the files that it cannot use, and reports them; --check fails on them.

SIGTERM, SIGHUP or Ctrl-C: new runs are rejected; running ones end, or are suspended until the next start. A second
SIGTERM or Ctrl-C ends the process at once.
Exit status: 0 stopped by a signal, 1 failed, 2 refused: nothing was begun.";

/// How long answers under way may take when everything else has stopped.
const LAST_ANSWERS: Duration = Duration::from_secs(5);

/// Serve workflows over HTTP
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// The config file, TOML
    #[arg(long, value_name = "FILE", env = "KAILASH_CONFIG")]
    config: Option<PathBuf>,
    /// The address: `http.listen`
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// The folder of everything that the host keeps: `host.data`
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// A folder of documents that are registered at the start: `workflows.folder`
    #[arg(long, value_name = "FOLDER")]
    workflows: Option<PathBuf>,
    /// The folder that relative paths of nodes start from: `host.folder`
    #[arg(long, value_name = "FOLDER")]
    dir: Option<PathBuf>,
    /// Any setting
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = super::params::text_with_paths())]
    set: Vec<String>,
    /// Print the config that all layers make, and on stderr what it leaves open; begin nothing
    #[arg(long)]
    check: bool,
}

impl Args {
    fn config(&self) -> kailash_core::Result<Config> {
        // In quotes, so that a folder called `2026` is no number.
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
        layers.variables(variables())?.settings(settings.iter().map(String::as_str))?.config()
    }
}

/// The variables whose names are valid UTF-8. No other name can be a setting.
pub(super) fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, path_text::encode(&value).into_owned())))
}

/// Runs the command.
pub(super) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let config = args.config().map_err(Refusal::from)?;
    logs::filter(&config.telemetry).map_err(Refusal::from)?;
    if args.check {
        use std::io::Write;
        let tls = Tls::open(&config).map_err(Refusal::from)?;
        check_cluster_token(&config).map_err(Refusal::from)?;
        let mut registry = super::load::registry()?;
        let folder = config.host.folder.as_deref();
        config.node_policy().and_then(|policy| policy.guard(&mut registry, folder)).map_err(Refusal::from)?;
        let issues: Vec<Issue> = check_files(&config, &registry).iter().map(Issue::from_error).collect();
        if !issues.is_empty() {
            return Err(Refusal { name: None, source: None, issues }.into());
        }
        let text = toml::to_string(&config).context("the config has no text")?;
        super::term::out().write_all(text.as_bytes())?;
        let findings =
            Keys::open(&config.host.data).and_then(|keys| exposure::findings(&config, &keys, tls.as_ref()));
        for finding in findings.map_err(Refusal::from)? {
            let head =
                if finding.warning { Paint::stderr().red("warning") } else { Paint::stderr().yellow("open") };
            writeln!(
                err(),
                "{head}[{}]: {}\n  hint: {}",
                finding.code,
                clean(&finding.message),
                finding.hint
            )?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    raise_file_limit();
    let telemetry = Telemetry::begin(&config.telemetry, verbose).map_err(Refusal::from)?;
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let executor = executor.context("cannot make an executor")?;
    let served = executor.block_on(serve(config));
    // What was given up does not keep the process.
    executor.shutdown_timeout(Duration::from_secs(1));
    telemetry.end();
    served
}

/// Raises the soft limit on open files: the usual 1,024 are fewer than the connections that a host accepts.
fn raise_file_limit() {
    // Not the hard limit itself: it may be a billion, and some child processes close every descriptor up to the limit.
    const WANTED: u64 = 65_536;
    let limit = getrlimit(Resource::Nofile);
    let raised = Some(limit.maximum.map_or(WANTED, |maximum| maximum.min(WANTED)));
    if limit.current.is_some() && limit.current < raised {
        // With the lower limit, the listener closes idle connections earlier.
        setrlimit(Resource::Nofile, Rlimit { current: raised, ..limit }).unwrap_or_default();
    }
}

/// Says what goes on, in the form of the log.
fn say(format: LogFormat, what: &str) -> Result<()> {
    use std::io::Write;
    match format {
        LogFormat::Text => writeln!(err(), "{what}")?,
        LogFormat::Json => tracing::info!("{what}"),
    }
    Ok(())
}

async fn serve(mut config: Config) -> Result<ExitCode> {
    if config.flows.part.is_empty() {
        let program = path_text::encode(&std::env::current_exe()?).into_owned();
        config.flows.part = vec![program, "flow".into(), "part".into()];
    }
    let format = config.telemetry.log_format;
    let mut signals = StopSignals::new()?;
    // Runs go on as soon as the host is up: what refuses the start comes first.
    let keys = Keys::open_unchecked(&config.host.data);
    let socket = Socket::bind(&config.http, &keys).await.map_err(Refusal::from)?;
    let host = Arc::new(Host::start(config).await.map_err(Refusal::from)?);
    let listener = Listener::on(socket, Arc::clone(&host)).map_err(Refusal::from)?;
    say(format, &format!("kailash serves {}", listener.url()))?;
    let stop = CancellationToken::new();
    let serving = tokio::spawn(listener.serve(stop.clone(), LAST_ANSWERS));
    let failed = tokio::select! {
        _ = signals.next() => false,
        () = host.failed() => true,
    };
    // Runs are brought to rest also if nobody reads what is said.
    drop(say(format, "stopping: runs end or are put aside"));
    let resting = async {
        host.shutdown().await;
        stop.cancel();
        let served = serving.await;
        // Also if an answer that is stuck still has the host.
        host.stop().await;
        served
    };
    tokio::select! {
        served = resting => served.context("the listener")?,
        () = signals.forced() => return Ok(ExitCode::FAILURE),
    }
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
