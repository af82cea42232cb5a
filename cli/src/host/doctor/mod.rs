//! `kailash doctor`: checks the machine and the config of a host, and says how to repair each problem.

mod machine;
mod servers;

use std::{io::Write, process::ExitCode};

use anyhow::Result;
use kailash_core::{Error, validate::Issue};
use kailash_host::exposure::{self, Finding};
use kailash_host_base::{config::Config, keys::Keys, tls::Tls};
use serde::Serialize;

use crate::{
    local::host_config::{ConfigArgs, checked_registry, env_variables},
    terminal::{
        exit::exit_with,
        term::{TermPainter, out, sanitize},
    },
};

const EXAMPLES: &str = "\
Run it on the machine of the host, as its user and with its options. The host may be running. It changes nothing, and
connects to each server that the config and the deployed documents name.

Exit status: 0 there is no problem, 1 there is one.";

/// Check the config, disk, clock, ports, rights, brokers and certificates of a host
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Ok,
    /// It may be intended.
    Note,
    Problem,
}

/// One line of the report.
#[derive(Serialize)]
struct Check {
    area: &'static str,
    verdict: Verdict,
    message: String,
    repair: Option<String>,
}

impl Check {
    fn ok(area: &'static str, message: impl Into<String>) -> Self {
        Self { area, verdict: Verdict::Ok, message: message.into(), repair: None }
    }

    fn note(area: &'static str, message: impl Into<String>, repair: impl Into<String>) -> Self {
        Self { verdict: Verdict::Note, repair: Some(repair.into()), ..Self::ok(area, message) }
    }

    fn problem(area: &'static str, message: impl Into<String>, repair: impl Into<String>) -> Self {
        Self { verdict: Verdict::Problem, ..Self::note(area, message, repair) }
    }

    fn of_issue(area: &'static str, issue: Issue, repair: &str) -> Self {
        let message =
            issue.place.map_or_else(|| issue.message.clone(), |place| format!("{place}: {}", issue.message));
        Self::problem(area, message, issue.hint.unwrap_or_else(|| repair.to_owned()))
    }

    fn of_error(area: &'static str, error: &Error, repair: &str) -> Self {
        Self::of_issue(area, Issue::from_error(error), repair)
    }

    fn of_finding(finding: Finding) -> Self {
        let area = if finding.code.starts_with("tls.") { "certificates" } else { "security" };
        let check = if finding.warning { Self::problem } else { Self::note };
        check(area, finding.message, finding.hint)
    }
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let checks = match args.config.config() {
        Ok(config) => check_host(&config)?,
        Err(error) => vec![Check::of_error("config", &error, "correct the config; the other checks need it")],
    };
    let has_problem = checks.iter().any(|check| check.verdict == Verdict::Problem);
    exit_with(print(&checks, args.json), if has_problem { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn check_host(config: &Config) -> Result<Vec<Check>> {
    let misspelt = config.misspelt_variables(env_variables()).into_iter();
    let mut checks: Vec<Check> =
        misspelt.map(|issue| Check::of_issue("config", issue, "unset the variable")).collect();
    let registry = checked_registry(config);
    let errors = match &registry {
        Ok(registry) => kailash_host::preflight::check_files(config, registry),
        Err(error) => vec![error.clone()],
    };
    checks.extend(errors.iter().map(|error| Check::of_error("config", error, "repair or remove it")));
    if checks.is_empty() {
        checks.push(Check::ok("config", "the config and all documents can be read"));
    }
    checks.extend(machine::check_rights(config));
    checks.push(machine::check_disk(config));
    checks.extend(machine::check_wear(config));
    checks.push(machine::check_clock(config));
    checks.extend(machine::check_ports(config));
    checks.extend(servers::check(config, registry.ok().as_ref())?);
    checks.extend(check_security(config));
    Ok(checks)
}

fn check_security(config: &Config) -> Vec<Check> {
    let tls = match Tls::open(config) {
        Ok(tls) => tls,
        Err(error) => return vec![Check::of_error("certificates", &error, "replace the file")],
    };
    let findings =
        Keys::open(&config.host.data).and_then(|keys| exposure::findings(config, &keys, tls.as_ref()));
    let mut checks: Vec<Check> = match findings {
        Ok(findings) => findings.into_iter().map(Check::of_finding).collect(),
        Err(error) => vec![Check::of_error("security", &error, "restore the keys from a backup")],
    };
    if tls.is_some() && checks.iter().all(|check| check.area != "certificates") {
        checks.insert(0, Check::ok("certificates", "they fit their key, and none expires soon"));
    }
    checks
}

fn print(checks: &[Check], as_json: bool) -> Result<()> {
    let mut out = out();
    if as_json {
        writeln!(out, "{}", serde_json::to_string(checks)?)?;
        return Ok(out.flush()?);
    }
    let paint = TermPainter::stdout();
    for Check { area, verdict, message, repair } in checks {
        let mark = match verdict {
            Verdict::Ok => paint.green("✓"),
            Verdict::Note => paint.yellow("·"),
            Verdict::Problem => paint.red("✗"),
        };
        writeln!(out, "{mark} {area:12}  {}", sanitize(message))?;
        if let Some(repair) = repair {
            writeln!(out, "{:16}{}", "", paint.dim(format!("→ {}", sanitize(repair))))?;
        }
    }
    Ok(out.flush()?)
}
