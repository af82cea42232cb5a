//! The budget for the tags that are evaluated while a document is built. Each has its own limits, and this bounds their sum.

use std::cell::Cell;

use crate::{
    Error, ErrorKind, Map, Result, Retry, Size, Value,
    expr::{Expr, MAX_STEPS, steps_so_far},
};

/// The bytes of all constants of a document, with those of its nested workflows. It is fixed, so that a document that
/// one host has stored also opens on a smaller one.
const MAX_CONSTANT_BYTES: u64 = 64 << 20;

/// The steps for all of them, which take a few seconds.
const MAX_CONSTANT_STEPS: u64 = 10 * MAX_STEPS;

/// What the constant tags and the vars of a document have taken so far.
#[derive(Debug, Default)]
pub(crate) struct ConstantBudget {
    bytes: Cell<u64>,
    steps: Cell<u64>,
}

impl ConstantBudget {
    /// Evaluates an `expression` without variables, unless the budget is spent.
    pub(crate) fn evaluate(&self, expression: &Expr) -> Result<Value> {
        self.check()?;

        let before = steps_so_far();
        let value = expression.eval(Map::new());
        self.steps.set(self.steps.get() + (steps_so_far() - before));
        value
    }

    /// Counts a `value` that becomes part of the document.
    pub(crate) fn charge(&self, value: &Value) -> Result<()> {
        self.check()?;
        self.bytes.set(self.bytes.get() + Size::of(value, MAX_CONSTANT_BYTES).bytes);
        self.check()
    }

    fn check(&self) -> Result<()> {
        let limit = if self.bytes.get() > MAX_CONSTANT_BYTES {
            format!("{} MiB", MAX_CONSTANT_BYTES >> 20)
        } else if self.steps.get() > MAX_CONSTANT_STEPS {
            format!("{MAX_CONSTANT_STEPS} steps")
        } else {
            return Ok(());
        };

        let message = format!("the constant tags and vars of the document take more than {limit} together");
        Err(Error::new(ErrorKind::Limit, "config.constants", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("compute large values in a node, or read them from a file"))
    }
}
