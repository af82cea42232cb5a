//! Expands the config of a node: `vars` become values, and inputs that read the item are set apart.

use super::{
    TextSyntax,
    tags::{self, Piece},
    value::ComputedValue,
};
use crate::{
    Error, Map, RegisteredType, Registry, Result, Text, Value,
    secrets::Secrecy,
    validate::Issue,
    workflow::{VAR_MISSING, Vars},
};

/// The parameters that take a secret reference although their names do not suggest a secret.
const SECRET_PARAMETERS: [&str; 3] = ["auth", "connection_string", "environment"];

/// A config without tags, and the inputs that are missing from it because they depend on the item.
pub(crate) struct ExpandedConfig {
    pub(crate) constants: Map,
    pub(super) computed: Vec<(Text, ComputedValue)>,
}

impl ExpandedConfig {
    /// Expands `config`, which belongs to a node of the type `registered`.
    ///
    /// # Errors
    /// The problems of its tags. The list is empty if only vars lack a value, which is reported once for the document.
    pub(crate) fn new(config: &Map, registered: &RegisteredType, vars: &Vars) -> Result<Self, Vec<Issue>> {
        let mut expanded = Self { constants: Map::with_capacity(config.len()), computed: Vec::new() };
        let mut errors = Vec::new();
        for (name, value) in config {
            if let Err(error) = expanded.add(name, value, config, registered, vars) {
                errors.push(error.at(format!("config.{name}")));
            }
        }
        if errors.is_empty() {
            return Ok(expanded);
        }
        Err(errors.iter().filter(|error| error.code() != VAR_MISSING).map(Issue::from_error).collect())
    }

    fn add(
        &mut self,
        name: &Text,
        value: &Value,
        config: &Map,
        registered: &RegisteredType,
        vars: &Vars,
    ) -> Result<()> {
        let syntax = registered.syntax(name);
        if !mentions(value, "{{") && !mentions(value, "vars.") || syntax == TextSyntax::Verbatim {
            self.constants.insert(name.clone(), value.clone());
        } else if registered.is_static(name) {
            self.constants.insert(name.clone(), bind_static(value, syntax, takes_secret(name), vars)?);
        } else if let (TextSyntax::Sql { parameters: input }, Some(text)) = (syntax, value.as_str()) {
            let (statement, parameters) = ComputedValue::compile_sql(text, vars)?;
            self.constants.insert(name.clone(), statement);
            if !parameters.is_empty() {
                if config.contains_key(input) {
                    let error = Error::invalid(
                        "config.tag",
                        format!("the statement has tags, and `{input}` is set too"),
                    );
                    return Err(
                        error.with_hint(format!("write each value in the statement, and remove `{input}`"))
                    );
                }
                self.set(input.into(), ComputedValue::list(parameters));
            }
        } else {
            self.set(name.clone(), ComputedValue::compile(value, syntax, vars)?);
        }
        Ok(())
    }

    fn set(&mut self, name: Text, value: ComputedValue) {
        match value {
            ComputedValue::Constant(value) => drop(self.constants.insert(name, value)),
            value => self.computed.push((name, value)),
        }
    }
}

/// Returns whether a text in `value` contains `pattern`.
fn mentions(value: &Value, pattern: &str) -> bool {
    match value {
        Value::Str(text) => text.contains(pattern),
        Value::List(items) => items.iter().any(|item| mentions(item, pattern)),
        Value::Map(map) => map.values().any(|value| mentions(value, pattern)),
        _ => false,
    }
}

fn takes_secret(name: &str) -> bool {
    SECRET_PARAMETERS.contains(&name) || Secrecy::of(name) >= Secrecy::Likely
}

/// Returns the syntax of the entry `name` of a static map in a parameter of `outer` syntax.
fn entry_syntax(name: &str, outer: TextSyntax) -> TextSyntax {
    if matches!(outer, TextSyntax::Plain | TextSyntax::Entries) { TextSyntax::of_name(name) } else { outer }
}

/// Replaces the vars in the value of a static parameter.
fn bind_static(value: &Value, syntax: TextSyntax, allows_secret: bool, vars: &Vars) -> Result<Value> {
    match (value, syntax) {
        (_, TextSyntax::Verbatim) => Ok(value.clone()),
        (Value::List(items), _) => {
            let items = items.iter().map(|item| bind_static(item, syntax, allows_secret, vars));
            items.collect::<Result<_>>().map(Value::list)
        }
        (Value::Map(map), _) => {
            let entries = map.iter().map(|(name, value)| {
                let allows_secret = allows_secret || takes_secret(name);
                Ok((name.clone(), bind_static(value, entry_syntax(name, syntax), allows_secret, vars)?))
            });
            entries.collect::<Result<Map>>().map(Value::from)
        }
        (Value::Str(text), TextSyntax::Expression) if text.trim_start().starts_with("{{") => {
            let error = Error::invalid("config.tag", "this parameter is an expression already");
            Err(error.with_hint("remove the braces around it"))
        }
        (Value::Str(text), TextSyntax::Expression) => tags::bind_expression(text, vars).map(Value::from),
        (Value::Str(text), TextSyntax::Template) => tags::bind_template(text, vars).map(Value::from),
        (Value::Str(text), _) => {
            if let (true, [Piece::Tag(source)]) = (allows_secret, &tags::split(text)?[..])
                && let Some(name) = tags::only_var(source)
            {
                return vars.plain_or_reference(name).cloned();
            }
            let ComputedValue::Constant(value) = ComputedValue::compile(value, syntax, vars)? else {
                let message =
                    "this parameter is read when the workflow is built, so its tags can only read `vars`";
                let error = Error::invalid("config.static", message);
                return Err(error.with_hint("`kailash nodes NAME` shows which parameters are inputs"));
            };
            Ok(value)
        }
        _ => Ok(value.clone()),
    }
}

/// Rewrites a config of format 1 so that format 2.0 reads the same values from it.
pub(crate) fn escape_config(config: &Map, registered: &RegisteredType, registry: &Registry) -> Map {
    let entries = config.iter().map(|(name, value)| {
        let escaped = match registered.syntax(name) {
            TextSyntax::Verbatim if name == "steps" => escape_actions(value, registry),
            syntax => escape(value, syntax, registered.is_static(name)),
        };
        (name.clone(), escaped)
    });
    entries.collect()
}

/// Escapes the config of each node in `value`, such as the actions of a saga, which expand their own.
fn escape_actions(value: &Value, registry: &Registry) -> Value {
    match value {
        Value::List(items) => items.iter().map(|item| escape_actions(item, registry)).collect(),
        Value::Map(map) => {
            let registered = map.get("type").and_then(Value::as_str).and_then(|name| registry.get(name).ok());
            let entries = map.iter().map(|(name, value)| match (registered, value.as_map()) {
                (Some(registered), Some(config)) if name == "config" => {
                    (name.clone(), escape_config(config, registered, registry).into())
                }
                _ => (name.clone(), escape_actions(value, registry)),
            });
            entries.collect::<Map>().into()
        }
        _ => value.clone(),
    }
}

fn escape(value: &Value, syntax: TextSyntax, is_static: bool) -> Value {
    match (value, syntax) {
        (_, TextSyntax::Verbatim | TextSyntax::Expression | TextSyntax::Template) => value.clone(),
        (Value::Str(text), TextSyntax::Plain) => text.replace("{{", "{{ '{{' }}").into(),
        (Value::Str(text), _) => text.replace("{{", "{{ '{{'|safe }}").into(),
        (Value::List(items), _) => items.iter().map(|item| escape(item, syntax, is_static)).collect(),
        (Value::Map(map), _) => {
            let entries = map.iter().map(|(name, value)| {
                let syntax = if is_static { entry_syntax(name, syntax) } else { syntax.of_entry(name) };
                (name.clone(), escape(value, syntax, is_static))
            });
            entries.collect::<Map>().into()
        }
        _ => value.clone(),
    }
}
