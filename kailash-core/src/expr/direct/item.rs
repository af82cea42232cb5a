//! Evaluates a translated expression for one item, or for a map of variables.

use std::fmt::Write;

use super::{
    DirectExpr, Lookup, Shape, Step,
    eval::{ExprNode, FieldValue, Fields},
};
use crate::{Map, Value, columns::Cell, data_warnings, expr::convert::Bindings};

/// The limits of a list or map that a result takes over from its input. The engine checks larger ones against its own.
const MAX_SHARED_VALUES: usize = 4096;
const MAX_SHARED_DEPTH: usize = 16;

/// The fields of an expression among the variables of one evaluation.
#[derive(Clone, Copy)]
struct Variables<'a> {
    fields: &'a [Lookup],
    bindings: Bindings<'a>,
}

impl DirectExpr {
    /// Returns the result, or `None` if the engine must compute it.
    pub(in crate::expr) fn eval(&self, bindings: Bindings<'_>) -> Option<Value> {
        // A warning would count twice if a later part fell back to the engine.
        data_warnings::unless_warned(|| self.result.build(Variables { fields: &self.fields, bindings }))?
    }
}

impl<'a> Fields<'a> for Variables<'a> {
    fn find(self, field: usize) -> FieldValue<'a> {
        let lookup = &self.fields[field];
        let mut found = self.bindings.cell(&lookup.variable);
        for step in &lookup.steps {
            found = match (found, step) {
                (Some(Cell::Other(Value::Map(map))), Step::Key(key)) => map.cell(key),
                (Some(Cell::Other(Value::List(items))), Step::Index(index)) => {
                    items.get(*index).map(Cell::from)
                }
                _ => return FieldValue::Unknown,
            };
        }
        found.map_or(FieldValue::Absent, FieldValue::Value)
    }
}

impl Shape {
    fn build<'a>(&'a self, variables: Variables<'a>) -> Option<Value> {
        match self {
            Self::Scalar(node) => match node.eval(variables) {
                Some(cell) => Some(cell.to_value()),
                None => shared_container(node, variables),
            },
            Self::Joined(parts) => {
                let mut joined = String::new();
                for part in parts {
                    match part.eval(variables)? {
                        Cell::Text(text) => joined.push_str(text),
                        Cell::Int(number) => write!(joined, "{number}").ok()?,
                        _ => return None,
                    }
                }
                Some(joined.into())
            }
            Self::List(items) => items.iter().map(|item| item.build(variables)).collect(),
            Self::Record(entries) => {
                let mut map = Map::with_capacity(entries.len());
                for (key, shape) in entries {
                    map.insert(key.clone(), shape.build(variables)?);
                }
                Some(map.into())
            }
        }
    }
}

/// Returns the list or map of the input that `node` names, if it does.
fn shared_container(node: &ExprNode, variables: Variables<'_>) -> Option<Value> {
    let ExprNode::Field(field) = node else { return None };
    let FieldValue::Value(Cell::Other(value @ (Value::List(_) | Value::Map(_)))) = variables.find(*field)
    else {
        return None;
    };

    let mut room = MAX_SHARED_VALUES;
    is_small(value, MAX_SHARED_DEPTH, &mut room).then(|| value.clone())
}

/// Returns whether `value` has at most these `levels`, and fits into the `room` for values, which it reduces.
fn is_small(value: &Value, levels: usize, room: &mut usize) -> bool {
    let count = match value {
        Value::List(items) => items.len(),
        Value::Map(map) => map.len(),
        Value::Array(array) => array.len(),
        _ => return true,
    };
    if levels == 0 || count > *room {
        return false;
    }
    *room -= count;

    match value {
        Value::List(items) => items.iter().all(|item| is_small(item, levels - 1, room)),
        Value::Map(map) => map.values().all(|item| is_small(item, levels - 1, room)),
        _ => true,
    }
}
