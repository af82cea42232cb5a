//! `kailash flow replay`: runs a version of a flow on a recording, and reports the items that differ.

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use anyhow::Result;
use kailash_core::Text;
use kailash_nodes::policy::NodePolicy;
use kailash_testing::{
    render::{duration_text, inline, parse_duration, sorted_json},
    replay::{
        Replay,
        recording::{Recording, RecordingSummary},
        report::{Difference, DifferenceKind, ReplayReport, Verdict},
    },
};

use super::watch::write_error;
use crate::{
    client::attachments::Attachments,
    everyday::run::report_refusal,
    local::load::{WorkflowArgs, services},
    terminal::{
        exit::exit_with,
        params::ParamArgs,
        refusal::Refusal,
        term::{TermPainter, aligned, err, out, sanitize},
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash flow replay monday --flow ovens.yaml --var limit=180
  kailash flow replay monday --flow new.yaml --warm-up 5m --ignore seconds
  kailash flow replay monday --flow new.yaml --real detect --real-time

Sources and nodes with side effects do not run: they emit what they emitted in the recording.
Exit status: 0 same; 1 differs, or the new version failed; 2 refused; 3 inconclusive.";

const EXIT_INCONCLUSIVE: u8 = 3;
const MAX_SHOWN_GAPS: usize = 5;

/// Run a version of a flow on a recording without side effects, and report the items that differ
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Args {
    /// Folder that `kailash flow record` has written
    recording: PathBuf,
    /// Document of the version to try
    #[arg(long, value_name = "FILE")]
    flow: PathBuf,
    #[command(flatten)]
    params: ParamArgs,
    /// Node that runs although it has side effects; can be repeated
    #[arg(long, value_name = "NODE")]
    real: Vec<String>,
    /// Take as long as the recording did [default: as fast as possible]
    #[arg(long)]
    real_time: bool,
    /// Time after which nodes no longer depend on items from before the recording, or from a gap
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_option)]
    warm_up: Option<Duration>,
    /// Field that is not compared, at any depth; can be repeated
    #[arg(long, value_name = "FIELD")]
    ignore: Vec<String>,
    /// Number of differences to show for each link
    #[arg(long, value_name = "ITEMS", default_value_t = 3)]
    show: u16,
    /// Print the report as one JSON object
    #[arg(long)]
    json: bool,
}

pub(super) fn parse_duration_option(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text).ok_or("expected a duration such as `500ms`, `90s` or `1h 30m`")
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let report = match replay(args) {
        Ok(Ok(report)) => report,
        Ok(Err(failure)) => {
            let printed = write_error(&mut err(), &failure);
            return exit_with(printed.map_err(Into::into), ExitCode::FAILURE);
        }
        Err(refusal) => return report_refusal(&refusal, args.json),
    };
    let status = match report.verdict {
        Verdict::Same => ExitCode::SUCCESS,
        Verdict::Differs => ExitCode::FAILURE,
        Verdict::Inconclusive => ExitCode::from(EXIT_INCONCLUSIVE),
    };
    exit_with(print(&report, args.json), status)
}

fn replay(args: &Args) -> Result<kailash_core::Result<ReplayReport>, Refusal> {
    // Preparing the document changes the current folder.
    let folder = std::path::absolute(&args.recording).unwrap_or_else(|_| args.recording.clone());
    let recording = Recording::open(&folder)?;
    // With the hash of its code in its config, a changed `Python` node has another digest.
    let (source, workflow, params, _) = WorkflowArgs::new(&args.flow, &args.params).prepare(|document| {
        Attachments::default().attach(document, &args.flow, &crate::local::load::registry())
    })?;
    let replay = Replay {
        workflow,
        params,
        services: services(NodePolicy::default())?,
        real: args.real.iter().map(Text::from).collect(),
        ignored: args.ignore.iter().map(Text::from).collect(),
        warm_up: args.warm_up,
        is_real_time: args.real_time,
        max_examples: args.show.into(),
    };
    match replay.run(recording) {
        Ok(outcome) => outcome.map(Ok).map_err(|issues| Refusal::in_source(source, issues)),
        Err(failure) => Ok(Err(failure)),
    }
}

fn print(report: &ReplayReport, as_json: bool) -> Result<()> {
    let mut out = out();
    if as_json {
        writeln!(out, "{}", serde_json::to_string(report)?)?;
        return Ok(out.flush()?);
    }
    let paint = TermPainter::stdout();
    let heading = ["link", "same", "changed", "missing", "new", "unverified", "skipped"].map(str::to_owned);
    let rows = report.links.iter().map(|link| {
        let [same, changed, missing, new, unverified, skipped] =
            [link.same, link.changed, link.missing, link.new, link.unverified, link.skipped]
                .map(|count| count.to_string());
        [link.link.clone(), same, changed, missing, new, unverified, skipped]
    });
    aligned(std::iter::once(heading).chain(rows)).iter().try_for_each(|line| writeln!(out, "{line}"))?;
    for link in report.links.iter().filter(|link| !link.examples.is_empty()) {
        writeln!(out, "\n{}", sanitize(&link.link))?;
        link.examples.iter().try_for_each(|example| print_difference(&mut out, example))?;
    }
    let recording = &report.recording;
    let switched_off: Vec<_> = report.switched_off.iter().map(Text::as_str).collect();
    writeln!(out, "\nswitched off: {}", sanitize(&switched_off.join(", ")))?;
    print_gaps(&mut out, recording)?;
    for note in report.failures.iter().chain(&report.doubts) {
        writeln!(out, "{}: {}", paint.yellow("note"), sanitize(note))?;
    }
    let verdict = match report.verdict {
        Verdict::Same => paint.green("same"),
        Verdict::Differs => paint.red("differs"),
        Verdict::Inconclusive => paint.yellow("inconclusive"),
    };
    writeln!(out, "{verdict}: replayed {} from {}", duration_text(recording.duration()), recording.started)?;
    Ok(out.flush()?)
}

fn print_difference(out: &mut impl Write, difference: &Difference) -> io::Result<()> {
    let kind = match difference.kind {
        DifferenceKind::Changed => "changed",
        DifferenceKind::Missing => "missing",
        DifferenceKind::New => "new",
    };
    let field = difference.field.as_ref().map(|field| format!(" in {field}")).unwrap_or_default();
    let unverified = if difference.unverified { " (unverified)" } else { "" };
    writeln!(out, "  {} {kind}{}{unverified}", difference.at, sanitize(&field))?;
    for (sign, value) in [('-', &difference.recorded), ('+', &difference.replayed)] {
        if let Some(value) = value {
            writeln!(out, "    {sign} {}", sanitize(&inline(&sorted_json(value))))?;
        }
    }
    Ok(())
}

/// Prints the first gaps of a recording.
pub(super) fn print_gaps(out: &mut impl Write, recording: &RecordingSummary) -> io::Result<()> {
    for gap in recording.gaps.iter().take(MAX_SHOWN_GAPS) {
        writeln!(out, "gap: {} item(s) were skipped between {} and {}", gap.skipped, gap.from, gap.until)?;
    }
    match recording.gaps.len().saturating_sub(MAX_SHOWN_GAPS) {
        0 => Ok(()),
        more => writeln!(out, "gap: {more} more"),
    }
}
