//! Translates a syntax tree to [`ExprNode`]s. `None` always means that the expression is outside the
//! supported subset.

use std::cmp::Ordering;

use minijinja::value::ValueKind;

use super::{
    DirectExpr, Lookup, Shape, Step,
    eval::{ArithmeticOperator, BinaryOperator, ExprNode, UnaryOperator},
};
use crate::{
    Text, Value,
    expr::{
        budget::LARGE_TEXT_BYTES,
        library::time,
        syntax::tree::{BinOpKind, CallArg, CompareOpKind, Expr, Filter, UnaryOpKind},
        variables::GLOBALS,
    },
};

/// Bounds the recursion of an evaluation.
const MAX_DEPTH: usize = 64;
/// The operands of a chain are translated twice, so nested chains could grow the node count exponentially.
const MAX_NODES: usize = 4096;
/// With the depth of the values that it takes from its input, a result stays within the limit of all values.
const MAX_SHAPE_DEPTH: usize = 8;
/// The engine charges more decimal places to its budget.
const MAX_PLACES: usize = 20;

impl DirectExpr {
    pub(in crate::expr) fn new(tree: &Expr<'_>) -> Option<Self> {
        let mut translator = Translator::default();
        let result = translator.shape(tree, MAX_SHAPE_DEPTH)?;
        Some(Self { fields: translator.fields, result })
    }
}

#[derive(Default)]
struct Translator {
    fields: Vec<Lookup>,
    depth: usize,
    nodes: usize,
}

impl Translator {
    /// Translates a result that may have these `levels` of lists and maps.
    fn shape(&mut self, expr: &Expr<'_>, levels: usize) -> Option<Shape> {
        Some(match expr {
            Expr::Map(map) => {
                let levels = levels.checked_sub(1)?;
                let mut entries: Vec<(Text, Shape)> = Vec::new();
                for (key, value) in map.keys.iter().zip(&map.values) {
                    let key =
                        string_literal(key).filter(|key| entries.iter().all(|(other, _)| other != key))?;
                    entries.push((key.into(), self.shape(value, levels)?));
                }
                Shape::Record(entries)
            }
            Expr::List(items) => {
                let levels = levels.checked_sub(1)?;
                Shape::List(items.iter().map(|item| self.shape(item, levels)).collect::<Option<_>>()?)
            }
            Expr::BinOp(op) if matches!(op.op, BinOpKind::Concat) => Shape::Joined(self.joined_parts(expr)?),
            other => Shape::Scalar(self.node(other)?),
        })
    }

    fn joined_parts(&mut self, chain: &Expr<'_>) -> Option<Vec<ExprNode>> {
        let mut first = chain;
        let mut parts = Vec::new();
        while let Expr::BinOp(op) = first
            && matches!(op.op, BinOpKind::Concat)
        {
            parts.push(self.node(&op.right)?);
            first = &op.left;
        }

        parts.push(self.node(first)?);
        parts.reverse();
        Some(parts)
    }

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
            Expr::Const(constant) => ExprNode::Constant(scalar(constant)?),
            Expr::Var(_) | Expr::GetAttr(_) | Expr::GetItem(_) => {
                ExprNode::Field(self.field(lookup_of(expr)?))
            }
            Expr::UnaryOp(op) => match op.op {
                UnaryOpKind::Not => unary(UnaryOperator::Not, self.node(&op.expr)?),
                UnaryOpKind::Neg => unary(UnaryOperator::Negate, self.operand(&op.expr)?),
            },
            Expr::BinOp(op) if op.is_default() => self.alternatives(expr)?,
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
            Expr::Choice(choice) => {
                let otherwise = self.node(choice.false_expr.as_ref()?)?;
                ExprNode::If(Box::new([
                    self.node(&choice.test_expr)?,
                    self.node(&choice.true_expr)?,
                    otherwise,
                ]))
            }
            Expr::Filter(filter) => self.filter(filter)?,
            Expr::Test(test) => match (test.name, &test.args[..]) {
                ("none", []) => unary(UnaryOperator::IsNone, self.node(&test.expr)?),
                ("defined", []) => self.is_defined(&test.expr)?,
                ("undefined", []) => unary(UnaryOperator::Not, self.is_defined(&test.expr)?),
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

    /// Translates `a or b or 'unknown'`.
    fn alternatives(&mut self, chain: &Expr<'_>) -> Option<ExprNode> {
        let Expr::BinOp(op) = chain else { return self.node(chain) };
        if !matches!(op.op, BinOpKind::Or) || self.depth == MAX_DEPTH {
            return self.node(chain);
        }

        self.depth += 1;
        let operands = self.alternatives(&op.left).zip(self.node(&op.right));
        self.depth -= 1;
        Some(ExprNode::OrElse(Box::new(operands?.into())))
    }

    fn filter(&mut self, filter: &Filter<'_>) -> Option<ExprNode> {
        let operand = filter.expr.as_ref()?;
        let op = match (filter.name, &filter.args[..]) {
            ("float", []) => UnaryOperator::Float,
            ("int", []) => UnaryOperator::Int,
            ("length", []) => UnaryOperator::Length,
            ("abs", []) => UnaryOperator::Abs,
            ("round", []) => UnaryOperator::Round(0),
            ("round", [CallArg::Pos(places)]) => {
                UnaryOperator::Round(index_literal(places).filter(|places| *places <= MAX_PLACES)?)
            }
            ("default" | "d", [CallArg::Pos(default)]) => {
                let field = self.field(optional_lookup_of(operand)?);
                return Some(ExprNode::OrDefault(field, Box::new(self.node(default)?)));
            }
            _ => return None,
        };
        Some(unary(op, self.node(operand)?))
    }

    fn is_defined(&mut self, operand: &Expr<'_>) -> Option<ExprNode> {
        Some(match optional_lookup_of(operand) {
            Some(lookup) => ExprNode::IsPresent(self.field(lookup)),
            None => unary(UnaryOperator::IsDefined, self.node(operand)?),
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
            BinOpKind::And => return Some(ExprNode::And(Box::new([self.node(left)?, self.node(right)?]))),
            BinOpKind::Or => return Some(ExprNode::Or(Box::new([self.node(left)?, self.node(right)?]))),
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
        let (Expr::List(items) | Expr::Tuple(items)) = haystack else {
            return self.binary_node(BinaryOperator::InText, needle, haystack);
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
                ExprNode::Constant(Value::Str(_))
                    | ExprNode::And(_)
                    | ExprNode::Or(_)
                    | ExprNode::OrElse(_)
                    | ExprNode::If(_)
            )
        };
        self.node(expr).filter(|node| !may_be_literal(node))
    }

    /// Returns the position of `lookup` among the fields.
    fn field(&mut self, lookup: Lookup) -> usize {
        if let Some(position) = self.fields.iter().position(|field| *field == lookup) {
            return position;
        }
        self.fields.push(lookup);
        self.fields.len() - 1
    }
}

/// Returns the variable with the keys behind it, and the constant, of a `condition` that is false at once if these differ.
pub(in crate::expr) fn leading_equality(mut condition: &Expr<'_>) -> Option<(Vec<Text>, Value)> {
    while let Expr::BinOp(op) = condition
        && matches!(op.op, BinOpKind::And)
    {
        condition = &op.left;
    }
    let Expr::BinOp(op) = condition else { return None };
    let (field, constant) = match (op.op, &op.left, &op.right) {
        (BinOpKind::Eq, field, Expr::Const(constant)) | (BinOpKind::Eq, Expr::Const(constant), field) => {
            (lookup_of(field)?, scalar(constant)?)
        }
        _ => return None,
    };

    let mut names = vec![field.variable];
    for step in field.steps {
        let Step::Key(key) = step else { return None };
        names.push(key);
    }
    Some((names, constant))
}

/// Translates `a.b['c'][0]`.
fn lookup_of(expr: &Expr<'_>) -> Option<Lookup> {
    let mut steps = Vec::new();
    let mut rest = expr;
    let mut has_time_field = false;
    loop {
        match rest {
            Expr::Var(variable) => {
                steps.reverse();
                return Some(Lookup { variable: variable.id.into(), steps });
            }
            Expr::GetAttr(get) => {
                has_time_field |= time::FIELDS.contains(&get.name);
                steps.push(Step::Key(get.name.into()));
                rest = &get.expr;
            }
            // Behind a subscript, a name such as `hour` is a part of a time.
            Expr::GetItem(get) if !has_time_field => {
                steps.push(match string_literal(&get.subscript_expr) {
                    Some(key) => Step::Key(key.into()),
                    None => Step::Index(index_literal(&get.subscript_expr)?),
                });
                rest = &get.expr;
            }
            _ => return None,
        }
    }
}

/// Translates a lookup that may find nothing. The name of a global function would then find that function.
fn optional_lookup_of(expr: &Expr<'_>) -> Option<Lookup> {
    lookup_of(expr).filter(|lookup| !GLOBALS.contains(&lookup.variable.as_str()))
}

fn index_literal(expr: &Expr<'_>) -> Option<usize> {
    match expr {
        Expr::Const(constant) if constant.is_integer() => constant.as_usize(),
        _ => None,
    }
}

fn unary(op: UnaryOperator, operand: ExprNode) -> ExprNode {
    ExprNode::Unary(op, Box::new(operand))
}

fn string_literal<'e>(expr: &'e Expr<'_>) -> Option<&'e str> {
    match expr {
        Expr::Const(constant) => constant.as_str(),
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
