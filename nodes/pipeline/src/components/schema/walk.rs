//! Applies a schema to data: the keywords that have subschemas, and those that report several violations.

mod unevaluated;

use kailash_core::{Map, Result, Text, Value};

use super::{DataSchema, SchemaDraft, SchemaViolation, assertions, malformed, malformed_keyword};
use crate::{
    condition::{WorkBudget, exceeded},
    template::python::{quote, repr},
};

/// The maximum number of subschemas inside each other, which also ends a cycle of references.
const MAX_RECURSION: usize = 96;

/// The steps that one keyword counts as.
const KEYWORD_STEPS: usize = 4;

/// The state of one validation.
pub(super) struct SchemaWalk<'a> {
    root: &'a DataSchema,
    budget: WorkBudget,
    check_cancelled: &'a dyn Fn() -> Result<()>,
    depth: usize,
}

/// One keyword of a schema, applied to one value.
struct KeywordCheck<'a> {
    schema: &'a Value,
    keyword: &'a str,
    rule: &'a Value,
    data: &'a Value,
    violations: Vec<SchemaViolation>,
}

impl<'a> KeywordCheck<'a> {
    fn report(
        &mut self,
        message: String,
        causes: Vec<SchemaViolation>,
        budget: &mut WorkBudget,
    ) -> Result<()> {
        budget.reserve_text(message.len() + size_of::<SchemaViolation>())?;
        let violation = SchemaViolation::new(message, self.schema, self.data);
        self.violations.push(SchemaViolation { keyword: Some(self.keyword.into()), causes, ..violation });
        Ok(())
    }

    fn rules(&self) -> Result<&'a [Value]> {
        self.rule.as_list().ok_or_else(|| malformed_keyword(self.keyword))
    }

    fn named_rules(&self) -> Result<&'a Map> {
        self.rule.as_map().ok_or_else(|| malformed_keyword(self.keyword))
    }
}

impl<'a> SchemaWalk<'a> {
    pub(super) fn new(root: &'a DataSchema, check_cancelled: &'a dyn Fn() -> Result<()>) -> Self {
        Self { root, budget: WorkBudget::default(), check_cancelled, depth: 0 }
    }

    /// Returns the violations of `data`, with paths that start at `schema` and `data`.
    pub(super) fn check(&mut self, schema: &Value, data: &Value) -> Result<Vec<SchemaViolation>> {
        (self.check_cancelled)()?;
        self.budget.spend(KEYWORD_STEPS)?;
        let keywords = match schema {
            Value::Bool(true) => return Ok(Vec::new()),
            Value::Bool(false) => {
                let message = format!("False schema does not allow {}", repr(data)?);
                self.budget.reserve_text(message.len() + size_of::<SchemaViolation>())?;
                return Ok(vec![SchemaViolation::new(message, schema, data)]);
            }
            Value::Map(keywords) => keywords,
            other => return Err(malformed(&format!("a subschema is {}, not a map", other.kind()))),
        };
        if self.depth >= MAX_RECURSION {
            return Err(exceeded(format!("nests more than {MAX_RECURSION} subschemas")));
        }
        self.budget.spend(KEYWORD_STEPS * keywords.len())?;
        self.depth += 1;
        let is_reference = self.root.draft == SchemaDraft::Seven && keywords.contains_key("$ref");
        let mut violations = Vec::new();
        for (keyword, rule) in
            keywords.iter().filter(|(keyword, _)| !is_reference || keyword.as_str() == "$ref")
        {
            let mut check = KeywordCheck { schema, keyword, rule, data, violations: Vec::new() };
            self.apply(&mut check)?;
            if !matches!(keyword.as_str(), "if" | "$ref") {
                for violation in &mut check.violations {
                    violation.schema_path.push_front(keyword.clone().into());
                }
            }
            violations.append(&mut check.violations);
        }
        self.depth -= 1;
        Ok(violations)
    }

    /// Checks a part of the data against a subschema, and prefixes the steps that lead to them.
    fn descend(
        &mut self,
        (schema, schema_step): (&Value, Option<Value>),
        (data, step): (&Value, Option<Value>),
        out: &mut Vec<SchemaViolation>,
    ) -> Result<()> {
        for mut violation in self.check(schema, data)? {
            self.budget.reserve_items(2)?;
            // Python leaves out the last step to the schema `false`.
            if schema.as_bool().is_none() {
                schema_step.iter().for_each(|step| violation.schema_path.push_front(step.clone()));
                step.iter().for_each(|step| violation.path.push_front(step.clone()));
            }
            out.push(violation);
        }
        Ok(())
    }

    fn accepts(&mut self, schema: &Value, data: &Value) -> Result<bool> {
        Ok(self.check(schema, data)?.is_empty())
    }

    fn apply(&mut self, check: &mut KeywordCheck<'_>) -> Result<()> {
        let root = self.root;
        let data = check.data;
        let is_current = root.draft == SchemaDraft::Current;
        match (check.keyword, data) {
            ("$ref", _) => {
                let target = root.resolve(check.rule.as_str().ok_or_else(|| malformed_keyword("$ref"))?)?;
                self.descend((target, None), (data, None), &mut check.violations)
            }
            ("allOf" | "anyOf" | "oneOf", _) => self.combine(check),
            ("not" | "if", _) => self.branch(check),
            ("properties" | "patternProperties" | "propertyNames", Value::Map(map)) => {
                self.properties(check, map)
            }
            ("additionalProperties", Value::Map(map)) => self.additional_properties(check, map),
            ("required", Value::Map(map)) => {
                self.require(check, check.rules()?, map, "is a required property")
            }
            ("dependencies", Value::Map(map)) if !is_current => self.dependencies(check, map),
            ("dependentRequired" | "dependentSchemas", Value::Map(map)) if is_current => {
                self.dependencies(check, map)
            }
            ("items" | "additionalItems", Value::List(items)) => self.items(check, items),
            ("prefixItems", Value::List(items)) if is_current => self.items(check, items),
            ("contains", Value::List(items)) => self.contains(check, items),
            ("unevaluatedItems", Value::List(_)) | ("unevaluatedProperties", Value::Map(_)) if is_current => {
                self.unevaluated(check)
            }
            ("$dynamicRef" | "$recursiveRef", _) if is_current => {
                Err(malformed(&format!("the keyword `{}` is not supported", check.keyword)))
            }
            _ => match assertions::message(
                root,
                check.schema,
                (check.keyword, check.rule),
                data,
                &mut self.budget,
            )? {
                Some(message) => check.report(message, Vec::new(), &mut self.budget),
                None => Ok(()),
            },
        }
    }

    fn combine(&mut self, check: &mut KeywordCheck<'_>) -> Result<()> {
        let mut causes = Vec::new();
        let mut accepting = Vec::new();
        for (index, schema) in check.rules()?.iter().enumerate() {
            let before = causes.len();
            self.descend((schema, Some(index.into())), (check.data, None), &mut causes)?;
            if causes.len() == before {
                if check.keyword == "anyOf" {
                    return Ok(());
                }
                accepting.push(schema);
            }
        }
        let complaint = match accepting.len() {
            _ if check.keyword == "allOf" => {
                check.violations = causes;
                return Ok(());
            }
            0 => "is not valid under any of the given schemas".to_owned(),
            1 => return Ok(()),
            _ => {
                // Python lists the first accepting schema last.
                accepting.rotate_left(1);
                causes.clear();
                let schemas = accepting.into_iter().map(repr).collect::<Result<Vec<_>>>()?;
                format!("is valid under each of {}", schemas.join(", "))
            }
        };
        check.report(format!("{} {complaint}", repr(check.data)?), causes, &mut self.budget)
    }

    /// `not` and `if`.
    fn branch(&mut self, check: &mut KeywordCheck<'_>) -> Result<()> {
        let is_accepted = self.accepts(check.rule, check.data)?;
        if check.keyword == "if" {
            let name = if is_accepted { "then" } else { "else" };
            let Some(schema) = check.schema.get(name) else { return Ok(()) };
            return self.descend((schema, Some(name.into())), (check.data, None), &mut check.violations);
        }
        if !is_accepted {
            return Ok(());
        }
        let message = format!("{} should not be valid under {}", repr(check.data)?, repr(check.rule)?);
        check.report(message, Vec::new(), &mut self.budget)
    }

    fn properties(&mut self, check: &mut KeywordCheck<'_>, map: &Map) -> Result<()> {
        let step = |name: &Text| Some(Value::from(name.clone()));
        if check.keyword == "propertyNames" {
            for name in map.keys() {
                self.descend((check.rule, None), (&name.clone().into(), None), &mut check.violations)?;
            }
            return Ok(());
        }
        for (key, schema) in check.named_rules()? {
            self.budget.spend(1)?;
            if check.keyword == "patternProperties" {
                for (name, value) in map {
                    if self.matches(key, name)? {
                        self.descend((schema, step(key)), (value, step(name)), &mut check.violations)?;
                    }
                }
            } else if let Some(value) = map.get(key) {
                self.descend((schema, step(key)), (value, step(key)), &mut check.violations)?;
            }
        }
        Ok(())
    }

    fn matches(&mut self, pattern: &str, name: &str) -> Result<bool> {
        (self.check_cancelled)()?;
        self.budget.spend(KEYWORD_STEPS + name.len())?;
        self.root.matches(pattern, name)
    }

    /// Returns whether the `properties` or `patternProperties` of `schema` apply to `name`.
    fn declares(&mut self, schema: &Value, name: &str) -> Result<bool> {
        let mut is_declared = schema.get("properties").is_some_and(|known| known.get(name).is_some());
        for pattern in schema.get("patternProperties").and_then(Value::as_map).into_iter().flat_map(Map::keys)
        {
            is_declared = is_declared || self.matches(pattern, name)?;
        }
        Ok(is_declared)
    }

    fn additional_properties(&mut self, check: &mut KeywordCheck<'_>, map: &Map) -> Result<()> {
        let patterns = check.schema.get("patternProperties").and_then(Value::as_map);
        let mut extras = Vec::new();
        self.budget.spend(map.len())?;
        for (name, value) in map {
            let is_declared = self.declares(check.schema, name)?;
            if !is_declared && check.rule.as_map().is_some() {
                self.descend((check.rule, None), (value, Some(name.clone().into())), &mut check.violations)?;
            } else if !is_declared && !check.rule.is_truthy_in_python() {
                extras.push(name);
            }
        }
        let names = sorted_names(extras.iter().copied());
        let is_single = extras.len() == 1;
        let message = match patterns {
            _ if extras.is_empty() => return Ok(()),
            Some(patterns) => {
                let verb = if is_single { "does" } else { "do" };
                format!("{names} {verb} not match any of the regexes: {}", sorted_names(patterns.keys()))
            }
            None => {
                let verb = if is_single { "was" } else { "were" };
                format!("Additional properties are not allowed ({names} {verb} unexpected)")
            }
        };
        check.report(message, Vec::new(), &mut self.budget)
    }

    /// Reports each of `names` that `map` lacks.
    fn require(
        &mut self,
        check: &mut KeywordCheck<'_>,
        names: &[Value],
        map: &Map,
        complaint: &str,
    ) -> Result<()> {
        self.budget.spend(names.len())?;
        for name in names.iter().filter(|name| !name.as_str().is_some_and(|name| map.contains_key(name))) {
            check.report(format!("{} {complaint}", repr(name)?), Vec::new(), &mut self.budget)?;
        }
        Ok(())
    }

    fn dependencies(&mut self, check: &mut KeywordCheck<'_>, map: &Map) -> Result<()> {
        let rules = check.named_rules()?;
        self.budget.spend(rules.len())?;
        for (name, rule) in rules.iter().filter(|(name, _)| map.contains_key(name)) {
            match rule.as_list() {
                Some(names) => {
                    self.require(check, names, map, &format!("is a dependency of {}", quote(name)))?;
                }
                None => self.descend(
                    (rule, Some(name.clone().into())),
                    (check.data, None),
                    &mut check.violations,
                )?,
            }
        }
        Ok(())
    }

    /// `items`, `prefixItems` and `additionalItems`.
    fn items(&mut self, check: &mut KeywordCheck<'_>, items: &[Value]) -> Result<()> {
        if let Some(schemas) = check.rule.as_list() {
            for (index, (item, schema)) in items.iter().zip(schemas).enumerate() {
                self.descend(
                    (schema, Some(index.into())),
                    (item, Some(index.into())),
                    &mut check.violations,
                )?;
            }
            return Ok(());
        }
        let count = |name: &str| check.schema.get(name).and_then(Value::as_list).map(<[Value]>::len);
        let is_additional = check.keyword == "additionalItems";
        let is_current = self.root.draft == SchemaDraft::Current;
        let start = match (is_additional, is_current) {
            (true, _) => count("items").unwrap_or(items.len()),
            (false, true) => count("prefixItems").unwrap_or(0),
            (false, false) => 0,
        };
        let extras = items.get(start..).unwrap_or_default();
        if check.rule.as_bool() != Some(false) || extras.is_empty() || !(is_additional || is_current) {
            for (index, item) in items.iter().enumerate().skip(start) {
                self.descend((check.rule, None), (item, Some(index.into())), &mut check.violations)?;
            }
            return Ok(());
        }
        let listed = extras.iter().map(repr).collect::<Result<Vec<_>>>()?.join(", ");
        let noun = if start == 1 { "item" } else { "items" };
        let message = match (is_additional, extras.len()) {
            (true, 1) => format!("Additional items are not allowed ({listed} was unexpected)"),
            (true, _) => format!("Additional items are not allowed ({listed} were unexpected)"),
            (false, 1) => format!("Expected at most {start} {noun} but found 1 extra: {listed}"),
            (false, extra) => format!("Expected at most {start} {noun} but found {extra} extra: [{listed}]"),
        };
        check.report(message, Vec::new(), &mut self.budget)
    }

    fn contains(&mut self, check: &mut KeywordCheck<'_>, items: &[Value]) -> Result<()> {
        let mut count = 0;
        for item in items {
            count += u64::from(self.accepts(check.rule, item)?);
        }
        let is_current = self.root.draft == SchemaDraft::Current;
        let bound = |name: &str| check.schema.get(name).and_then(Value::as_u64).filter(|_| is_current);
        let min = bound("minContains").unwrap_or(1);
        let max = bound("maxContains").unwrap_or(u64::MAX);
        let message = match count {
            _ if (min..=max).contains(&count) => return Ok(()),
            0 if is_current => {
                format!("{} does not contain items matching the given schema", repr(check.data)?)
            }
            0 => format!("None of {} are valid under the given schema", repr(check.data)?),
            _ if count > max => {
                check.keyword = "maxContains";
                format!("Too many items match the given schema (expected at most {max})")
            }
            _ => {
                check.keyword = "minContains";
                format!(
                    "Too few items match the given schema (expected at least {min} but only {count} matched)"
                )
            }
        };
        check.report(message, Vec::new(), &mut self.budget)
    }
}

fn sorted_names<'n>(names: impl Iterator<Item = &'n Text>) -> String {
    let mut names: Vec<_> = names.collect();
    names.sort_unstable();
    names.into_iter().map(|name| quote(name)).collect::<Vec<_>>().join(", ")
}
