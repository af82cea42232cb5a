//! Infers the origin of operands: literal text stays text, while text from input data may be a number.

use std::collections::HashMap;

use minijinja::value::ValueKind;

use crate::expr::syntax::tree::{BinOpKind, Expr};

/// The origin of the value of an expression, as far as it can be inferred from the syntax.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperandOrigin {
    /// Text that the author wrote. It is concatenated and repeated as in Jinja2, even if it consists of digits.
    Literal,
    /// Text that is literal in only one branch of a condition, or is formatted from data. It is text unless combined
    /// with a number.
    MaybeLiteral,
    /// Not text from input data, so no conversion is needed.
    NonText,
    /// Input data, whose text may be numeric.
    Data,
}

/// The origins of the variables that the template has set, by name.
pub(super) type VariableOrigins = HashMap<String, OperandOrigin>;

/// The origins of the parts of one expression or template. They are cached, because each operator of a chain queries
/// all of its parts.
#[derive(Default)]
pub(super) struct OriginCache {
    by_node: HashMap<*const (), OperandOrigin>,
    numbers: HashMap<*const (), bool>,
    /// The variables that the template has set so far.
    names: VariableOrigins,
    /// Templates produce text, so there `*` repeats text from input data. In an expression, `n/a * 2` is a data error.
    repeats_data: bool,
}

impl OriginCache {
    /// Creates the cache for a template.
    pub(super) fn for_template() -> Self {
        Self { repeats_data: true, ..Self::default() }
    }

    /// Whether the source is a template, which has variables and loops.
    pub(super) fn is_template(&self) -> bool {
        self.repeats_data
    }

    /// Whether `expr` yields a number or an error, regardless of the variables. The limits rely on this, so names never
    /// qualify.
    pub(super) fn is_number(&mut self, expr: &Expr<'_>) -> bool {
        let address = std::ptr::from_ref(expr).cast::<()>();
        if let Some(cached) = self.numbers.get(&address) {
            return *cached;
        }
        let is_number = match expr {
            Expr::Const(constant) => constant.is_number(),
            Expr::UnaryOp(_) => true,
            // With an argument, `int` and `float` may return their default.
            Expr::Filter(filter) => match filter.name {
                "float" | "int" => filter.args.is_empty(),
                name => ["abs", "count", "length", "round"].contains(&name),
            },
            Expr::BinOp(op) => match op.op {
                // A time plus or minus a number is a time.
                BinOpKind::Add | BinOpKind::Mul => self.is_number(&op.left) && self.is_number(&op.right),
                BinOpKind::Sub => self.is_number(&op.left),
                BinOpKind::Rem => self.of(expr) == OperandOrigin::NonText,
                BinOpKind::Div | BinOpKind::FloorDiv | BinOpKind::Pow => true,
                _ => false,
            },
            _ => false,
        };
        self.numbers.insert(address, is_number);
        is_number
    }

    /// Whether `expr` is a path into the inputs, which neither an operation nor the template has produced.
    pub(super) fn is_input(&self, expr: &Expr<'_>) -> bool {
        match expr {
            Expr::Var(var) => !self.names.contains_key(var.id),
            Expr::GetAttr(attribute) => self.is_input(&attribute.expr),
            _ => false,
        }
    }

    /// Records that `name` has a new value.
    pub(super) fn assign(&mut self, name: &str, origin: OperandOrigin) {
        self.names.insert(name.to_owned(), origin);
    }

    /// Returns a snapshot of the variables, to restore at the end of a loop or branch.
    pub(super) fn names(&self) -> VariableOrigins {
        self.names.clone()
    }

    /// Restores `names` and returns the previous variables.
    pub(super) fn replace_names(&mut self, names: VariableOrigins) -> VariableOrigins {
        std::mem::replace(&mut self.names, names)
    }

    /// Returns the origin of `expr`. The cache is keyed by address, so `expr` must stay alive while `self` is in use.
    pub(super) fn of(&mut self, expr: &Expr<'_>) -> OperandOrigin {
        let address = std::ptr::from_ref(expr).cast::<()>();
        if let Some(origin) = self.by_node.get(&address) {
            return *origin;
        }
        let origin = self.infer(expr);
        self.by_node.insert(address, origin);
        origin
    }

    fn infer(&mut self, expr: &Expr<'_>) -> OperandOrigin {
        match expr {
            Expr::Const(constant) if constant.kind() == ValueKind::String => OperandOrigin::Literal,
            Expr::Const(_) | Expr::List(_) | Expr::Map(_) | Expr::Tuple(_) => OperandOrigin::NonText,
            Expr::Test(_) | Expr::Compare(_) | Expr::UnaryOp(_) => OperandOrigin::NonText,
            Expr::Var(var) => self.names.get(var.id).copied().unwrap_or(OperandOrigin::Data),
            Expr::Filter(filter) => of_result(filter.name),
            Expr::Call(call) => match &call.expr {
                Expr::Var(function) => of_result(function.id),
                Expr::GetAttr(method) => of_result(method.name),
                _ => OperandOrigin::Data,
            },
            Expr::Choice(choice) => {
                let then_origin = self.of(&choice.true_expr);
                let else_origin =
                    choice.false_expr.as_ref().map_or(then_origin, |else_origin| self.of(else_origin));
                either(then_origin, else_origin)
            }
            Expr::BinOp(op) => match op.op {
                BinOpKind::And | BinOpKind::Or => OperandOrigin::Data,
                BinOpKind::Concat => OperandOrigin::Literal,
                BinOpKind::Add => sum(self.of(&op.left), self.of(&op.right)),
                BinOpKind::Rem if self.of(&op.left) == OperandOrigin::Literal => OperandOrigin::MaybeLiteral,
                BinOpKind::Mul => self.product(&op.left, &op.right),
                _ => OperandOrigin::NonText,
            },
            _ => OperandOrigin::Data,
        }
    }

    /// Returns the origin of a product; `Data` if the values decide between a number and repeated text.
    fn product(&mut self, left: &Expr<'_>, right: &Expr<'_>) -> OperandOrigin {
        let factors = [self.of(left), self.of(right)];
        if factors.contains(&OperandOrigin::Literal) {
            return OperandOrigin::Literal;
        }
        let is_ambiguous = factors.contains(&OperandOrigin::MaybeLiteral)
            || self.repeats_data && factors.contains(&OperandOrigin::Data);
        if is_ambiguous { OperandOrigin::Data } else { OperandOrigin::NonText }
    }
}

/// Returns the origin of the result of the filter, function or method `name`.
fn of_result(name: &str) -> OperandOrigin {
    match name {
        "string" | "str" => OperandOrigin::Literal,
        "format" | "join" | "strftime" | "zfill" => OperandOrigin::MaybeLiteral,
        "abs" | "count" | "float" | "int" | "length" | "round" => OperandOrigin::NonText,
        _ => OperandOrigin::Data,
    }
}

/// Returns the origin of a value that comes from either `a` or `b`.
fn either(a: OperandOrigin, b: OperandOrigin) -> OperandOrigin {
    let is_literal = |origin| matches!(origin, OperandOrigin::Literal | OperandOrigin::MaybeLiteral);
    if a == b {
        a
    } else if is_literal(a) || is_literal(b) {
        OperandOrigin::MaybeLiteral
    } else {
        OperandOrigin::Data
    }
}

/// Merges the variables of two branches, either of which may have run.
pub(super) fn merge_branches(a: &VariableOrigins, b: &VariableOrigins) -> VariableOrigins {
    let origin = |names: &VariableOrigins, name| names.get(name).copied().unwrap_or(OperandOrigin::Data);
    let all = a.keys().chain(b.keys());
    all.map(|name| (name.clone(), either(origin(a, name), origin(b, name)))).collect()
}

/// Returns the origin of a sum; `Data` if the values decide between a number and concatenated text.
fn sum(left: OperandOrigin, right: OperandOrigin) -> OperandOrigin {
    let parts = [left, right];
    if parts.contains(&OperandOrigin::Literal) {
        OperandOrigin::Literal
    } else if parts.contains(&OperandOrigin::NonText) {
        OperandOrigin::NonText
    } else if parts.contains(&OperandOrigin::MaybeLiteral) {
        OperandOrigin::Literal
    } else {
        OperandOrigin::Data
    }
}
