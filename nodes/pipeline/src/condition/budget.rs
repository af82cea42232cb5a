//! The limits on the work of a condition, a query or a schema, and the ways in which an evaluation fails.

use kailash_core::{
    Error, ErrorKind, MAX_DEPTH, Retry, Size, Value,
    expr::{MAX_MEMORY, MAX_STEPS, MAX_TEXT},
};

/// The number of bytes of a text whose scan counts as one step.
const BYTES_PER_STEP: usize = 16;

/// The reason why an evaluation has no value.
#[derive(Debug)]
pub(crate) enum EvalFailure {
    /// Python would raise an exception with this message.
    Raised(String),
    /// The stage fails, because a limit is exceeded or the source is code.
    Fatal(Error),
}

impl From<Error> for EvalFailure {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

/// The result of a part of an evaluation.
pub(crate) type EvalResult<T> = Result<T, EvalFailure>;

/// Fails as a Python exception with `message` would.
pub(crate) fn raise<T>(message: impl Into<String>) -> EvalResult<T> {
    Err(EvalFailure::Raised(message.into()))
}

/// Counts the steps and the memory of one stage against the limits of [`kailash_core::expr`].
#[derive(Debug, Default)]
pub(crate) struct WorkBudget {
    steps: u64,
    bytes: u64,
}

impl WorkBudget {
    /// Counts `steps`, about one for each visited value.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Error> {
        self.steps = self.steps.saturating_add(steps as u64);
        if self.steps > MAX_STEPS {
            Err(exceeded(format!("takes more than {MAX_STEPS} steps")))
        } else {
            Ok(())
        }
    }

    /// Counts one pass over `text`.
    pub(crate) fn scan(&mut self, text: &str) -> Result<(), Error> {
        self.spend(1 + text.len() / BYTES_PER_STEP)
    }

    /// Counts one pass over `value` and everything in it.
    pub(crate) fn visit(&mut self, value: &Value) -> Result<(), Error> {
        let bytes = usize::try_from(Size::of(value, MAX_MEMORY).bytes).unwrap_or(usize::MAX);
        self.spend(bytes / size_of::<Value>())
    }

    /// Counts a list of `items` values. Call it before the list is allocated.
    pub(crate) fn reserve_items(&mut self, items: usize) -> Result<(), Error> {
        self.reserve(items.saturating_mul(size_of::<Value>()))?;
        self.spend(items)
    }

    /// Counts a text of `bytes`. Call it before the text is allocated, if it can be much longer than its sources.
    pub(crate) fn reserve_text(&mut self, bytes: usize) -> Result<(), Error> {
        if bytes > MAX_TEXT {
            return Err(exceeded(format!("builds a text of more than {} MiB", MAX_TEXT >> 20)));
        }
        self.reserve(bytes)?;
        self.spend(1 + bytes / BYTES_PER_STEP)
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes = self.bytes.saturating_add(bytes as u64);
        if self.bytes > MAX_MEMORY { Err(too_much_memory()) } else { Ok(()) }
    }

    /// Forgets the memory of an evaluation whose values are dropped.
    pub(super) fn release(&mut self) {
        self.bytes = 0;
    }

    /// Counts a new text.
    pub(crate) fn text(&mut self, text: String) -> EvalResult<Value> {
        self.reserve_text(text.len())?;
        Ok(text.into())
    }

    /// Counts a new list or map. A shared part counts once for each occurrence, as it does when the value is written.
    pub(crate) fn container(&mut self, container: impl Into<Value>) -> EvalResult<Value> {
        let value = container.into();
        let size = Size::of(&value, MAX_MEMORY);
        if size.bytes > MAX_MEMORY {
            return Err(too_much_memory().into());
        }
        if size.depth > MAX_DEPTH {
            return Err(exceeded(format!("nests values more than {MAX_DEPTH} levels deep")).into());
        }
        self.reserve_items(match &value {
            Value::List(items) => items.len(),
            Value::Map(map) => 2 * map.len(),
            _ => 0,
        })?;
        self.spend(usize::try_from(size.values).unwrap_or(usize::MAX))?;
        Ok(value)
    }
}

fn too_much_memory() -> Error {
    exceeded(format!("needs more than {} MiB", MAX_MEMORY >> 20))
}

/// Creates the error for an evaluation beyond a limit. `reason` continues the sentence.
pub(crate) fn exceeded(reason: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Limit, "pipeline.work", format!("the evaluation {reason}"))
        .with_retry(Retry::Never)
        .with_fixed_limit("simplify the expression or schema, or give the stage less data")
}
