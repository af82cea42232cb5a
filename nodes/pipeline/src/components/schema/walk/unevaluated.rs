//! `unevaluatedProperties` and `unevaluatedItems`, which apply to the members that no other keyword has covered.

use kailash_core::{Result, Value};

use super::{KeywordCheck, SchemaWalk};
use crate::template::python::repr;

impl SchemaWalk<'_> {
    pub(super) fn unevaluated(&mut self, check: &mut KeywordCheck<'_>) -> Result<()> {
        let (noun, mut members): (_, Vec<(Value, &Value)>) = match check.data {
            Value::Map(map) => {
                ("properties", map.iter().map(|(name, value)| (name.clone().into(), value)).collect())
            }
            Value::List(items) => {
                ("items", items.iter().enumerate().map(|(index, item)| (index.into(), item)).collect())
            }
            _ => return Ok(()),
        };
        self.remove_covered(check.schema, check, &mut members)?;
        let mut unexpected = Vec::new();
        for (key, value) in members {
            if !self.accepts(check.rule, value)? {
                unexpected.push(repr(if key.as_str().is_some() { &key } else { value })?);
            }
        }
        if unexpected.is_empty() {
            return Ok(());
        }
        let verb = if unexpected.len() == 1 { "was" } else { "were" };
        let message =
            format!("Unevaluated {noun} are not allowed ({} {verb} unexpected)", unexpected.join(", "));
        check.report(message, Vec::new(), &mut self.budget)
    }

    /// Removes the members that `schema` covers, by itself or through subschemas that accept the data.
    fn remove_covered(
        &mut self,
        schema: &Value,
        check: &KeywordCheck<'_>,
        members: &mut Vec<(Value, &Value)>,
    ) -> Result<()> {
        self.budget.spend(members.len())?;
        for (key, value) in std::mem::take(members) {
            if !self.covers(schema, &key, value)? {
                members.push((key, value));
            }
        }
        let root = self.root;
        let lists = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|name| schema.get(name)?.as_list());
        let mut subschemas: Vec<&Value> = lists.flatten().collect();
        if let Some(reference) = schema.get("$ref").and_then(Value::as_str) {
            subschemas.push(root.resolve(reference)?);
        }
        if let Some(condition) = schema.get("if") {
            let branch = if self.accepts(condition, check.data)? { "then" } else { "else" };
            subschemas.push(condition);
            subschemas.extend(schema.get(branch));
        }
        for (name, dependent) in schema.get("dependentSchemas").and_then(Value::as_map).into_iter().flatten()
        {
            subschemas.extend(check.data.get(name).map(|_| dependent));
        }
        self.depth += 1;
        for subschema in subschemas {
            if !self.accepts(subschema, check.data)? {
                continue;
            }
            match subschema.get(check.keyword) {
                Some(_) => members.clear(),
                None => self.remove_covered(subschema, check, members)?,
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// Returns whether a keyword of `schema` applies to the member with the name or index `key`.
    fn covers(&mut self, schema: &Value, key: &Value, value: &Value) -> Result<bool> {
        if let Some(name) = key.as_str() {
            return Ok(schema.get("additionalProperties").is_some() || self.declares(schema, name)?);
        }
        // Draft 2019-09 has other names for the two parts of a tuple.
        let (prefix, rest) = match schema.get("items").and_then(Value::as_list) {
            Some(prefix) => (prefix, "additionalItems"),
            None => (schema.get("prefixItems").and_then(Value::as_list).unwrap_or_default(), "items"),
        };
        if schema.get(rest).is_some() || key.as_u64().is_some_and(|index| index < prefix.len() as u64) {
            return Ok(true);
        }
        schema.get("contains").map_or(Ok(false), |rule| self.accepts(rule, value))
    }
}
