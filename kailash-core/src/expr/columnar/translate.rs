//! Translates the engine's syntax tree to [`ExprNode`]s. `None` always means that the expression is outside the
//! supported subset.

use std::cmp::Ordering;

use minijinja::{
    machinery::{
        ast::{BinOpKind, CallArg, CompareOpKind, Expr, UnaryOpKind},
        parse_expr,
    },
    value::ValueKind,
};

use super::{
    ColumnExpr, ExprRoot,
    eval::{ArithmeticOperator, BinaryOperator, ExprNode, UnaryOperator},
};
use crate::{Text, Value, expr::budget::LARGE_TEXT_BYTES};

/// Bounds the recursion of an evaluation.
const MAX_DEPTH: usize = 64;
/// The operands of a chain are translated twice, so nested chains could grow the node count exponentially.
const MAX_NODES: usize = 4096;

pub(super) fn expression(source: &str, item: &str) -> Option<ColumnExpr> {
    let mut translator = ColumnTranslator { item, fields: Vec::new(), depth: 0, nodes: 0 };
    let root = match &parse_expr(source).ok()? {
        Expr::Map(map) => {
            let mut entries: Vec<(Text, ExprNode)> = Vec::new();
            for (key, value) in map.keys.iter().zip(&map.values) {
                let key =
                    string_literal(key).filter(|key| entries.iter().all(|(existing, _)| existing != key))?;
                entries.push((key.into(), translator.node(value)?));
            }
            ExprRoot::Record(entries)
        }
        other => ExprRoot::Scalar(translator.node(other)?),
    };
    Some(ColumnExpr { fields: translator.fields, root })
}

struct ColumnTranslator<'a> {
    /// The name of the row as a whole.
    item: &'a str,
    fields: Vec<Text>,
    depth: usize,
    nodes: usize,
}

impl ColumnTranslator<'_> {
    fn node(&mut self, expr: &Expr<'_>) -> Option<ExprNode> {
        if self.depth == MAX_DEPTH || self.nodes == MAX_NODES {
            return None;
        }
        self.nodes += 1;
        self.depth += 1;
        let node = self.translate(expr);
        self.depth -= 1;
        node
    }

    fn translate(&mut self, expr: &Expr<'_>) -> Option<ExprNode> {
        Some(match expr {
            Expr::Const(constant) => ExprNode::Constant(scalar(&constant.value)?),
            Expr::Var(var) if var.id != self.item => self.field(var.id),
            Expr::GetAttr(get) if self.is_item(&get.expr) => self.field(get.name),
            Expr::GetItem(get) if self.is_item(&get.expr) => self.field(string_literal(&get.subscript_expr)?),
            Expr::UnaryOp(op) => match op.op {
                UnaryOpKind::Not => unary(UnaryOperator::Not, self.node(&op.expr)?),
                UnaryOpKind::Neg => unary(UnaryOperator::Negate, self.operand(&op.expr)?),
            },
            Expr::BinOp(op) => self.binary(op.op, &op.left, &op.right)?,
            Expr::Compare(chain) => {
                let mut left = &chain.expr;
                let mut parts = Vec::new();
                for op in &chain.ops {
                    parts.push(self.comparison(op.op, left, &op.expr)?);
                    left = &op.expr;
                }
                ExprNode::All(parts)
            }
            Expr::IfExpr(choice) => {
                let otherwise = self.node(choice.false_expr.as_ref()?)?;
                ExprNode::If(Box::new([
                    self.node(&choice.test_expr)?,
                    self.node(&choice.true_expr)?,
                    otherwise,
                ]))
            }
            Expr::Filter(filter) if filter.args.is_empty() => {
                let op = match filter.name {
                    "float" => UnaryOperator::Float,
                    "int" => UnaryOperator::Int,
                    "length" => UnaryOperator::Length,
                    _ => return None,
                };
                unary(op, self.node(filter.expr.as_ref()?)?)
            }
            Expr::Test(test) => match (test.name, &test.args[..]) {
                ("none", []) => unary(UnaryOperator::IsNone, self.node(&test.expr)?),
                ("defined", []) => unary(UnaryOperator::IsDefined, self.node(&test.expr)?),
                ("startingwith", [CallArg::Pos(part)]) => {
                    self.binary_node(BinaryOperator::StartsWith, &test.expr, part)?
                }
                ("endingwith", [CallArg::Pos(part)]) => {
                    self.binary_node(BinaryOperator::EndsWith, &test.expr, part)?
                }
                _ => return None,
            },
            _ => return None,
        })
    }

    fn binary(&mut self, op: BinOpKind, left: &Expr<'_>, right: &Expr<'_>) -> Option<ExprNode> {
        let op = match op {
            BinOpKind::Eq => return self.comparison(CompareOpKind::Eq, left, right),
            BinOpKind::Ne => return self.comparison(CompareOpKind::Ne, left, right),
            BinOpKind::Lt => return self.comparison(CompareOpKind::Lt, left, right),
            BinOpKind::Lte => return self.comparison(CompareOpKind::Lte, left, right),
            BinOpKind::Gt => return self.comparison(CompareOpKind::Gt, left, right),
            BinOpKind::Gte => return self.comparison(CompareOpKind::Gte, left, right),
            BinOpKind::In => return self.comparison(CompareOpKind::In, left, right),
            BinOpKind::ScAnd => return Some(ExprNode::And(Box::new([self.node(left)?, self.node(right)?]))),
            BinOpKind::ScOr => return Some(ExprNode::Or(Box::new([self.node(left)?, self.node(right)?]))),
            BinOpKind::Add => ArithmeticOperator::Add,
            BinOpKind::Sub => ArithmeticOperator::Subtract,
            BinOpKind::Mul => ArithmeticOperator::Multiply,
            BinOpKind::Div => ArithmeticOperator::Divide,
            BinOpKind::FloorDiv => ArithmeticOperator::FloorDivide,
            BinOpKind::Rem => ArithmeticOperator::Remainder,
            BinOpKind::Pow | BinOpKind::Concat => return None,
        };
        Some(ExprNode::Binary(
            BinaryOperator::Arithmetic(op),
            Box::new([self.operand(left)?, self.operand(right)?]),
        ))
    }

    fn comparison(&mut self, op: CompareOpKind, left: &Expr<'_>, right: &Expr<'_>) -> Option<ExprNode> {
        let op = match op {
            CompareOpKind::Eq => BinaryOperator::Equal,
            CompareOpKind::Ne => BinaryOperator::NotEqual,
            CompareOpKind::Lt => BinaryOperator::Ordered(Ordering::is_lt),
            CompareOpKind::Lte => BinaryOperator::Ordered(Ordering::is_le),
            CompareOpKind::Gt => BinaryOperator::Ordered(Ordering::is_gt),
            CompareOpKind::Gte => BinaryOperator::Ordered(Ordering::is_ge),
            CompareOpKind::In => return self.membership(left, right),
            CompareOpKind::NotIn => return Some(unary(UnaryOperator::Not, self.membership(left, right)?)),
        };
        self.binary_node(op, left, right)
    }

    fn membership(&mut self, needle: &Expr<'_>, haystack: &Expr<'_>) -> Option<ExprNode> {
        let items = match haystack {
            Expr::List(list) => &list.items,
            Expr::Tuple(tuple) => &tuple.items,
            _ => return self.binary_node(BinaryOperator::InText, needle, haystack),
        };
        let items = items.iter().map(|item| self.node(item)).collect::<Option<_>>()?;
        Some(ExprNode::In(Box::new(self.node(needle)?), items))
    }

    fn binary_node(&mut self, op: BinaryOperator, left: &Expr<'_>, right: &Expr<'_>) -> Option<ExprNode> {
        Some(ExprNode::Binary(op, Box::new([self.node(left)?, self.node(right)?])))
    }

    /// Translates an arithmetic operand. Literal text is concatenated or repeated, so any operand that may be literal
    /// text is unsupported.
    fn operand(&mut self, expr: &Expr<'_>) -> Option<ExprNode> {
        let may_be_literal = |node: &ExprNode| {
            matches!(
                node,
                ExprNode::Constant(Value::Str(_)) | ExprNode::And(_) | ExprNode::Or(_) | ExprNode::If(_)
            )
        };
        self.node(expr).filter(|node| !may_be_literal(node))
    }

    fn is_item(&self, expr: &Expr<'_>) -> bool {
        matches!(expr, Expr::Var(var) if var.id == self.item)
    }

    fn field(&mut self, name: &str) -> ExprNode {
        ExprNode::Field(self.fields.iter().position(|field| field == name).unwrap_or_else(|| {
            self.fields.push(name.into());
            self.fields.len() - 1
        }))
    }
}

fn unary(op: UnaryOperator, operand: ExprNode) -> ExprNode {
    ExprNode::Unary(op, Box::new(operand))
}

fn string_literal<'e>(expr: &'e Expr<'_>) -> Option<&'e str> {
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
        ValueKind::String => Value::from(value.as_str().filter(|text| text.len() < LARGE_TEXT_BYTES)?),
        _ => return None,
    })
}
