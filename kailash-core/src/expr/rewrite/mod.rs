//! Rewrites Jinja2 source so that comparisons and arithmetic call Kailash's filters and tests instead of the engine's
//! operators.
//!
//! ```text
//! price * 1.19 > limit     ->     price|_product(1.19) is _gt(limit)
//! ```
//! The engine treats text as text, even if it is numeric. Its operators cannot be replaced, but its tests and filters
//! can. Operators whose cost depends on their operands also become calls: see `bounded`.

mod bounded;
mod conditions;
mod fuel;
mod origin;
mod precedence;
mod template;

use std::fmt::Write;

use minijinja::{Value as Jinja, value::ValueKind};

pub(super) use self::template::template;
use self::{
    fuel::FuelMeter,
    origin::{OperandOrigin, OriginCache},
};
use super::{
    TextRules,
    catalog::CallKind,
    library::time,
    syntax::tree::{BinOp, BinOpKind, Compare, CompareOpKind, Expr, UnaryOpKind},
    variables::GLOBALS,
};

/// Returns the source of `parsed`, rewritten to follow the comparison rule for text and numbers.
pub(super) fn expression(parsed: &Expr<'_>, rules: TextRules) -> String {
    let mut printer = SourcePrinter { rules, ..SourcePrinter::default() };
    printer.expr(parsed, precedence::IF);
    printer.out
}

/// Prints a syntax tree as source, with each part on its original line.
struct SourcePrinter {
    out: String,
    line: usize,
    rules: TextRules,
    origins: OriginCache,
    fuel: FuelMeter,
    /// The number of enclosing blocks that may capture their output in memory.
    captures: usize,
    /// The macros of the template, which hide functions of the same name.
    macros: Vec<String>,
    may_leave_loop: bool,
    /// The reason why the template is refused, although it parses.
    unsupported: Option<&'static str>,
}

impl Default for SourcePrinter {
    fn default() -> Self {
        Self {
            out: String::new(),
            line: 1,
            rules: TextRules::Own,
            origins: OriginCache::default(),
            fuel: FuelMeter::default(),
            captures: 0,
            macros: Vec::new(),
            may_leave_loop: false,
            unsupported: None,
        }
    }
}

impl SourcePrinter {
    fn push(&mut self, text: &str) {
        self.out.push_str(text);
    }

    /// Advances to line `line` of the source, so that errors report the original line.
    fn advance_to_line(&mut self, line: usize) {
        for _ in self.line..line {
            self.out.push('\n');
            self.line += 1;
        }
    }

    /// Writes `expr`, in parentheses if its precedence is lower than `min_precedence`.
    fn expr(&mut self, expr: &Expr<'_>, min_precedence: u8) {
        let needs_parens = precedence::of(expr, &mut self.origins) < min_precedence;
        if needs_parens {
            self.push("(");
        }
        self.unparenthesized(expr);
        if needs_parens {
            self.push(")");
        }
    }

    fn unparenthesized(&mut self, expr: &Expr<'_>) {
        self.fuel.count_instruction();
        match expr {
            Expr::Var(var) => {
                self.advance_to_line(var.line);
                self.push(var.id);
            }
            Expr::Const(constant) => self.constant(constant),
            Expr::Slice(slice) => self.slice(slice),
            Expr::UnaryOp(op) => match op.op {
                UnaryOpKind::Not => {
                    self.push("not ");
                    self.condition(&op.expr, precedence::NOT);
                }
                UnaryOpKind::Neg => {
                    self.push("-");
                    let is_not_text = self.origins.of(&op.expr) == OperandOrigin::NonText;
                    match &op.expr {
                        inner @ (Expr::UnaryOp(_) | Expr::Const(_))
                            if is_not_text
                                && precedence::of(inner, &mut self.origins) == precedence::FILTERED =>
                        {
                            self.unparenthesized(inner);
                        }
                        inner if is_not_text => self.expr(inner, precedence::PRIMARY),
                        inner => self.filter_call("(", inner, "_num())"),
                    }
                }
            },
            Expr::BinOp(op) => match (op.op, self.origins.of(expr)) {
                (BinOpKind::Add, OperandOrigin::Literal) => self.text_sum(expr),
                (BinOpKind::Add, OperandOrigin::Data) => self.binary_filter(&op.left, "_add(", &op.right),
                (BinOpKind::Mul, OperandOrigin::Data) => self.binary_filter(&op.left, "_times(", &op.right),
                (BinOpKind::Add, _) if !self.origins.is_number(expr) => {
                    self.binary_filter(&op.left, "_plus(", &op.right);
                }
                (BinOpKind::Sub, _) if !self.origins.is_number(expr) => {
                    self.binary_filter(&op.left, "_minus(", &op.right);
                }
                (BinOpKind::Rem, OperandOrigin::MaybeLiteral) => {
                    self.binary_filter(&op.left, "_percent(", &op.right);
                }
                (BinOpKind::Mul, OperandOrigin::Literal) => self.repeat(&op.left, &op.right),
                (BinOpKind::Mul, _) if !self.origins.is_number(expr) => {
                    self.binary_filter(&op.left, "_product(", &op.right);
                }
                _ => self.binary(op),
            },
            Expr::Compare(compare) => self.chain(compare),
            Expr::Choice(choice) => {
                self.skippable(|printer| printer.expr(&choice.true_expr, precedence::OR));
                self.push(" if ");
                self.condition(&choice.test_expr, precedence::OR);
                if let Some(other) = &choice.false_expr {
                    self.push(" else ");
                    self.skippable(|printer| printer.expr(other, precedence::IF));
                }
            }
            Expr::Filter(filter) => {
                if let Some(expr) = &filter.expr {
                    self.expr(expr, precedence::FILTERED);
                    self.push(if ["abs", "round"].contains(&filter.name) { "|_num()|" } else { "|" });
                }
                self.advance_to_line(filter.line);
                self.push(filter.name);
                self.filter_arguments(filter);
            }
            Expr::Test(test) => self.named_test(test),
            Expr::GetAttr(attribute)
                if time::FIELDS.contains(&attribute.name) && !self.origins.is_input(&attribute.expr) =>
            {
                self.filter_call("(", &attribute.expr, &format!("_field(\"{}\"))", attribute.name));
            }
            Expr::GetAttr(_) => self.plain_lookup(expr),
            Expr::GetItem(item) if bounded::is_cheap_key(&item.subscript_expr) => {
                self.expr(&item.expr, precedence::PRIMARY);
                self.push("[");
                self.expr(&item.subscript_expr, precedence::IF);
                self.push("]");
            }
            Expr::GetItem(item) => self.binary_filter(&item.expr, "_item(", &item.subscript_expr),
            Expr::Call(call) => match &call.expr {
                Expr::Var(function) if self.is_filter_function(function.id) => {
                    self.advance_to_line(function.line);
                    self.push(&format!("(\"{}\"|_call", function.id));
                    self.arguments(&call.args);
                    self.push(")");
                }
                _ => self.invocation(call),
            },
            // The engine builds a constant once, however many items it has.
            Expr::List(_) | Expr::Tuple(_) | Expr::Map(_) if bounded::is_constant(expr) => {
                self.measured(|printer| printer.literal(expr));
            }
            Expr::List(_) | Expr::Tuple(_) | Expr::Map(_) => self.literal(expr),
        }
    }

    /// Writes `expr`, and leaves its last attribute to the engine: it may be a method, or the target of an assignment.
    fn plain_lookup(&mut self, expr: &Expr<'_>) {
        let Expr::GetAttr(attribute) = expr else { return self.expr(expr, precedence::PRIMARY) };
        self.expr(&attribute.expr, precedence::PRIMARY);
        self.push(".");
        self.push(attribute.name);
    }

    fn is_filter_function(&self, name: &str) -> bool {
        CallKind::Function.names().contains(name)
            && !GLOBALS.contains(&name)
            && !self.macros.iter().any(|own| own == name)
    }

    fn list(&mut self, open: &str, items: &[Expr<'_>], close: &str) {
        self.push(open);
        for (index, item) in items.iter().enumerate() {
            self.push(if index == 0 { "" } else { ", " });
            self.expr(item, precedence::IF);
        }
        self.push(close);
    }

    fn constant(&mut self, value: &Jinja) {
        match value.kind() {
            ValueKind::String => {
                self.push("\"");
                for c in value.as_str().unwrap_or_default().chars() {
                    match c {
                        '"' => self.push("\\\""),
                        '\\' => self.push("\\\\"),
                        '\n' => self.push("\\n"),
                        '\r' => self.push("\\r"),
                        c => self.out.push(c),
                    }
                }
                self.push("\"");
            }
            ValueKind::Number if !value.is_integer() => {
                // Print without an exponent, so that every digit is parsed back.
                let number = f64::try_from(value.clone()).unwrap_or_default();
                let text = if number.is_finite() { number.to_string() } else { "1.0e999".to_owned() };
                self.push(&text);
                self.push(if text.contains('.') { "" } else { ".0" });
            }
            ValueKind::None => self.push("none"),
            // Writing to a `String` cannot fail.
            _ => write!(self.out, "{value}").unwrap_or_default(),
        }
    }

    fn binary(&mut self, binary: &BinOp<'_>) {
        let BinOp { op, left, right } = binary;
        match op {
            BinOpKind::Eq => self.test(left, CompareOpKind::Eq, right),
            BinOpKind::Ne => self.test(left, CompareOpKind::Ne, right),
            BinOpKind::Lt => self.test(left, CompareOpKind::Lt, right),
            BinOpKind::Lte => self.test(left, CompareOpKind::Lte, right),
            BinOpKind::Gt => self.test(left, CompareOpKind::Gt, right),
            BinOpKind::Gte => self.test(left, CompareOpKind::Gte, right),
            BinOpKind::In => self.test(left, CompareOpKind::In, right),
            BinOpKind::And | BinOpKind::Or => self.logic(binary),
            BinOpKind::Concat => self.concat(left, right),
            BinOpKind::Add => self.arithmetic(left, " + ", right, precedence::SUM),
            BinOpKind::Sub => self.arithmetic(left, " - ", right, precedence::SUM),
            BinOpKind::Mul => self.arithmetic(left, " * ", right, precedence::PRODUCT),
            BinOpKind::Div => self.arithmetic(left, " / ", right, precedence::PRODUCT),
            BinOpKind::FloorDiv => self.arithmetic(left, " // ", right, precedence::PRODUCT),
            BinOpKind::Rem => self.arithmetic(left, " % ", right, precedence::PRODUCT),
            BinOpKind::Pow => self.arithmetic(left, " ** ", right, precedence::POWER),
        }
    }

    /// Writes a sum of strings. Literal text anywhere in `year + month + '-01'` turns the whole chain into a
    /// concatenation.
    fn text_sum(&mut self, chain: &Expr<'_>) {
        let mut first = chain;
        let mut others = Vec::new();
        while let Expr::BinOp(op) = first {
            if !matches!(op.op, BinOpKind::Add) {
                break;
            }
            others.push(&op.right);
            first = &op.left;
        }
        self.filter_call("", first, "_joined(");
        for other in others.into_iter().rev() {
            self.expr(other, precedence::IF);
            self.push(", ");
        }
        self.push(")");
    }

    /// Writes `left|filter(right)`.
    fn binary_filter(&mut self, left: &Expr<'_>, filter: &str, right: &Expr<'_>) {
        self.filter_call("", left, filter);
        self.expr(right, precedence::IF);
        self.push(")");
    }

    /// Writes a comparison as `left is name(right)`.
    fn test(&mut self, left: &Expr<'_>, op: CompareOpKind, right: &Expr<'_>) {
        let name = self.test_name(left, op, right);
        self.expr(left, precedence::FILTERED);
        self.push(" is ");
        self.push(name);
        self.push("(");
        self.expr(right, precedence::IF);
        self.push(")");
    }

    /// Writes `open`, then `expr|filter`.
    fn filter_call(&mut self, open: &str, expr: &Expr<'_>, filter: &str) {
        self.push(open);
        self.expr(expr, precedence::FILTERED);
        self.push("|");
        self.push(filter);
    }

    /// Writes an arithmetic operator.
    fn arithmetic(&mut self, left: &Expr<'_>, symbol: &str, right: &Expr<'_>, precedence: u8) {
        self.operand(left, precedence);
        self.push(symbol);
        self.operand(right, precedence + 1);
    }

    fn operand(&mut self, expr: &Expr<'_>, min_precedence: u8) {
        match self.origins.of(expr) {
            OperandOrigin::NonText | OperandOrigin::Literal => self.expr(expr, min_precedence),
            OperandOrigin::Data | OperandOrigin::MaybeLiteral => self.filter_call("", expr, "_num()"),
        }
    }

    /// Writes `a < b < c`, which the engine would compare by its own rules.
    fn chain(&mut self, compare: &Compare<'_>) {
        let mut left = &compare.expr;
        if !precedence::is_joined(compare) {
            // Write each operand once: a large operand in the middle could otherwise grow exponentially.
            self.filter_call("", &compare.expr, "_chain(");
            for op in &compare.ops {
                let name = self.test_name(left, op.op, &op.expr);
                self.push("\"");
                self.push(name);
                self.push("\", ");
                self.expr(&op.expr, precedence::IF);
                self.push(", ");
                left = &op.expr;
            }
            return self.push(")");
        }
        for (index, op) in compare.ops.iter().enumerate() {
            self.push(if index == 0 { "" } else { " and " });
            let negated = matches!(op.op, CompareOpKind::NotIn);
            self.push(if negated { "not " } else { "" });
            self.test(left, if negated { CompareOpKind::In } else { op.op }, &op.expr);
            left = &op.expr;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::expression;
    use crate::expr::{TextRules, syntax::parse_expression};

    #[test]
    fn operators_become_calls_where_data_may_be_text() {
        for (source, expected) in [
            ("price * 1.19 > limit", "price|_product(1.19) is _gt(limit)"),
            ("a + b + 1", "a|_add(b)|_plus(1)"),
            ("a + '!'", "a|_joined(\"!\", )"),
            ("a|string + b", "a|string()|_joined(b, )"),
            ("'-' * n", "\"-\"|_repeat(n|_num())"),
            ("a + b + '-01'", "a|_joined(b, \"-01\", )"),
            ("'a' + (b + c)", "\"a\"|_joined(b|_add(c), )"),
            ("('0' if a else '') + b", "(\"0\" if a|_truth() else \"\")|_joined(b, )"),
            ("a + ('0' + b if c else b)", "a|_joined(\"0\"|_joined(b, ) if c|_truth() else b, )"),
            ("(a if a else '-') * 2 + 1", "(a if a|_truth() else \"-\")|_times(2)|_plus(1)"),
            ("-x ** 2", "-(x|_num()) ** 2"),
            ("not a in b or c", "not a is _in_fields(b) or c"),
            ("0 < x <= 10", "0 is _lt(x) and x is _le(10)"),
            ("0 < x|length < 9", "0|_chain(\"_lt\", x|length(), \"_lt\", 9, )"),
            ("(a if b else c).d[1:][0]", "((a if b|_truth() else c).d|_slice(1, none, none))[0]"),
            ("a ~ b ~ xs[i]", "a|_concat(b, xs|_item(i), )"),
            ("[1] + xs", "[1]|_plus(xs)"),
            ("xs|length * 2 + 1", "xs|length() * 2 + 1"),
            ("x is defined and x is not none", "x is defined() and not x is none()"),
            ("(a and b) is _lt(3)", "(a|_truth() and b) is _lt(3)"),
            ("{'a': 1.0, \"b\\n\": [(1,), ()]}", "{\"a\": 1.0, \"b\\n\": [(1,), ()], }"),
        ] {
            assert_eq!(expression(&parse_expression(source).unwrap(), TextRules::Own), expected, "{source}");
        }
    }
}
