//! Evaluates the tree of a JMESPath query.

use jmespath::ast::{Ast, Comparator, KeyValuePair};
use kailash_core::{Map, Text, Value};

use crate::{
    condition::{EvalResult, WorkBudget, equal, exceeded, order, raise},
    template::python,
};

/// The maximum depth of the recursion.
const MAX_RECURSION: usize = 192;

/// The state of one search.
pub(super) struct QuerySearch<'a> {
    literals: &'a [Value],
    pub(super) budget: WorkBudget,
    depth: usize,
}

impl<'a> QuerySearch<'a> {
    pub(super) fn new(literals: &'a [Value]) -> Self {
        Self { literals, budget: WorkBudget::default(), depth: 0 }
    }

    /// Returns the value of `tree` for the current value `data`.
    pub(super) fn visit(&mut self, tree: &Ast, data: &Value) -> EvalResult<Value> {
        self.budget.spend(1)?;
        if self.depth >= MAX_RECURSION {
            return Err(exceeded(format!("nests more than {MAX_RECURSION} operations")).into());
        }
        self.depth += 1;
        let result = self.dispatch(tree, data);
        self.depth -= 1;
        result
    }

    fn dispatch(&mut self, tree: &Ast, data: &Value) -> EvalResult<Value> {
        match tree {
            Ast::Identity { .. } => Ok(data.clone()),
            Ast::Field { name, .. } => Ok(data.get(name).cloned().unwrap_or_default()),
            Ast::Literal { value, .. } => self.literal(value),
            Ast::Index { idx, .. } => {
                let items = data.as_list().unwrap_or_default();
                Ok(python::position(items.len(), i64::from(*idx)).map_or(Value::Null, |at| items[at].clone()))
            }
            Ast::Slice { start, stop, step, .. } => self.slice(data, *start, *stop, *step),
            Ast::Subexpr { lhs, rhs, .. } => self.visit(lhs, data).and_then(|left| self.visit(rhs, &left)),
            Ast::Projection { lhs, rhs, .. } => {
                self.visit(lhs, data).and_then(|left| self.project(&left, rhs))
            }
            Ast::Flatten { node, .. } => self.visit(node, data).and_then(|value| self.flatten(&value)),
            Ast::ObjectValues { node, .. } => self.visit(node, data).and_then(|value| self.values(&value)),
            Ast::Condition { predicate, then, .. } => {
                if is_true(&self.visit(predicate, data)?) {
                    self.visit(then, data)
                } else {
                    Ok(Value::Null)
                }
            }
            Ast::And { lhs, rhs, .. } | Ast::Or { lhs, rhs, .. } => {
                let left = self.visit(lhs, data)?;
                if is_true(&left) == matches!(tree, Ast::Or { .. }) {
                    Ok(left)
                } else {
                    self.visit(rhs, data)
                }
            }
            Ast::Not { node, .. } => self.visit(node, data).map(|value| (!is_true(&value)).into()),
            Ast::Comparison { comparator, lhs, rhs, .. } => self.compare(comparator, lhs, rhs, data),
            Ast::MultiList { .. } | Ast::MultiHash { .. } if data.is_null() => Ok(Value::Null),
            Ast::MultiList { elements, .. } => self.list(elements, data),
            Ast::MultiHash { elements, .. } => self.map(elements, data),
            Ast::Function { name, args, .. } => self.call(name, args, data),
            Ast::Expref { .. } => raise("`&` belongs only in map, sort_by, min_by and max_by"),
        }
    }

    /// A text in the tree is a raw string, and a number is the position of a JSON literal.
    fn literal(&mut self, literal: &jmespath::Variable) -> EvalResult<Value> {
        if let Some(text) = literal.as_string() {
            return self.budget.text(text.clone());
        }
        Ok(literal.as_number().and_then(|at| self.literals.get(at as usize)).cloned().unwrap_or_default())
    }

    fn slice(&mut self, data: &Value, start: Option<i32>, stop: Option<i32>, step: i32) -> EvalResult<Value> {
        let Some(items) = data.as_list() else { return Ok(Value::Null) };
        if step == 0 {
            return raise("the step of a slice is 0");
        }
        let positions =
            python::slice_positions(items.len(), start.map(i64::from), stop.map(i64::from), step.into());
        self.budget.container(positions.map(|position| items[position].clone()).collect::<Value>())
    }

    fn project(&mut self, source: &Value, tree: &Ast) -> EvalResult<Value> {
        let Some(items) = source.as_list() else { return Ok(Value::Null) };
        let mut results = self.each(items, tree)?;
        results.retain(|result| !result.is_null());
        self.budget.container(results)
    }

    /// Returns the value of `tree` for each item.
    pub(super) fn each(&mut self, items: &[Value], tree: &Ast) -> EvalResult<Vec<Value>> {
        let mut results = Vec::with_capacity(items.len());
        for item in items {
            results.push(self.visit(tree, item)?);
        }
        Ok(results)
    }

    fn flatten(&mut self, source: &Value) -> EvalResult<Value> {
        let Some(items) = source.as_list() else { return Ok(Value::Null) };
        let parts = items.iter().map(|item| item.as_list().unwrap_or(std::slice::from_ref(item)));
        self.budget.reserve_items(parts.clone().map(<[Value]>::len).sum())?;
        Ok(parts.flatten().cloned().collect())
    }

    fn values(&mut self, source: &Value) -> EvalResult<Value> {
        let Some(map) = source.as_map() else { return Ok(Value::Null) };
        self.budget.reserve_items(map.len())?;
        Ok(map.values().cloned().collect())
    }

    fn compare(
        &mut self,
        comparator: &Comparator,
        left: &Ast,
        right: &Ast,
        data: &Value,
    ) -> EvalResult<Value> {
        let left = self.visit(left, data)?;
        let right = self.visit(right, data)?;
        let (symbol, accepts): (_, fn(std::cmp::Ordering) -> bool) = match comparator {
            Comparator::Equal | Comparator::NotEqual => {
                let can_match = left.as_bool().is_some() == right.as_bool().is_some();
                let is_equal = can_match && equal(&left, &right, &mut self.budget)?;
                return Ok((is_equal == (*comparator == Comparator::Equal)).into());
            }
            Comparator::LessThan => ("<", |order| order.is_lt()),
            Comparator::LessThanEqual => ("<=", |order| order.is_le()),
            Comparator::GreaterThan => (">", |order| order.is_gt()),
            Comparator::GreaterThanEqual => (">=", |order| order.is_ge()),
        };
        if [&left, &right].iter().any(|value| value.as_f64().is_none() && value.as_str().is_none()) {
            return Ok(Value::Null);
        }
        Ok(order(symbol, &left, &right, &mut self.budget)?.is_some_and(accepts).into())
    }

    fn list(&mut self, trees: &[Ast], data: &Value) -> EvalResult<Value> {
        let items = trees.iter().map(|tree| self.visit(tree, data)).collect::<EvalResult<Value>>()?;
        self.budget.container(items)
    }

    fn map(&mut self, pairs: &[KeyValuePair], data: &Value) -> EvalResult<Value> {
        let mut map = Map::with_capacity(pairs.len());
        for pair in pairs {
            self.budget.reserve_text(pair.key.len())?;
            map.insert(Text::from(&pair.key), self.visit(&pair.value, data)?);
        }
        self.budget.container(map)
    }
}

/// Unlike in Python, 0 is true.
fn is_true(value: &Value) -> bool {
    value.as_f64().is_some() || value.is_truthy_in_python()
}
