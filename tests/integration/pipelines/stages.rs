//! Helpers that write pipelines and run them.

use serde_json::{Value, json};

use crate::pipelines::support::{CommandOutput, Folder};

/// A stage of the Studio dialect.
pub(crate) fn stage(id: &str, component: &str, depends_on: &[&str], config: Value) -> Value {
    let mut stage = json!({"id": id, "component_type": component, "depends_on": depends_on});
    stage["config"] = config;
    stage
}

/// A stage whose record has the field `value`.
pub(crate) fn set(id: &str, depends_on: &[&str], value: impl Into<Value>) -> Value {
    stage(id, "variable_set", depends_on, json!({"name": id, "value": value.into()}))
}

/// A stage that fails with a `MappingExecutionError`.
pub(crate) fn broken(id: &str, depends_on: &[&str]) -> Value {
    set(id, depends_on, "{{input.absent}}")
}

/// A stage that requests `url`.
pub(crate) fn get(id: &str, depends_on: &[&str], url: &str) -> Value {
    stage(id, "http_request", depends_on, json!({"url": url}))
}

/// A pipeline of the Studio dialect whose output is that of its last stage.
pub(crate) fn pipeline(stages: &[Value]) -> Value {
    json!({"$schema": "pipeline.schema.json", "name": "test", "stages": stages, "output_stage_id": stages.last().unwrap()["id"]})
}

/// A folder with `main.pipeline.json`, and the pipelines that it includes.
pub(crate) fn folder(main: &Value, includes: &[(&str, Value)]) -> Folder {
    let folder = Folder::with("main.pipeline.json", main.to_string());
    std::fs::create_dir(folder.path("pipelines")).unwrap();
    for (name, pipeline) in includes {
        folder.write(&format!("pipelines/{name}.pipeline.json"), pipeline.to_string());
    }
    folder
}

pub(crate) fn run_in(folder: &Folder, arguments: &[&str]) -> CommandOutput {
    let mut command = folder.command(&["run", "main.pipeline.json", "--json"]);
    CommandOutput::from_output(command.args(arguments).env("NO_PROXY", "127.0.0.1").output().unwrap())
}

pub(crate) fn run(stages: &[Value]) -> CommandOutput {
    run_in(&folder(&pipeline(stages), &[]), &[])
}

/// Returns the output of a run that must have completed.
#[track_caller]
pub(crate) fn output(run: &CommandOutput) -> Value {
    assert_eq!(run.code, 0, "{run:?}");
    run.json()["output"].take()
}

/// Checks that the run has failed, and that its first error names `stage`.
#[track_caller]
pub(crate) fn assert_fails_at(run: &CommandOutput, stage: &str) {
    let answer = run.json();
    assert_eq!(
        (run.code, &answer["status"], &answer["output"]),
        (1, &json!("failed"), &Value::Null),
        "{run:?}"
    );
    let error = format!("{} {}", answer["errors"][0]["node"], answer["errors"][0]["message"]);
    assert!(error.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == stage), "{error}");
}

/// Checks that the pipeline was refused with `code`, and a message that contains `reason`.
#[track_caller]
pub(crate) fn assert_refused(run: &CommandOutput, code: &str, reason: &str) {
    assert_eq!((run.code, run.codes()), (2, vec![code.to_owned()]), "{run:?}");
    assert!(run.json()["errors"][0]["message"].as_str().unwrap().contains(reason), "{run:?}");
}
