//! Translates Python node configs from the Kailash SDK for Python.
//!
//! In that SDK, every unknown config key is a variable of the code and common modules need no import. Code that sets no
//! `result` outputs all its variables.

use kailash_core::{
    Map, Value,
    import::{SdkConfig, SdkNode},
};

use crate::assignments;

/// Parameters of PythonCode in both systems.
const PYTHON_CODE: &[&str] = &[
    "code",
    "name",
    "description",
    "sandbox_mode",
    "timeout",
    "max_code_lines",
    "validate_security",
    "function",
    "class_type",
    "process_method",
    "input_types",
    "output_type",
    "input_schema",
    "output_schema",
    "variables",
    "outputs",
    "ready_modules",
    "shared_context",
    "pass_objects",
];

/// Parameters of AsyncPythonCode in both systems.
const ASYNC_PYTHON_CODE: &[&str] = &[
    "code",
    "description",
    "sandbox_mode",
    "timeout",
    "max_concurrent_tasks",
    "max_code_lines",
    "validate_security",
    "max_memory_mb",
    "imports",
    "variables",
    "outputs",
    "ready_modules",
    "shared_context",
    "pass_objects",
];

/// PythonCodeNode.
pub(crate) fn python_code() -> SdkNode {
    SdkNode::new().set("ready_modules", true).set("pass_objects", true).rewrite(|config| {
        collect_variables(config, PYTHON_CODE);
        infer_outputs(config);
    })
}

/// AsyncPythonCodeNode.
pub(crate) fn async_python_code() -> SdkNode {
    SdkNode::new()
        .set("pass_objects", true)
        .only("max_memory_mb", 512, "the host limits the memory of Python code")
        .without_effect(&["imports"])
        .rewrite(|config| {
            collect_variables(config, ASYNC_PYTHON_CODE);
            infer_outputs(config);
        })
}

/// DataTransformer.
pub(crate) fn data_transformer() -> SdkNode {
    SdkNode::new().set("fixed_data", true).rewrite(|config| {
        collect_variables(
            config,
            &["data", "transformations", "sandbox_mode", "timeout", "fixed_data", "variables"],
        );
    })
}

/// Moves each key that is not in `parameters` into `variables`.
fn collect_variables(config: &mut SdkConfig<'_>, parameters: &[&str]) {
    let mut variables = config.take("variables").and_then(|value| value.into_map().ok()).unwrap_or_default();
    for key in config.keys() {
        if !parameters.contains(&key.as_str())
            && let Some(value) = config.take(&key)
        {
            variables.insert(key, value);
        }
    }
    let source = config.get("code").and_then(Value::as_str).unwrap_or_default();
    for key in ["name", "description"] {
        if let Some(value) = config.get(key).filter(|_| assignments::mentions(source, key)) {
            variables.insert(key, value.clone());
        }
    }
    set_variables(config, variables);
}

fn set_variables(config: &mut SdkConfig<'_>, variables: Map) {
    if !variables.is_empty() {
        config.set("variables", variables);
    }
}

/// Sets `outputs` for code that outputs variables other than `result`, and enables the shared context if the code uses
/// it.
fn infer_outputs(config: &mut SdkConfig<'_>) {
    let Some(source) = config.get("code").and_then(Value::as_str) else { return };
    let uses_context = ["get_workflow_context", "set_workflow_context"]
        .iter()
        .any(|name| assignments::mentions(source, name));
    let mut outputs = match assignments::mentions(source, "result") {
        true => vec!["result".to_owned()],
        false => assignments::names(source),
    };
    if uses_context {
        outputs.push("_context".to_owned());
        config.set("shared_context", true);
        config.share_context();
    }
    if outputs != ["result"] && config.get("outputs").is_none() {
        config.set("outputs", outputs.into_iter().map(Value::from).collect::<Value>());
    }
}
