//! Parses the config of a node into its static parameters and the values of its inputs.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    NodeConfig, RegisteredType, Registry,
    config_issue::{config_issue, unknown_parameter},
    registered::AS_ITEM,
};
use crate::{
    Error, Map, Value,
    node::{Configured, Input, NodeType, Ports, Setup, SharedNode},
    validate::{Issue, Nesting},
    value::{Mismatch, from_fields},
};

/// Parses the static parameters of a node. This and [`ParsedNode`] are all the code that exists once for each type.
pub(super) type ParseFn = fn(&[(&str, &Value)]) -> Result<Box<dyn ParsedNode>, Mismatch>;

/// A node whose static parameters are parsed, and that has yet to check them.
pub(super) trait ParsedNode {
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

pub(super) fn parse<T: NodeType>(fields: &[(&str, &Value)]) -> Result<Box<dyn ParsedNode>, Mismatch> {
    Ok(Box::new(from_fields::<T>(fields)?))
}

/// Where the nodes of a type come from.
pub(super) enum NodeSource {
    /// Each node is parsed from its static parameters.
    Parsed(ParseFn),
    /// The type has no static parameters, so its nodes share one instance.
    Shared(SharedNode),
}

/// No parameters.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct EmptyConfig {}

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
pub(super) fn configure_shared(
    registered: &RegisteredType,
    node: &SharedNode,
    config: &Map,
) -> Result<NodeConfig, Vec<Issue>> {
    let ports = &registered.spec().ports;
    let mut issues = field_issues(registered, static_fields(ports, config));
    let inputs = ports.inputs.iter().map(|input| input_value(input, config, &mut issues)).collect();
    if !issues.is_empty() {
        return Err(issues);
    }
    Ok(NodeConfig::new(Arc::clone(node), ports.clone(), registered.spec(), inputs))
}

/// Configures a function that takes its struct whole.
pub(super) fn configure_item_form(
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

    let ports = Ports { inputs: Arc::new([input.clone()]), ..registered.spec().ports.clone() };
    Ok(NodeConfig {
        takes_struct_whole: true,
        ..NodeConfig::new(Arc::clone(node), ports, registered.spec(), vec![value])
    })
}

pub(super) fn configure_parsed(
    registered: &RegisteredType,
    parse: ParseFn,
    config: &Map,
    registry: &Registry,
    nesting: &Nesting,
) -> Result<NodeConfig, Vec<Issue>> {
    let spec_ports = &registered.spec().ports;
    let fields = static_fields(spec_ports, config);
    let Ok(mut node) = parse(&fields) else {
        let mut issues = field_issues(registered, fields);
        for input in spec_ports.inputs.iter() {
            input_value(input, config, &mut issues);
        }
        return Err(issues);
    };

    let ports = spec_ports.clone();
    let effect = registered.spec().effect;
    let honours_key = registered.spec().honours_key;
    let mut setup = Setup {
        registry,
        config,
        ports,
        effect,
        honours_key,
        issues: Vec::new(),
        nesting: nesting.clone(),
        reads_time: false,
    };
    if let Err(error) = node.configure(&mut setup) {
        setup.issues.push(Issue::from_error(&error).in_config());
    }

    let Setup { ports, effect, honours_key, mut issues, reads_time, .. } = setup;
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
        reads_time,
        ..NodeConfig::new(node.into_shared(), ports, registered.spec(), inputs)
    })
}

/// Returns all reasons why `fields` are not the static parameters of the type.
pub(super) fn field_issues(registered: &RegisteredType, mut fields: Vec<(&str, &Value)>) -> Vec<Issue> {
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
