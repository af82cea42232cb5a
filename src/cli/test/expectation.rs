//! What a case expects of its run, and the ways in which a run differs from that.

use std::collections::BTreeMap;

use kailash_core::{Error, Map, RunStatus, Text, Value, validate::Issues};
use kailash_runtime::RunError;
use serde::Deserialize;

use super::{cases::CaseDuration, diff::diff};
use crate::testing::{
    TestRun,
    render::{YamlText, duration_text, inline, sorted_json},
};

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
        for (node, expected) in &self.calls {
            let subject = format!("calls of {node}");
            found.extend(match run.try_calls(node) {
                Ok(calls) => calls_mismatch(&subject, expected, calls),
                Err(error) => Some(format!("{subject}: {}", explain(&error))),
            });
        }
        if let Some(expected) = self.elapsed {
            let expected = duration_text(expected.0);
            let actual = duration_text(run.elapsed());
            found.extend((expected != actual).then(|| format!("elapsed: expected {expected}, got {actual}")));
        }
        found
    }

    fn needs_run(&self) -> bool {
        !self.values.is_empty() || self.skipped.is_some() || !self.calls.is_empty() || self.elapsed.is_some()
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
    error.hint().map_or_else(|| error.to_string(), |hint| format!("{error}\nhelp: {hint}"))
}
