//! Fuzzes pipelines: a text is translated as a whole, and evaluated as a template, a condition, a JMESPath query and a
//! schema. Nothing may panic, hang or exhaust the memory.

#![no_main]

use std::{
    hint::black_box,
    pin::pin,
    sync::LazyLock,
    task::{Context, Waker},
};

use kailash_core::{Registry, Services, Value, WorkflowBuilder, testing::NodeTest, value};
use kailash_nodes::pipeline::{self, Includes};
use libfuzzer_sys::fuzz_target;

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let mut registry = Registry::new();
    kailash_nodes::register_all(&mut registry).expect("the catalog registers in an empty registry");
    registry
});

/// Runs one stage with `data` as the inputs of its pipeline. None of the fuzzed components waits or has side effects.
fn run_stage(dialect: &str, component: &str, settings: Value, data: &Value) {
    let config = value!({"dialect": dialect, "component": component, "settings": settings});
    if let Ok(node) =
        NodeTest::from_registry(&REGISTRY, "PipelineStage", config, &Services::default(), &["input"])
    {
        let run = pin!(node.run(value!({"input": (data.clone())})));
        assert!(run.poll(&mut Context::from_waker(Waker::noop())).is_ready(), "the stage does not wait");
    }
}

fuzz_target!(|bytes: &[u8]| {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let data = value!({"n": 7, "x": 2.5, "s": "é b", "none": null, "rows": [{"q": 2}, {"q": "0"}, [true]]});
    for (dialect, component, settings) in [
        ("studio", "variable_set", value!({"name": "a", "value": text})),
        ("studio", "filter", value!({"data": "{{input}}", "condition": text})),
        ("studio", "json_transform", value!({"data": "{{input}}", "jmespath_expression": text})),
        ("studio", "schema_validate", value!({"data": "{{input}}", "json_schema": text})),
        ("edge", "variable_set", value!({"variables": {"a": text}})),
    ] {
        run_stage(dialect, component, settings, &data);
    }
    if let Ok(document) = Value::from_json(text)
        && let Ok(translated) = pipeline::translate(&document, &Includes::new())
    {
        black_box(WorkflowBuilder::from(translated).build(&REGISTRY).is_ok());
    }
});
