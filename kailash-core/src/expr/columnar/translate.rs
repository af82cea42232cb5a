//! From the engine's syntax tree to [`Node`]s. `None` always means: outside the subset.

use std::cmp::Ordering;

use minijinja::{
    machinery::{
        ast::{BinOpKind, CallArg, CompareOpKind, Expr, UnaryOpKind},
        parse_expr,
    },
    value::ValueKind,
};

use super::{
    ColumnExpr, Root,
    eval::{Arithmetic, Binary, Node, Unary},
};
use crate::{Text, Value, expr::budget::LARGE_TEXT};

/// Bounds the recursion of an evaluation.
const MAX_DEPTH: usize = 64;
/// The operands of a chain are translated twice, so nested chains could double the nodes again and again.
const MAX_NODES: usize = 4096;

pub(super) fn expression(source: &str, item: &str) -> Option<ColumnExpr> {
    let mut translator = Translator { item, fields: Vec::new(), depth: 0, nodes: 0 };
    let root = match &parse_expr(source).ok()? {
        Expr::Map(map) => {
            let mut entries: Vec<(Text, Node)> = Vec::new();
            for (key, value) in map.keys.iter().zip(&map.values) {
                let key = written_text(key).filter(|key| entries.iter().all(|(known, _)| known != key))?;
                entries.push((key.into(), translator.node(value)?));
            }
            Root::Record(entries)
        }
        other => Root::Scalar(translator.node(other)?),
    };
    Some(ColumnExpr { fields: translator.fields, root })
}

struct Translator<'a> {
    /// The name of the row as a whole.
    item: &'a str,
    fields: Vec<Text>,
    depth: usize,
    nodes: usize,
}

impl Translator<'_> {
    fn node(&mut self, expr: &Expr<'_>) -> Option<Node> {
        if self.depth == MAX_DEPTH || self.nodes == MAX_NODES {
            return None;
        }
        self.nodes += 1;
        self.depth += 1;
        let node = self.translate(expr);
        self.depth -= 1;
        node
    }

    fn translate(&mut self, expr: &Expr<'_>) -> Option<Node> {
        Some(match expr {
            Expr::Const(constant) => Node::Constant(scalar(&constant.value)?),
            Expr::Var(var) if var.id != self.item => self.field(var.id),
            Expr::GetAttr(get) if self.is_item(&get.expr) => self.field(get.name),
            Expr::GetItem(get) if self.is_item(&get.expr) => self.field(written_text(&get.subscript_expr)?),
            Expr::UnaryOp(op) => match op.op {
                UnaryOpKind::Not => unary(Unary::Not, self.node(&op.expr)?),
                UnaryOpKind::Neg => unary(Unary::Negate, self.operand(&op.expr)?),
            },
            Expr::BinOp(op) => self.binary(op.op, &op.left, &op.right)?,
            Expr::Compare(chain) => {
                let (mut left, mut parts) = (&chain.expr, Vec::new());
                for op in &chain.ops {
                    parts.push(self.comparison(op.op, left, &op.expr)?);
                    left = &op.expr;
                }
                Node::All(parts)
            }
            Expr::IfExpr(choice) => {
                let otherwise = self.node(choice.false_expr.as_ref()?)?;
                Node::If(Box::new([self.node(&choice.test_expr)?, self.node(&choice.true_expr)?, otherwise]))
            }
            Expr::Filter(filter) if filter.args.is_empty() => {
                let op = match filter.name {
                    "float" => Unary::Float,
                    "int" => Unary::Int,
                    "length" => Unary::Length,
                    _ => return None,
                };
                unary(op, self.node(filter.expr.as_ref()?)?)
            }
            Expr::Test(test) => match (test.name, &test.args[..]) {
                ("none", []) => unary(Unary::IsNone, self.node(&test.expr)?),
                ("defined", []) => unary(Unary::IsDefined, self.node(&test.expr)?),
                ("startingwith", [CallArg::Pos(part)]) => self.both(Binary::StartsWith, &test.expr, part)?,
                ("endingwith", [CallArg::Pos(part)]) => self.both(Binary::EndsWith, &test.expr, part)?,
                _ => return None,
            },
            _ => return None,
        })
    }

    fn binary(&mut self, op: BinOpKind, left: &Expr<'_>, right: &Expr<'_>) -> Option<Node> {
        let op = match op {
            BinOpKind::Eq => return self.comparison(CompareOpKind::Eq, left, right),
            BinOpKind::Ne => return self.comparison(CompareOpKind::Ne, left, right),
            BinOpKind::Lt => return self.comparison(CompareOpKind::Lt, left, right),
            BinOpKind::Lte => return self.comparison(CompareOpKind::Lte, left, right),
            BinOpKind::Gt => return self.comparison(CompareOpKind::Gt, left, right),
            BinOpKind::Gte => return self.comparison(CompareOpKind::Gte, left, right),
            BinOpKind::In => return self.comparison(CompareOpKind::In, left, right),
            BinOpKind::ScAnd => return Some(Node::And(Box::new([self.node(left)?, self.node(right)?]))),
            BinOpKind::ScOr => return Some(Node::Or(Box::new([self.node(left)?, self.node(right)?]))),
            BinOpKind::Add => Arithmetic::Add,
            BinOpKind::Sub => Arithmetic::Subtract,
            BinOpKind::Mul => Arithmetic::Multiply,
            BinOpKind::Div => Arithmetic::Divide,
            BinOpKind::FloorDiv => Arithmetic::FloorDivide,
            BinOpKind::Rem => Arithmetic::Remainder,
            BinOpKind::Pow | BinOpKind::Concat => return None,
        };
        Some(Node::Binary(Binary::Arithmetic(op), Box::new([self.operand(left)?, self.operand(right)?])))
    }

    fn comparison(&mut self, op: CompareOpKind, left: &Expr<'_>, right: &Expr<'_>) -> Option<Node> {
        let op = match op {
            CompareOpKind::Eq => Binary::Equal,
            CompareOpKind::Ne => Binary::NotEqual,
            CompareOpKind::Lt => Binary::Ordered(Ordering::is_lt),
            CompareOpKind::Lte => Binary::Ordered(Ordering::is_le),
            CompareOpKind::Gt => Binary::Ordered(Ordering::is_gt),
            CompareOpKind::Gte => Binary::Ordered(Ordering::is_ge),
            CompareOpKind::In => return self.within(left, right),
            CompareOpKind::NotIn => return Some(unary(Unary::Not, self.within(left, right)?)),
        };
        self.both(op, left, right)
    }

    fn within(&mut self, part: &Expr<'_>, whole: &Expr<'_>) -> Option<Node> {
        let items = match whole {
            Expr::List(list) => &list.items,
            Expr::Tuple(tuple) => &tuple.items,
            _ => return self.both(Binary::InText, part, whole),
        };
        let items = items.iter().map(|item| self.node(item)).collect::<Option<_>>()?;
        Some(Node::In(Box::new(self.node(part)?), items))
    }

    fn both(&mut self, op: Binary, left: &Expr<'_>, right: &Expr<'_>) -> Option<Node> {
        Some(Node::Binary(op, Box::new([self.node(left)?, self.node(right)?])))
    }

    /// An operand of arithmetic. Text that the expression writes is joined or repeated, so nothing that may be such text.
    fn operand(&mut self, expr: &Expr<'_>) -> Option<Node> {
        let may_be_written = |node: &Node| {
            matches!(node, Node::Constant(Value::Str(_)) | Node::And(_) | Node::Or(_) | Node::If(_))
        };
        self.node(expr).filter(|node| !may_be_written(node))
    }

    fn is_item(&self, expr: &Expr<'_>) -> bool {
        matches!(expr, Expr::Var(var) if var.id == self.item)
    }

    fn field(&mut self, name: &str) -> Node {
        Node::Field(self.fields.iter().position(|field| field == name).unwrap_or_else(|| {
            self.fields.push(name.into());
            self.fields.len() - 1
        }))
    }
}

fn unary(op: Unary, operand: Node) -> Node {
    Node::Unary(op, Box::new(operand))
}

fn written_text<'e>(expr: &'e Expr<'_>) -> Option<&'e str> {
    match expr {
        Expr::Const(constant) => constant.value.as_str(),
        _ => None,
    }
}

fn scalar(value: &minijinja::Value) -> Option<Value> {
    Some(match value.kind() {
        ValueKind::None => Value::Null,
        ValueKind::Bool => Value::Bool(value.is_true()),
        ValueKind::Number if value.is_integer() => Value::Int(i64::try_from(value.clone()).ok()?),
        ValueKind::Number => Value::Float(f64::try_from(value.clone()).ok()?),
        ValueKind::String => Value::from(value.as_str().filter(|text| text.len() < LARGE_TEXT)?),
        _ => return None,
    })
}
