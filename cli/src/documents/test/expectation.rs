//! What a case expects of its run, and the ways in which a run differs from that.

use std::collections::BTreeMap;

use kailash_core::{Error, Map, RunStatus, Text, Value, validate::Issues};
use kailash_runtime::RunError;
use kailash_testing::{
    TestRun,
    flow_test::FlowTestRun,
    render::{YamlText, duration_text, inline, sorted_json},
};
use serde::Deserialize;

use super::{cases::CaseDuration, diff::diff};

/// Values whose text is longer are compared line by line.
const MAX_INLINE_BYTES: usize = 80;

/// The `expect` of a case.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct CaseExpectation {
    status: Option<ExpectedStatus>,
    /// The code of an error of the run or of one of its nodes.
    error: Option<String>,
    /// Values by place.
    values: Map,
    /// All skipped nodes of the outermost workflow.
    skipped: Option<Vec<String>>,
    calls: BTreeMap<String, ExpectedCalls>,
    elapsed: Option<CaseDuration>,
    /// In a flow, all items by `node.output`. A map needs only some of its fields.
    items: BTreeMap<String, Vec<Value>>,
    /// In a flow, the times of all items by `node.output`.
    times: BTreeMap<String, Vec<CaseDuration>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ExpectedStatus {
    Completed,
    Failed,
    Refused,
}

impl ExpectedStatus {
    fn as_str(self) -> &'static str {
        match self {
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Refused => "refused",
        }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "Value")]
enum ExpectedCalls {
    Count(u64),
    /// Some of the inputs of each call.
    Inputs(Vec<Map>),
}

impl TryFrom<Value> for ExpectedCalls {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let inputs = || value.as_list()?.iter().map(|call| call.as_map().cloned()).collect::<Option<_>>();
        let calls = value.as_u64().map(Self::Count).or_else(|| inputs().map(Self::Inputs));
        calls.ok_or("expected a number of calls, or a list with a map of inputs for each call")
    }
}

impl CaseExpectation {
    /// Describes each way in which `outcome` differs from what is expected.
    pub(super) fn mismatches(&self, outcome: &Result<TestRun, Issues>) -> Vec<String> {
        let mut found: Vec<String> = self.status_mismatch(outcome).into_iter().collect();
        let run = match outcome {
            Ok(run) => run,
            Err(_) if found.is_empty() && self.needs_run() => {
                return vec!["a refused run has only a status and an error".to_owned()];
            }
            Err(_) => return found,
        };
        for (place, expected) in self.values.iter() {
            found.extend(match run.results().read::<Value>(place) {
                Ok(actual) => value_mismatch(place, expected, &actual),
                Err(error) => Some(format!("{place}: {}", explain(&error))),
            });
        }
        if let Some(expected) = &self.skipped {
            let expected = sorted(expected.iter().map(String::as_str));
            found.extend(value_mismatch(
                "skipped",
                &expected,
                &sorted(run.results().skipped().map(Text::as_str)),
            ));
        }
        found.extend(self.calls_mismatches(|node| run.try_calls(node)));
        if let Some(expected) = self.elapsed {
            let expected = duration_text(expected.0);
            let actual = duration_text(run.elapsed());
            found.extend((expected != actual).then(|| format!("elapsed: expected {expected}, got {actual}")));
        }
        found
    }

    /// Describes each way in which the `outcome` of a flow differs from what is expected.
    pub(super) fn flow_mismatches(&self, outcome: Result<FlowTestRun, Issues>) -> Vec<String> {
        let run = match outcome {
            Ok(run) => run,
            Err(issues) => return self.mismatches(&Err(issues)),
        };
        let status = if run.errors.is_empty() { ExpectedStatus::Completed } else { ExpectedStatus::Failed };
        let codes: Vec<&str> = run.errors.iter().map(Error::code).collect();
        let cause: String = run.errors.iter().flat_map(|error| ["\n".to_owned(), explain(error)]).collect();
        let mut found: Vec<String> = self.compare_status(status, &codes, &cause).into_iter().collect();
        for (place, expected) in &self.items {
            let subject = format!("items of {place}");
            found.extend(match run.items(place) {
                Ok(items) => items_mismatch(&subject, expected, items.iter().map(|(_, item)| item)),
                Err(error) => Some(format!("{subject}: {}", explain(&error))),
            });
        }
        for (place, expected) in &self.times {
            let subject = format!("times of {place}");
            let expected: Value = expected.iter().map(|at| Value::from(duration_text(at.0))).collect();
            found.extend(match run.items(place) {
                Ok(items) => {
                    let actual: Value = items.iter().map(|(at, _)| Value::from(duration_text(*at))).collect();
                    value_mismatch(&subject, &expected, &actual)
                }
                Err(error) => Some(format!("{subject}: {}", explain(&error))),
            });
        }
        found.extend(self.calls_mismatches(|node| run.calls(node)));
        found
    }

    fn calls_mismatches(&self, calls_of: impl Fn(&str) -> Result<Vec<Map>, Error>) -> Vec<String> {
        let mismatches = self.calls.iter().filter_map(|(node, expected)| {
            let subject = format!("calls of {node}");
            match calls_of(node) {
                Ok(calls) => calls_mismatch(&subject, expected, calls),
                Err(error) => Some(format!("{subject}: {}", explain(&error))),
            }
        });
        mismatches.collect()
    }

    pub(super) fn is_only_for_runs(&self) -> bool {
        !self.values.is_empty() || self.skipped.is_some() || self.elapsed.is_some()
    }

    pub(super) fn is_only_for_flows(&self) -> bool {
        !self.items.is_empty() || !self.times.is_empty()
    }

    fn needs_run(&self) -> bool {
        self.is_only_for_runs() || self.is_only_for_flows() || !self.calls.is_empty()
    }

    fn status_mismatch(&self, outcome: &Result<TestRun, Issues>) -> Option<String> {
        let (actual, codes, cause): (_, Vec<&str>, _) = match outcome {
            Err(issues) => {
                let codes = issues.errors().map(|issue| issue.code.as_str()).collect();
                (ExpectedStatus::Refused, codes, format!("\n{issues}"))
            }
            Ok(run) if run.status() == RunStatus::Completed => {
                (ExpectedStatus::Completed, Vec::new(), String::new())
            }
            Ok(run) => {
                let cause = run.error().map(|error| format!("\n{error}")).unwrap_or_default();
                (ExpectedStatus::Failed, run.error().map(codes_of).unwrap_or_default(), cause)
            }
        };
        self.compare_status(actual, &codes, &cause)
    }

    fn compare_status(&self, actual: ExpectedStatus, codes: &[&str], cause: &str) -> Option<String> {
        let implied = if self.error.is_some() { ExpectedStatus::Failed } else { ExpectedStatus::Completed };
        let expected = self.status.unwrap_or(implied);
        if actual != expected {
            return Some(format!("status: expected {}, got {}{cause}", expected.as_str(), actual.as_str()));
        }
        let code = self.error.as_deref().filter(|code| !codes.contains(code))?;
        Some(format!("error: expected {code}, got {}{cause}", codes.first().unwrap_or(&"none")))
    }
}

/// Returns the code of the run's error, then those of its failed nodes.
fn codes_of(error: &RunError) -> Vec<&str> {
    let RunError::Unfinished(unfinished) = error else { return Vec::new() };
    let failures = unfinished.errors.iter().map(|failure| &failure.error);
    [&unfinished.error].into_iter().chain(failures).map(Error::code).collect()
}

fn sorted<'n>(names: impl Iterator<Item = &'n str>) -> Value {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    names.into_iter().map(Value::from).collect()
}

fn calls_mismatch(subject: &str, expected: &ExpectedCalls, mut calls: Vec<Map>) -> Option<String> {
    match expected {
        ExpectedCalls::Count(count) => value_mismatch(subject, &(*count).into(), &calls.len().into()),
        ExpectedCalls::Inputs(expected) => {
            for (call, expected) in calls.iter_mut().zip(expected) {
                call.retain(|name, _| expected.contains_key(name));
            }
            let list = |calls: Vec<Map>| calls.into_iter().map(Value::from).collect::<Value>();
            value_mismatch(subject, &list(expected.clone()), &list(calls))
        }
    }
}

fn items_mismatch<'v>(
    subject: &str,
    expected: &[Value],
    items: impl Iterator<Item = &'v Value>,
) -> Option<String> {
    let actual = items.enumerate().map(|(index, item)| {
        let Some((fields, expected)) = item.as_map().zip(expected.get(index).and_then(Value::as_map)) else {
            return item.clone();
        };
        let mut fields = fields.clone();
        fields.retain(|name, _| expected.contains_key(name));
        Value::from(fields)
    });
    value_mismatch(subject, &Value::list(expected.to_vec()), &actual.collect::<Value>())
}

fn value_mismatch(subject: &str, expected: &Value, actual: &Value) -> Option<String> {
    let expected_json = sorted_json(expected);
    let actual_json = sorted_json(actual);
    // Bytes and arrays are expected in their JSON form, and 1 equals 1.0.
    if expected == actual || (expected_json == actual_json && !actual_json.is_null()) {
        return None;
    }
    let expected = inline(&expected_json);
    let actual = inline(&actual_json);
    if expected.len().max(actual.len()) <= MAX_INLINE_BYTES {
        return Some(format!("{subject}: expected {expected}, got {actual}"));
    }
    let [expected, actual] = [expected_json, actual_json].map(|json| {
        let mut text = YamlText::default();
        text.entry(0, "value:", &json);
        text.0
    });
    Some(format!("{subject} differs (- expected, + actual)\n{}", diff(&expected, &actual)))
}

/// Formats an error with its hint.
pub(super) fn explain(error: &Error) -> String {
    // The hint of the node blames the clock of the machine, which a test does not read.
    if error.code() == "state.time" && error.message().contains("ahead of") {
        return format!("{error}\nhelp: a test has its own clock; set it with the key `start` of the case");
    }
    error.hint().map_or_else(|| error.to_string(), |hint| format!("{error}\nhelp: {hint}"))
}
