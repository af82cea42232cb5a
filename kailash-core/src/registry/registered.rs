//! A registered node type: its spec, its schema and the source of its nodes.

use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

use serde_json::Value as Json;

use super::{
    FieldRoles, NodeConfig, Registry,
    config_parsing::{
        EmptyConfig, NodeSource, configure_item_form, configure_parsed, configure_shared, field_issues, parse,
    },
    config_schema::{struct_schema, with_inputs},
    durations,
    field_roles::undeclared_fields,
    function::{FunctionTypes, Signature},
    suggest::misspelling_of,
};
use crate::{
    Error, Kind, Map, Value,
    import::SdkNode,
    node::{Body, BuildContext, Configured, Input, NodeType, Role, SharedNode, Spec, TextSyntax},
    validate::{Issue, Nesting},
};

/// The config key with which a function takes its struct whole, at the input `item`, instead of field by field.
pub(crate) const AS_ITEM: &str = "as_item";

/// A node type in a registry.
pub struct RegisteredType {
    spec: Spec,
    schema: OnceLock<Json>,
    roles: OnceLock<FieldRoles>,
    struct_schema: fn() -> Json,
    pub(super) source: NodeSource,
    sdk: fn(&str) -> SdkNode,
    /// The inputs that override other inputs, each with the inputs that it overrides.
    overrides: &'static [(&'static str, &'static [&'static str])],
    /// The code inputs of a type that lists them instead of giving them a role.
    listed_code_inputs: &'static [&'static str],
    reads_open_inputs: bool,
    /// The Rust types of a function node.
    function_types: FunctionTypes,
    /// The input and the node of a function whose config has [`AS_ITEM`].
    item_form: Option<(Input, SharedNode)>,
    syntax: fn(&str) -> TextSyntax,
    is_replaceable: bool,
}

/// A node type that consists only of a function that builds its body.
struct BodyOnlyNode<F>(F);

impl<F: Fn(&BuildContext<'_>) -> Result<Body, Error> + Send + Sync> Configured for BodyOnlyNode<F> {
    fn build(&self, cx: &BuildContext<'_>) -> Result<Body, Error> {
        (self.0)(cx)
    }
}

impl RegisteredType {
    pub(crate) fn of<T: NodeType>() -> Self {
        Self {
            spec: T::spec(),
            schema: OnceLock::new(),
            roles: OnceLock::new(),
            struct_schema: struct_schema::<T>,
            source: NodeSource::Parsed(parse::<T>),
            sdk: T::sdk,
            overrides: T::overrides(),
            listed_code_inputs: T::code_inputs(),
            reads_open_inputs: T::reads_open_inputs(),
            syntax: T::syntax,
            is_replaceable: false,
            function_types: FunctionTypes::default(),
            item_form: None,
        }
    }

    pub(crate) fn from_body(
        spec: Spec,
        code_inputs: &'static [&'static str],
        build: impl Fn(&BuildContext<'_>) -> Result<Body, Error> + Send + Sync + 'static,
    ) -> Self {
        Self { listed_code_inputs: code_inputs, ..Self::from_node(spec, Arc::new(BodyOnlyNode(build))) }
    }

    /// Creates a type without static parameters, whose nodes all share `node`.
    pub(crate) fn from_node(spec: Spec, node: SharedNode) -> Self {
        Self {
            spec,
            schema: OnceLock::new(),
            roles: OnceLock::new(),
            struct_schema: struct_schema::<EmptyConfig>,
            source: NodeSource::Shared(node),
            sdk: |_| SdkNode::new(),
            overrides: &[],
            listed_code_inputs: &[],
            reads_open_inputs: true,
            syntax: TextSyntax::of_name,
            is_replaceable: false,
            function_types: FunctionTypes::default(),
            item_form: None,
        }
    }

    /// Adds what the Rust types of a function tell beyond its ports.
    pub(super) fn with_signature(self, signature: Signature) -> Self {
        let mut schema = self.schema().clone();
        let function_types = signature.types.clone();
        signature.describe_inputs(&mut schema);
        Self { schema: schema.into(), function_types, ..self }
    }

    /// Returns whether both are functions, and the inputs of this one are the fields of the struct that `other` returns.
    #[doc(hidden)]
    pub fn takes_fields_of(&self, other: &Self) -> bool {
        self.function_types.argument.is_some() && self.function_types.argument == other.function_types.result
    }

    pub(super) fn with_item_form(self, input: Input, node: SharedNode) -> Self {
        Self { item_form: Some((input, node)), ..self }
    }

    /// Returns whether the type is a function that can take its struct whole.
    #[doc(hidden)]
    pub fn has_item_form(&self) -> bool {
        self.item_form.is_some()
    }

    /// Returns the kind of the items in the list that the function returns, or `Any` if that is not known.
    pub(crate) fn result_items(&self) -> Kind {
        self.function_types.result_items
    }

    /// Returns the kind of the items in the list that the function takes at `input`, or `Any` if that is not known.
    pub(crate) fn input_items(&self, input: &str) -> Kind {
        let found = self.function_types.input_items.iter().find(|(name, _)| name == input);
        found.map_or(Kind::Any, |(_, kind)| *kind)
    }

    pub(super) fn replaceable(self) -> Self {
        Self { is_replaceable: true, ..self }
    }

    pub(super) fn is_replaceable(&self) -> bool {
        self.is_replaceable
    }

    /// Returns the syntax of the text in `parameter`.
    pub(crate) fn syntax(&self, parameter: &str) -> TextSyntax {
        match self.role(parameter) {
            Some(role) => role.syntax(),
            None => (self.syntax)(parameter),
        }
    }

    /// Returns the roles of the static fields and the inputs, by name.
    #[must_use]
    pub fn roles(&self) -> &FieldRoles {
        self.roles.get_or_init(|| FieldRoles::of(&self.spec, self.schema()))
    }

    /// Returns the role of the static field or the input `name`, if it declares one.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<Role> {
        if self.listed_code_inputs.contains(&name) {
            return Some(Role::Code);
        }
        self.roles().entry(name)?.role()
    }

    /// Returns whether the side effects of such a node may reach beyond its host. They do unless the type is host-local or
    /// works on files, has no peer, and names no other target.
    #[must_use]
    pub fn reaches_outside(&self) -> bool {
        let is_file = |role: Role| matches!(role, Role::ReadFile | Role::WriteFile);
        let is_other_target = |role: Role| role.chooses_target() && !is_file(role);

        let is_local = self.spec.stays || self.roles().find(&is_file).is_some();
        !is_local || self.spec.has_peer || self.roles().find(&is_other_target).is_some()
    }

    /// Returns the paths of the fields and inputs that can hold text and have no role. No guard applies to those, so a
    /// test should expect none.
    #[must_use]
    pub fn undeclared_fields(&self) -> Vec<String> {
        undeclared_fields(self.schema())
    }

    /// Returns whether `name` is a static parameter.
    pub(crate) fn is_static(&self, name: &str) -> bool {
        self.schema()["properties"].get(name).is_some_and(|property| property.get("x-input").is_none())
    }

    pub(super) fn spec_mut(&mut self) -> &mut Spec {
        &mut self.spec
    }

    /// Returns the specification of the type.
    #[must_use]
    pub fn spec(&self) -> &Spec {
        &self.spec
    }

    /// Returns the JSON Schema (draft 2020-12) of the type's config: static parameters and inputs.
    #[must_use]
    pub fn schema(&self) -> &Json {
        self.schema.get_or_init(|| {
            let mut schema = with_inputs(&self.spec, (self.struct_schema)());
            durations::allow_text(&self.spec, &mut schema);
            schema
        })
    }

    /// Returns how the Kailash SDK for Python configures the type, which it calls `type_name`.
    pub(crate) fn sdk_node(&self, type_name: &str) -> SdkNode {
        let rules = (self.sdk)(type_name);
        match self.spec().failure_report {
            // The SDK leaves a reported failure in the results of its run.
            Some(report) => rules.set(report.setting, false),
            None => rules,
        }
    }

    /// Returns whether the config has a parameter or input called `name`.
    pub(crate) fn has_parameter(&self, name: &str) -> bool {
        self.schema()["properties"].get(name).is_some()
    }

    /// Returns the error for a config key that the type does not know.
    pub(crate) fn unknown_key_issue(&self, key: &str, value: &Value) -> Option<Issue> {
        if value.is_null() || self.has_parameter(key) {
            return None;
        }
        // The schema lacks the aliases of parameters, so only parsing tells. Null hides the keys within the value.
        field_issues(self, vec![(key, &Value::Null)]).into_iter().find(|issue| issue.code == "config.unknown")
    }

    /// Returns the inputs that input `name` overrides.
    #[must_use]
    pub fn overridden_by(&self, name: &str) -> &'static [&'static str] {
        self.overrides.iter().find(|(input, _)| *input == name).map_or(&[], |(_, others)| *others)
    }

    /// Returns [`NodeType::code_inputs`].
    #[must_use]
    pub fn code_inputs(&self) -> &'static [&'static str] {
        self.listed_code_inputs
    }

    /// Returns [`NodeType::reads_open_inputs`].
    #[must_use]
    pub fn reads_open_inputs(&self) -> bool {
        self.reads_open_inputs
    }

    /// Returns the input that `name` is probably a misspelling of, if the type would accept `name` and then ignore it.
    #[doc(hidden)]
    #[must_use]
    pub fn misspelt_input(&self, name: &str) -> Option<&str> {
        let ports = &self.spec.ports;
        if self.reads_open_inputs || ports.input(name).is_some() {
            return None;
        }
        misspelling_of(name, ports.inputs.iter().map(|input| input.name.as_str()))
    }

    /// Parses and validates the config of a node.
    ///
    /// # Errors
    /// All problems that were found.
    pub fn configure(
        &self,
        config: &Map,
        registry: &Registry,
        nesting: &Nesting,
    ) -> Result<NodeConfig, Vec<Issue>> {
        let rejections = self.rejections(config, registry, &nesting.resolve(""));
        if !rejections.is_empty() {
            return Err(rejections);
        }

        let config = &*durations::as_numbers(self, config)?;
        if let Some((input, node)) = &self.item_form
            && config.get(AS_ITEM) == Some(&Value::Bool(true))
        {
            return configure_item_form(self, input, node, config);
        }
        match &self.source {
            NodeSource::Parsed(parse) => configure_parsed(self, *parse, config, registry, nesting),
            NodeSource::Shared(node) => configure_shared(self, node, config),
        }
    }

    /// Returns what the guards of `registry` have against a node with `config`, whose paths start at `folder`.
    fn rejections(&self, config: &Map, registry: &Registry, folder: &Path) -> Vec<Issue> {
        let mut issues = Vec::new();
        for guard in &registry.guards {
            let of_node = guard.check_in(&self.spec, config, folder);
            if !of_node.is_empty() {
                issues.extend(of_node);
                continue;
            }

            for (name, value) in config {
                let Some(roles) = self.roles().entry(name) else { continue };
                if let Err(error) =
                    roles.visit(value, Some(config), &mut |value| guard.check_value(value, folder))
                {
                    issues.push(Issue::from_error(&error).at(format!("config.{name}")));
                }
            }
        }
        issues
    }
}
