//! `kailash queues`: shows queue depths and sets rate limits.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::exec::Priority;
use kailash_runtime::{QueueState, RateLimit};

use super::{BrokerCommand, format_duration, print_message};
use crate::terminal::term::{TermPainter, columns, padded, sanitize};

const ABOUT: &str = "\
waiting      tasks that no worker has taken yet (the lag)
in flight    tasks that a worker holds
redelivered  in-flight tasks that were delivered more than once, because a worker was lost or released them
oldest       age of the oldest task

A queue with high- or low-priority tasks has one row per priority.";

/// List the queues with their waiting and in-flight tasks, ages and rate limits
#[derive(Debug, clap::Args)]
#[command(after_help = ABOUT)]
pub(crate) struct Args {
    #[command(flatten)]
    broker: BrokerCommand,
    #[command(subcommand)]
    command: Option<QueuesCommand>,
}

#[derive(Debug, Subcommand)]
enum QueuesCommand {
    /// Limit the rate at which tasks of a queue start, across all workers
    ///
    /// Tasks above the limit stay in the queue. Workers apply a new limit within two seconds.
    Limit {
        /// Name of the queue; the queue of a capability is `@` followed by its name
        queue: String,
        /// Rate, such as 10/s, 100/min or 5/h; `none` removes the limit
        #[arg(value_parser = parse_rate)]
        rate: RateArg,
    },
}

/// A rate limit, or `None` to remove the limit.
#[derive(Clone, Copy, Debug)]
struct RateArg(Option<RateLimit>);

fn parse_rate(text: &str) -> Result<RateArg, String> {
    match text {
        "none" => Ok(RateArg(None)),
        _ => text
            .parse()
            .map(|limit| RateArg(Some(limit)))
            .map_err(|error: kailash_core::Error| error.message().to_owned()),
    }
}

/// Runs the command.
pub(crate) fn main(Args { broker, command }: &Args) -> Result<ExitCode> {
    if let Some(QueuesCommand::Limit { queue, rate: RateArg(limit) }) = command {
        broker.execute(|fleet| async move { fleet.limit(queue, *limit).await })?;
        return print_message(&match limit {
            Some(limit) => format!("{queue}: limited to {limit} across all workers"),
            None => format!("{queue}: no rate limit"),
        });
    }
    let queues = broker.execute(|fleet| async move { fleet.queues().await })?;
    broker.print_list(&queues, "no queues yet: `kailash worker` serves one", |out, queues| {
        write_table(out, queues, TermPainter::stdout())
    })
}

/// A row of the table.
struct QueueRow<'q> {
    name: &'q str,
    counts: [u64; 3],
    oldest_ms: Option<u64>,
    limit: Option<RateLimit>,
    /// Whether this row shows one priority of the queue above it.
    is_priority_row: bool,
}

fn rows(queue: &QueueState) -> impl Iterator<Item = QueueRow<'_>> {
    let total = QueueRow {
        name: &queue.name,
        counts: [queue.waiting, queue.under_way, queue.again],
        oldest_ms: queue.oldest_ms,
        limit: queue.limit,
        is_priority_row: false,
    };
    let tasks = |priority: Priority| {
        let states = queue.priorities.iter().filter(move |state| state.priority == priority);
        states.map(|state| state.waiting + state.under_way).sum::<u64>()
    };
    let is_mixed = tasks(Priority::High) + tasks(Priority::Low) > 0;
    let priority_rows = queue.priorities.iter().filter(move |_| is_mixed).map(|state| QueueRow {
        name: state.priority.as_str(),
        counts: [state.waiting, state.under_way, state.again],
        oldest_ms: state.oldest_ms,
        limit: None,
        is_priority_row: true,
    });
    std::iter::once(total).chain(priority_rows)
}

fn write_table(out: &mut dyn Write, queues: &[QueueState], paint: TermPainter) -> io::Result<()> {
    let name_width = queues.iter().map(|queue| columns(&sanitize(&queue.name))).max().unwrap_or(0).max(10);
    let header = format!(
        "{:name_width$}  {:>9}  {:>9}  {:>11}  {:>8}  limit",
        "queue", "waiting", "in flight", "redelivered", "oldest"
    );
    writeln!(out, "{}", paint.dim(header))?;
    for row in queues.iter().flat_map(rows) {
        let name =
            if row.is_priority_row { format!("  {}", row.name) } else { sanitize(row.name).into_owned() };
        let name = padded(&name, name_width);
        let oldest = row.oldest_ms.map_or_else(|| "-".to_owned(), format_duration);
        let [waiting, in_flight, redelivered] = row.counts;
        let counts = format!("{waiting:>9}  {in_flight:>9}  {redelivered:>11}  {oldest:>8}");
        match (row.is_priority_row, row.limit) {
            (true, _) => writeln!(out, "{name}  {}", paint.dim(counts))?,
            (false, Some(limit)) => writeln!(out, "{}  {counts}  {limit}", paint.bold(name))?,
            (false, None) => writeln!(out, "{}  {counts}  -", paint.bold(name))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kailash_runtime::PriorityState;

    use super::*;

    fn queue(name: &str, waiting: [u64; 3], limit: Option<&str>) -> QueueState {
        let state = |(priority, waiting): (Priority, u64)| PriorityState {
            priority,
            waiting,
            under_way: 1,
            oldest_ms: (waiting > 0).then_some(waiting * 1000),
            again: 0,
        };
        QueueState {
            name: name.into(),
            waiting: waiting.iter().sum(),
            under_way: 3,
            oldest_ms: waiting.into_iter().max().map(|waiting| waiting * 1000),
            again: 2,
            limit: limit.map(|limit| limit.parse().unwrap()),
            priorities: Priority::ALL.into_iter().zip(waiting).map(state).collect(),
        }
    }

    #[test]
    fn table_has_a_row_per_queue_and_per_priority_when_mixed() {
        let mut normal = queue("default", [0, 12, 0], None);
        normal.priorities.iter_mut().for_each(|state| state.under_way = 0);
        let mut text = Vec::new();
        write_table(&mut text, &[normal, queue("@gpu", [2, 0, 90], Some("10/s"))], TermPainter::none())
            .unwrap();
        insta::assert_snapshot!(String::from_utf8(text).unwrap());
    }
}
