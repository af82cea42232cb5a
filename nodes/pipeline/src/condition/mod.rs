//! The conditions of pipelines, which are written as Python expressions and are never run as code.
//!
//! ```text
//! source ─> lexer ─> parser ─> Term ─> evaluator ─> value | Python's exception | a limit
//!             └─ `__class__`, `eval(..)`: refused
//! ```
//! A condition sees only data, so it has no way to reach the process. It shares the limits of
//! [`kailash_core::expr`], but not its evaluator: that has no methods or comprehensions, and takes `"5"` for 5, so a
//! pipeline would select other items than in FlowMason.
//!
//! It differs from Python in that a tuple is a list, a set keeps its order, and an integer has 64 bits.

mod budget;
mod builtins;
mod evaluator;
mod format;
mod lexer;
mod methods;
mod object;
mod operators;
mod parser;
mod syntax;
#[cfg(test)]
mod tests;

use kailash_core::{Error, Map, Result, Value, data_warnings::record};

pub(crate) use self::{
    budget::{EvalFailure, EvalResult, WorkBudget, exceeded, raise},
    builtins::{to_float, to_int},
    methods::join,
    object::{as_integer, equal, extreme, order, sort_by_keys},
    operators::{arithmetic, contains},
};
use self::{evaluator::TermEvaluator, syntax::Term};
use crate::template::split_placeholder;

/// The maximum length of a condition in bytes. A template can insert data, as in `len({{input.rows}}) == 0`.
const MAX_SOURCE_BYTES: usize = 1 << 20;

/// The value of a condition, or the message with which FlowMason reports its exception.
pub(crate) type Evaluation = Result<Value, String>;

/// A parsed condition.
#[derive(Debug)]
pub(crate) struct Condition {
    /// The tree, or the message with which every evaluation fails.
    term: Result<Term, String>,
    has_builtins: bool,
}

impl Condition {
    /// Parses a condition of the Studio dialect. As in FlowMason, a syntax error makes each evaluation fail.
    ///
    /// # Errors
    /// Kind `Denied`, code `pipeline.condition.code`; kind `Limit`, code `pipeline.work`.
    pub(crate) fn parse(source: &str) -> Result<Self> {
        Self::new(source, true)
    }

    /// Parses a condition of the edge dialect, which has methods, but no functions such as `len`.
    ///
    /// # Errors
    /// As [`Condition::parse`].
    pub(crate) fn parse_edge(source: &str) -> Result<Self> {
        Self::new(source, false)
    }

    fn new(source: &str, has_builtins: bool) -> Result<Self> {
        if source.len() > MAX_SOURCE_BYTES {
            return Err(exceeded(format!("has a source of more than {MAX_SOURCE_BYTES} bytes")));
        }
        let mut calls = Vec::new();
        let parsed = parser::parse(source, 0, &mut calls);
        let unknown = calls.iter().find(|name| has_builtins && builtins::find(name).is_none());
        let term = match (parsed, unknown) {
            (Err(EvalFailure::Fatal(error)), _) => return Err(error),
            (Err(EvalFailure::Raised(message)), _) => Err(message),
            (Ok(_), Some(name)) => Err(format!("Security violation: Function '{name}' is not allowed")),
            (Ok(term), None) => Ok(term),
        };
        Ok(Self { term, has_builtins })
    }

    /// Evaluates the condition with `variables` in scope.
    ///
    /// # Errors
    /// Kind `Limit`, code `pipeline.work`.
    pub(crate) fn evaluate(&self, variables: &Map) -> Result<Evaluation> {
        self.run(&mut TermEvaluator::new(variables, self.has_builtins))
    }

    /// Returns whether the value is true by Python's rules. An exception counts as false.
    ///
    /// # Errors
    /// As [`Condition::evaluate`].
    pub(crate) fn holds(&self, variables: &Map) -> Result<bool> {
        Ok(self.evaluate(variables)?.is_ok_and(|value| value.is_truthy_in_python()))
    }

    /// Returns the items for which the condition holds. It reads each under the name `item`.
    ///
    /// # Errors
    /// As [`Condition::evaluate`].
    pub(crate) fn select(&self, items: &[Value]) -> Result<Vec<Value>> {
        let verdicts = self.test_each(items, &Map::new())?;
        Ok(items
            .iter()
            .zip(verdicts)
            .filter(|(_, verdict)| *verdict == Some(true))
            .map(|(item, _)| item.clone())
            .collect())
    }

    /// Returns the truth of the condition for each `item`, or `None` after an exception. The items share one budget.
    ///
    /// # Errors
    /// As [`Condition::evaluate`].
    pub(crate) fn test_each(&self, items: &[Value], variables: &Map) -> Result<Vec<Option<bool>>> {
        let mut evaluator = TermEvaluator::new(variables, self.has_builtins);
        let test = |item: &Value| {
            evaluator.start_item(item);
            Ok(self.run(&mut evaluator)?.ok().map(|value| value.is_truthy_in_python()))
        };
        items.iter().map(test).collect()
    }

    fn run(&self, evaluator: &mut TermEvaluator<'_>) -> Result<Evaluation> {
        const CODE: &str = "pipeline.condition.failed";
        let message = match self.term.as_ref().map(|term| evaluator.value(term)) {
            Err(message) => message.clone(),
            Ok(Ok(value)) => return Ok(Ok(value)),
            Ok(Err(EvalFailure::Raised(message))) => format!("Evaluation error: {message}"),
            Ok(Err(EvalFailure::Fatal(error))) => return Err(error),
        };
        record(CODE, || {
            Error::invalid(CODE, format!("a condition cannot be evaluated: {message:.200}")).with_hint(
                "correct the condition or the data; `.get('name', 0)` reads a field that may be missing",
            )
        });
        Ok(Err(message))
    }
}

/// Refuses a setting that holds code, before its templates have values.
///
/// # Errors
/// As [`Condition::parse`].
pub(crate) fn check(written: &Value) -> Result<()> {
    let Some(mut rest) = written.as_str() else { return Ok(()) };
    let mut source = String::with_capacity(rest.len());
    while let Some((before, _, after)) = split_placeholder(rest) {
        source.extend([before, "None"]);
        rest = after;
    }
    Condition::parse(&(source + rest)).map(drop)
}
