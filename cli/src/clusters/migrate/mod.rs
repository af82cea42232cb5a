//! `kailash migrate`: moves workloads to another host of a cluster, and controls such migrations.
//!
//! ```text
//! migrate, execute, resume, rollback ──POST──> the cluster runs the migration
//!                                    └──GET──> progress on stderr ──> the result on stdout
//! ```

mod phase;
mod progress;
mod report;

use std::{io::Write, process::ExitCode};

use anyhow::{Context, Result};
use clap::{
    Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use kailash_edge::orchestration::MigrationStrategy;
use kailash_host_api::migrations::{MigrationList, MigrationResponse};
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::{
    client::remote::{HostClient, HostOptions, encode_segment},
    local::executor::block_on,
    terminal::{
        exit::exit_with,
        refusal::Refusal,
        signals::StopSignals,
        term::{err, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash migrate counter/count --to edge-2             move one node of a placed flow while it runs
  kailash migrate counter --from edge-1                 move its nodes off a host, to the best other one
  kailash migrate model:faces --to edge-2 --bandwidth 50 --plan
  kailash migrate list
  kailash migrate rollback ID                           move the workloads back

The cluster runs the migration, so it continues after Ctrl-C.
Exit status: 0 moved, 1 failed, rolled back or interrupted, 2 refused before anything moved.";

/// Move nodes of placed flows, runs, data sets or models to another host of the cluster
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(arg_required_else_help = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<MigrateCommand>,
    /// Workloads to move: FLOW/NODE, FLOW, run:ID, data:NAME or model:NAME
    #[arg(value_name = "WORKLOAD", required = true)]
    workloads: Vec<String>,
    /// Host that gets the workloads [default: the one that placement ranks best]
    #[arg(long, value_name = "HOST")]
    to: Option<String>,
    /// Host that has the workloads [default: the one where they are found]
    #[arg(long, value_name = "HOST")]
    from: Option<String>,
    /// How the workloads move
    #[arg(long, default_value = "live", value_parser = strategies())]
    strategy: String,
    /// Bandwidth limit in megabits per second [default: none]
    #[arg(long, value_name = "MBIT", value_parser = parse_bandwidth)]
    bandwidth: Option<f64>,
    /// Send the bytes uncompressed
    #[arg(long)]
    no_compression: bool,
    /// Only store and show the plan; `kailash migrate execute` starts it
    #[arg(long)]
    plan: bool,
    /// Return once the migration has started
    #[arg(long, conflicts_with = "plan")]
    no_wait: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// The options that every form of the command has.
#[derive(Debug, clap::Args)]
struct ClientOptions {
    #[command(flatten)]
    host: HostOptions,
    /// Print JSON, and no progress
    #[arg(long)]
    json: bool,
}

/// The arguments that select a migration.
#[derive(Debug, clap::Args)]
struct MigrationArgs {
    /// Id of the migration
    id: String,
    #[command(flatten)]
    client: ClientOptions,
}

/// The arguments of a command that sets a migration in motion.
#[derive(Debug, clap::Args)]
struct ProceedArgs {
    #[command(flatten)]
    migration: MigrationArgs,
    /// Return without waiting for the end
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Subcommand)]
enum MigrateCommand {
    /// List the planned, active and recently ended migrations
    List(ClientOptions),
    /// Show the progress or the result of a migration
    Status {
        #[command(flatten)]
        migration: MigrationArgs,
        /// Show the progress until the migration ends
        #[arg(long)]
        follow: bool,
    },
    /// Start a planned migration
    Execute(ProceedArgs),
    /// Interrupt a migration; its workloads keep running
    Pause(MigrationArgs),
    /// Continue a paused migration
    Resume(ProceedArgs),
    /// Undo a migration, in any phase or after its end; exits with 0 if that succeeds
    Rollback {
        #[command(flatten)]
        proceed: ProceedArgs,
        /// Checkpoint to return to, from `status --json`; workloads that had finished by then stay on the target
        #[arg(long, value_name = "ID")]
        checkpoint: Option<String>,
    },
}

fn strategies() -> impl TypedValueParser<Value = String> {
    PossibleValuesParser::new(MigrationStrategy::ALL.map(MigrationStrategy::as_str))
}

/// Rejects numbers that JSON would turn into null, which means no limit. The host checks the range.
fn parse_bandwidth(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|limit: &f64| limit.is_finite()).ok_or("expected a number, such as 50")
}

/// The first request of a command, and what it does with the migration in the response.
struct MigrationCall {
    path: String,
    /// The body of a POST. Without one, the request is a GET.
    body: Option<Json>,
    waits: bool,
    /// Whether a rollback counts as success.
    wants_rollback: bool,
}

impl MigrationArgs {
    fn status(&self, waits: bool) -> MigrationCall {
        let path = format!("migrations/{}", encode_segment(&self.id));
        MigrationCall { path, body: None, waits, wants_rollback: false }
    }

    fn command(&self, name: &str, waits: bool) -> MigrationCall {
        let status = self.status(waits);
        MigrationCall { path: format!("{}/{name}", status.path), body: Some(json!({})), ..status }
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let (options, call) = match &args.command {
        None => (&args.client, create(args)),
        Some(MigrateCommand::List(options)) => return list(options),
        Some(MigrateCommand::Status { migration, follow }) => (&migration.client, migration.status(*follow)),
        Some(MigrateCommand::Pause(migration)) => (&migration.client, migration.command("pause", false)),
        Some(MigrateCommand::Execute(ProceedArgs { migration, no_wait })) => {
            (&migration.client, migration.command("execute", !no_wait))
        }
        Some(MigrateCommand::Resume(ProceedArgs { migration, no_wait })) => {
            (&migration.client, migration.command("resume", !no_wait))
        }
        Some(MigrateCommand::Rollback { proceed: ProceedArgs { migration, no_wait }, checkpoint }) => {
            let call = migration.command("rollback", !no_wait);
            let body = json!({ "checkpoint": checkpoint });
            (&migration.client, MigrationCall { body: Some(body), wants_rollback: true, ..call })
        }
    };
    block_on(run(&options.host.client()?, &call, options.json))?
}

fn create(args: &Args) -> MigrationCall {
    let body = json!({
        "workloads": args.workloads, "source": args.from, "target": args.to, "strategy": args.strategy,
        "bandwidth_limit_mbps": args.bandwidth, "enable_compression": !args.no_compression, "execute": !args.plan,
    });
    MigrationCall {
        path: "migrations".to_owned(),
        body: Some(body),
        waits: !args.no_wait,
        wants_rollback: false,
    }
}

async fn run(client: &HostClient, call: &MigrationCall, prints_json: bool) -> Result<ExitCode> {
    // Installed before the request, so that no signal hides the id of a migration that has started.
    let mut signals = StopSignals::new().context("cannot listen for signals")?;
    let request = async {
        match &call.body {
            Some(body) => client.send_json(Method::POST, &call.path, body).await,
            None => client.get_json(&call.path, &[]).await,
        }
    };
    let mut body: Json = tokio::select! {
        response = request => response.map_err(Refusal::from)?,
        () = signals.forced() => return Ok(ExitCode::FAILURE),
    };
    let mut migration: MigrationResponse = client.decode(&body)?;
    if !prints_json {
        writeln!(err(), "{}", report::plan(&migration))?;
    }
    if call.waits && phase::is_active(&migration) {
        let id = sanitize(&migration.id).into_owned();
        let ways_on = format!(
            "follow it with `kailash migrate status {id} --follow`, or undo it with `kailash migrate rollback {id}`"
        );
        let ended = tokio::select! {
            ended = progress::follow(client, body, !prints_json) => Some(ended),
            () = signals.any() => None,
        };
        body = match ended {
            Some(ended) => ended.with_context(|| format!("the migration may still be running; {ways_on}"))?,
            None => {
                writeln!(err(), "the migration continues; {ways_on}")?;
                return Ok(ExitCode::FAILURE);
            }
        };
        migration = client.decode(&body)?;
    }
    let is_success = !phase::has_failed(&migration) || call.wants_rollback && migration.rolled_back;
    let printed = if prints_json { report::print_json(&body) } else { report::print(&migration, is_success) };
    exit_with(printed, if is_success { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn list(options: &ClientOptions) -> Result<ExitCode> {
    let client = options.host.client()?;
    let listing: Json = block_on(client.get_json("migrations", &[]))?.map_err(Refusal::from)?;
    let MigrationList { migrations, .. } = client.decode(&listing)?;
    if options.json {
        report::print_json(&listing["migrations"])?;
    } else if migrations.is_empty() {
        writeln!(
            err(),
            "the cluster has no migrations: start one with `kailash migrate WORKLOAD --to HOST`"
        )?;
    } else {
        report::print_list(&migrations)?;
    }
    Ok(ExitCode::SUCCESS)
}
