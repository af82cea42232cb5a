//! Rewrites syntax whose cost depends on its operands into calls of the filters in `guard`.
//!
//! ```text
//! a ~ xs[i]     ->     a|_concat(xs|_item(i))
//! ```

use super::{SourcePrinter, precedence};
use crate::expr::{
    nesting::MAX_NAME_BYTES,
    syntax::tree::{BinOpKind, Call, CallArg, Expr, Slice},
};

/// The maximum length of text between tags that is not charged. The fuel bounds how often it is written.
const MAX_UNCHARGED_TEXT_BYTES: usize = 32;

/// Whether looking up `key` takes constant time, in a map and in text.
pub(super) fn is_cheap_key(key: &Expr<'_>) -> bool {
    let Expr::Const(constant) = key else { return false };
    constant.as_str().map(str::len).or_else(|| constant.as_usize()).is_some_and(|n| n <= MAX_NAME_BYTES)
}

/// Whether `literal` has only constants, so that the engine builds it once.
pub(super) fn is_constant(literal: &Expr<'_>) -> bool {
    let all = |items: &[Expr<'_>]| items.iter().all(|item| matches!(item, Expr::Const(_)));
    match literal {
        Expr::List(items) | Expr::Tuple(items) => all(items),
        Expr::Map(map) => map.keys.iter().all(is_cheap_key) && all(&map.values),
        _ => false,
    }
}

/// Whether `target` assigns to an attribute of a namespace.
pub(super) fn is_attribute(target: &Expr<'_>) -> bool {
    match target {
        Expr::List(items) => items.iter().any(is_attribute),
        other => matches!(other, Expr::GetAttr(_)),
    }
}

impl SourcePrinter {
    /// Writes `left ~ right` and the chain of `~` before it as one call.
    pub(super) fn concat(&mut self, left: &Expr<'_>, right: &Expr<'_>) {
        let mut first = left;
        let mut others = vec![right];
        while let Expr::BinOp(op) = first
            && matches!(op.op, BinOpKind::Concat)
        {
            others.push(&op.right);
            first = &op.left;
        }
        self.filter_call("", first, "_concat(");
        for other in others.into_iter().rev() {
            self.expr(other, precedence::IF);
            self.push(", ");
        }
        self.push(")");
    }

    /// Writes `left * right`, where one operand is literal text.
    pub(super) fn repeat(&mut self, left: &Expr<'_>, right: &Expr<'_>) {
        self.operand(left, precedence::FILTERED);
        self.push("|_repeat(");
        self.operand(right, precedence::IF);
        self.push(")");
    }

    pub(super) fn slice(&mut self, slice: &Slice<'_>) {
        self.filter_call("", &slice.expr, "_slice(");
        for (bound, end) in [(&slice.start, ", "), (&slice.stop, ", "), (&slice.step, ")")] {
            match bound {
                Some(bound) => self.expr(bound, precedence::IF),
                None => self.push("none"),
            }
            self.push(end);
        }
    }

    /// Writes a list, tuple or map. Only a template can nest them repeatedly, so only there is the result charged.
    pub(super) fn literal(&mut self, literal: &Expr<'_>) {
        match literal {
            Expr::List(items) => self.list("[", items, "]"),
            Expr::Tuple(items) => {
                self.list("(", items, if items.len() == 1 { ",)" } else { ")" });
            }
            Expr::Map(map) => {
                self.push("{");
                for (key, value) in map.keys.iter().zip(&map.values) {
                    if is_cheap_key(key) {
                        self.expr(key, precedence::IF);
                    } else {
                        self.filter_call("", key, "_key()");
                    }
                    self.push(": ");
                    self.expr(value, precedence::IF);
                    self.push(", ");
                }
                self.push("}");
            }
            other => return self.unparenthesized(other),
        }
        if self.origins.is_template() && !is_constant(literal) {
            self.push("|_made()");
        }
    }

    /// Writes a call. The method `loop.changed` stores its arguments and compares them with those of the next call.
    pub(super) fn invocation(&mut self, call: &Call<'_>) {
        self.plain_lookup(&call.expr);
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
        for (index, argument) in arguments.iter().enumerate() {
            self.push(if index == 0 { "" } else { ", " });
            match argument {
                CallArg::PosSplat(expr) => self.filter_call("*", expr, "_spread()"),
                CallArg::KwargSplat(expr) => self.filter_call("**", expr, "_spread()"),
                CallArg::Pos(expr) | CallArg::Kwarg(_, expr) => {
                    if let CallArg::Kwarg(name, _) = argument {
                        self.push(name);
                        self.push("=");
                    }
                    self.expr(expr, if filter.is_empty() { precedence::IF } else { precedence::FILTERED });
                }
            }
            if !filter.is_empty() {
                self.push("|");
                self.push(filter);
            }
        }
        self.push(")");
    }

    /// Charges `text` between tags if it may be captured in memory.
    pub(super) fn charge_text(&mut self, text: &str) {
        if self.captures > 0 && text.len() > MAX_UNCHARGED_TEXT_BYTES {
            self.push(&format!("{{{{ {}|_wrote() }}}}", text.len()));
        }
    }
}
