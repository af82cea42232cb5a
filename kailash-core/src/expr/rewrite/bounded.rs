//! Syntax whose cost depends on its operands, written as calls of the filters in `guard`.
//!
//! ```text
//! a ~ xs[i]     ->     a|_concat(xs|_item(i))
//! ```

use minijinja::machinery::ast::{BinOpKind, Call, CallArg, Expr, Slice};

use super::{Printer, level};
use crate::expr::nesting::MAX_NAME;

/// The longest text between tags that is not charged. The engine's fuel bounds how often it is written.
const FREE_TEXT: usize = 32;

/// Whether looking up `key` takes constant time, in a map and in text.
pub(super) fn is_cheap_key(key: &Expr<'_>) -> bool {
    let Expr::Const(constant) = key else { return false };
    constant.value.as_str().map(str::len).or_else(|| constant.value.as_usize()).is_some_and(|n| n <= MAX_NAME)
}

/// Whether `literal` has only constants, so that the engine builds it once.
pub(super) fn is_constant(literal: &Expr<'_>) -> bool {
    let all = |items: &[Expr<'_>]| items.iter().all(|item| matches!(item, Expr::Const(_)));
    match literal {
        Expr::List(list) => all(&list.items),
        Expr::Tuple(tuple) => all(&tuple.items),
        Expr::Map(map) => map.keys.iter().all(is_cheap_key) && all(&map.values),
        _ => false,
    }
}

/// Whether `target` assigns to an attribute of a namespace.
pub(super) fn is_attribute(target: &Expr<'_>) -> bool {
    match target {
        Expr::List(list) => list.items.iter().any(is_attribute),
        other => matches!(other, Expr::GetAttr(_)),
    }
}

impl Printer {
    /// Writes `left ~ right` and the chain of `~` before it as one call.
    pub(super) fn concat(&mut self, left: &Expr<'_>, right: &Expr<'_>) {
        let (mut first, mut others) = (left, vec![right]);
        while let Expr::BinOp(op) = first
            && matches!(op.op, BinOpKind::Concat)
        {
            others.push(&op.right);
            first = &op.left;
        }
        self.call("", first, "_concat(");
        for other in others.into_iter().rev() {
            self.expr(other, level::IF);
            self.push(", ");
        }
        self.push(")");
    }

    /// Writes `left * right`, of which one is written text.
    pub(super) fn repeat(&mut self, left: &Expr<'_>, right: &Expr<'_>) {
        self.operand(left, level::FILTERED);
        self.push("|_repeat(");
        self.operand(right, level::IF);
        self.push(")");
    }

    pub(super) fn slice(&mut self, slice: &Slice<'_>) {
        self.call("", &slice.expr, "_slice(");
        for (bound, end) in [(&slice.start, ", "), (&slice.stop, ", "), (&slice.step, ")")] {
            match bound {
                Some(bound) => self.expr(bound, level::IF),
                None => self.push("none"),
            }
            self.push(end);
        }
    }

    /// Writes a list, tuple or map. Only a template can nest one in the next, again and again.
    pub(super) fn literal(&mut self, literal: &Expr<'_>) {
        match literal {
            Expr::List(list) => self.listed("[", &list.items, "]"),
            Expr::Tuple(tuple) => {
                self.listed("(", &tuple.items, if tuple.items.len() == 1 { ",)" } else { ")" });
            }
            Expr::Map(map) => {
                self.push("{");
                for (key, value) in map.keys.iter().zip(&map.values) {
                    if is_cheap_key(key) {
                        self.expr(key, level::IF);
                    } else {
                        self.call("", key, "_key()");
                    }
                    self.push(": ");
                    self.expr(value, level::IF);
                    self.push(", ");
                }
                self.push("}");
            }
            other => return self.bare(other),
        }
        if self.origins.is_template() && !is_constant(literal) {
            self.push("|_made()");
        }
    }

    /// Writes a call. The method `loop.changed` stores its arguments and compares them with the next.
    pub(super) fn invocation(&mut self, call: &Call<'_>) {
        self.expr(&call.expr, level::PRIMARY);
        let method = match &call.expr {
            Expr::GetAttr(method) => method.name,
            _ => "",
        };
        let is_positional = |argument: &CallArg<'_>| !matches!(argument, CallArg::PosSplat(_));
        match method {
            "changed" => self.filtered_arguments(&call.args, "_stored()|_key()"),
            // The engine divides by the number of arguments.
            "cycle" if !call.args.iter().any(is_positional) => {
                self.filtered_arguments(&call.args, "_cycled()");
            }
            _ => self.arguments(&call.args),
        }
    }

    pub(super) fn arguments(&mut self, arguments: &[CallArg<'_>]) {
        self.filtered_arguments(arguments, "");
    }

    /// Writes `arguments`, each through `filter` unless that is empty.
    fn filtered_arguments(&mut self, arguments: &[CallArg<'_>], filter: &str) {
        self.push("(");
        if arguments.is_empty() && filter == "_cycled()" {
            self.push("[]|_cycled()");
        }
        for (at, argument) in arguments.iter().enumerate() {
            self.push(if at == 0 { "" } else { ", " });
            match argument {
                CallArg::PosSplat(expr) => self.call("*", expr, "_spread()"),
                CallArg::KwargSplat(expr) => self.call("**", expr, "_spread()"),
                CallArg::Pos(expr) | CallArg::Kwarg(_, expr) => {
                    if let CallArg::Kwarg(name, _) = argument {
                        self.push(name);
                        self.push("=");
                    }
                    self.expr(expr, if filter.is_empty() { level::IF } else { level::FILTERED });
                }
            }
            if !filter.is_empty() {
                self.push("|");
                self.push(filter);
            }
        }
        self.push(")");
    }

    /// Charges `text` between tags if it may be collected in memory.
    pub(super) fn charge_text(&mut self, text: &str) {
        if self.captures > 0 && text.len() > FREE_TEXT {
            self.push(&format!("{{{{ {}|_wrote() }}}}", text.len()));
        }
    }
}
