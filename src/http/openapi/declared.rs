//! Workflows that declare their inputs, each with an operation of its own that has the types of these.

use serde_json::{Value as Json, json};

use crate::{host::workflows::Workflows, http::caller::Caller};

/// How many workflows get an operation of their own.
const MOST: usize = 1000;

/// The path that executes any registered workflow.
const EXECUTE: &str = "/workflows/{name}/execute";

/// Adds an operation for the newest version of each workflow that declares its inputs.
pub(super) fn add(document: &mut Json, workflows: &Workflows, caller: &Caller) {
    let any = document["paths"][EXECUTE]["post"].clone();
    let request = document["components"]["schemas"]["Execute"].clone();
    let visible = workflows.names().into_iter().filter(|name| caller.sees_workflow(name));
    let newest = visible.filter_map(|name| workflows.newest(&name).ok());
    let declared = newest.map(|version| version.workflow).filter(|workflow| workflow.inputs().is_some());
    for workflow in declared.take(MOST) {
        let (name, mut inputs) = (workflow.name(), workflow.input_schema());
        if let Some(fields) = inputs.as_object_mut() {
            fields.remove("$schema");
        }
        let mut request = request.clone();
        if inputs["required"].as_array().is_some_and(|names| !names.is_empty()) {
            request["anyOf"] = json!([{ "required": ["inputs"] }, { "required": ["parameters"] }]);
        }
        request["properties"]["parameters"] = inputs.clone();
        request["properties"]["inputs"] = inputs;
        let mut operation = any.clone();
        operation["operationId"] = format!("executeWorkflow-{name}").into();
        operation["summary"] = format!("Execute the workflow `{name}`").into();
        if let (Some(about), Some(usual)) =
            (workflow.document().note("description"), any["description"].as_str())
        {
            operation["description"] = format!("{about}\n\n{usual}").into();
        }
        if let Some(parameters) = operation["parameters"].as_array_mut() {
            parameters.retain(|parameter| parameter["in"] != "path");
        }
        operation["requestBody"]["content"] = json!({ "application/json": { "schema": request } });
        document["paths"][EXECUTE.replace("{name}", name)] = json!({ "post": operation });
    }
}
