//! The steps, memory and written text that one evaluation may use.
//!
//! The engine's fuel counts instructions, whatever their operands. Every operation whose cost depends on its operands is
//! charged here as well. The budget belongs to the thread, because the engine passes no state to the objects that it reads.
//! The first limit that is exceeded stays exceeded, so an operation that cannot return an error only has to stop early.

use std::{
    cell::{Cell, RefCell},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use super::{MAX_MEMORY, MAX_STEPS, MAX_TEXT};
use crate::{Error, ErrorKind, MAX_DEPTH, Retry, SizeCache, Value};

/// What large inputs add to the budget: steps and bytes for each of their values, and bytes for each of their bytes.
const STEPS_PER_INPUT_VALUE: u64 = 64;
const BYTES_PER_INPUT_VALUE: u64 = 96;
const BYTES_PER_INPUT_BYTE: u64 = 4;
/// The most steps that large inputs can add.
const MAX_ADDED_STEPS: u64 = 4_000_000_000;
/// The most memory that large inputs can raise the budget to, without a [`MemoryCeiling`].
const DEFAULT_CEILING: u64 = 2 << 30;
/// The text that a template may write, its `set` and `filter` blocks included.
const MAX_WRITTEN: u64 = 4 * MAX_TEXT as u64;
/// How many filters may call each other, as in `map('map', 'map', ..)`.
const MAX_CALLS: u64 = 16;
/// The shortest text that is charged by itself. Shorter ones are charged with the list or map that holds them.
pub(super) const LARGE_TEXT: usize = 256;
/// The bytes of text that are copied in one step.
pub(super) const COPIED_PER_STEP: usize = 256;

/// A limit of an evaluation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Steps(u64),
    Memory(u64),
    Text(u64),
    Depth,
}

impl Limit {
    /// The error of a `language` (`expression`, `template`), about `subject`.
    fn error(self, language: &str, subject: &str) -> Error {
        let (code, message) = match self {
            Self::Steps(most) => ("steps", format!("{subject} takes more than {most} steps over its values")),
            Self::Memory(most) => {
                ("memory", format!("{subject} needs more than {} MiB of memory", most >> 20))
            }
            Self::Text(most) => ("text", format!("{subject}: the text would have more than {most} bytes")),
            Self::Depth => ("depth", format!("{subject} is nested more than {MAX_DEPTH} levels deep")),
        };
        let code = format!("{}.{code}", if self == Self::Depth { "value" } else { language });
        let error = Error::new(ErrorKind::Limit, code, message).with_retry(Retry::Never);
        error.with_hint(
            "look for a value that grows in a loop; work on large lists with Map, Filter or Aggregate",
        )
    }
}

struct Budget {
    /// Outside of an evaluation nothing adds up, and each charge is checked by itself.
    active: Cell<bool>,
    steps: Cell<u64>,
    max_steps: Cell<u64>,
    /// The bytes of values that are alive, and those that the current filter needs until it returns.
    held: Cell<u64>,
    scratch: Cell<u64>,
    max_bytes: Cell<u64>,
    written: Cell<u64>,
    calls: Cell<u64>,
    exceeded: Cell<Option<Limit>>,
    /// The steps and bytes that an evaluation starts with.
    base: Cell<(u64, u64)>,
    ceiling: Cell<u64>,
}

/// The large texts of an evaluation. The engine does not report when it drops one, so they are checked now and then.
struct Texts {
    all: Vec<Arc<str>>,
    bytes: u64,
    sweep_at: u64,
}

thread_local! {
    static BUDGET: Budget = const {
        Budget {
            active: Cell::new(false),
            steps: Cell::new(0),
            max_steps: Cell::new(MAX_STEPS),
            held: Cell::new(0),
            scratch: Cell::new(0),
            max_bytes: Cell::new(MAX_MEMORY),
            written: Cell::new(0),
            calls: Cell::new(0),
            exceeded: Cell::new(None),
            base: Cell::new((MAX_STEPS, MAX_MEMORY)),
            ceiling: Cell::new(DEFAULT_CEILING),
        }
    };
    /// The variables, until the budget is used up for the first time and they are measured.
    static INPUTS: Cell<Option<Value>> = const { Cell::new(None) };
    static TEXTS: RefCell<Texts> = const { RefCell::new(Texts { all: Vec::new(), bytes: 0, sweep_at: 0 }) };
}

type Charged = Result<(), minijinja::Error>;

impl Budget {
    #[inline]
    fn check(&self) -> Charged {
        if self.active.get() && self.exceeded.get().is_none() && self.overrun().is_none() {
            return Ok(());
        }
        self.recheck()
    }

    #[inline]
    fn overrun(&self) -> Option<Limit> {
        if self.steps.get() > self.max_steps.get() {
            return Some(Limit::Steps(self.max_steps.get()));
        }
        let bytes = self.held.get().saturating_add(self.scratch.get());
        (bytes > self.max_bytes.get()).then(|| Limit::Memory(self.max_bytes.get()))
    }

    /// Frees dropped texts and allows for large inputs before it gives up.
    #[cold]
    fn recheck(&self) -> Charged {
        if let Some(limit) = self.exceeded.get() {
            return Err(exceed(limit));
        }
        if !self.active.get() {
            let overrun = self.overrun();
            self.reset();
            return overrun.map_or(Ok(()), |limit| Err(exceed(limit)));
        }
        self.sweep();
        if self.overrun().is_some()
            && let Some(inputs) = INPUTS.take()
        {
            let (size, _) = SizeCache::default().measure(&inputs, crate::DEFAULT_MAX_VALUE_BYTES);
            let steps = size.values.saturating_mul(STEPS_PER_INPUT_VALUE).saturating_add(size.bytes);
            self.max_steps.set(self.max_steps.get() + steps.min(MAX_ADDED_STEPS));
            let bytes = size.values.saturating_mul(BYTES_PER_INPUT_VALUE);
            let bytes = bytes.saturating_add(size.bytes.saturating_mul(BYTES_PER_INPUT_BYTE));
            let base = self.max_bytes.get();
            self.max_bytes.set(base.saturating_add(bytes).min(self.ceiling.get()).max(base));
        }
        self.overrun().map_or(Ok(()), |limit| Err(exceed(limit)))
    }

    fn sweep(&self) {
        TEXTS.with_borrow_mut(|texts| {
            add(&self.steps, texts.all.len() as u64 / 8);
            texts.all.retain(|text| Arc::strong_count(text) > 1);
            let alive: u64 = texts.all.iter().map(|text| text.len() as u64).sum();
            self.held.set(self.held.get().saturating_sub(texts.bytes - alive));
            (texts.bytes, texts.sweep_at) = (alive, 2 * alive + (1 << 20));
        });
    }

    fn reset(&self) {
        for counter in [&self.steps, &self.held, &self.scratch, &self.written, &self.calls] {
            counter.set(0);
        }
        let (steps, bytes) = self.base.get();
        self.max_steps.set(steps);
        self.max_bytes.set(bytes);
    }
}

#[inline]
fn add(counter: &Cell<u64>, more: u64) {
    counter.set(counter.get().saturating_add(more));
}

/// Runs `work`, an evaluation in `language` over `inputs`, with a new budget. `subject` names it in errors.
///
/// # Errors
/// Kind `Limit` if a limit was exceeded, whatever `work` returned. Kind `Invalid` if the engine panicked.
pub(super) fn evaluate<T>(
    language: &str,
    subject: impl Fn() -> String,
    inputs: Value,
    work: impl FnOnce() -> crate::Result<T>,
) -> crate::Result<T> {
    BUDGET.with(|budget| {
        budget.reset();
        budget.active.set(true);
    });
    INPUTS.set(Some(inputs));
    // Conditions of cycles run in the scheduler, where no node would catch a panic.
    let result = catch_unwind(AssertUnwindSafe(work));
    INPUTS.set(None);
    TEXTS.with_borrow_mut(|texts| *texts = Texts { all: Vec::new(), bytes: 0, sweep_at: 0 });
    let exceeded = BUDGET.with(|budget| {
        budget.active.set(false);
        budget.reset();
        budget.exceeded.take()
    });
    match (exceeded, result) {
        (None, Ok(result)) => result,
        (Some(limit), result) => {
            let error = limit.error(language, &subject());
            match result.ok().and_then(Result::err).as_ref().and_then(Error::place) {
                Some(place) => Err(error.at(place)),
                None => Err(error),
            }
        }
        (None, Err(panic)) => {
            let message = format!("{}: {}", subject(), Error::panicked(&*panic).message());
            Err(Error::new(ErrorKind::Invalid, format!("{language}.eval"), message))
        }
    }
}

/// Records that `limit` is exceeded, and returns the error that stops the engine.
#[cold]
pub(super) fn exceed(limit: Limit) -> minijinja::Error {
    BUDGET.with(|budget| {
        if budget.active.get() && budget.exceeded.get().is_none() {
            budget.exceeded.set(Some(limit));
        }
    });
    let message = limit.error("expression", "the operation").message().to_owned();
    minijinja::Error::new(minijinja::ErrorKind::InvalidOperation, message)
}

/// Whether this thread is in an evaluation.
#[inline]
pub(super) fn is_active() -> bool {
    BUDGET.with(|budget| budget.active.get())
}

/// Whether a limit was exceeded.
#[inline]
pub(super) fn is_exceeded() -> bool {
    BUDGET.with(|budget| budget.exceeded.get().is_some())
}

/// Charges `steps`. One step is about the work of visiting one item.
#[inline]
pub(super) fn spend(steps: usize) -> Charged {
    BUDGET.with(|budget| {
        add(&budget.steps, steps as u64);
        budget.check()
    })
}

/// Charges `bytes` until [`release`] or the end of the evaluation.
#[inline]
pub(super) fn hold(bytes: usize) -> Charged {
    BUDGET.with(|budget| {
        add(&budget.held, bytes as u64);
        budget.check()
    })
}

/// Returns bytes that [`hold`] charged.
pub(super) fn release(bytes: usize) {
    BUDGET.with(|budget| budget.held.set(budget.held.get().saturating_sub(bytes as u64)));
}

/// Checks that `bytes` more would fit, without charging them.
pub(super) fn afford(bytes: usize) -> Charged {
    let _frame = Scratch::open();
    scratch(bytes)
}

/// Charges `bytes` until the innermost [`Scratch`] ends.
#[inline]
pub(super) fn scratch(bytes: usize) -> Charged {
    BUDGET.with(|budget| {
        add(&budget.scratch, bytes as u64);
        budget.check()
    })
}

/// Charges the memory of a large text for as long as it is alive.
pub(super) fn hold_text(text: Arc<str>) -> Charged {
    if !is_active() {
        return Ok(());
    }
    let bytes = text.len() as u64;
    let is_due = TEXTS.with_borrow_mut(|texts| {
        // A filter may return its argument, and a text that is listed twice would never look dropped.
        if Arc::strong_count(&text) > 2 {
            return None;
        }
        texts.all.push(text);
        texts.bytes += bytes;
        Some(texts.bytes > texts.sweep_at)
    });
    BUDGET.with(|budget| {
        add(&budget.held, is_due.map_or(0, |_| bytes));
        if is_due == Some(true) {
            budget.sweep();
        }
        budget.check()
    })
}

/// Charges text that a template writes.
#[inline]
pub(super) fn write(bytes: usize) -> Charged {
    BUDGET.with(|budget| {
        add(&budget.written, bytes as u64);
        if budget.written.get() > MAX_WRITTEN {
            Err(exceed(Limit::Text(MAX_WRITTEN)))
        } else {
            budget.check()
        }
    })
}

/// The time of one filter call. What [`scratch`] charged meanwhile is returned when it ends.
pub(super) struct Scratch {
    before: u64,
    calls: u64,
}

impl Scratch {
    #[inline]
    pub(super) fn open() -> Self {
        BUDGET.with(|budget| Self {
            before: budget.scratch.get(),
            calls: budget.calls.replace(budget.calls.get() + 1),
        })
    }

    /// Whether another filter made this call.
    pub(super) fn is_nested(&self) -> bool {
        self.calls > 0
    }

    /// Whether too many filters have called each other.
    pub(super) fn is_too_deep(&self) -> bool {
        self.calls >= MAX_CALLS
    }
}

impl Drop for Scratch {
    #[inline]
    fn drop(&mut self) {
        BUDGET.with(|budget| {
            budget.scratch.set(self.before);
            budget.calls.set(self.calls);
        });
    }
}

/// Sets, on this thread and until it is dropped, the most memory that large inputs can raise an evaluation's budget to.
/// For runtimes, which pass the limit for the values of a run.
#[derive(Debug)]
pub struct MemoryCeiling {
    before: u64,
}

impl MemoryCeiling {
    /// A ceiling of `bytes`. [`MAX_MEMORY`] is available even if that is less.
    #[inline]
    #[must_use]
    pub fn set(bytes: u64) -> Self {
        Self { before: BUDGET.with(|budget| budget.ceiling.replace(bytes)) }
    }
}

impl Drop for MemoryCeiling {
    #[inline]
    fn drop(&mut self) {
        BUDGET.with(|budget| budget.ceiling.set(self.before));
    }
}

/// Gives the evaluations of this thread a smaller budget, so that tests reach it quickly.
#[cfg(test)]
pub(super) fn shrink(steps: u64, bytes: u64) {
    BUDGET.with(|budget| budget.base.set((steps, bytes)));
}
