//! Expressions in the syntax of Jinja2 again, with calls where the engine would compare or compute by its own rules.
//!
//! ```text
//! price * 1.19 > limit     ->     price|_product(1.19) is _gt(limit)
//! ```
//! The engine takes texts for texts, also where they hold numbers. Its operators cannot be replaced, its tests and filters can.
//! Operators whose cost depends on their operands become calls, too: see `bounded`.

mod bounded;
mod level;
mod origin;
mod template;

use std::fmt::Write;

use minijinja::{
    Value as Jinja,
    machinery::{
        ast::{BinOpKind, Compare, CompareOpKind, Expr, UnaryOpKind},
        parse_expr,
    },
    value::ValueKind,
};

use self::origin::{Origin, Origins};
pub use self::template::template;

/// The expression `source` by the rule for text and numbers.
///
/// # Errors
/// What is no expression.
pub(super) fn expression(source: &str) -> Result<String, minijinja::Error> {
    let parsed = parse_expr(source)?;
    let mut printer = Printer::default();
    printer.expr(&parsed, level::IF);
    Ok(printer.out)
}

/// Writes parsed text, each part on the line that it had.
struct Printer {
    out: String,
    line: usize,
    origins: Origins,
    /// How many blocks around the current statement may collect their text in memory.
    captures: usize,
}

impl Default for Printer {
    fn default() -> Self {
        Self { out: String::new(), line: 1, origins: Origins::default(), captures: 0 }
    }
}

impl Printer {
    fn push(&mut self, text: &str) {
        self.out.push_str(text);
    }

    /// Goes on to line `line` of the source, so that errors name it.
    fn reach(&mut self, line: u16) {
        for _ in self.line..usize::from(line) {
            self.out.push('\n');
            self.line += 1;
        }
    }

    /// Writes `expr` where it must bind at least as tightly as `least`.
    fn expr(&mut self, expr: &Expr<'_>, least: u8) {
        let open = level::of(expr, &mut self.origins) < least;
        if open {
            self.push("(");
        }
        self.bare(expr);
        if open {
            self.push(")");
        }
    }

    fn bare(&mut self, expr: &Expr<'_>) {
        match expr {
            Expr::Var(var) => {
                self.reach(var.span().start_line);
                self.push(var.id);
            }
            Expr::Const(constant) => self.constant(&constant.value),
            Expr::Slice(slice) => self.slice(slice),
            Expr::UnaryOp(op) => match op.op {
                UnaryOpKind::Not => {
                    self.push("not ");
                    self.expr(&op.expr, level::NOT);
                }
                UnaryOpKind::Neg => {
                    self.push("-");
                    let is_settled = self.origins.of(&op.expr) == Origin::Settled;
                    match &op.expr {
                        inner @ (Expr::UnaryOp(_) | Expr::Const(_))
                            if is_settled && level::of(inner, &mut self.origins) == level::FILTERED =>
                        {
                            self.bare(inner);
                        }
                        inner if is_settled => self.expr(inner, level::PRIMARY),
                        inner => self.call("(", inner, "_num())"),
                    }
                }
            },
            Expr::BinOp(op) => match (op.op, self.origins.of(expr)) {
                (BinOpKind::Add, Origin::Written) => self.joined(expr),
                (BinOpKind::Add, Origin::Data) => self.called(&op.left, "_add(", &op.right),
                (BinOpKind::Mul, Origin::Data) => self.called(&op.left, "_times(", &op.right),
                (BinOpKind::Add, _) if !self.origins.is_number(expr) => {
                    self.called(&op.left, "_plus(", &op.right);
                }
                (BinOpKind::Mul, Origin::Written) => self.repeat(&op.left, &op.right),
                (BinOpKind::Mul, _) if !self.origins.is_number(expr) => {
                    self.called(&op.left, "_product(", &op.right);
                }
                _ => self.binary(op.op, &op.left, &op.right),
            },
            Expr::Compare(compare) => self.chain(compare),
            Expr::IfExpr(choice) => {
                self.expr(&choice.true_expr, level::OR);
                self.push(" if ");
                self.expr(&choice.test_expr, level::OR);
                if let Some(other) = &choice.false_expr {
                    self.push(" else ");
                    self.expr(other, level::IF);
                }
            }
            Expr::Filter(filter) => {
                if let Some(expr) = &filter.expr {
                    self.expr(expr, level::FILTERED);
                    self.push(if ["abs", "round"].contains(&filter.name) { "|_num()|" } else { "|" });
                }
                self.reach(filter.span().start_line);
                self.push(filter.name);
                self.arguments(&filter.args);
            }
            Expr::Test(test) => {
                self.expr(&test.expr, level::FILTERED);
                self.push(" is ");
                self.push(test.name);
                self.arguments(&test.args);
            }
            Expr::GetAttr(attribute) => {
                self.expr(&attribute.expr, level::PRIMARY);
                self.push(".");
                self.push(attribute.name);
            }
            Expr::GetItem(item) if bounded::is_cheap_key(&item.subscript_expr) => {
                self.expr(&item.expr, level::PRIMARY);
                self.push("[");
                self.expr(&item.subscript_expr, level::IF);
                self.push("]");
            }
            Expr::GetItem(item) => self.called(&item.expr, "_item(", &item.subscript_expr),
            Expr::Call(call) => self.invocation(call),
            Expr::List(_) | Expr::Tuple(_) | Expr::Map(_) => self.literal(expr),
        }
    }

    fn listed(&mut self, open: &str, items: &[Expr<'_>], close: &str) {
        self.push(open);
        for (at, item) in items.iter().enumerate() {
            self.push(if at == 0 { "" } else { ", " });
            self.expr(item, level::IF);
        }
        self.push(close);
    }

    fn constant(&mut self, value: &Jinja) {
        match value.kind() {
            ValueKind::String => {
                self.push("\"");
                for sign in value.as_str().unwrap_or_default().chars() {
                    match sign {
                        '"' => self.push("\\\""),
                        '\\' => self.push("\\\\"),
                        '\n' => self.push("\\n"),
                        '\r' => self.push("\\r"),
                        sign => self.out.push(sign),
                    }
                }
                self.push("\"");
            }
            ValueKind::Number if !value.is_integer() => {
                // Without an exponent: every digit is read back.
                let number = f64::try_from(value.clone()).unwrap_or_default();
                let text = if number.is_finite() { number.to_string() } else { "1.0e999".to_owned() };
                self.push(&text);
                self.push(if text.contains('.') { "" } else { ".0" });
            }
            ValueKind::None => self.push("none"),
            // Writing to text cannot fail.
            _ => write!(self.out, "{value}").unwrap_or_default(),
        }
    }

    fn binary(&mut self, op: BinOpKind, left: &Expr<'_>, right: &Expr<'_>) {
        let (sign, own) = match op {
            BinOpKind::Eq => return self.test(left, "_eq", right),
            BinOpKind::Ne => return self.test(left, "_ne", right),
            BinOpKind::Lt => return self.test(left, "_lt", right),
            BinOpKind::Lte => return self.test(left, "_le", right),
            BinOpKind::Gt => return self.test(left, "_gt", right),
            BinOpKind::Gte => return self.test(left, "_ge", right),
            BinOpKind::In => return self.test(left, "_in", right),
            BinOpKind::ScAnd => (" and ", level::AND),
            BinOpKind::ScOr => (" or ", level::OR),
            BinOpKind::Concat => return self.concat(left, right),
            BinOpKind::Add => return self.computed(left, " + ", right, level::SUM),
            BinOpKind::Sub => return self.computed(left, " - ", right, level::SUM),
            BinOpKind::Mul => return self.computed(left, " * ", right, level::PRODUCT),
            BinOpKind::Div => return self.computed(left, " / ", right, level::PRODUCT),
            BinOpKind::FloorDiv => return self.computed(left, " // ", right, level::PRODUCT),
            BinOpKind::Rem => return self.computed(left, " % ", right, level::PRODUCT),
            BinOpKind::Pow => return self.computed(left, " ** ", right, level::POWER),
        };
        self.expr(left, own);
        self.push(sign);
        self.expr(right, own + 1);
    }

    /// Writes a sum of texts. Written text anywhere in `year + month + '-01'` makes text of the whole chain.
    fn joined(&mut self, chain: &Expr<'_>) {
        let (mut first, mut others) = (chain, Vec::new());
        while let Expr::BinOp(op) = first {
            if !matches!(op.op, BinOpKind::Add) {
                break;
            }
            others.push(&op.right);
            first = &op.left;
        }
        self.call("", first, "_joined(");
        for other in others.into_iter().rev() {
            self.expr(other, level::IF);
            self.push(", ");
        }
        self.push(")");
    }

    /// Writes `left|filter(right)`.
    fn called(&mut self, left: &Expr<'_>, filter: &str, right: &Expr<'_>) {
        self.call("", left, filter);
        self.expr(right, level::IF);
        self.push(")");
    }

    /// Writes `left is name(right)`.
    fn test(&mut self, left: &Expr<'_>, name: &str, right: &Expr<'_>) {
        self.expr(left, level::FILTERED);
        self.push(" is ");
        self.push(name);
        self.push("(");
        self.expr(right, level::IF);
        self.push(")");
    }

    /// Writes `expr|filter` behind `open`.
    fn call(&mut self, open: &str, expr: &Expr<'_>, filter: &str) {
        self.push(open);
        self.expr(expr, level::FILTERED);
        self.push("|");
        self.push(filter);
    }

    /// Writes an operator for numbers.
    fn computed(&mut self, left: &Expr<'_>, sign: &str, right: &Expr<'_>, own: u8) {
        self.operand(left, own);
        self.push(sign);
        self.operand(right, own + 1);
    }

    fn operand(&mut self, expr: &Expr<'_>, least: u8) {
        match self.origins.of(expr) {
            Origin::Settled | Origin::Written => self.expr(expr, least),
            Origin::Data | Origin::PartlyWritten => self.call("", expr, "_num()"),
        }
    }

    /// Writes `a < b < c`, which the engine would compare by its own rules.
    fn chain(&mut self, compare: &Compare<'_>) {
        if !level::is_joined(compare) {
            // Each operand once, since a large one in the middle could double again and again.
            self.call("", &compare.expr, "_chain(");
            for op in &compare.ops {
                self.push("\"");
                self.push(test_of(op.op));
                self.push("\", ");
                self.expr(&op.expr, level::IF);
                self.push(", ");
            }
            return self.push(")");
        }
        let mut left = &compare.expr;
        for (at, op) in compare.ops.iter().enumerate() {
            self.push(if at == 0 { "" } else { " and " });
            let negated = matches!(op.op, CompareOpKind::NotIn);
            self.push(if negated { "not " } else { "" });
            self.test(left, if negated { "_in" } else { test_of(op.op) }, &op.expr);
            left = &op.expr;
        }
    }
}

fn test_of(op: CompareOpKind) -> &'static str {
    match op {
        CompareOpKind::Eq => "_eq",
        CompareOpKind::Ne => "_ne",
        CompareOpKind::Lt => "_lt",
        CompareOpKind::Lte => "_le",
        CompareOpKind::Gt => "_gt",
        CompareOpKind::Gte => "_ge",
        CompareOpKind::In => "_in",
        CompareOpKind::NotIn => "_not_in",
    }
}

#[cfg(test)]
mod tests {
    use super::expression;

    #[test]
    fn operators_become_calls_where_data_may_be_text() {
        for (source, expected) in [
            ("price * 1.19 > limit", "price|_product(1.19) is _gt(limit)"),
            ("a + b + 1", "a|_add(b)|_num() + 1"),
            ("a + '!'", "a|_joined(\"!\", )"),
            ("a|string + b", "a|string()|_joined(b, )"),
            ("'-' * n", "\"-\"|_repeat(n|_num())"),
            ("a + b + '-01'", "a|_joined(b, \"-01\", )"),
            ("'a' + (b + c)", "\"a\"|_joined(b|_add(c), )"),
            ("('0' if a else '') + b", "(\"0\" if a else \"\")|_joined(b, )"),
            ("a + ('0' + b if c else b)", "a|_joined(\"0\"|_joined(b, ) if c else b, )"),
            ("(a if a else '-') * 2 + 1", "(a if a else \"-\")|_times(2)|_num() + 1"),
            ("-x ** 2", "-(x|_num()) ** 2"),
            ("not a in b or c", "not a is _in(b) or c"),
            ("0 < x <= 10", "0 is _lt(x) and x is _le(10)"),
            ("0 < x|length < 9", "0|_chain(\"_lt\", x|length(), \"_lt\", 9, )"),
            ("(a if b else c).d[1:][0]", "((a if b else c).d|_slice(1, none, none))[0]"),
            ("a ~ b ~ xs[i]", "a|_concat(b, xs|_item(i), )"),
            ("[1] + xs", "[1]|_plus(xs)"),
            ("xs|length * 2 + 1", "xs|length() * 2 + 1"),
            ("x is defined and x is not none", "x is defined() and not x is none()"),
            ("(a and b) is _lt(3)", "(a and b) is _lt(3)"),
            ("{'a': 1.0, \"b\\n\": [(1,), ()]}", "{\"a\": 1.0, \"b\\n\": [(1,), ()], }"),
        ] {
            assert_eq!(expression(source).unwrap(), expected, "{source}");
        }
    }
}
