//! The cases of one file: reads them, checks them against their workflow, and runs them.

use kailash_core::{WorkflowBuilder, validate::Issues, workflow::Document};

use super::{
    cases::{CaseTest, CasesFile, TestCase},
    discovery::CasesPath,
    expectation::explain,
    report::{CaseResult, TestReport},
    snapshot_file::SnapshotFile,
};
use crate::{
    local::load,
    terminal::refusal::{
        Refusal,
        source::{SourceText, read_source},
    },
};

/// The contents of a file of cases, its document and its snapshots.
pub(super) struct SuiteFiles {
    source: SourceText,
    cases: CasesFile,
    document: (SourceText, Document),
    snapshots: SnapshotFile,
}

impl SuiteFiles {
    /// Reads the files. With `has_dir`, paths start at the working folder, also in the short form.
    pub(super) fn read(path: &CasesPath, has_dir: bool) -> Result<Self, Refusal> {
        let source = read_source(&path.cases)?;
        let cases = match CasesFile::parse(&source.text) {
            Ok(cases) => cases,
            Err(error) => return Err(Refusal::in_source(source, error.into())),
        };
        let file = path.document(cases.workflow.as_deref())?;
        let mut document = load::local_document(&file)?;
        if has_dir {
            document.1.folder = None;
        }
        Ok(Self { source, cases, document, snapshots: SnapshotFile::read(&path.cases)? })
    }
}

/// Cases that are ready to run.
pub(super) struct TestSuite {
    file: String,
    cases: Vec<(TestCase, CaseTest)>,
    snapshots: SnapshotFile,
}

impl TestSuite {
    /// Builds the workflow, and checks the names that the cases use.
    pub(super) fn build(files: SuiteFiles) -> Result<Self, Refusal> {
        let SuiteFiles { source, cases, document: (text, document), snapshots } = files;
        let registry = load::registry();
        let mut workflows = Vec::new();
        for index in 0..cases.cases.len() {
            let document = match cases.document_for(index, &document) {
                Ok(document) => document,
                Err(error) => return Err(Refusal::in_source(source, error.into())),
            };
            match WorkflowBuilder::from(document).build(&registry) {
                Ok(workflow) => workflows.push(workflow),
                Err(issues) => return Err(Refusal::in_source(text, issues)),
            }
        }
        match cases.tests(&workflows) {
            Ok(tests) => {
                Ok(Self { file: source.name, cases: cases.cases.into_iter().zip(tests).collect(), snapshots })
            }
            Err(issues) => Err(Refusal::in_source(source, Issues(issues))),
        }
    }

    /// Returns whether the name of a case contains `filter`.
    pub(super) fn has_case_with(&self, filter: &str) -> bool {
        self.cases.iter().any(|(case, _)| case.name.contains(filter))
    }

    /// Runs the cases whose names contain `filter`. With `update`, stores their snapshots.
    pub(super) fn run(
        self,
        filter: Option<&str>,
        update: bool,
        report: &mut TestReport,
    ) -> anyhow::Result<()> {
        let Self { file, cases, mut snapshots } = self;
        for (case, (test, script)) in
            cases.iter().filter(|(case, _)| case.name.contains(filter.unwrap_or_default()))
        {
            let mut result = CaseResult::new(&file, &case.name);
            if let Some(script) = script {
                result.problems = match test.run_flow(script) {
                    Ok(outcome) => case.expect.flow_mismatches(outcome),
                    Err(error) => vec![explain(&error)],
                };
                report.add(result);
                continue;
            }
            match test.run_or_refuse() {
                Err(error) => result.problems.push(explain(&error)),
                Ok(outcome) => {
                    result.problems = case.expect.mismatches(&outcome);
                    if case.snapshot {
                        let actual =
                            outcome.map_or_else(|issues| refusal_snapshot(&issues), |run| run.snapshot());
                        if !update {
                            result.problems.extend(snapshots.mismatch(&case.name, &actual));
                        } else if result.problems.is_empty() {
                            // A run that is known to be wrong must not become the reference.
                            result.snapshot_updated = snapshots.update(&case.name, &actual);
                        }
                    }
                }
            }
            report.add(result);
        }
        if update {
            snapshots.save(|name| cases.iter().any(|(case, _)| case.snapshot && case.name == name))?;
        }
        Ok(())
    }
}

fn refusal_snapshot(issues: &Issues) -> String {
    let errors: Vec<String> =
        issues.errors().map(|issue| format!("{}: {}", issue.code, issue.message)).collect();
    format!("status: refused\nerrors: {}\n", serde_json::Value::from(errors))
}
