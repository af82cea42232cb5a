//! Prints a tree so that its meaning depends on no rule of precedence, and on no short form of a literal.

use minijinja::Value;

use crate::expr::syntax::tree::{BinOpKind, CallArg, CompareOpKind, Expr, UnaryOpKind};

pub(super) fn parenthesized(expr: &Expr<'_>) -> String {
    let print = parenthesized;
    let optional = |prefix: &str, expr: &Option<Expr<'_>>| match expr {
        Some(expr) => format!("{prefix}{}", print(expr)),
        None => String::new(),
    };

    let inner = match expr {
        Expr::Var(var) => var.id.to_owned(),
        Expr::Const(value) => constant(value),
        Expr::List(items) => format!("[{}]", with_commas(items.iter().map(print))),
        Expr::Tuple(items) => with_commas(items.iter().map(print)),
        Expr::Map(map) => {
            let entries = map.keys.iter().zip(&map.values);
            format!("{{{}}}", with_commas(entries.map(|(key, value)| print(key) + ":" + &print(value))))
        }
        Expr::UnaryOp(unary) => match unary.op {
            UnaryOpKind::Not => format!("not {}", print(&unary.expr)),
            UnaryOpKind::Neg => format!("-{}", print(&unary.expr)),
        },
        Expr::BinOp(binary) => print(&binary.left) + operator(binary.op) + &print(&binary.right),
        Expr::Compare(chain) => {
            let links: String =
                chain.ops.iter().map(|link| comparison(link.op).to_owned() + &print(&link.expr)).collect();
            print(&chain.expr) + &links
        }
        Expr::Choice(choice) => {
            print(&choice.true_expr)
                + "if"
                + &print(&choice.test_expr)
                + &optional("else", &choice.false_expr)
        }
        Expr::Filter(filter) => optional("", &filter.expr) + "|" + filter.name + &arguments(&filter.args),
        Expr::Test(test) => print(&test.expr) + "is " + test.name + &arguments(&test.args),
        Expr::GetAttr(attribute) => print(&attribute.expr) + "." + attribute.name,
        Expr::GetItem(item) => format!("{}[{}]", print(&item.expr), print(&item.subscript_expr)),
        Expr::Slice(slice) => {
            let bounds = [&slice.start, &slice.stop, &slice.step].map(|bound| optional("", bound));
            format!("{}[{}]", print(&slice.expr), bounds.join(":"))
        }
        Expr::Call(call) => print(&call.expr) + &arguments(&call.args),
    };
    format!("({inner})")
}

fn constant(value: &Value) -> String {
    if let Some(text) = value.as_str() {
        return format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"));
    }
    if value.is_number() && !value.is_integer() {
        let number = f64::try_from(value.clone()).unwrap();
        return format!("{number:e}").replace("inf", "1e999");
    }
    value.to_string()
}

fn with_commas(items: impl Iterator<Item = String>) -> String {
    items.map(|item| item + ",").collect()
}

fn arguments(arguments: &[CallArg<'_>]) -> String {
    let printed = arguments.iter().map(|argument| match argument {
        CallArg::Pos(expr) => parenthesized(expr),
        CallArg::Kwarg(name, expr) => format!("{name}={}", parenthesized(expr)),
        CallArg::PosSplat(expr) => format!("*{}", parenthesized(expr)),
        CallArg::KwargSplat(expr) => format!("**{}", parenthesized(expr)),
    });
    format!("({})", with_commas(printed))
}

fn operator(op: BinOpKind) -> &'static str {
    match op {
        BinOpKind::Eq => "==",
        BinOpKind::Ne => "!=",
        BinOpKind::Lt => "<",
        BinOpKind::Lte => "<=",
        BinOpKind::Gt => ">",
        BinOpKind::Gte => ">=",
        BinOpKind::In => "in",
        BinOpKind::And => "and",
        BinOpKind::Or => "or",
        BinOpKind::Add => "+",
        BinOpKind::Sub => "-",
        BinOpKind::Mul => "*",
        BinOpKind::Div => "/",
        BinOpKind::FloorDiv => "//",
        BinOpKind::Rem => "%",
        BinOpKind::Pow => "**",
        BinOpKind::Concat => "~",
    }
}

fn comparison(op: CompareOpKind) -> &'static str {
    match op {
        CompareOpKind::Eq => "==",
        CompareOpKind::Ne => "!=",
        CompareOpKind::Lt => "<",
        CompareOpKind::Lte => "<=",
        CompareOpKind::Gt => ">",
        CompareOpKind::Gte => ">=",
        CompareOpKind::In => "in",
        CompareOpKind::NotIn => "not in",
    }
}
