//! Collects the warnings of comparisons, which happen in sorts and expressions that have no [`Context`].
//!
//! A node wraps its work in [`reporting`], and the comparisons on that thread [`record`] what they cannot decide.
//! Ordinary values never get here, so they pay nothing.

use std::{
    cell::{Cell, RefCell},
    mem,
};

use crate::{Error, Text, node::Context};

/// The code for numbers whose separators contradict each other.
pub const SEPARATORS: &str = "compare.separators";

thread_local! {
    static CURRENT: RefCell<Option<DataWarnings>> = const { RefCell::new(None) };
    /// Within [`unless_warned`]: whether the work has tried to record anything.
    static HAS_WARNED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// The warnings of some work.
#[derive(Debug, Default)]
pub struct DataWarnings {
    /// The count and the first example for each code.
    cases: Vec<(u64, Error)>,
    /// The first number with a decimal comma.
    comma: Option<Text>,
    /// The first number whose point may separate thousands.
    point: Option<Text>,
}

impl DataWarnings {
    /// Runs `work`, and adds the warnings that it records.
    pub fn collect<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(Some(mem::take(self)));
        let result = work();
        *self = CURRENT.replace(outer).unwrap_or_default();
        if let Some(comma) = &self.comma
            && let Some(point) = self.point.take()
        {
            let message =
                format!("`{comma}` has a decimal comma, so the point in `{point}` may separate thousands");
            let hint = "set `infer_types` on the reader, with `decimal` and `thousands` if necessary";
            self.add(SEPARATORS, || Error::invalid(SEPARATORS, message).with_hint(hint));
        }
        result
    }

    /// Returns the example of each warning.
    pub fn examples(&self) -> impl Iterator<Item = &Error> {
        self.cases.iter().map(|(_, example)| example)
    }

    /// Returns the example of the warning with `code`.
    #[must_use]
    pub fn find(&self, code: &str) -> Option<&Error> {
        self.examples().find(|example| example.code() == code)
    }

    /// Moves the warnings to the runtime. `adapt` may locate or mask each example.
    pub fn report(&mut self, cx: &Context, adapt: impl Fn(Error) -> Error) {
        for (count, example) in self.cases.drain(..) {
            cx.warn(example.code(), count, || adapt(example.clone()));
        }
    }

    fn add(&mut self, code: &str, example: impl FnOnce() -> Error) {
        match self.cases.iter_mut().find(|(_, first)| first.code() == code) {
            Some((count, _)) => *count += 1,
            None => self.cases.push((1, example())),
        }
    }
}

/// Runs `work`, and reports the warnings that it records. Its expressions end at the timeout of the run.
pub fn reporting<T>(cx: &Context, work: impl FnOnce() -> T) -> T {
    let _deadline = crate::expr::EvaluationDeadline::of(cx);
    let mut warnings = DataWarnings::default();
    let result = warnings.collect(work);
    warnings.report(cx, |example| example);
    result
}

/// Runs `work` without recording anything. Returns `None` if it has tried to. `work` must not unwind.
pub(crate) fn unless_warned<T>(work: impl FnOnce() -> T) -> Option<T> {
    HAS_WARNED.set(Some(false));
    let result = work();
    if HAS_WARNED.take() == Some(true) { None } else { Some(result) }
}

/// Counts one case of `code`, which must be the code of `example`. Has no effect unless the thread collects warnings.
#[cold]
pub fn record(code: &str, example: impl FnOnce() -> Error) {
    with_current(|warnings| warnings.add(code, example));
}

/// Notes a number such as `21,5`.
pub(crate) fn note_decimal_comma(text: &str) {
    with_current(|warnings| {
        warnings.comma.get_or_insert_with(|| text.into());
    });
}

/// Notes a number such as `1.250`.
#[cold]
pub(crate) fn note_ambiguous_point(text: &str) {
    with_current(|warnings| {
        warnings.point.get_or_insert_with(|| text.into());
    });
}

fn with_current(change: impl FnOnce(&mut DataWarnings)) {
    if HAS_WARNED.get().is_some() {
        HAS_WARNED.set(Some(true));
        return;
    }

    CURRENT.with(|current| {
        // The cell is in use if an example compares values itself.
        if let Ok(mut current) = current.try_borrow_mut()
            && let Some(warnings) = current.as_mut()
        {
            change(warnings);
        }
    });
}
