//! Where operands come from: text that the expression writes stays text, text of the data may be a number.

use std::collections::HashMap;

use minijinja::{
    machinery::ast::{BinOpKind, Expr},
    value::ValueKind,
};

/// Where the value of an expression comes from, as far as the expression tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// Text that the author writes: joined and repeated as in Jinja2, even if it holds digits.
    Written,
    /// Text that is written in one branch of a condition only, or formatted from data: text, unless it meets a number.
    PartlyWritten,
    /// No text of the data, so that nothing is left to convert.
    Settled,
    /// The data, in which text may hold a number.
    Data,
}

/// What the template has set, by name.
pub(super) type Names = HashMap<String, Origin>;

/// The origins of the parts of one expression or template. Each is found once: a chain of operators asks for those of
/// all its parts at every operator.
#[derive(Default)]
pub(super) struct Origins {
    found: HashMap<*const (), Origin>,
    numbers: HashMap<*const (), bool>,
    /// The names that the template has set so far.
    names: Names,
    /// Templates make text, so that `*` repeats text of the data there. Elsewhere `n/a * 2` is a fault in the data.
    repeats_data: bool,
}

impl Origins {
    /// Those of a template.
    pub(super) fn of_template() -> Self {
        Self { repeats_data: true, ..Self::default() }
    }

    /// Whether the source is a template, which has variables and loops.
    pub(super) fn is_template(&self) -> bool {
        self.repeats_data
    }

    /// Whether `expr` is a number or an error, whatever the variables hold. Limits rely on this, so names never count.
    pub(super) fn is_number(&mut self, expr: &Expr<'_>) -> bool {
        let place = std::ptr::from_ref(expr).cast::<()>();
        if let Some(known) = self.numbers.get(&place) {
            return *known;
        }
        let is_number = match expr {
            Expr::Const(constant) => constant.value.is_number(),
            Expr::UnaryOp(_) => true,
            // With an argument, `int` and `float` may return their default.
            Expr::Filter(filter) => match filter.name {
                "float" | "int" => filter.args.is_empty(),
                name => ["abs", "count", "length", "round"].contains(&name),
            },
            Expr::BinOp(op) => match op.op {
                BinOpKind::Add => self.is_number(&op.left) || self.is_number(&op.right),
                BinOpKind::Mul => self.is_number(&op.left) && self.is_number(&op.right),
                BinOpKind::Sub | BinOpKind::Div | BinOpKind::FloorDiv | BinOpKind::Rem | BinOpKind::Pow => {
                    true
                }
                _ => false,
            },
            _ => false,
        };
        self.numbers.insert(place, is_number);
        is_number
    }

    /// Notes that `name` has a new value.
    pub(super) fn assign(&mut self, name: &str, origin: Origin) {
        self.names.insert(name.to_owned(), origin);
    }

    /// The names as they are now, to go back to at the end of a loop or branch.
    pub(super) fn names(&self) -> Names {
        self.names.clone()
    }

    /// Goes back to `names` and gives those that were there.
    pub(super) fn replace_names(&mut self, names: Names) -> Names {
        std::mem::replace(&mut self.names, names)
    }

    /// The origin of `expr`, which must live as long as `self` is asked.
    pub(super) fn of(&mut self, expr: &Expr<'_>) -> Origin {
        let place = std::ptr::from_ref(expr).cast::<()>();
        if let Some(origin) = self.found.get(&place) {
            return *origin;
        }
        let origin = self.find(expr);
        self.found.insert(place, origin);
        origin
    }

    fn find(&mut self, expr: &Expr<'_>) -> Origin {
        match expr {
            Expr::Const(constant) if constant.value.kind() == ValueKind::String => Origin::Written,
            Expr::Const(_) | Expr::List(_) | Expr::Map(_) | Expr::Tuple(_) => Origin::Settled,
            Expr::Test(_) | Expr::Compare(_) | Expr::UnaryOp(_) => Origin::Settled,
            Expr::Var(var) => self.names.get(var.id).copied().unwrap_or(Origin::Data),
            Expr::Filter(filter) => match filter.name {
                "string" => Origin::Written,
                "format" | "join" => Origin::PartlyWritten,
                "abs" | "count" | "float" | "int" | "length" | "round" => Origin::Settled,
                _ => Origin::Data,
            },
            Expr::IfExpr(choice) => {
                let one = self.of(&choice.true_expr);
                let other = choice.false_expr.as_ref().map_or(one, |other| self.of(other));
                either(one, other)
            }
            Expr::BinOp(op) => match op.op {
                BinOpKind::ScAnd | BinOpKind::ScOr => Origin::Data,
                BinOpKind::Concat => Origin::Written,
                BinOpKind::Add => sum(self.of(&op.left), self.of(&op.right)),
                BinOpKind::Mul => self.product(&op.left, &op.right),
                _ => Origin::Settled,
            },
            _ => Origin::Data,
        }
    }

    /// The origin of a product; `Data` if only the values tell whether it is a number or repeated text.
    fn product(&mut self, left: &Expr<'_>, right: &Expr<'_>) -> Origin {
        let factors = [self.of(left), self.of(right)];
        if factors.contains(&Origin::Written) {
            return Origin::Written;
        }
        let is_open =
            factors.contains(&Origin::PartlyWritten) || self.repeats_data && factors.contains(&Origin::Data);
        if is_open { Origin::Data } else { Origin::Settled }
    }
}

/// The origin of what is the one or the other.
fn either(one: Origin, other: Origin) -> Origin {
    let is_written = |origin| matches!(origin, Origin::Written | Origin::PartlyWritten);
    if one == other {
        one
    } else if is_written(one) || is_written(other) {
        Origin::PartlyWritten
    } else {
        Origin::Data
    }
}

/// The names behind two branches, of which one was taken.
pub(super) fn merged(one: &Names, other: &Names) -> Names {
    let origin = |names: &Names, name| names.get(name).copied().unwrap_or(Origin::Data);
    let all = one.keys().chain(other.keys());
    all.map(|name| (name.clone(), either(origin(one, name), origin(other, name)))).collect()
}

/// The origin of a sum; `Data` if only the values tell whether it is a number or joined text.
fn sum(left: Origin, right: Origin) -> Origin {
    let parts = [left, right];
    if parts.contains(&Origin::Written) {
        Origin::Written
    } else if parts.contains(&Origin::Settled) {
        Origin::Settled
    } else if parts.contains(&Origin::PartlyWritten) {
        Origin::Written
    } else {
        Origin::Data
    }
}
