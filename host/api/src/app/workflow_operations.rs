//! Adds a typed execute operation for each workflow that declares its inputs or outputs.

use kailash_host_runs::workflows::Workflows;
use serde_json::{Value as Json, json};

use crate::{caller::Caller, openapi::reference, workflows::subschema};

/// The maximum number of workflows that get their own operation.
const MAX_OPERATIONS: usize = 1000;

/// The path that executes any registered workflow.
const EXECUTE_PATH: &str = "/workflows/{name}/execute";

/// Adds an operation for the latest version of each workflow that declares its inputs or outputs.
pub(super) fn add_operations(document: &mut Json, workflows: &Workflows, caller: &Caller) {
    let template = document["paths"][EXECUTE_PATH]["post"].clone();
    let request = document["components"]["schemas"]["Execute"].clone();
    let visible = workflows.names().into_iter().filter(|name| caller.can_see_workflow(name));
    let latest = visible.filter_map(|name| workflows.newest(&name).ok());
    let declared = latest
        .map(|version| version.workflow)
        .filter(|workflow| workflow.inputs().is_some() || workflow.outputs().is_some());
    for workflow in declared.take(MAX_OPERATIONS) {
        let name = workflow.name();
        let mut request = request.clone();
        if workflow.inputs().is_some() {
            let inputs = subschema(workflow.input_schema());
            if inputs["required"].as_array().is_some_and(|names| !names.is_empty()) {
                request["anyOf"] = json!([{ "required": ["inputs"] }, { "required": ["parameters"] }]);
            }
            request["properties"]["parameters"] = inputs.clone();
            request["properties"]["inputs"] = inputs;
        }
        let mut operation = template.clone();
        operation["operationId"] = format!("executeWorkflow-{name}").into();
        operation["summary"] = format!("Execute the workflow `{name}`").into();
        if let (Some(description), Some(generic)) =
            (workflow.document().note("description"), template["description"].as_str())
        {
            operation["description"] = format!("{description}\n\n{generic}").into();
        }
        if let Some(parameters) = operation["parameters"].as_array_mut() {
            parameters.retain(|parameter| parameter["in"] != "path");
        }
        operation["requestBody"]["content"] = json!({ "application/json": { "schema": request } });
        if workflow.outputs().is_some() {
            let outputs = json!({ "properties": { "outputs": subschema(workflow.output_schema()) } });
            operation["responses"]["200"]["content"]["application/json"]["schema"] =
                json!({ "allOf": [reference("Run"), outputs] });
        }
        document["paths"][EXECUTE_PATH.replace("{name}", name)] = json!({ "post": operation });
    }
}
