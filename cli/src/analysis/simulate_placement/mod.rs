//! `kailash simulate-placement`: allocates a sequence of pods on a list of hosts, to compare allocation policies.

mod file;
mod online;
mod records;

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Result, bail};
use kailash_core::workflow::AllocationPolicy;

use crate::analysis::series::{TableOptions, warn_of_ignored_options};

const EXAMPLES: &str = "\
Examples:
  kailash simulate-placement hosts.csv pods.csv
  kailash simulate-placement hosts.csv pods.csv --policy first-fit,best-fit --json
  printf 'N,a,8000,32768,2,T4\\nGO\\nP,0,1000,2048,1,500,\\n' | kailash simulate-placement --online

Pods arrive in the order of the file and never leave. The columns are those of the Alibaba GPU trace of 2023:
  HOSTS  sn (the name), cpu_milli, memory_mib, and optionally gpu (a count) and model
  PODS   cpu_milli, memory_mib, and optionally num_gpu, gpu_milli and gpu_spec
gpu_milli is the share of a single GPU, where 1000 is all of it. gpu_spec lists the allowed models, joined by `|`.

With --online, stdin has a line `N,NAME,CPU_MILLI,MEMORY_MIB,GPUS,MODEL` for each host, the line `GO`, and then a
line `P,NUMBER,CPU_MILLI,MEMORY_MIB,NUM_GPU,GPU_MILLI,GPU_SPEC` for each pod. The command prints a line for each
pod before it reads the next:
  a,0-1    on host a, with its GPUs 0 and 1
  -        not placed
Exit status: 0 success, 1 a file or a line is invalid.";

/// Simulate allocation policies on a list of hosts and a sequence of pods
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Table with one row per host; `-` reads stdin
    #[arg(required_unless_present = "online")]
    hosts: Option<PathBuf>,
    /// Table with one row per pod, in order of arrival; `-` reads stdin
    #[arg(required_unless_present = "online")]
    pods: Option<PathBuf>,
    /// Policies to compare, separated by commas [default: all; with --online, least-fragmentation]
    #[arg(long, value_enum, value_delimiter = ',')]
    policy: Vec<SimulatedPolicy>,
    /// Print one JSON array: `[{"policy", "placed", "not_placed", "allocated": {"cpu", "memory", "gpu"}}]`
    #[arg(long, conflicts_with = "online")]
    json: bool,
    /// Print a decision for each pod on stdin
    #[arg(long, conflicts_with_all = ["hosts", "pods"])]
    online: bool,
    #[command(flatten)]
    table: TableOptions,
}

/// The policies that differ when pods have neither priorities nor tenants.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum SimulatedPolicy {
    #[value(alias = "least_fragmentation")]
    LeastFragmentation,
    #[value(alias = "first_fit")]
    FirstFit,
    #[value(alias = "best_fit")]
    BestFit,
    #[value(alias = "round_robin")]
    RoundRobin,
}

impl SimulatedPolicy {
    /// Returns the policy, and its name in a document.
    fn resolve(self) -> (AllocationPolicy, &'static str) {
        match self {
            Self::LeastFragmentation => (AllocationPolicy::LeastFragmentation, "least_fragmentation"),
            Self::FirstFit => (AllocationPolicy::FirstFit, "first_fit"),
            Self::BestFit => (AllocationPolicy::BestFit, "best_fit"),
            Self::RoundRobin => (AllocationPolicy::RoundRobin, "round_robin"),
        }
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    if args.online {
        warn_of_ignored_options(&args.table, &[])?;
    }
    match (&args.hosts, &args.pods, args.policy.as_slice()) {
        (Some(hosts), Some(pods), _) => file::compare(args, hosts, pods)?,
        (_, _, []) => online::decide(AllocationPolicy::default())?,
        (_, _, [policy]) => online::decide(policy.resolve().0)?,
        (_, _, several) => bail!("--online follows one policy, but --policy names {}", several.len()),
    }
    Ok(ExitCode::SUCCESS)
}
