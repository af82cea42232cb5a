//! `kailash history`: lists the series of a history, and prints or plots them.

mod rows;
mod source;

use std::{io::Write, ops::Range, path::PathBuf, process::ExitCode};

use anyhow::Result;
use jiff::tz::TimeZone;
use kailash_core::{Error, Text, Value, calendar::Calendar, time_text::parse_zone, validate::Issue};
use kailash_edge::plant::{
    NamePattern,
    history::{Listing, Micros},
};
use kailash_nodes::plant::QueryRange;

use self::{
    rows::{Format, RowWriter},
    source::{HistorySource, IntervalQuery, SampleCursor},
};
use crate::{
    analysis::plot::{self, BLUE, PlotLine, PlotPanel},
    client::remote::HostOptions,
    local::executor::block_on,
    terminal::{
        file,
        refusal::Refusal,
        term::{err, format_bytes, sanitize},
        warning::warn,
    },
};

const EXAMPLES: &str = "\
Examples:
  kailash history                                            list the series
  kailash history oven1.temperature --from 10m
  kailash history '*.temperature' --from 7d --every 1h
  kailash history hall.power --from 365d --every month --timezone Europe/Vienna
  kailash history '*.temperature' --from 7d --plot week.svg
  kailash history oven1.temperature --from 30d --csv | kailash detect -
  kailash history '*' --folder kailash-history               read what `kailash run` has stored";

/// The most series in one plot.
const MAX_PLOTTED: usize = 12;
/// About as many intervals are plotted as the picture has room for.
const PLOTTED_INTERVALS: Micros = 500;
const HOUR: Micros = 3_600_000_000;

/// List the series of the history, or print or plot their values
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Series to read; one `*` in a name stands for any text [default: list all series]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Start: a time, or an age such as `7d` [default: a day before --to]
    #[arg(long, value_name = "TIME", requires = "names")]
    from: Option<String>,
    /// First time after the end, or an age [default: now]
    #[arg(long, value_name = "TIME", requires = "names")]
    to: Option<String>,
    /// Print statistics by interval: a length such as `1h` or `1d`, `week`, `month`, `year`, or shifts such as `06:00,18:00`
    #[arg(long, value_name = "INTERVAL", requires = "names")]
    every: Option<String>,
    /// Time zone of the intervals, of the printed times, and of those without an offset [default: UTC]
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// Print CSV
    #[arg(long, conflicts_with_all = ["json", "plot"])]
    csv: bool,
    /// Print one JSON object on each line
    #[arg(long, conflicts_with = "plot")]
    json: bool,
    /// Draw the lowest and highest values to this file
    #[arg(long, value_name = "SVG", requires = "names")]
    plot: Option<PathBuf>,
    /// Read the history in this folder, which no process uses, in place of that of a host
    #[arg(long, value_name = "FOLDER")]
    folder: Option<PathBuf>,
    #[command(flatten)]
    host: HostOptions,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    let zone = args.timezone.as_deref().map_or(Ok(TimeZone::UTC), parse_zone).map_err(Refusal::from)?;
    let source = HistorySource::open(args.folder.as_deref(), &args.host)?;
    let format = match (args.csv, args.json) {
        (true, _) => Format::Csv,
        (_, true) => Format::JsonLines,
        _ => Format::Table,
    };

    block_on(async {
        if args.names.is_empty() {
            return list(source.list("*").await?, RowWriter::new(format, zone));
        }

        let borders = [&args.from, &args.to, &args.every].map(|text| text.as_deref().map(Value::from));
        let now = jiff::Timestamp::now().as_microsecond();
        let QueryRange { times, every } =
            QueryRange::parse(borders.each_ref().map(Option::as_ref), now, &zone).map_err(Refusal::from)?;
        let intervals = every.zip(args.every.clone()).map(|(calendar, every)| IntervalQuery {
            times: times.clone(),
            calendar,
            every,
            timezone: args.timezone.clone(),
        });
        let names = resolve(&source, &args.names).await?;

        match (&args.plot, intervals) {
            (Some(path), intervals) => {
                let intervals = intervals.map_or_else(|| plotted_intervals(times), Ok)?;
                file::write(Some(path), &draw(&source, &names, &intervals).await?)
            }
            (None, Some(intervals)) => {
                print_intervals(&source, &names, &intervals, RowWriter::new(format, zone)).await
            }
            (None, None) => print_samples(&source, names, &times, RowWriter::new(format, zone)).await,
        }
    })??;
    Ok(ExitCode::SUCCESS)
}

fn list(listing: Listing, mut rows: RowWriter) -> Result<()> {
    for series in &listing.series {
        rows.write_sample(&series.name, &series.newest)?;
    }
    rows.finish()?;

    writeln!(err(), "{} series, {} in blocks", listing.series.len(), format_bytes(listing.bytes as f64))?;
    for fault in listing.damage {
        warn(&sanitize(&fault))?;
    }
    Ok(())
}

/// Returns the series that the `patterns` stand for.
async fn resolve(source: &HistorySource, patterns: &[String]) -> Result<Vec<Text>> {
    let mut names = Vec::new();
    let mut seen = std::collections::HashSet::new();
    for pattern in patterns {
        NamePattern::parse(pattern).map_err(Refusal::from)?;
        let matching = source.list(pattern).await?.into_names(pattern).map_err(Refusal::from)?;
        names.extend(matching.into_iter().filter(|name| seen.insert(name.clone())));
    }
    Ok(names)
}

/// Prints the samples of all series in the order of time, as a flow would have got them.
async fn print_samples(
    source: &HistorySource,
    names: Vec<Text>,
    times: &Range<Micros>,
    mut rows: RowWriter,
) -> Result<()> {
    let mut cursors = Vec::new();
    let mut next_times = std::collections::BTreeSet::new();
    let count = names.len();
    for (index, name) in names.into_iter().enumerate() {
        let mut cursor = SampleCursor::new(name, times.clone(), count);
        next_times.extend(cursor.next_time(source).await?.map(|time| (time, index)));
        cursors.push(cursor);
    }

    while let Some((_, index)) = next_times.pop_first() {
        let cursor = &mut cursors[index];
        if let Some(point) = cursor.take() {
            rows.write_sample(&cursor.name, &point)?;
        }
        next_times.extend(cursor.next_time(source).await?.map(|time| (time, index)));
    }
    rows.finish()
}

async fn print_intervals(
    source: &HistorySource,
    names: &[Text],
    intervals: &IntervalQuery,
    mut rows: RowWriter,
) -> Result<()> {
    for name in names {
        for interval in source.intervals(name, intervals).await? {
            rows.write_interval(name, &interval)?;
        }
    }
    rows.finish()
}

/// Returns the intervals of a plot without `--every`.
fn plotted_intervals(mut times: Range<Micros>) -> Result<IntervalQuery> {
    let mut length = ((times.end - times.start) / PLOTTED_INTERVALS).max(1000);
    if length > HOUR {
        // Whole hours are read from summaries.
        length -= length % HOUR;
        times.start -= times.start % HOUR;
    }

    let calendar = Calendar::of_length(length, TimeZone::UTC)
        .ok_or_else(|| Error::internal("the intervals of a plot have no length"))?
        .aligned_to(times.start);
    Ok(IntervalQuery { times, calendar, every: (length as f64 / 1e6).to_string(), timezone: None })
}

async fn draw(source: &HistorySource, names: &[Text], intervals: &IntervalQuery) -> Result<String> {
    if names.len() > MAX_PLOTTED {
        let message =
            format!("a plot has room for {MAX_PLOTTED} series, and these names match {}", names.len());
        return Err(Refusal::from_issue(Issue::error("cli.usage", message)).into());
    }

    let mut panels = Vec::new();
    for name in names {
        let mut points = Vec::new();
        for interval in source.intervals(name, intervals).await? {
            for extreme in [&interval.min, &interval.max] {
                points.push((
                    interval.time.unix_micros(),
                    extreme.as_f64().or(interval.weighted_mean).unwrap_or(f64::NAN),
                ));
            }
        }
        let lines = vec![PlotLine { name, points, colour: BLUE }];
        panels.push(PlotPanel { title: name, lines, shows_gaps: true, weight: 2, ..PlotPanel::default() });
    }
    plot::svg("History, with times in UTC", &panels)
}
