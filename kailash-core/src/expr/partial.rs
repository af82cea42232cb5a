//! Evaluates an expression for an item in which some values are missing, such as those of a sensor that has failed.
//!
//! ```text
//! celsius > 80 or bar > 9     celsius is missing, bar is 12: true     bar is 3: unknown
//! celsius is none             celsius is missing: true, because the expression asks for that
//! ```
//! `and`, `or` and `not` follow the three-valued logic of SQL.

use super::{
    Expr, TextRules, parse_expression,
    syntax::tree::{self, BinOpKind, CallArg, UnaryOpKind},
    syntax_error,
};
use crate::{Result, Text, Value};

/// The tests and filters with which an expression asks whether a value is there.
const PRESENCE_TESTS: [&str; 7] = ["defined", "undefined", "none", "number", "integer", "float", "string"];
const PRESENCE_FILTERS: [&str; 2] = ["default", "d"];

/// The steps of a lookup such as `oil.bar`.
type Lookup = Vec<Text>;

/// An expression whose result is unknown if it depends on a missing value.
#[doc(hidden)]
#[derive(Debug)]
pub struct PartialExpr {
    whole: Operand,
    /// Set if the expression is a condition.
    logic: Option<Logic>,
}

/// An expression with the values that it cannot do without.
#[derive(Debug)]
struct Operand {
    expression: Expr,
    needs: Vec<Lookup>,
}

#[derive(Debug)]
enum Logic {
    Operand(Box<Operand>),
    Not(Box<Self>),
    /// `and` or `or`, with the result of one side that decides the whole: false for `and`, and true for `or`.
    Junction {
        sides: Box<[Self; 2]>,
        decisive: bool,
    },
}

impl PartialExpr {
    /// Compiles an expression for a value.
    ///
    /// # Errors
    /// As [`Expr::compile`].
    pub fn value(source: &str) -> Result<Self> {
        let expression = Expr::compile(source)?;
        let tree = parse_expression(source).map_err(|error| syntax_error(source, &error))?;
        Ok(Self { whole: Operand { expression, needs: needs_of(&tree) }, logic: None })
    }

    /// Compiles a condition.
    ///
    /// # Errors
    /// As [`Expr::compile`].
    pub fn condition(source: &str) -> Result<Self> {
        let expression = Expr::compile(source)?;
        let tree = parse_expression(source).map_err(|error| syntax_error(source, &error))?;

        let mut needs = Vec::new();
        let logic = Logic::new(source, &tree, &mut needs)?;
        Ok(Self { whole: Operand { expression, needs }, logic: Some(logic) })
    }

    /// Returns the expression itself.
    #[must_use]
    pub fn expression(&self) -> &Expr {
        &self.whole.expression
    }

    /// Returns the steps of each lookup that the expression uses without asking whether it has a value.
    pub fn needs(&self) -> impl Iterator<Item = &[Text]> {
        self.whole.needs.iter().map(Vec::as_slice)
    }

    /// Evaluates the expression as [`Expr::eval_item`] does. Returns `None` if the result depends on a lookup for which
    /// `is_missing` holds.
    ///
    /// # Errors
    /// As [`Expr::eval`].
    pub fn eval_item(
        &self,
        name: &'static str,
        item: &Value,
        is_missing: &dyn Fn(&[Text]) -> bool,
    ) -> Result<Option<Value>> {
        let result = self.whole.eval(name, item, is_missing)?;
        match &self.logic {
            Some(logic) if result.is_none() => Ok(logic.eval(name, item, is_missing)?.map(Value::Bool)),
            _ => Ok(result),
        }
    }
}

impl Operand {
    fn eval(
        &self,
        name: &'static str,
        item: &Value,
        is_missing: &dyn Fn(&[Text]) -> bool,
    ) -> Result<Option<Value>> {
        if self.needs.iter().any(|lookup| is_missing(lookup)) {
            return Ok(None);
        }
        self.expression.eval_item(name, item).map(Some)
    }
}

impl Logic {
    /// Adds what each operand needs to `all_needs`.
    fn new(source: &str, tree: &tree::Expr<'_>, all_needs: &mut Vec<Lookup>) -> Result<Self> {
        match tree {
            tree::Expr::UnaryOp(unary) if matches!(unary.op, UnaryOpKind::Not) => {
                Ok(Self::Not(Box::new(Self::new(source, &unary.expr, all_needs)?)))
            }
            tree::Expr::BinOp(binary) if matches!(binary.op, BinOpKind::And | BinOpKind::Or) => {
                let left = Self::new(source, &binary.left, all_needs)?;
                let right = Self::new(source, &binary.right, all_needs)?;
                let decisive = matches!(binary.op, BinOpKind::Or);
                Ok(Self::Junction { sides: Box::new([left, right]), decisive })
            }
            _ => {
                let needs = needs_of(tree);
                all_needs.extend(needs.iter().cloned());
                let expression = Expr::of_tree(source, tree, None, TextRules::Own)?;
                Ok(Self::Operand(Box::new(Operand { expression, needs })))
            }
        }
    }

    fn eval(
        &self,
        name: &'static str,
        item: &Value,
        is_missing: &dyn Fn(&[Text]) -> bool,
    ) -> Result<Option<bool>> {
        match self {
            Self::Operand(operand) => {
                Ok(operand.eval(name, item, is_missing)?.map(|value| value.is_truthy()))
            }
            Self::Not(inner) => Ok(inner.eval(name, item, is_missing)?.map(|holds| !holds)),
            Self::Junction { sides, decisive } => {
                let mut result = Some(!decisive);
                for side in sides.iter() {
                    match side.eval(name, item, is_missing)? {
                        Some(holds) if holds == *decisive => return Ok(Some(holds)),
                        Some(_) => {}
                        None => result = None,
                    }
                }
                Ok(result)
            }
        }
    }
}

/// Returns the lookups of `tree`, without those of which it asks whether they are there.
fn needs_of(tree: &tree::Expr<'_>) -> Vec<Lookup> {
    let mut lookups = Lookups::default();
    lookups.visit(tree, false);

    let Lookups { mut used, asked } = lookups;
    used.retain(|lookup| !asked.iter().any(|asked| lookup.starts_with(asked)));
    used
}

#[derive(Default)]
struct Lookups {
    used: Vec<Lookup>,
    asked: Vec<Lookup>,
}

impl Lookups {
    /// `is_asked` tells whether the parent of `tree` looks at whether it has a value.
    fn visit(&mut self, tree: &tree::Expr<'_>, is_asked: bool) {
        if let Some(lookup) = lookup_of(tree) {
            let list = if is_asked { &mut self.asked } else { &mut self.used };
            list.push(lookup);
            return;
        }

        match tree {
            tree::Expr::Var(_) | tree::Expr::Const(_) => {}
            tree::Expr::UnaryOp(unary) => {
                self.visit(&unary.expr, is_asked && matches!(unary.op, UnaryOpKind::Not));
            }
            tree::Expr::BinOp(binary) => {
                let is_equality = matches!(binary.op, BinOpKind::Eq | BinOpKind::Ne | BinOpKind::In);
                let has_fallback = matches!(binary.op, BinOpKind::Or);
                self.visit(&binary.left, has_fallback || is_equality && names_gap(&binary.right));
                self.visit(&binary.right, is_equality && names_gap(&binary.left));
            }
            tree::Expr::Compare(chain) => {
                self.visit(&chain.expr, chain.ops.iter().any(|step| names_gap(&step.expr)));
                self.visit_all(chain.ops.iter().map(|step| &step.expr));
            }
            tree::Expr::Choice(choice) => {
                self.visit(&choice.test_expr, true);
                self.visit_all([&choice.true_expr].into_iter().chain(&choice.false_expr));
            }
            tree::Expr::Filter(filter) => {
                if let Some(operand) = &filter.expr {
                    self.visit(operand, is_asked || PRESENCE_FILTERS.contains(&filter.name));
                }
                self.visit_arguments(&filter.args);
            }
            tree::Expr::Test(test) => {
                self.visit(&test.expr, PRESENCE_TESTS.contains(&test.name));
                self.visit_arguments(&test.args);
            }
            tree::Expr::Call(call) => {
                // The name of a function or of a method is no value of the item.
                if let tree::Expr::GetAttr(method) = &call.expr {
                    self.visit(&method.expr, is_asked);
                }
                self.visit_arguments(&call.args);
            }
            tree::Expr::GetAttr(attribute) => self.visit(&attribute.expr, false),
            tree::Expr::GetItem(item) => self.visit_all([&item.expr, &item.subscript_expr]),
            tree::Expr::Slice(slice) => self.visit(&slice.expr, false),
            tree::Expr::List(items) | tree::Expr::Tuple(items) => self.visit_all(items),
            tree::Expr::Map(map) => self.visit_all(&map.values),
        }
    }

    fn visit_all<'t, 's: 't>(&mut self, trees: impl IntoIterator<Item = &'t tree::Expr<'s>>) {
        for tree in trees {
            self.visit(tree, false);
        }
    }

    fn visit_arguments(&mut self, arguments: &[CallArg<'_>]) {
        for argument in arguments {
            let (CallArg::Pos(tree)
            | CallArg::Kwarg(_, tree)
            | CallArg::PosSplat(tree)
            | CallArg::KwargSplat(tree)) = argument;
            self.visit(tree, false);
        }
    }
}

/// Returns the steps of `tree` if it is a lookup such as `oil.bar`, `item['oil pressure']` or `values[0]`.
fn lookup_of(tree: &tree::Expr<'_>) -> Option<Lookup> {
    let (parent, step) = match tree {
        tree::Expr::Var(variable) => return Some(vec![variable.id.into()]),
        tree::Expr::GetAttr(attribute) => (&attribute.expr, attribute.name.into()),
        tree::Expr::GetItem(item) => {
            let tree::Expr::Const(subscript) = &item.subscript_expr else { return None };
            (&item.expr, subscript.to_string().into())
        }
        _ => return None,
    };

    let mut lookup = lookup_of(parent)?;
    lookup.push(step);
    Some(lookup)
}

/// Returns whether `tree` is `none` or an empty text, or lists one of them.
fn names_gap(tree: &tree::Expr<'_>) -> bool {
    match tree {
        tree::Expr::Const(constant) => constant.is_none() || constant.as_str() == Some(""),
        tree::Expr::List(items) | tree::Expr::Tuple(items) => items.iter().any(names_gap),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    fn eval(expression: &PartialExpr) -> Option<Value> {
        let item = value!({"gap": null, "hot": 95, "cold": 5, "oil": {"bar": null}});
        let is_missing = |lookup: &[Text]| lookup.iter().any(|step| step == "gap" || step == "bar");
        expression.eval_item("item", &item, &is_missing).unwrap()
    }

    #[test]
    fn condition_is_unknown_only_if_the_missing_value_would_decide() {
        for (source, expected) in [
            ("gap > 80", None),
            ("gap < 80", None),
            ("not gap", None),
            ("gap != 'ok'", None),
            ("oil.bar < 2", None),
            ("item['oil']['bar'] < 2", None),
            ("(gap - hot)|abs > 3", None),
            ("0 < gap < 9", None),
            ("gap > 80 or cold > 80", None),
            ("gap > 80 and hot > 80", None),
            ("gap > 80 or hot > 80", Some(true)),
            ("gap > 80 and cold > 80", Some(false)),
            ("not (gap > 80 and cold > 80)", Some(true)),
            ("hot > 80", Some(true)),
        ] {
            let result = eval(&PartialExpr::condition(source).unwrap());
            assert_eq!(result, expected.map(Value::Bool), "{source}");
        }
    }

    #[test]
    fn condition_that_asks_for_a_missing_value_sees_it() {
        for (source, expected) in [
            ("gap is none", true),
            ("gap == none", true),
            ("gap in [none, '']", true),
            ("gap not in [none, '']", false),
            ("gap is none or gap > 80", true),
            ("gap is not none and gap > 80", false),
            ("gap > 80 if gap is number else false", false),
            ("(gap or 99) > 80", true),
            ("gap|default(99, true) > 80", true),
        ] {
            let result = eval(&PartialExpr::condition(source).unwrap());
            assert_eq!(result, Some(Value::Bool(expected)), "{source}");
        }
    }

    #[test]
    fn value_is_unknown_unless_it_has_a_fallback() {
        assert_eq!(eval(&PartialExpr::value("gap * 2").unwrap()), None);
        assert_eq!(eval(&PartialExpr::value("gap or cold").unwrap()), Some(value!(5)));
    }
}
