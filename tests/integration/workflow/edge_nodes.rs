//! What holds for all edge node types: they report misspelt inputs, and can fail on a refusal.

use kailash::prelude::*;
use kailash_core::RegisteredType;

/// Returns the edge node types that report a failure in their outputs.
fn edge_types(registry: &Registry) -> Vec<&RegisteredType> {
    let types = registry.types().into_iter().map(AsRef::as_ref);
    let edge: Vec<&RegisteredType> =
        types.filter(|registered: &&RegisteredType| registered.spec().category == "edge").collect();
    assert!(edge.len() >= 10, "{}", edge.len());
    edge
}

#[test]
fn every_edge_type_with_open_inputs_refuses_a_misspelt_run_parameter() -> Result<()> {
    let registry = catalog();
    let runtime = kailash::runtime()?;
    for registered in
        edge_types(&registry).into_iter().filter(|registered| registered.spec().ports.open_inputs)
    {
        let spec = registered.spec();
        let intended = &spec.ports.inputs.iter().max_by_key(|input| input.name.len()).expect("an input").name;
        let misspelt = format!("{}{}", &intended[..2], &intended[3..]);
        let workflow = WorkflowBuilder::new("edge").add_node(spec.name, "edge", ()).build(&registry)?;
        let issues = |name: &str| {
            runtime.check(&workflow, &Params::new().at(name, 1)).err().map(|error| error.to_string())
        };

        for name in [format!("edge.{misspelt}"), misspelt] {
            let text = issues(&name).unwrap_or_default();
            assert!(text.contains(&format!("did you mean `{intended}`?")), "{}, {name}: {text}", spec.name);
        }
        assert!(!issues("edge.ticket").unwrap_or_default().contains("ticket"), "{}", spec.name);
    }
    Ok(())
}

#[test]
fn every_edge_type_that_reports_failures_in_its_outputs_can_fail_instead() {
    let registry = catalog();
    for registered in edge_types(&registry) {
        let ports = &registered.spec().ports;
        if ports.output("status").is_some() || ports.output("success").is_some() {
            let setting = &registered.schema()["properties"]["fail_on_error"];
            assert_eq!(setting["type"], "boolean", "{}", registered.spec().name);
        }
    }
}

#[test]
fn connection_into_a_misspelt_input_is_a_warning() -> Result<()> {
    let mut builder = WorkflowBuilder::new("edge");
    builder.add_node("Expression", "limit", value!({"expression": "0.9"}));
    builder.add_node("EdgeWarming", "edge", value!({"operation": "predict"}));
    builder.connect("limit.result", "edge.confidence_treshold");

    let workflow = builder.build(&catalog())?;

    assert_eq!(workflow.warnings()[0].hint.as_deref(), Some("did you mean `confidence_threshold`?"));
    Ok(())
}
