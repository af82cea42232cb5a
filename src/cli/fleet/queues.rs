//! `kailash queues`: how long queues are, and how fast they may be worked off.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::exec::Priority;
use kailash_runtime::{QueueState, RateLimit};

use super::{Question, lasted, say};
use crate::cli::term::{Paint, clean, columns, padded};

const ABOUT: &str = "\
waiting    tasks that no worker holds (the lag)
under way  tasks that a worker holds
again      those of them that were taken more than once, because a worker was lost or gave them back
oldest     how long the oldest task has been there

A queue in which tasks are more or less urgent than usual has a line for each priority.";

/// List the queues: what waits, what is under way, for how long, and the limits
#[derive(Debug, clap::Args)]
#[command(after_help = ABOUT)]
pub(in crate::cli) struct Args {
    #[command(flatten)]
    question: Question,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Limit how many tasks of a queue begin in a time, over all workers together
    ///
    /// What is over the limit stays in the queue. Workers hear of a new limit within two seconds.
    Limit {
        /// The queue; that of a capability is called `@` and its name
        queue: String,
        /// 10/s, 100/min or 5/h; `none` lifts the limit
        #[arg(value_parser = rate)]
        rate: Rate,
    },
}

/// A limit, or none.
#[derive(Clone, Copy, Debug)]
struct Rate(Option<RateLimit>);

fn rate(text: &str) -> Result<Rate, String> {
    match text {
        "none" => Ok(Rate(None)),
        _ => text
            .parse()
            .map(|limit| Rate(Some(limit)))
            .map_err(|error: kailash_core::Error| error.message().to_owned()),
    }
}

/// Runs the command.
pub(in crate::cli) fn main(Args { question, command }: &Args) -> Result<ExitCode> {
    if let Some(Command::Limit { queue, rate: Rate(limit) }) = command {
        question.ask(|fleet| async move { fleet.limit(queue, *limit).await })?;
        return say(&match limit {
            Some(limit) => format!("{queue}: {limit} from now on, over all workers together"),
            None => format!("{queue}: as fast as workers can"),
        });
    }
    let queues = question.ask(|fleet| async move { fleet.queues().await })?;
    question.list(&queues, "there is no queue yet: `kailash worker` serves one", |out, queues| {
        table(out, queues, Paint::stdout())
    })
}

/// A line of the table.
struct Line<'q> {
    name: &'q str,
    counts: [u64; 3],
    oldest_ms: Option<u64>,
    limit: Option<RateLimit>,
    /// Whether it is a part of the one above.
    is_part: bool,
}

fn lines(queue: &QueueState) -> impl Iterator<Item = Line<'_>> {
    let whole = Line {
        name: &queue.name,
        counts: [queue.waiting, queue.under_way, queue.again],
        oldest_ms: queue.oldest_ms,
        limit: queue.limit,
        is_part: false,
    };
    let tasks = |priority: Priority| {
        let of_it = queue.priorities.iter().filter(move |state| state.priority == priority);
        of_it.map(|state| state.waiting + state.under_way).sum::<u64>()
    };
    let is_mixed = tasks(Priority::High) + tasks(Priority::Low) > 0;
    let parts = queue.priorities.iter().filter(move |_| is_mixed).map(|state| Line {
        name: state.priority.as_str(),
        counts: [state.waiting, state.under_way, state.again],
        oldest_ms: state.oldest_ms,
        limit: None,
        is_part: true,
    });
    std::iter::once(whole).chain(parts)
}

fn table(out: &mut dyn Write, queues: &[QueueState], paint: Paint) -> io::Result<()> {
    let names = queues.iter().map(|queue| columns(&clean(&queue.name))).max().unwrap_or(0).max(10);
    let head = format!(
        "{:names$}  {:>9}  {:>9}  {:>6}  {:>8}  limit",
        "queue", "waiting", "under way", "again", "oldest"
    );
    writeln!(out, "{}", paint.dim(head))?;
    for line in queues.iter().flat_map(lines) {
        let name = if line.is_part { format!("  {}", line.name) } else { clean(line.name).into_owned() };
        let (name, oldest) = (padded(&name, names), line.oldest_ms.map_or_else(|| "-".to_owned(), lasted));
        let [waiting, under_way, again] = line.counts;
        let counts = format!("{waiting:>9}  {under_way:>9}  {again:>6}  {oldest:>8}");
        match (line.is_part, line.limit) {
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
    fn queues_stand_in_columns_and_their_priorities_below_them_where_there_are_some() {
        let mut usual = queue("default", [0, 12, 0], None);
        usual.priorities.iter_mut().for_each(|state| state.under_way = 0);
        let mut text = Vec::new();
        table(&mut text, &[usual, queue("@gpu", [2, 0, 90], Some("10/s"))], Paint::none()).unwrap();
        insta::assert_snapshot!(String::from_utf8(text).unwrap());
    }
}
