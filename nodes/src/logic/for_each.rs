//! The `ForEach` node: runs a nested workflow for each item of a list.

use std::collections::BTreeMap;

use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, NodeType, OnItemError, Ports, Repeat, Role, Scope, Setup, Spec, TextSyntax},
    ports,
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    mapping::{InputEnds, OutputEnd},
    nested::{self, ExtraKeys, MappedInput, NestedWorkflowIndex},
};

const STATIC_PARAMS: [&str; 7] =
    ["workflow", "workflow_file", "item", "output", "input_mapping", "max_concurrency", "on_error"];

/// Runs a workflow once for each item of a list.
#[derive(Deserialize, JsonSchema)]
pub struct ForEach {
    /// The workflow that is run for each item, as a document in any form.
    #[serde(default, alias = "workflow_dict")]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    #[schemars(transform = Role::Verbatim)]
    workflow: Option<Value>,
    /// The path of a JSON or YAML file with the workflow. An alternative to `workflow`.
    #[serde(default, alias = "workflow_path")]
    #[schemars(transform = Role::DocumentFile)]
    workflow_file: Option<String>,
    /// The inner input that receives the item, or a list of such inputs: `node.parameter`, or a map of `node` and
    /// `parameter`.
    item: InputEnds,
    /// The inner output to collect: `node.output` with an optional dot path, or a map of `node` and `output`. Optional
    /// if the inner workflow ends in a single output.
    #[serde(default)]
    output: Option<OutputEnd>,
    /// Additional inputs of this node that are the same for every item, each mapped to the inner input that receives
    /// it.
    #[serde(default)]
    input_mapping: BTreeMap<String, InputEnds>,
    /// The maximum number of items processed concurrently, at least 1.
    #[serde(default = "default_concurrency")]
    max_concurrency: usize,
    /// How to handle a failed item: `fail` fails the node, `null` uses null as its result.
    #[serde(default)]
    on_error: OnItemError,
    #[serde(flatten)]
    #[schemars(skip)]
    rest: ExtraKeys,
    #[serde(skip)]
    scope: Option<Scope>,
}

fn default_concurrency() -> usize {
    10
}

ports! {
    inputs In {
        ITEMS as Data: required(Kind::List, "The items."),
    }
    outputs Out {
        RESULTS: new(Kind::List, "The result of the workflow for each item, in item order."),
    }
}

impl NodeType for ForEach {
    fn spec() -> Spec {
        Spec::new(
            "ForEach",
            "logic",
            "Runs a workflow once for each item of a list and collects the results.",
        )
        .ports(In)
        .config_ports()
        .ports(Out)
    }

    fn syntax(parameter: &str) -> TextSyntax {
        nested::syntax(parameter)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.max_concurrency == 0 {
            let issue = Issue::error("config.max_concurrency", "max_concurrency must be at least 1");
            setup.issues.push(issue.at("config.max_concurrency"));
        }
        let file = self.workflow_file.as_deref();
        let Some(document) = nested::load_document(self.workflow.as_ref(), file, setup) else {
            return Ok(());
        };
        let item = MappedInput { name: "items".into(), ends: self.item.ends(&document) };
        let shared = self.input_mapping.iter();
        let shared: Vec<MappedInput> = shared
            .map(|(name, ends)| MappedInput { name: name.into(), ends: ends.ends(&document) })
            .collect();
        let output = self.output.as_ref().map(|output| output.end(&document));
        let fed: Vec<_> = [&item].into_iter().chain(&shared).flat_map(|mapped| mapped.ends.clone()).collect();
        let Some(workflow) = nested::build_workflow(document, &fed, file, setup) else { return Ok(()) };
        let index = NestedWorkflowIndex::new(&workflow);
        let (_, mut feeds) = nested::map_input(&index, &item, 0, "config.item", setup);
        let mut inputs = setup.ports.inputs.to_vec();
        for (outer, mapped) in (1..).zip(&shared) {
            let location = format!("config.input_mapping.{}", mapped.name);
            let (input, fed) = nested::map_input(&index, mapped, outer, &location, setup);
            inputs.push(input);
            feeds.extend(fed);
        }
        let exits = nested::exit_outputs(&index);
        let output = output.or_else(|| (exits.len() == 1).then(|| exits[0].1.clone()));
        let tap = match output {
            Some(end) => nested::map_output(&index, &end, "config.output", setup),
            None => {
                let candidates: Vec<String> =
                    exits.iter().map(|(_, (node, name))| format!("{node}.{name}")).collect();
                let issue =
                    Issue::error("workflow.output.unclear", "`output` must name the inner output to collect");
                setup
                    .issues
                    .push(issue.at("config.output").hint(format!("one of: {}", candidates.join(", "))));
                None
            }
        };
        nested::check_fed(&index, &feeds, setup);
        nested::check_names(self.rest.keys(), &inputs, &STATIC_PARAMS, setup);
        let outputs = setup.ports.outputs.clone();
        setup.ports = Ports { inputs: inputs.into(), outputs, open_inputs: false };
        let repeat =
            Repeat::ForEach { items: 0, max_concurrency: self.max_concurrency, on_error: self.on_error };
        self.scope = tap.map(|tap| Scope { workflow, feeds, taps: vec![tap], repeat });
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let scope = self.scope.clone();
        scope.map(Body::scope).ok_or_else(|| Error::internal("a foreach was not configured"))
    }

    fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{NodeConfig, Registry, Services, Text, node::Whole, validate::Nesting, value};

    use super::*;

    fn configure(config: &Value) -> Result<NodeConfig, Vec<Issue>> {
        let mut registry = Registry::new();
        crate::logic::register(&mut registry).unwrap();
        registry.get("ForEach").unwrap().configure(config.as_map().unwrap(), &registry, &Nesting::default())
    }

    fn multiply_workflow() -> Value {
        value!({
            "nodes": [{"id": "calc", "type": "Expression", "config": {"expression": "x * factor"}}],
            "connections": [],
        })
    }

    #[test]
    fn the_item_and_shared_inputs_are_fed() {
        let config = value!({
            "workflow": (multiply_workflow()), "item": "calc.x", "output": "calc.result", "max_concurrency": 3, "on_error": "null",
            "input_mapping": {"factor": "calc.factor"}, "factor": 2,
        });
        let node = configure(&config).unwrap();
        let inputs: Vec<&str> = node.ports.inputs.iter().map(|input| input.name.as_str()).collect();
        assert_eq!(inputs, ["items", "factor"]);
        assert_eq!(node.inputs[1], Some(value!(2)));
        let cx = BuildContext { services: &Services::default(), node: &Text::from("each"), inputs: &[] };
        let Some(Whole::Scope(scope)) = node.build(&cx).unwrap().whole else {
            panic!("a foreach has a scope")
        };
        let repeat = &scope.repeat;
        assert!(
            matches!(repeat, Repeat::ForEach { items: 0, max_concurrency: 3, on_error: OnItemError::Null }),
            "{repeat:?}"
        );
        assert_eq!(scope.feeds.iter().map(|feed| feed.outer).collect::<Vec<_>>(), [0, 1]);
    }

    #[test]
    fn output_is_optional_only_with_a_single_candidate() {
        assert!(configure(&value!({"workflow": (multiply_workflow()), "item": "calc.x"})).is_ok());
        let switch =
            value!({"nodes": [{"id": "s", "type": "Switch", "config": {"value": 1}}], "connections": []});
        let issues = configure(&value!({"workflow": switch, "item": "s.input_data"})).unwrap_err();
        assert_eq!(issues[0].code, "workflow.output.unclear");
        assert!(issues[0].hint.as_deref().unwrap().contains("s.true_output"));
    }

    #[test]
    fn config_mistakes_are_reported() {
        let config = value!({"workflow": (multiply_workflow()), "item": "clac.x", "max_concurrency": 0, "max_concurency": 2});
        let issues = configure(&config).unwrap_err();
        let codes: Vec<&str> = issues.iter().map(|issue| issue.code.as_str()).collect();
        assert_eq!(codes, ["config.max_concurrency", "workflow.node.unknown", "config.unknown"]);
        assert_eq!(issues[2].hint.as_deref(), Some("did you mean `max_concurrency`?"));
    }
}
