//! `from: [a, b]` in a run, which must lose no source.

use kailash::prelude::*;
use kailash_core::format::{Syntax, read};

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

#[test]
fn short_form_of_a_document_with_several_connections_keeps_its_result() -> Result<()> {
    let mut builder = WorkflowBuilder::new("last_wins");
    builder.add_node("Expression", "a", value!({"expression": "[1]"}));
    builder.add_node("Expression", "b", value!({"expression": "[2]"}));
    builder.add_node("Filter", "all", value!({"condition": "true"}));
    builder.connect("a.result", "all.data").connect("b.result", "all.data");
    let short = WorkflowBuilder::from(builder.build(&catalog())?.to_short_form(&catalog()));

    assert_eq!(run(&builder)?, [2]);
    assert_eq!(run(&short)?, [2]);
    assert_eq!(short.build(&catalog())?.warnings()[0].code, "connection.several");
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
