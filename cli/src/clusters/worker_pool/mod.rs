//! Commands that inspect the distributed state in Redis: `kailash workers`, `kailash queues` and `kailash dlq`.

mod dead_letters;
mod flow_letters;
mod queues;
mod workers;

use std::{
    future::Future,
    io::{self, Write},
    process::ExitCode,
};

use anyhow::Result;
use kailash_runtime::Fleet;
use serde::Serialize;

pub(crate) use self::{
    dead_letters::{Args as DlqArgs, main as dlq},
    queues::{Args as Queues, main as queues},
    workers::{Args as Workers, main as workers},
};
use crate::{
    client::broker::BrokerOptions,
    terminal::{
        exit::exit_with,
        refusal::Refusal,
        term::{err, out},
        text::escape_json_controls,
    },
};

/// The options that these commands share: the broker and the output format.
#[derive(Debug, clap::Args)]
struct BrokerCommand {
    #[command(flatten)]
    broker: BrokerOptions,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
}

impl BrokerCommand {
    /// Connects to the broker and runs `operation` on a new executor.
    fn execute<T, F: Future<Output = kailash_core::Result<T>>>(
        &self,
        operation: impl FnOnce(Fleet) -> F,
    ) -> Result<T> {
        let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = executor.block_on(async {
            let fleet = Fleet::connect(self.broker.url()?, &self.broker.prefix).await?;
            operation(fleet).await
        });
        Ok(result.map_err(Refusal::from)?)
    }

    /// Prints a list as JSON, or as text with `write`. In text mode, an empty list prints `empty_message`.
    fn print_list<T: Serialize>(
        &self,
        items: &[T],
        empty_message: &str,
        write: impl FnOnce(&mut dyn Write, &[T]) -> io::Result<()>,
    ) -> Result<ExitCode> {
        if self.json {
            return print_json(items);
        }
        if items.is_empty() {
            return print_message(empty_message);
        }
        let mut out = out();
        let written = write(&mut out, items).and_then(|()| out.flush());
        exit_with(written.map_err(Into::into), ExitCode::SUCCESS)
    }
}

/// Prints a value as JSON.
fn print_json<T: Serialize + ?Sized>(value: &T) -> Result<ExitCode> {
    let mut out = out();
    let text = serde_json::to_string_pretty(value)?;
    let text = text.lines().map(escape_json_controls).collect::<Vec<_>>().join("\n");
    let written = writeln!(out, "{text}").and_then(|()| out.flush());
    exit_with(written.map_err(Into::into), ExitCode::SUCCESS)
}

/// Prints a status message to stderr.
fn print_message(text: &str) -> Result<ExitCode> {
    exit_with(writeln!(err(), "{text}").map_err(Into::into), ExitCode::SUCCESS)
}

/// Formats a duration in a suitable unit.
fn format_duration(ms: u64) -> String {
    match ms / 1000 {
        0 => format!("{ms} ms"),
        s @ 1..=119 => format!("{s} s"),
        s @ 120..=7199 => format!("{} min", s / 60),
        s @ 7200..=172_799 => format!("{} h", s / 3600),
        s => format!("{} days", s / 86_400),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn durations_use_a_suitable_unit() {
        let formatted = [5, 61_000, 130_000, 8_000_000, 200_000_000].map(super::format_duration);
        assert_eq!(formatted, ["5 ms", "61 s", "2 min", "2 h", "2 days"]);
    }
}
