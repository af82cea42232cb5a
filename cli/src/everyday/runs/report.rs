//! The report of `kailash runs salvage`, as text or as JSON.

use std::{fmt::Write as _, io::Write as _, path::Path};

use anyhow::Result;
use kailash_core::log::Salvage;
use kailash_runtime::{SalvageOutcome, Salvaged};
use serde_json::json;

use crate::terminal::term::{TermPainter, err, out, sanitize};

/// The result of a finished salvage.
pub(super) struct SalvageReport<'r> {
    pub(super) from: &'r Path,
    pub(super) to: &'r Path,
    pub(super) salvage: &'r Salvage,
    pub(super) runs: &'r [Salvaged],
}

impl SalvageReport<'_> {
    /// Returns whether any data was not recovered.
    pub(super) fn has_losses(&self) -> bool {
        self.lost_records() != (0, true) || self.runs.iter().any(|run| run.fate != SalvageOutcome::Whole)
    }

    /// Returns the number of lost records, and whether that number is exact.
    fn lost_records(&self) -> (u64, bool) {
        let lost = self.salvage.damages().iter().map(|damage| damage.lost);
        lost.fold((0, true), |(sum, is_exact), lost| (sum + lost.unwrap_or(0), is_exact && lost.is_some()))
    }

    fn count(&self, outcome: SalvageOutcome) -> usize {
        self.runs.iter().filter(|run| run.fate == outcome).count()
    }

    fn saved_records(&self) -> u64 {
        self.runs.iter().map(|run| run.kept).sum()
    }

    /// Prints the report as one JSON object.
    pub(super) fn print_json(&self) -> Result<()> {
        let (lost, is_exact) = self.lost_records();
        let damages = self.salvage.damages().iter().map(|damage| {
            json!({
                "segment": damage.segment, "byte": damage.byte, "record": damage.record, "lost": damage.lost,
                "reason": damage.reason,
            })
        });
        let runs = self.runs.iter().map(|run| {
            json!({
                "run_id": run.run.to_string(), "workflow": run.workflow.as_ref().map(|name| name.as_str()),
                "fate": run.fate.as_str(), "records": run.found, "kept": run.kept, "problems": run.problems,
            })
        });
        let report = json!({
            "journal": self.from.display().to_string(),
            "to": self.to.display().to_string(),
            "segments": self.salvage.segments(),
            "records": {"read": self.salvage.records(), "kept": self.saved_records(), "lost": lost, "more_lost": !is_exact},
            "fates": {
                "whole": self.count(SalvageOutcome::Whole), "cut": self.count(SalvageOutcome::Cut), "lost": self.count(SalvageOutcome::Lost),
            },
            "damages": damages.collect::<Vec<_>>(),
            "runs": runs.collect::<Vec<_>>(),
        });
        let mut out = out();
        writeln!(out, "{report:#}")?;
        Ok(out.flush()?)
    }

    /// Prints a table to stdout, and the next step to stderr.
    pub(super) fn print_text(&self) -> Result<()> {
        let (lost, is_exact) = self.lost_records();
        let more = if is_exact { "" } else { " and more" };
        let mut table = String::new();
        writeln!(table, "segments  {} read", self.salvage.segments())?;
        let read = self.salvage.records();
        let saved = self.saved_records();
        writeln!(table, "records   {read} read, {saved} saved, {lost}{more} lost")?;
        let counts = [SalvageOutcome::Whole, SalvageOutcome::Cut, SalvageOutcome::Lost]
            .map(|outcome| self.count(outcome));
        writeln!(table, "runs      {} whole, {} cut, {} lost", counts[0], counts[1], counts[2])?;
        let paint = TermPainter::stdout();
        for damage in self.salvage.damages() {
            let lost = damage.lost.map_or("unknown".to_owned(), |lost| lost.to_string());
            writeln!(table, "{}    {damage} ({lost} lost)", paint.red("damage"))?;
        }
        for run in self.runs.iter().filter(|run| run.fate != SalvageOutcome::Whole) {
            let name = run.workflow.as_ref().map_or_else(String::new, |name| format!("{name}, "));
            let details = format!("{} of {} records saved: {}", run.kept, run.found, run.problems.join("; "));
            let outcome = paint.yellow(format!("{:<8}", run.fate.as_str()));
            writeln!(table, "{outcome}  {}  {}", run.run, sanitize(&format!("{name}{details}")))?;
        }
        let mut out = out();
        out.write_all(table.as_bytes())?;
        out.flush()?;
        writeln!(
            err(),
            "saved to {0}: `kailash runs --journal {0}`",
            sanitize(&self.to.display().to_string())
        )?;
        Ok(())
    }
}
