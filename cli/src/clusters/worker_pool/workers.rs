//! `kailash workers`: lists the live workers.

use std::process::ExitCode;

use anyhow::Result;
use kailash_core::exec::{Clock, SystemClock};

use super::{BrokerCommand, format_duration};
use crate::terminal::term::{TermPainter, sanitize};

/// List the live workers and their queues
///
/// `--json` also lists the node types that each worker supports, with their versions.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    broker: BrokerCommand,
}

/// Runs the command.
pub(crate) fn main(Args { broker }: &Args) -> Result<ExitCode> {
    let workers = broker.execute(|fleet| async move { fleet.workers().await })?;
    let paint = TermPainter::stdout();
    let now = SystemClock::default().now();
    broker.print_list(&workers, "no live workers: `kailash worker` starts one", |out, workers| {
        for worker in workers {
            let queues = worker.queues.iter().map(|queue| format!("{} ({})", queue.name, queue.concurrency));
            let queues = queues.collect::<Vec<_>>().join(", ");
            let uptime_ms = now.saturating_since(worker.since).as_millis();
            let uptime = format_duration(u64::try_from(uptime_ms).unwrap_or(u64::MAX));
            let name = paint.bold(sanitize(&worker.name));
            let types = worker.types.len();
            let queues = sanitize(&queues);
            let held_tasks = worker.holds;
            writeln!(out, "{name}  {queues}  {held_tasks} tasks, up {uptime}, {types} node types")?;
        }
        Ok(())
    })
}
