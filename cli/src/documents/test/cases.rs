//! The format of `NAME.test.yaml`, and the test that each case describes.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use kailash_core::{
    Error, ErrorKind, Map, Value, Workflow,
    exec::Timestamp,
    format::keep_digits,
    validate::Issue,
    workflow::{Document, Qos},
};
use kailash_nodes::data::table::DateFormat;
use kailash_testing::{WorkflowTest, flow_test::FlowScript, render::parse_duration};
use serde::Deserialize;
use serde_saphyr::{MessageFormatter, UserMessageFormatter};

use super::expectation::CaseExpectation;

/// A file of cases.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CasesFile {
    /// The document, relative to this file.
    pub(super) workflow: Option<PathBuf>,
    /// The vars of all cases.
    #[serde(default)]
    vars: Map,
    /// The fakes of all cases.
    #[serde(default)]
    fakes: Map,
    #[serde(default)]
    pub(super) cases: Vec<TestCase>,
}

/// One run or flow, and what is expected of it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TestCase {
    pub(super) name: String,
    #[serde(default)]
    inputs: Map,
    #[serde(default)]
    vars: Map,
    /// The items of the sources, by node. This or `until` makes the case a flow.
    items: Option<BTreeMap<String, Vec<CaseItem>>>,
    until: Option<CaseDuration>,
    #[serde(default)]
    fakes: Map,
    #[serde(default)]
    failures: BTreeMap<String, CaseFailure>,
    #[serde(default)]
    latencies: BTreeMap<String, CaseDuration>,
    #[serde(default)]
    signals: Vec<CaseSignal>,
    start: Option<String>,
    time_limit: Option<CaseDuration>,
    #[serde(default)]
    pub(super) expect: CaseExpectation,
    #[serde(default)]
    pub(super) snapshot: bool,
}

/// The test of a case, with the items of its sources if it is a flow.
pub(super) type CaseTest = (WorkflowTest, Option<FlowScript>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CaseItem {
    /// The time since the start; that of the previous item by default.
    at: Option<CaseDuration>,
    item: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CaseFailure {
    kind: Option<ErrorKind>,
    code: Option<String>,
    message: Option<String>,
    /// The number of first calls that fail; all by default.
    times: Option<usize>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CaseSignal {
    name: String,
    #[serde(default)]
    after: CaseDuration,
    #[serde(default)]
    value: Value,
}

/// A number of seconds, or text such as `1h 30m`.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct CaseDuration(pub(super) Duration);

impl TryFrom<Value> for CaseDuration {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let duration = match value.as_str() {
            Some(text) => parse_duration(text),
            None => value.as_f64().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        };
        duration.map(Self).ok_or("expected seconds, or a duration such as `500ms`, `1h 30m` or `30d`")
    }
}

impl CasesFile {
    /// Parses a file, and checks that it has cases with distinct names.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let options = serde_saphyr::options! { strict_booleans: true, with_snippet: false };
        let file: Self =
            serde_saphyr::from_str_with_options(&keep_digits(text), options).map_err(|error| {
                let place = error.location().filter(|at| at.line() > 0);
                let place = place.map(|at| format!("line {} column {}", at.line(), at.column()));
                place.into_iter().fold(file_error(UserMessageFormatter.format_message(&error)), Error::at)
            })?;
        if file.cases.is_empty() {
            let error = Error::invalid("test.none", "the file has no cases");
            return Err(error.with_hint("list them under `cases`; `kailash test --help` has an example"));
        }
        for (index, TestCase { name, .. }) in file.cases.iter().enumerate() {
            let place = format!("cases[{index}].name");
            if name.is_empty() || name.trim() != name || name.contains(char::is_control) {
                return Err(file_error("a name must be one line of text, without spaces around it").at(place));
            }
            if file.cases[..index].iter().any(|earlier| earlier.name == *name) {
                return Err(file_error(format!("two cases have the name `{name}`")).at(place));
            }
        }
        Ok(file)
    }

    /// Returns `document` with the vars of case `index`. A flow gets links in memory instead of durable ones.
    pub(super) fn document_for(&self, index: usize, document: &Document) -> Result<Document, Error> {
        let case = &self.cases[index];
        let mut document = document.clone();
        for (vars, place) in [(&self.vars, "vars".to_owned()), (&case.vars, format!("cases[{index}].vars"))] {
            for (name, value) in vars.iter() {
                document
                    .set_var(name, |_| value.clone())
                    .map_err(|error| error.at(format!("{place}.{name}")))?;
            }
        }
        let stated = document.connections.iter_mut().filter_map(|connection| connection.stream.as_mut());
        for link in
            stated.chain(&mut document.links).filter(|link| case.is_flow() && link.qos == Qos::Durable)
        {
            link.qos = Qos::Reliable;
        }
        Ok(document)
    }

    /// Returns the test of each case, or the first mistake of each. Each case has its own one of `workflows`.
    pub(super) fn tests(&self, workflows: &[Workflow]) -> Result<Vec<CaseTest>, Vec<Issue>> {
        let mut tests = Vec::new();
        let mut issues = Vec::new();
        for (index, (case, workflow)) in self.cases.iter().zip(workflows).enumerate() {
            let shared = with_fakes(WorkflowTest::new(workflow), &self.fakes, "fakes");
            let shared = shared.map_err(|error| vec![Issue::from_error(&error)])?;
            let place = format!("cases[{index}]");
            match case.extend(shared, &place).and_then(|test| Ok((test, case.script(workflow, &place)?))) {
                Ok(test) => tests.push(test),
                Err(error) => issues.push(Issue::from_error(&error)),
            }
        }
        if issues.is_empty() { Ok(tests) } else { Err(issues) }
    }
}

impl TestCase {
    fn is_flow(&self) -> bool {
        self.items.is_some() || self.until.is_some()
    }

    /// Returns the items of the sources if the case, which is at `place` in its file, is a flow.
    fn script(&self, workflow: &Workflow, place: &str) -> Result<Option<FlowScript>, Error> {
        if !self.is_flow() {
            if self.expect.is_only_for_flows() {
                let error = file_error("only a flow has `items` and `times` to expect");
                return Err(error
                    .at(format!("{place}.expect"))
                    .with_hint("give the case `items` or `until`"));
            }
            return Ok(None);
        }
        if self.snapshot || !self.signals.is_empty() || self.expect.is_only_for_runs() {
            let error = file_error("a flow has no `signals`, `snapshot`, `values`, `skipped` or `elapsed`");
            return Err(error.at(place).with_hint("expect `items`, `times` or `calls`"));
        }
        let mut script = FlowScript::new(self.until.unwrap_or_default().0);
        for (node, items) in self.items.iter().flatten() {
            let mut at = CaseDuration::default();
            let timed = items.iter().map(|item| {
                at = item.at.unwrap_or(at);
                (at.0, item.item.clone())
            });
            script
                .add(workflow, node, timed.collect())
                .map_err(|error| error.at(format!("{place}.items.{node}")))?;
        }
        Ok(Some(script))
    }

    /// Adds this case, which is at `place` in its file, to `test`.
    fn extend(&self, test: WorkflowTest, place: &str) -> Result<WorkflowTest, Error> {
        let mut test = with_fakes(test, &self.fakes, &format!("{place}.fakes"))?;
        for (node, failure) in &self.failures {
            test = match failure.times {
                Some(times) => test.fail_times(node, times, failure.error()),
                None => test.fail(node, failure.error()),
            };
            test.check().map_err(|error| error.at(format!("{place}.failures.{node}")))?;
        }
        for (node, latency) in &self.latencies {
            test = test.latency(node, latency.0);
            test.check().map_err(|error| error.at(format!("{place}.latencies.{node}")))?;
        }
        for (name, value) in self.inputs.iter() {
            test = test.param(name, value.clone());
        }
        for signal in &self.signals {
            test = test.signal_after(signal.after.0, &signal.name, signal.value.clone());
        }
        if let Some(start) = &self.start {
            let micros = DateFormat::YearFirst.read(start).ok_or_else(|| {
                let error = file_error(format!("`{start}` is not a time")).at(format!("{place}.start"));
                error.with_hint("write `2026-07-01` or `2026-07-01T12:00:00+02:00`")
            })?;
            test = test.start_at(Timestamp::from_unix_micros(micros));
        }
        Ok(self.time_limit.into_iter().fold(test, |test, limit| test.time_limit(limit.0)))
    }
}

impl CaseFailure {
    fn error(&self) -> Error {
        Error::new(
            self.kind.unwrap_or(ErrorKind::Node),
            self.code.clone().unwrap_or_else(|| "test.failure".to_owned()),
            self.message.as_deref().unwrap_or("the test case demands this failure"),
        )
    }
}

fn with_fakes(mut test: WorkflowTest, fakes: &Map, place: &str) -> Result<WorkflowTest, Error> {
    for (node, outputs) in fakes.iter() {
        test = test.fake(node, outputs.clone());
        test.check().map_err(|error| error.at(format!("{place}.{node}")))?;
    }
    Ok(test)
}

fn file_error(message: impl Into<String>) -> Error {
    Error::invalid("test.file", message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_sums_its_units() {
        assert_eq!(parse_duration("1h 30m"), Some(Duration::from_secs(5400)));
        assert_eq!(parse_duration("1s500ms"), Some(Duration::from_millis(1500)));
    }

    #[test]
    fn duration_rejects_other_text() {
        for text in ["", "5", "d", "-1s", "1.5h", "1w", "1h 5", "99999999999999999d"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
