//! Expands the config of a node: `vars` become values, and inputs that read the item are set apart.

use super::{TextSyntax, syntax::FieldSyntax, tags, value::ComputedValue};
use crate::{
    Error, Map, NodeConfig, RegisteredType, Registry, Result, Text, Value,
    validate::{Issue, Nesting},
    workflow::VAR_MISSING,
};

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
    pub(crate) fn new(
        config: &Map,
        registered: &RegisteredType,
        nesting: &Nesting,
    ) -> Result<Self, Vec<Issue>> {
        let mut expanded = Self { constants: Map::with_capacity(config.len()), computed: Vec::new() };
        let mut errors = Vec::new();
        for (name, value) in config {
            if let Err(error) = expanded.add(name, value, config, registered, nesting) {
                errors.push(error.at(format!("config.{name}")));
            }
        }
        if errors.is_empty() {
            return Ok(expanded);
        }
        Err(errors.iter().filter(|error| error.code() != VAR_MISSING).map(Issue::from_error).collect())
    }

    /// Returns the computed texts by name, each with the start that it has for every item.
    pub(crate) fn constant_starts(&self) -> Vec<(Text, String)> {
        self.computed
            .iter()
            .filter_map(|(name, value)| Some((name.clone(), value.constant_start()?)))
            .collect()
    }

    /// Escapes the computed texts that a nested workflow passes to a path, a topic or a URL. Only the `configured` node
    /// knows where they go. A text that is a single tag passes a value on, and stays as it is.
    pub(crate) fn escape_for_scope(
        &mut self,
        config: &Map,
        configured: &NodeConfig,
        nesting: &Nesting,
    ) -> Result<()> {
        let Some(scope) = configured.scope() else { return Ok(()) };
        for (name, computed) in &mut self.computed {
            let (ComputedValue::Text(_), Some(written)) = (&*computed, config.get(name)) else { continue };
            let Some(input) = configured.ports.input(name) else { continue };

            if let Some(text) = scope.fed_inputs(input).find_map(|(node, input)| node.escaped_syntax(input)) {
                *computed = ComputedValue::compile(written, FieldSyntax::of_input(text), nesting)?;
            }
        }
        Ok(())
    }

    fn add(
        &mut self,
        name: &Text,
        value: &Value,
        config: &Map,
        registered: &RegisteredType,
        nesting: &Nesting,
    ) -> Result<()> {
        if !mentions(value, "{{") && !mentions(value, "vars.") {
            self.constants.insert(name.clone(), value.clone());
            return Ok(());
        }

        let syntax = FieldSyntax::of_parameter(registered, name);
        if registered.is_static(name) || syntax.text == TextSyntax::Verbatim {
            self.constants.insert(name.clone(), bind_static(value, syntax, nesting)?);
        } else if let (TextSyntax::Sql { parameters: input }, Some(text)) = (syntax.text, value.as_str()) {
            let (statement, parameters) = ComputedValue::compile_sql(text, nesting)?;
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
            self.set(name.clone(), ComputedValue::compile(value, syntax, nesting)?);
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

/// Returns the value of a var of a sub-flow, whose tags may read the vars around it. A single tag passes a secret on.
pub(crate) fn bind_var(value: &Value, is_secret: bool, nesting: &Nesting) -> Result<Value> {
    let mut syntax = FieldSyntax::of_input(TextSyntax::Plain);
    syntax.takes_secret = is_secret;
    bind_static(value, syntax, nesting)
}

/// Rewrites data so that [`bind_var`] returns it as it is.
pub(crate) fn escape_data(value: &Value) -> Value {
    escape(value, FieldSyntax::of_input(TextSyntax::Plain))
}

/// Returns whether a text in `value` contains `pattern`.
pub(crate) fn mentions(value: &Value, pattern: &str) -> bool {
    match value {
        Value::Str(text) => text.contains(pattern),
        Value::List(items) => items.iter().any(|item| mentions(item, pattern)),
        Value::Map(map) => map.values().any(|value| mentions(value, pattern)),
        _ => false,
    }
}

/// Replaces the vars in the value of a static parameter.
fn bind_static(value: &Value, syntax: FieldSyntax<'_>, nesting: &Nesting) -> Result<Value> {
    match (value, syntax.text) {
        (_, TextSyntax::Verbatim) => Ok(value.clone()),
        (Value::List(items), _) => {
            let items = items.iter().map(|item| bind_static(item, syntax, nesting));
            items.collect::<Result<_>>().map(Value::list)
        }
        (Value::Map(map), _) => {
            let entries = map
                .iter()
                .map(|(name, value)| Ok((name.clone(), bind_static(value, syntax.entry(name), nesting)?)));
            entries.collect::<Result<Map>>().map(Value::from)
        }
        (Value::Str(text), TextSyntax::Expression) if text.trim_start().starts_with("{{") => {
            let error = Error::invalid("config.tag", "this parameter is an expression already");
            Err(error.with_hint("remove the braces around it"))
        }
        (Value::Str(text), TextSyntax::Expression) => tags::bind_expression(text, nesting).map(Value::from),
        (Value::Str(text), TextSyntax::Template) => tags::bind_template(text, nesting).map(Value::from),
        (Value::Str(_), _) => {
            let ComputedValue::Constant(value) = ComputedValue::compile(value, syntax, nesting)? else {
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
        let syntax = FieldSyntax::of_parameter(registered, name);
        let escaped = match syntax.text {
            TextSyntax::Verbatim if name == "steps" => escape_actions(value, registry),
            _ => escape(value, syntax),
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

fn escape(value: &Value, syntax: FieldSyntax<'_>) -> Value {
    match (value, syntax.text) {
        (_, TextSyntax::Verbatim | TextSyntax::Expression | TextSyntax::Template) => value.clone(),
        (Value::Str(text), TextSyntax::Plain) => text.replace("{{", "{{ '{{' }}").into(),
        (Value::Str(text), _) => text.replace("{{", "{{ '{{'|safe }}").into(),
        (Value::List(items), _) => items.iter().map(|item| escape(item, syntax)).collect(),
        (Value::Map(map), _) => {
            let entries = map.iter().map(|(name, value)| (name.clone(), escape(value, syntax.entry(name))));
            entries.collect::<Map>().into()
        }
        _ => value.clone(),
    }
}
