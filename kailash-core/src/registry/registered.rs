//! A registered node type: its spec, and the parsing of its config.

use std::sync::{Arc, OnceLock};

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;

use super::{
    NodeConfig, Registry,
    config_issue::{config_issue, unknown_parameter},
    config_schema::{struct_schema, with_inputs},
    function::{FunctionTypes, Signature},
    suggest::misspelling_of,
};
use crate::{
    Error, Kind, Map, Value,
    import::SdkNode,
    node::{Body, BuildContext, Configured, Input, NodeType, Ports, Setup, SharedNode, Spec, TextSyntax},
    validate::{Issue, Nesting},
    value::{Mismatch, from_fields},
};

/// Parses the static parameters of a node. This and [`ParsedNode`] are all the code that exists once for each type.
type ParseFn = fn(&[(&str, &Value)]) -> Result<Box<dyn ParsedNode>, Mismatch>;

/// A node whose static parameters are parsed, and that has yet to check them.
trait ParsedNode {
    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<(), Error>;

    fn into_shared(self: Box<Self>) -> SharedNode;
}

impl<T: NodeType> ParsedNode for T {
    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<(), Error> {
        NodeType::configure(self, setup)
    }

    fn into_shared(self: Box<Self>) -> SharedNode {
        let node: Box<dyn Configured> = self;
        node.into()
    }
}

fn parse<T: NodeType>(fields: &[(&str, &Value)]) -> Result<Box<dyn ParsedNode>, Mismatch> {
    Ok(Box::new(from_fields::<T>(fields)?))
}

/// Where the nodes of a type come from.
enum NodeSource {
    /// Each node is parsed from its static parameters.
    Parsed(ParseFn),
    /// The type has no static parameters, so its nodes share one instance.
    Shared(SharedNode),
}

/// The config key with which a function takes its struct whole, at the input `item`, instead of field by field.
pub(crate) const AS_ITEM: &str = "as_item";

/// A node type in a registry.
pub struct RegisteredType {
    spec: Spec,
    schema: OnceLock<Json>,
    struct_schema: fn() -> Json,
    source: NodeSource,
    sdk: fn(&str) -> SdkNode,
    /// The inputs that override other inputs, each with the inputs that it overrides.
    overrides: &'static [(&'static str, &'static [&'static str])],
    code_inputs: &'static [&'static str],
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

/// No parameters.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct EmptyConfig {}

impl RegisteredType {
    pub(crate) fn of<T: NodeType>() -> Self {
        Self {
            spec: T::spec(),
            schema: OnceLock::new(),
            struct_schema: struct_schema::<T>,
            source: NodeSource::Parsed(parse::<T>),
            sdk: T::sdk,
            overrides: T::overrides(),
            code_inputs: T::code_inputs(),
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
        Self { code_inputs, ..Self::from_node(spec, Arc::new(BodyOnlyNode(build))) }
    }

    /// Creates a type without static parameters, whose nodes all share `node`.
    pub(crate) fn from_node(spec: Spec, node: SharedNode) -> Self {
        Self {
            spec,
            schema: OnceLock::new(),
            struct_schema: struct_schema::<EmptyConfig>,
            source: NodeSource::Shared(node),
            sdk: |_| SdkNode::new(),
            overrides: &[],
            code_inputs: &[],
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
    pub(crate) fn takes_fields_of(&self, other: &Self) -> bool {
        self.function_types.argument.is_some() && self.function_types.argument == other.function_types.result
    }

    pub(super) fn with_item_form(self, input: Input, node: SharedNode) -> Self {
        Self { item_form: Some((input, node)), ..self }
    }

    /// Returns whether the type is a function that can take its struct whole.
    pub(crate) fn has_item_form(&self) -> bool {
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
        if self.code_inputs.contains(&parameter) { TextSyntax::Verbatim } else { (self.syntax)(parameter) }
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
        self.schema.get_or_init(|| with_inputs(&self.spec, (self.struct_schema)()))
    }

    /// Returns how the Kailash SDK for Python configures the type, which it calls `type_name`.
    pub(crate) fn sdk_node(&self, type_name: &str) -> SdkNode {
        (self.sdk)(type_name)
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

    /// Returns the inputs whose values the type executes as code.
    #[must_use]
    pub fn code_inputs(&self) -> &'static [&'static str] {
        self.code_inputs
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
        let folder = nesting.resolve("");
        let rejections: Vec<Issue> =
            registry.guards.iter().flat_map(|guard| guard.check_in(&self.spec, config, &folder)).collect();
        if !rejections.is_empty() {
            return Err(rejections);
        }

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
}

/// Returns the entries of `config` that are static parameters. Null counts as absent.
fn static_fields<'c>(ports: &Ports, config: &'c Map) -> Vec<(&'c str, &'c Value)> {
    let mut fields = Vec::new();
    for (key, value) in config.iter() {
        if ports.input(key).is_none() && !value.is_null() {
            fields.push((key.as_str(), value));
        }
    }
    fields
}

/// Configures a type that has inputs but no static parameters.
fn configure_shared(
    registered: &RegisteredType,
    node: &SharedNode,
    config: &Map,
) -> Result<NodeConfig, Vec<Issue>> {
    let ports = &registered.spec.ports;
    let mut issues = field_issues(registered, static_fields(ports, config));
    let inputs = ports.inputs.iter().map(|input| input_value(input, config, &mut issues)).collect();
    if !issues.is_empty() {
        return Err(issues);
    }
    Ok(NodeConfig::new(Arc::clone(node), ports.clone(), &registered.spec, inputs))
}

/// Configures a function that takes its struct whole.
fn configure_item_form(
    registered: &RegisteredType,
    input: &Input,
    node: &SharedNode,
    config: &Map,
) -> Result<NodeConfig, Vec<Issue>> {
    let mut issues = Vec::new();
    for (key, _) in config {
        if key != AS_ITEM && *key != input.name {
            let message = format!("`{key}` cannot be set, because the function takes its argument whole");
            let issue = Issue::error("config.unknown", message).hint(format!("remove it, or `{AS_ITEM}`"));
            issues.push(issue.at(format!("config.{key}")));
        }
    }
    let value = input_value(input, config, &mut issues);
    if !issues.is_empty() {
        return Err(issues);
    }

    let ports = Ports { inputs: Arc::new([input.clone()]), ..registered.spec.ports.clone() };
    Ok(NodeConfig {
        takes_struct_whole: true,
        ..NodeConfig::new(Arc::clone(node), ports, &registered.spec, vec![value])
    })
}

fn configure_parsed(
    registered: &RegisteredType,
    parse: ParseFn,
    config: &Map,
    registry: &Registry,
    nesting: &Nesting,
) -> Result<NodeConfig, Vec<Issue>> {
    let spec_ports = &registered.spec.ports;
    let fields = static_fields(spec_ports, config);
    let Ok(mut node) = parse(&fields) else {
        let mut issues = field_issues(registered, fields);
        for input in spec_ports.inputs.iter() {
            input_value(input, config, &mut issues);
        }
        return Err(issues);
    };

    let ports = spec_ports.clone();
    let effect = registered.spec.effect;
    let honours_key = registered.spec.honours_key;
    let mut setup =
        Setup { registry, config, ports, effect, honours_key, issues: Vec::new(), nesting: nesting.clone() };
    if let Err(error) = node.configure(&mut setup) {
        setup.issues.push(Issue::from_error(&error).in_config());
    }

    let Setup { ports, effect, honours_key, mut issues, .. } = setup;
    let inputs = ports.inputs.iter().map(|input| input_value(input, config, &mut issues)).collect();
    if issues.iter().any(Issue::is_error) {
        // A mapping that is rejected leaves the variables that it was meant for without a value.
        issues.retain(|issue| issue.code != "input.out_of_reach");
        return Err(issues);
    }
    Ok(NodeConfig {
        effect,
        honours_key,
        warnings: issues,
        ..NodeConfig::new(node.into_shared(), ports, &registered.spec, inputs)
    })
}

/// Returns all reasons why `fields` are not the static parameters of the type.
fn field_issues(registered: &RegisteredType, mut fields: Vec<(&str, &Value)>) -> Vec<Issue> {
    let mut issues = Vec::new();
    loop {
        let mismatch = match &registered.source {
            NodeSource::Parsed(parse) => parse(&fields).err(),
            NodeSource::Shared(_) => from_fields::<EmptyConfig>(&fields).err(),
        };
        let Some(mismatch) = mismatch else { return issues };

        let message = mismatch.to_string();
        // The missing field may be a misspelled one that is already reported as unknown.
        if !issues.is_empty() && message.starts_with("missing field") {
            return issues;
        }
        issues.push(config_issue(registered, mismatch.path(), &message));

        // Removing an unknown parameter reveals the next problem. Any other error hides the later ones.
        let field_count = fields.len();
        let unknown = unknown_parameter(mismatch.path(), &message);
        fields.retain(|(name, _)| Some(*name) != unknown);
        if fields.len() == field_count {
            return issues;
        }
    }
}

fn input_value(input: &Input, config: &Map, issues: &mut Vec<Issue>) -> Option<Value> {
    let value = config.get(&input.name).filter(|value| !value.is_null())?;
    if !input.kind.accepts(value) {
        let message = format!("`{}` expects {}, not {}", input.name, input.kind, value.kind());
        issues.push(Issue::error("config.kind", message).at(format!("config.{}", input.name)));
    }
    Some(value.clone())
}
