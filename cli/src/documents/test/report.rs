//! Prints the results of the cases: as text while they run, or as one JSON object at the end.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::json;

use crate::terminal::term::{TermPainter, out, sanitize};

/// The result of one case. It passed if it has no problems.
#[derive(Serialize)]
pub(super) struct CaseResult {
    file: String,
    name: String,
    passed: bool,
    pub(super) problems: Vec<String>,
    pub(super) snapshot_updated: bool,
}

impl CaseResult {
    pub(super) fn new(file: &str, name: &str) -> Self {
        let file = file.to_owned();
        let name = name.to_owned();
        Self { file, name, passed: false, problems: Vec::new(), snapshot_updated: false }
    }
}

/// The results of all cases so far.
pub(super) struct TestReport {
    is_json: bool,
    cases: Vec<CaseResult>,
    /// The first error of stdout. The cases continue, because the exit status must cover all of them.
    printed: io::Result<()>,
}

impl TestReport {
    pub(super) fn new(is_json: bool) -> Self {
        Self { is_json, cases: Vec::new(), printed: Ok(()) }
    }

    pub(super) fn add(&mut self, mut case: CaseResult) {
        case.passed = case.problems.is_empty();
        if !self.is_json && self.printed.is_ok() {
            self.printed = self.print(&case);
        }
        self.cases.push(case);
    }

    pub(super) fn has_failures(&self) -> bool {
        self.cases.iter().any(|case| !case.passed)
    }

    fn print(&self, case: &CaseResult) -> io::Result<()> {
        let mut out = out();
        let paint = TermPainter::stdout();
        if self.cases.last().is_none_or(|last| last.file != case.file) {
            writeln!(out, "{}", paint.bold(sanitize(&case.file)))?;
        }
        let label = if case.passed { paint.green("ok    ") } else { paint.red("FAILED") };
        let note = if case.snapshot_updated { " (snapshot written)" } else { "" };
        writeln!(out, "  {label}  {}{note}", case.name)?;
        for line in case.problems.iter().flat_map(|problem| problem.lines()) {
            let line = match sanitize(line) {
                line if line.starts_with("- ") => paint.red(line),
                line if line.starts_with("+ ") => paint.green(line),
                line => line.into_owned(),
            };
            writeln!(out, "          {line}")?;
        }
        out.flush()
    }

    /// Prints the totals.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        self.printed?;
        let passed = self.cases.iter().filter(|case| case.passed).count();
        let failed = self.cases.len() - passed;
        let mut out = out();
        if self.is_json {
            let status = if failed == 0 { "passed" } else { "failed" };
            writeln!(
                out,
                "{}",
                json!({"status": status, "passed": passed, "failed": failed, "cases": self.cases})
            )?;
        } else {
            writeln!(out, "{passed} passed, {failed} failed")?;
        }
        Ok(out.flush()?)
    }
}
