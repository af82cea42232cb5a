//! Makes the loops and macros of a template count their instructions.
//!
//! ```text
//! {% for x in xs %}{{ x }}{% endfor %}  ->  {% for x in xs %}{{ x }}{% if 0|_ran(4) %}{% endif %}{% endfor %}
//! ```
//! The engine's own fuel would also count the size of the data, at rates that change between its releases. Here each node
//! of the syntax tree is one instruction. Code that runs only once needs no charge, because its source is bounded.

use super::{SourcePrinter, precedence};
use crate::expr::syntax::tree::{Expr, Stmt};

/// This many instructions that a run may skip count as one. A charge of their own would take longer than most of them.
const SKIPPABLE_PER_INSTRUCTION: usize = 4;
/// A branch with more instructions has a charge of its own, so that it costs nothing unless it runs.
const MAX_UNCHARGED_BRANCH: usize = 4;

/// The instructions of a piece of code.
#[derive(Clone, Copy, Default)]
pub(super) struct Instructions {
    certain: usize,
    skippable: usize,
}

impl Instructions {
    fn since(self, earlier: Self) -> Self {
        Self { certain: self.certain - earlier.certain, skippable: self.skippable - earlier.skippable }
    }

    fn plus(self, other: Self) -> Self {
        Self { certain: self.certain + other.certain, skippable: self.skippable + other.skippable }
    }

    /// The charge itself is an instruction, so that an empty loop ends too.
    fn charge(self) -> usize {
        1 + self.certain + self.skippable / SKIPPABLE_PER_INSTRUCTION
    }
}

#[derive(Default)]
pub(super) struct FuelMeter {
    /// What the innermost loop or macro has run up to this point without a charge.
    uncharged: Instructions,
    is_in_loop_or_macro: bool,
    /// All instructions that were written.
    total: usize,
}

impl FuelMeter {
    pub(super) fn count_instruction(&mut self) {
        self.uncharged.certain += 1;
        self.total += 1;
    }

    fn make_skippable_since(&mut self, before: Instructions) {
        self.uncharged.skippable += self.uncharged.since(before).certain;
        self.uncharged.certain = before.certain;
    }
}

impl SourcePrinter {
    /// Calls `write`, and returns its instructions instead of counting them here.
    pub(super) fn measured(&mut self, write: impl FnOnce(&mut Self)) -> Instructions {
        let outside = std::mem::take(&mut self.fuel.uncharged);
        write(self);
        std::mem::replace(&mut self.fuel.uncharged, outside)
    }

    /// Calls `write` for an expression that a run may skip, such as the right side of `and`.
    pub(super) fn skippable(&mut self, write: impl FnOnce(&mut Self)) {
        let before = self.fuel.uncharged;
        write(self);
        self.fuel.make_skippable_since(before);
    }

    /// Writes a branch of an `if`, or the `else` of a loop.
    pub(super) fn branch(&mut self, body: &[Stmt<'_>]) {
        let before = self.fuel.uncharged;
        self.statements(body);

        let own = self.fuel.uncharged.since(before);
        if self.fuel.is_in_loop_or_macro && own.certain + own.skippable > MAX_UNCHARGED_BRANCH {
            self.write_charge(own);
            self.fuel.uncharged = before;
        } else {
            self.fuel.make_skippable_since(before);
        }
    }

    /// Writes the body of a loop or a macro. Each of its runs first assigns names, with the instructions `entry`.
    pub(super) fn repeated_body(&mut self, entry: Instructions, body: &[Stmt<'_>]) {
        let outside = std::mem::replace(&mut self.fuel.uncharged, entry);
        let was_inside = std::mem::replace(&mut self.fuel.is_in_loop_or_macro, true);

        self.statements(body);
        self.charge_pass();

        self.fuel.uncharged = outside;
        self.fuel.is_in_loop_or_macro = was_inside;
    }

    /// As [`Self::repeated_body`]. The definition itself has a cost too, because it copies each name that the body uses.
    pub(super) fn macro_body(&mut self, entry: Instructions, body: &[Stmt<'_>]) {
        let before = self.fuel.total;
        self.captures += 1;
        self.repeated_body(entry, body);
        self.captures -= 1;

        self.fuel.uncharged.skippable += self.fuel.total - before;
    }

    /// Writes the condition of `for .. if`, which the engine evaluates for each item, also for those that it rejects.
    pub(super) fn loop_condition(&mut self, entry: Instructions, condition: &Expr<'_>) {
        let own = self.measured(|printer| printer.condition(condition, precedence::FILTERED));
        self.push(&format!("|_ran({})", entry.plus(own).charge()));
    }

    /// Charges a pass through a loop or a macro that ends here.
    pub(super) fn charge_pass(&mut self) {
        self.write_charge(self.fuel.uncharged);
    }

    /// Unlike `{{ }}`, an empty `if` passes nothing to the formatter.
    fn write_charge(&mut self, instructions: Instructions) {
        self.push(&format!("{{% if 0|_ran({}) %}}{{% endif %}}", instructions.charge()));
    }
}
