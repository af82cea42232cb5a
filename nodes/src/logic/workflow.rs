//! The `Workflow` node: runs a nested workflow as a single node.

use std::collections::BTreeMap;

use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, NodeType, Output, Ports, Repeat, Role, Scope, Setup, Spec, Tap, TextSyntax},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    mapping::{InputEnds, OutputEnd, PortRef},
    nested::{self, ExtraKeys, MappedInput, NestedWorkflowIndex},
};

const STATIC_PARAMS: [&str; 4] = ["workflow", "workflow_file", "input_mapping", "output_mapping"];
const RESULTS: &str = "results";

/// Runs a workflow as one node.
///
/// Without mappings, the `inputs` and `outputs` that the inner document declares are the ports of this node. If it
/// declares no inputs, every unconnected inner input is an input named `{node}_{input}`. If it declares no outputs, every
/// output of a node without successors is an output named `{node}_{output}`, beside `results`.
#[derive(Deserialize, JsonSchema)]
pub struct Workflow {
    /// The inner workflow, as a document in any form.
    #[serde(default, alias = "workflow_dict")]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    #[schemars(transform = Role::Verbatim)]
    workflow: Option<Value>,
    /// The path of a JSON or YAML file with the inner workflow. An alternative to `workflow`.
    #[serde(default, alias = "workflow_path")]
    #[schemars(transform = Role::DocumentFile)]
    workflow_file: Option<String>,
    /// The inputs of this node, each mapped to one inner input or a list of them: `node.parameter`, or a map of `node`
    /// and `parameter`.
    #[serde(default)]
    input_mapping: Option<BTreeMap<String, InputEnds>>,
    /// The outputs of this node, each mapped to an inner output: `node.output` with an optional dot path, or a map of
    /// `node` and `output`.
    #[serde(default)]
    output_mapping: Option<BTreeMap<String, OutputEnd>>,
    #[serde(flatten)]
    #[schemars(skip)]
    rest: ExtraKeys,
    #[serde(skip)]
    scope: Option<Scope>,
}

impl NodeType for Workflow {
    fn spec() -> Spec {
        Spec::new("Workflow", "logic", "Runs a workflow as one node of another workflow.")
            .outputs([results_output()])
            .config_ports()
    }

    fn syntax(parameter: &str) -> TextSyntax {
        nested::syntax(parameter)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        let file = self.workflow_file.as_deref();
        let Some(document) = nested::load_document(self.workflow.as_ref(), file, setup) else {
            return Ok(());
        };
        let entries = self.input_mapping.iter().flatten();
        let mut mapped: Vec<MappedInput> = entries
            .map(|(name, ends)| MappedInput { name: name.into(), ends: ends.ends(&document) })
            .collect();
        let mapped_outputs = self.output_mapping.as_ref().map(|mapping| {
            mapping.iter().map(|(name, end)| (name.into(), end.end(&document))).collect::<Vec<_>>()
        });
        let fed: Vec<_> = mapped.iter().flat_map(|mapped| mapped.ends.clone()).collect();
        let Some(workflow) = nested::build_workflow(document, &fed, file, setup) else { return Ok(()) };
        let index = NestedWorkflowIndex::new(&workflow);
        if self.input_mapping.is_none() {
            mapped = nested::all_inputs(&index);
        }
        let mut inputs = Vec::with_capacity(mapped.len());
        let mut feeds = Vec::with_capacity(mapped.len());
        for (outer, mapped) in mapped.iter().enumerate() {
            let location = format!("config.input_mapping.{}", mapped.name);
            let (input, fed) = nested::map_input(&index, mapped, outer, &location, setup);
            inputs.push(input);
            feeds.extend(fed);
        }
        let declared = workflow.outputs().filter(|_| mapped_outputs.is_none());
        let (mut outputs, taps): (Vec<Output>, Vec<Tap>) = match declared {
            Some(declared) => declared.iter().map(|output| nested::declared_port(&workflow, output)).unzip(),
            None => {
                let is_implied = mapped_outputs.is_none();
                let ends = mapped_outputs.unwrap_or_else(|| nested::exit_outputs(&index));
                let ports = ends.iter().filter_map(|(name, end)| mapped_port(&index, name, end, setup));
                ports.map(|(output, tap)| (output, Tap { is_implied, ..tap })).unzip()
            }
        };
        // `results` would expose the values that a declaration leaves out.
        let has_results = declared.is_none() && outputs.iter().all(|output| output.name != RESULTS);
        let results_at = has_results.then_some(outputs.len());
        if results_at.is_some() {
            outputs.push(results_output());
        }
        nested::check_fed(&index, &feeds, setup);
        nested::check_names(self.rest.keys(), &inputs, &STATIC_PARAMS, setup);
        setup.ports = Ports { inputs: inputs.into(), outputs: outputs.into(), open_inputs: false };
        self.scope =
            Some(Scope { workflow, feeds, taps, repeat: Repeat::Once { results_at, error_at: None } });
        Ok(())
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let scope = self.scope.clone();
        scope.map(Body::scope).ok_or_else(|| Error::internal("a nested workflow was not configured"))
    }

    fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }
}

/// Returns the output `name` for the inner output `end`, and its tap.
fn mapped_port(
    index: &NestedWorkflowIndex<'_>,
    name: &str,
    end: &PortRef,
    setup: &mut Setup<'_>,
) -> Option<(Output, Tap)> {
    let tap = nested::map_output(index, end, &format!("config.output_mapping.{name}"), setup)?;
    Some((Output::new(name, Kind::Any, &format!("`{}` of inner node `{}`", end.1, end.0)), tap))
}

fn results_output() -> Output {
    Output::new(
        RESULTS,
        Kind::Map,
        "The outputs of every inner node, by id; null for a node that did not run.",
    )
}

#[cfg(test)]
mod tests {
    use kailash_core::{
        NodeConfig, Registry, Services, Text,
        node::{Effect, Whole},
        validate::{Issue, Nesting},
        value,
    };

    use super::*;

    fn configure(config: &Value) -> Result<NodeConfig, Vec<Issue>> {
        let mut registry = Registry::new();
        crate::logic::register(&mut registry).unwrap();
        kailash_nodes_python::register(&mut registry).unwrap();
        registry.get("WorkflowNode").unwrap().configure(
            config.as_map().unwrap(),
            &registry,
            &Nesting::default(),
        )
    }

    fn scope(node: &NodeConfig) -> Scope {
        let cx = BuildContext { services: &Services::default(), node: &Text::from("outer"), inputs: &[] };
        match node.build(&cx).unwrap().whole {
            Some(Whole::Scope(scope)) => (*scope).clone(),
            _ => panic!("a nested workflow has a scope"),
        }
    }

    fn names<'n>(names: impl Iterator<Item = &'n Text>) -> Vec<&'n str> {
        names.map(Text::as_str).collect()
    }

    fn two_merges() -> Value {
        value!({
            "nodes": [
                {"id": "first", "type": "Switch", "config": {"value": 1}},
                {"id": "last", "type": "Merge", "config": {}},
            ],
            "connections": [
                {"from_node": "first", "from_output": "true_output", "to_node": "last", "to_input": "data1"},
            ],
        })
    }

    #[test]
    fn unconnected_ports_are_exposed_without_mappings() {
        let node = configure(&value!({"workflow": (two_merges())})).unwrap();
        let inputs = names(node.ports.inputs.iter().map(|input| &input.name));
        assert_eq!(
            inputs[..4],
            ["first_input_data", "first_condition_field", "first_operator", "first_value"]
        );
        assert!(inputs.contains(&"last_data2") && !inputs.contains(&"last_data1"));
        assert!(node.ports.inputs[0].required && !node.ports.inputs[3].required);
        assert_eq!(
            names(node.ports.outputs.iter().map(|output| &output.name)),
            ["last_merged_data", "results"]
        );
        let scope = scope(&node);
        assert!(matches!(scope.repeat, Repeat::Once { results_at: Some(1), error_at: None }));
        assert_eq!(scope.feeds[1].input, "condition_field");
    }

    #[test]
    fn mappings_name_the_ports() {
        let config = value!({
            "workflow": (two_merges()),
            "input_mapping": {"x": {"node": "first", "parameter": "input_data"}, "y": ["last.data2", "last.data3"]},
            "output_mapping": {"out": {"node": "last", "output": "merged_data"}, "head": "last.merged_data.0"},
            "x": 5,
        });
        let node = configure(&config).unwrap();
        assert_eq!(names(node.ports.inputs.iter().map(|input| &input.name)), ["x", "y"]);
        assert_eq!(node.inputs, [Some(value!(5)), None]);
        assert_eq!(names(node.ports.outputs.iter().map(|output| &output.name)), ["head", "out", "results"]);
        let scope = scope(&node);
        assert_eq!(scope.feeds.iter().map(|feed| feed.outer).collect::<Vec<_>>(), [0, 1, 1]);
        assert_eq!(scope.taps[0].path.as_ref().map(ToString::to_string).as_deref(), Some("0"));
    }

    #[test]
    fn variables_of_code_can_be_mapped() {
        let config = value!({
            "workflow": {"nodes": {"py": {"type": "PythonCode", "config": {"code": "result = x", "sandbox_mode": "trusted"}}}, "connections": []},
            "input_mapping": {"x": "py.x"},
        });
        let node = configure(&config).unwrap();
        assert_eq!(node.effect, Effect::Effectful);
        let scope = scope(&node);
        assert_eq!(names(scope.workflow.nodes()[0].inputs.iter()), ["x"]);
    }

    #[test]
    fn inner_issues_are_all_reported_with_their_location() {
        let config = value!({"workflow": {
            "nodes": [{"id": "a", "type": "Swich"}, {"id": "b", "type": "Merge", "config": {"merge_typ": "zip"}}],
            "connections": [],
        }});
        let issues = configure(&config).unwrap_err();
        assert_eq!(issues.len(), 2, "{issues:?}");
        assert_eq!(issues[0].place.as_deref(), Some("config.workflow.nodes[0].type"));
        assert!(issues[1].message.contains("inner node `b`"), "{:?}", issues[1]);
    }

    #[test]
    fn invalid_mappings_are_all_reported() {
        let config = value!({
            "workflow": (two_merges()),
            "input_mapping": {"a": "frist.input_data", "b": "last.data9", "c": "last.data1"},
            "output_mapping": {"d": "last.merged"},
            "e": 1,
        });
        let issues = configure(&config).unwrap_err();
        let codes: Vec<&str> = issues.iter().map(|issue| issue.code.as_str()).collect();
        let expected = [
            "workflow.node.unknown",
            "workflow.input.unknown",
            "workflow.input.connected",
            "workflow.output.unknown",
            "input.missing",
            "config.unknown",
        ];
        assert_eq!(codes, expected);
        assert_eq!(issues[0].hint.as_deref(), Some("did you mean `first`?"));
    }

    #[test]
    fn workflow_needs_exactly_one_source() {
        assert_eq!(configure(&value!({})).unwrap_err()[0].code, "workflow.source");
        let issues = configure(&value!({"workflow_file": "/no/such/file.json"})).unwrap_err();
        assert_eq!(
            (issues[0].code.as_str(), issues[0].place.as_deref()),
            ("io.not_found", Some("config.workflow_file"))
        );
    }

    #[test]
    fn workflow_file_is_loaded_and_nesting_is_bounded() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("self.json");
        let recursive = value!({"nodes": [{"id": "again", "type": "Workflow", "config": {"workflow_file": (file.to_str().unwrap())}}], "connections": []});
        std::fs::write(&file, recursive.to_json().unwrap()).unwrap();
        let issues = configure(&value!({"workflow_file": (file.to_str().unwrap())})).unwrap_err();
        assert_eq!(issues[0].code, "workflow.depth");
        std::fs::write(&file, two_merges().to_json().unwrap()).unwrap();
        assert!(configure(&value!({"workflow_file": (file.to_str().unwrap())})).is_ok());
    }
}
