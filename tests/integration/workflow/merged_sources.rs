//! Several sources of one input in a run, which must lose none of them.

use kailash::prelude::*;
use kailash_core::{
    format::{Syntax, read, write},
    workflow::Dialect,
};

use super::edge_nodes::resume_run_of;

/// Returns a workflow whose node `all` takes `a` and `b`, which evaluate these expressions. `more` adds nodes.
fn merging(a: &str, b: &str, all: &str, more: &str) -> Result<WorkflowBuilder> {
    let document = format!(
        "format: '2.0'
nodes:
  a: {{ type: Expression, config: {{ expression: '{a}' }} }}
  b: {{ type: Expression, config: {{ expression: '{b}' }} }}
  all: {{ type: Filter, config: {{ condition: 'true' }}, {all} }}
  {more}"
    );
    Ok(WorkflowBuilder::from(read(&document, Syntax::Yaml)?))
}

fn run(builder: &WorkflowBuilder) -> Result<Vec<i64>> {
    let (results, _) = kailash::runtime()?.execute(&builder.build(&catalog())?, Params::new())?;
    results.read("all.filtered_data")
}

#[test]
fn lists_are_joined_in_the_order_of_from() -> Result<()> {
    assert_eq!(run(&merging("[1, 2]", "[3]", "from: [a, b]", "")?)?, [1, 2, 3]);
    assert_eq!(run(&merging("[1, 2]", "[3]", "from: [b, a]", "")?)?, [3, 1, 2]);
    Ok(())
}

#[test]
fn value_that_is_no_list_fails_the_node() -> Result<()> {
    let error = run(&merging("1", "[3]", "from: [a, b]", "")?).unwrap_err();

    assert_eq!(error.code(), "connection.several");
    Ok(())
}

#[test]
fn nodes_to_wait_for_are_not_joined() -> Result<()> {
    let more = "c: { type: Expression, config: { expression: '[7]' } }";

    assert_eq!(run(&merging("1", "2", "from: c, after: [a, b]", more)?)?, [7]);
    Ok(())
}

/// Returns a document that starts with `head`, and whose `connections` lead two lists into one input.
fn connecting(head: &str) -> String {
    format!(
        "{{ {head} nodes: {{
            a: {{ type: Expression, config: {{ expression: '[1]' }} }},
            b: {{ type: Expression, config: {{ expression: '[2]' }} }},
            all: {{ type: Filter, config: {{ condition: 'true' }} }} }},
        connections: [{{ from: a.result, to: all.data }}, {{ from: b.result, to: all.data }}] }}"
    )
}

fn builder_of(document: &str) -> Result<WorkflowBuilder> {
    Ok(WorkflowBuilder::from(read(document, Syntax::Yaml)?))
}

#[test]
fn entries_of_connections_are_joined() -> Result<()> {
    let builder = builder_of(&connecting("format: '1.0',"))?;

    assert_eq!(run(&builder)?, [1, 2]);
    assert!(builder.build(&catalog())?.warnings().is_empty());
    Ok(())
}

#[test]
fn document_of_the_sdk_takes_the_last_value_in_every_form() -> Result<()> {
    let builder = builder_of(&connecting(""))?;
    let workflow = builder.build(&catalog())?;
    let stored = builder_of(&write(workflow.document(), Dialect::Own)?.to_json()?)?;
    let short = WorkflowBuilder::from(workflow.to_short_form(&catalog()));

    for form in [builder, stored, short] {
        assert_eq!(run(&form)?, [2]);
        assert_eq!(form.build(&catalog())?.warnings()[0].code, "connection.several");
    }
    Ok(())
}

#[test]
fn workflow_inside_a_document_of_the_sdk_takes_the_last_value() -> Result<()> {
    let config =
        format!("{{ workflow: {}, output_mapping: {{ filtered_data: all.filtered_data }} }}", connecting(""));
    let outer = format!("{{ nodes: {{ all: {{ type: WorkflowNode, config: {config} }} }} }}");

    assert_eq!(run(&builder_of(&outer)?)?, [2]);
    Ok(())
}

#[test]
fn back_edges_are_joined_and_replace_the_first_value() -> Result<()> {
    let document = "format: '1.0'
nodes:
  start: { type: Expression, config: { expression: '[0]' } }
  all: { type: Filter, config: { condition: 'true' } }
  a: { type: Expression, config: { expression: '[x[0] + 1]' } }
  b: { type: Expression, config: { expression: '[x[0] + 2]' } }
connections:
  - { from: start.result, to: all.data }
  - { from: all.filtered_data, to: a.x }
  - { from: all.filtered_data, to: b.x }
  - { from: a.result, to: all.data, cycle: { id: ring, max_iterations: 2 } }
  - { from: b.result, to: all.data, cycle: { id: ring } }";

    assert_eq!(run(&builder_of(document)?)?, [1, 2]);
    Ok(())
}

#[tokio::test]
async fn open_run_keeps_the_rule_with_which_it_began() -> Result<()> {
    let wait = "wait: { type: SignalWait, config: { signal_name: go } }";
    let builder = merging("[1]", "[2]", "from: [a, b], after: wait", wait)?;

    assert_eq!(resume_run_of("0.2.0", &builder).await?.read::<Vec<i64>>("all.filtered_data")?, [2]);
    assert_eq!(resume_run_of("0.3.0", &builder).await?.read::<Vec<i64>>("all.filtered_data")?, [1, 2]);
    Ok(())
}
