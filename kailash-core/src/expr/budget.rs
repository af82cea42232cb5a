//! The per-evaluation budget of fuel, steps, memory and template output.
//!
//! Fuel counts the instructions of a template, regardless of their operands. Every operation whose cost depends on its
//! operands also spends steps. Fuel, steps and memory grow with the input, so that a pass over a large table fits.
//! The budget is thread-local, because the engine passes no state to the objects that it reads. The first exceeded limit
//! is sticky, so an operation that cannot return an error only has to stop early.

use std::{
    cell::{Cell, RefCell},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use super::{MAX_MEMORY, MAX_STEPS, MAX_TEXT, SPLIT_REMEDY, pace};
use crate::{Error, ErrorKind, MAX_DEPTH, Retry, SizeCache, Value};

/// The budget increase for large inputs: fuel, steps and bytes per input value, and bytes per input byte.
const FUEL_PER_INPUT_VALUE: u64 = 32;
const STEPS_PER_INPUT_VALUE: u64 = 64;
const BYTES_PER_INPUT_VALUE: u64 = 96;
const BYTES_PER_INPUT_BYTE: u64 = 4;
/// The most fuel and steps that large inputs can add.
const MAX_ADDED_FUEL: u64 = 100_000_000;
const MAX_ADDED_STEPS: u64 = 4_000_000_000;
/// The maximum memory budget for large inputs if no [`MemoryCeiling`] is set.
const DEFAULT_MEMORY_CEILING: u64 = 2 << 30;
/// The maximum output of a template, including its `set` and `filter` blocks.
const MAX_WRITTEN_BYTES: u64 = 4 * MAX_TEXT as u64;
/// The number of instructions that the loops and macros of a template may run on a small input.
const FUEL: u64 = 1_000_000;
/// The maximum depth of nested filter calls, as in `map('map', 'map', ..)`.
const MAX_CALL_DEPTH: u64 = 16;
/// Strings of at least this length are charged individually. Shorter ones are charged with the list or map that holds
/// them.
pub(super) const LARGE_TEXT_BYTES: usize = 256;
/// The bytes of text that are copied in one step.
pub(super) const COPY_BYTES_PER_STEP: usize = 256;

/// The steps after which a thread looks up from its evaluations, which is about every millisecond.
const STEPS_BETWEEN_LOOKS: u64 = 1 << 16;

/// A limit of an evaluation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BudgetLimit {
    Fuel(u64),
    Steps(u64),
    Memory(u64),
    Text(u64),
    Depth,
    /// The run has timed out or was cancelled.
    Time,
}

impl BudgetLimit {
    /// Builds the error for `language` (`expression` or `template`), with `subject` in the message.
    fn error(self, language: &str, subject: &str) -> Error {
        let (code, message) = match self {
            Self::Steps(max) => ("steps", format!("{subject} takes more than {max} steps over its values")),
            Self::Memory(max) => ("memory", format!("{subject} needs more than {} MiB of memory", max >> 20)),
            Self::Text(max) => ("text", format!("{subject}: the text would have more than {max} bytes")),
            Self::Depth => ("depth", format!("{subject} is nested more than {MAX_DEPTH} levels deep")),
            Self::Fuel(max) => {
                let message = format!("{subject} takes more than {max} steps");
                let error = Error::new(ErrorKind::Limit, "template.fuel", message).with_retry(Retry::Never);
                return error.with_fixed_limit(SPLIT_REMEDY);
            }
            Self::Time => {
                let timed_out = Error::new(ErrorKind::Timeout, "node.timeout", "the node timed out");
                return pace::check_call().err().unwrap_or(timed_out);
            }
        };
        let code = format!("{}.{code}", if self == Self::Depth { "value" } else { language });
        let error = Error::new(ErrorKind::Limit, code, message).with_retry(Retry::Never);
        error.with_fixed_limit(
            "check for a value that grows in a loop; process large lists with Map, Filter or Aggregate",
        )
    }
}

struct EvalBudget {
    /// Whether an evaluation is running. Outside of one, charges do not accumulate and are checked individually.
    active: Cell<bool>,
    instructions: Cell<u64>,
    max_instructions: Cell<u64>,
    steps: Cell<u64>,
    max_steps: Cell<u64>,
    /// The steps of all earlier evaluations of the thread, and the value of `steps` at which it looks up next.
    earlier_steps: Cell<u64>,
    look_at: Cell<u64>,
    /// The bytes of live values, and the temporary bytes that the current filter needs until it returns.
    live_bytes: Cell<u64>,
    scratch: Cell<u64>,
    max_bytes: Cell<u64>,
    written: Cell<u64>,
    call_depth: Cell<u64>,
    exceeded: Cell<Option<BudgetLimit>>,
    /// The steps and bytes that an evaluation starts with.
    base: Cell<(u64, u64)>,
    ceiling: Cell<u64>,
}

/// The large strings of an evaluation. The engine does not report when it drops one, so they are swept periodically.
struct LargeTexts {
    tracked: Vec<Arc<str>>,
    bytes: u64,
    sweep_at: u64,
}

thread_local! {
    static BUDGET: EvalBudget = const {
        EvalBudget {
            active: Cell::new(false),
            instructions: Cell::new(0),
            max_instructions: Cell::new(FUEL),
            steps: Cell::new(0),
            max_steps: Cell::new(MAX_STEPS),
            earlier_steps: Cell::new(0),
            look_at: Cell::new(STEPS_BETWEEN_LOOKS),
            live_bytes: Cell::new(0),
            scratch: Cell::new(0),
            max_bytes: Cell::new(MAX_MEMORY),
            written: Cell::new(0),
            call_depth: Cell::new(0),
            exceeded: Cell::new(None),
            base: Cell::new((MAX_STEPS, MAX_MEMORY)),
            ceiling: Cell::new(DEFAULT_MEMORY_CEILING),
        }
    };
    /// The input variables. They are measured only when the budget is first exhausted.
    static INPUTS: Cell<Option<Value>> = const { Cell::new(None) };
    static TEXTS: RefCell<LargeTexts> = const { RefCell::new(LargeTexts { tracked: Vec::new(), bytes: 0, sweep_at: 0 }) };
}

type ChargeResult = Result<(), minijinja::Error>;

impl EvalBudget {
    #[inline]
    fn check(&self) -> ChargeResult {
        let is_running = self.active.get() && self.exceeded.get().is_none();
        if is_running && self.steps.get() < self.look_at.get() && self.overrun().is_none() {
            return Ok(());
        }
        self.recheck()
    }

    #[inline]
    fn overrun(&self) -> Option<BudgetLimit> {
        if self.steps.get() > self.max_steps.get() {
            return Some(BudgetLimit::Steps(self.max_steps.get()));
        }
        let bytes = self.live_bytes.get().saturating_add(self.scratch.get());
        (bytes > self.max_bytes.get()).then(|| BudgetLimit::Memory(self.max_bytes.get()))
    }

    /// Releases dropped strings and raises the budget for large inputs, then fails if a limit is still exceeded.
    #[cold]
    fn recheck(&self) -> ChargeResult {
        if let Some(limit) = self.exceeded.get() {
            return Err(exceed(limit));
        }
        if !self.active.get() {
            let overrun = self.overrun();
            self.reset();
            return overrun.map_or(Ok(()), |limit| Err(exceed(limit)));
        }

        if self.steps.get() >= self.look_at.get() {
            self.look_up()?;
        }
        if self.overrun().is_none() {
            return Ok(());
        }

        self.sweep();
        if self.overrun().is_some() {
            self.grow_with_inputs();
        }
        self.overrun().map_or(Ok(()), |limit| Err(exceed(limit)))
    }

    /// Raises all limits by the size of the inputs, unless this evaluation has done that already.
    #[cold]
    fn grow_with_inputs(&self) {
        let Some(inputs) = INPUTS.take() else { return };
        let (size, _) = SizeCache::default().measure(&inputs, crate::DEFAULT_MAX_VALUE_BYTES);

        // The map of the variables is there even without any input.
        let fuel = size.values.saturating_sub(1).saturating_mul(FUEL_PER_INPUT_VALUE);
        add(&self.max_instructions, fuel.min(MAX_ADDED_FUEL));

        let steps = size.values.saturating_mul(STEPS_PER_INPUT_VALUE).saturating_add(size.bytes);
        add(&self.max_steps, steps.min(MAX_ADDED_STEPS));

        let bytes = size.values.saturating_mul(BYTES_PER_INPUT_VALUE);
        let bytes = bytes.saturating_add(size.bytes.saturating_mul(BYTES_PER_INPUT_BYTE));
        let base = self.max_bytes.get();
        self.max_bytes.set(base.saturating_add(bytes).min(self.ceiling.get()).max(base));
    }

    /// After a timeout the next look stays due, so that the further evaluations of the call end at once.
    fn look_up(&self) -> ChargeResult {
        if pace::check_call().is_err() {
            return Err(exceed(BudgetLimit::Time));
        }

        pace::free_other_tasks();
        self.look_at.set(self.steps.get().saturating_add(STEPS_BETWEEN_LOOKS));
        Ok(())
    }

    fn sweep(&self) {
        TEXTS.with_borrow_mut(|texts| {
            add(&self.steps, texts.tracked.len() as u64 / 8);
            texts.tracked.retain(|text| Arc::strong_count(text) > 1);
            let alive: u64 = texts.tracked.iter().map(|text| text.len() as u64).sum();
            self.live_bytes.set(self.live_bytes.get().saturating_sub(texts.bytes - alive));
            (texts.bytes, texts.sweep_at) = (alive, 2 * alive + (1 << 20));
        });
    }

    fn reset(&self) {
        // A single charge may be far beyond the limit, and is then refused instead of done.
        let spent = self.steps.get().min(self.max_steps.get());
        add(&self.earlier_steps, spent);
        self.look_at.set(self.look_at.get().saturating_sub(spent).min(STEPS_BETWEEN_LOOKS));

        for counter in [
            &self.instructions,
            &self.steps,
            &self.live_bytes,
            &self.scratch,
            &self.written,
            &self.call_depth,
        ] {
            counter.set(0);
        }
        let (steps, bytes) = self.base.get();
        self.max_instructions.set(FUEL);
        self.max_steps.set(steps);
        self.max_bytes.set(bytes);
    }
}

#[inline]
fn add(counter: &Cell<u64>, amount: u64) {
    counter.set(counter.get().saturating_add(amount));
}

/// Calls `run`, an evaluation in `language` over `inputs`, with a new budget. `subject` names it in errors.
///
/// # Errors
/// Kind `Limit` if a limit was exceeded, regardless of the result of `run`. Kind `Invalid` if the engine panicked.
pub(super) fn evaluate<T>(
    language: &str,
    subject: impl Fn() -> String,
    inputs: Value,
    run: impl FnOnce() -> crate::Result<T>,
) -> crate::Result<T> {
    BUDGET.with(|budget| {
        budget.reset();
        budget.active.set(true);
    });
    INPUTS.set(Some(inputs));
    // Cycle conditions run in the scheduler, where no node would catch a panic.
    let result = catch_unwind(AssertUnwindSafe(run));
    INPUTS.set(None);
    super::library::time::forget_zones();
    TEXTS.with_borrow_mut(|texts| *texts = LargeTexts { tracked: Vec::new(), bytes: 0, sweep_at: 0 });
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
                Some(location) => Err(error.at(location)),
                None => Err(error),
            }
        }
        (None, Err(panic)) => {
            let message = format!("{}: {}", subject(), Error::panicked(&*panic).message());
            Err(Error::new(ErrorKind::Invalid, format!("{language}.eval"), message))
        }
    }
}

/// Returns the steps of all evaluations that this thread has finished.
pub(crate) fn steps_so_far() -> u64 {
    BUDGET.with(|budget| budget.earlier_steps.get())
}

/// Whether a filter is running.
pub(super) fn is_in_filter() -> bool {
    BUDGET.with(|budget| budget.call_depth.get() > 0)
}

/// Records that `limit` is exceeded, and returns the error that stops the engine.
#[cold]
pub(super) fn exceed(limit: BudgetLimit) -> minijinja::Error {
    BUDGET.with(|budget| {
        if budget.active.get() && budget.exceeded.get().is_none() {
            budget.exceeded.set(Some(limit));
        }
    });
    let message = limit.error("expression", "the operation").message().to_owned();
    minijinja::Error::new(minijinja::ErrorKind::InvalidOperation, message)
}

/// Whether this thread is running an evaluation.
#[inline]
pub(super) fn is_active() -> bool {
    BUDGET.with(|budget| budget.active.get())
}

/// Whether a limit was exceeded.
#[inline]
pub(super) fn is_exceeded() -> bool {
    BUDGET.with(|budget| budget.exceeded.get().is_some())
}

/// Charges the fuel for `instructions`. Each is a step too, so that a long loop looks up and ends at its timeout.
pub(super) fn burn(instructions: u64) -> ChargeResult {
    BUDGET.with(|budget| {
        add(&budget.instructions, instructions);
        let is_empty = || budget.instructions.get() > budget.max_instructions.get();
        if is_empty() {
            budget.grow_with_inputs();
        }
        if is_empty() {
            return Err(exceed(BudgetLimit::Fuel(budget.max_instructions.get())));
        }

        add(&budget.steps, instructions);
        budget.check()
    })
}

/// Charges `steps`. One step is about the work of visiting one item.
#[inline]
pub(super) fn spend(steps: usize) -> ChargeResult {
    BUDGET.with(|budget| {
        add(&budget.steps, steps as u64);
        budget.check()
    })
}

/// Charges `bytes` until [`release`] or the end of the evaluation.
#[inline]
pub(super) fn hold(bytes: usize) -> ChargeResult {
    BUDGET.with(|budget| {
        add(&budget.live_bytes, bytes as u64);
        budget.check()
    })
}

/// Releases bytes that [`hold`] charged.
pub(super) fn release(bytes: usize) {
    BUDGET.with(|budget| budget.live_bytes.set(budget.live_bytes.get().saturating_sub(bytes as u64)));
}

/// Checks that another `bytes` would fit the budget, without charging them.
pub(super) fn ensure_capacity(bytes: usize) -> ChargeResult {
    let _frame = ScratchScope::enter();
    scratch(bytes)
}

/// Charges `bytes` until the innermost [`ScratchScope`] ends.
#[inline]
pub(super) fn scratch(bytes: usize) -> ChargeResult {
    BUDGET.with(|budget| {
        add(&budget.scratch, bytes as u64);
        budget.check()
    })
}

/// Charges the memory of a large string for as long as it is alive.
pub(super) fn hold_text(text: Arc<str>) -> ChargeResult {
    if !is_active() {
        return Ok(());
    }
    let bytes = text.len() as u64;
    let is_due = TEXTS.with_borrow_mut(|texts| {
        // A filter may return its argument, and a string that is tracked twice would never appear to be dropped.
        if Arc::strong_count(&text) > 2 {
            return None;
        }
        texts.tracked.push(text);
        texts.bytes += bytes;
        Some(texts.bytes > texts.sweep_at)
    });
    BUDGET.with(|budget| {
        add(&budget.live_bytes, is_due.map_or(0, |_| bytes));
        if is_due == Some(true) {
            budget.sweep();
        }
        budget.check()
    })
}

/// Charges text that a template writes.
#[inline]
pub(super) fn write(bytes: usize) -> ChargeResult {
    BUDGET.with(|budget| {
        add(&budget.written, bytes as u64);
        if budget.written.get() > MAX_WRITTEN_BYTES {
            Err(exceed(BudgetLimit::Text(MAX_WRITTEN_BYTES)))
        } else {
            budget.check()
        }
    })
}

/// The scope of one filter call. Dropping it releases the bytes that [`scratch`] charged within it.
pub(super) struct ScratchScope {
    previous_bytes: u64,
    call_depth: u64,
}

impl ScratchScope {
    #[inline]
    pub(super) fn enter() -> Self {
        BUDGET.with(|budget| Self {
            previous_bytes: budget.scratch.get(),
            call_depth: budget.call_depth.replace(budget.call_depth.get() + 1),
        })
    }

    /// Whether another filter made this call.
    pub(super) fn is_nested(&self) -> bool {
        self.call_depth > 0
    }

    /// Whether filter calls are nested too deeply.
    pub(super) fn is_too_deep(&self) -> bool {
        self.call_depth >= MAX_CALL_DEPTH
    }
}

impl Drop for ScratchScope {
    #[inline]
    fn drop(&mut self) {
        BUDGET.with(|budget| {
            budget.scratch.set(self.previous_bytes);
            budget.call_depth.set(self.call_depth);
        });
    }
}

/// A guard that caps the memory budget of evaluations with large inputs, on this thread and until it is dropped.
/// Runtimes use it to apply the limit for the values of a run.
#[derive(Debug)]
pub struct MemoryCeiling {
    previous: u64,
}

impl MemoryCeiling {
    /// Sets a ceiling of `bytes`. [`MAX_MEMORY`] is available even if the ceiling is lower.
    #[inline]
    #[must_use]
    pub fn set(bytes: u64) -> Self {
        Self { previous: BUDGET.with(|budget| budget.ceiling.replace(bytes)) }
    }
}

impl Drop for MemoryCeiling {
    #[inline]
    fn drop(&mut self) {
        BUDGET.with(|budget| budget.ceiling.set(self.previous));
    }
}

/// Reduces the budget of this thread's evaluations, so that tests exhaust it quickly.
#[cfg(test)]
pub(super) fn shrink(steps: u64, bytes: u64) {
    BUDGET.with(|budget| budget.base.set((steps, bytes)));
}
