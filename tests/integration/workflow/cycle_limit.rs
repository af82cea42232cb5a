//! A cycle that reaches its limit of iterations before its condition holds.

use kailash::prelude::*;
use kailash_core::{
    format::{Syntax, read, write},
    workflow::Dialect,
};

use super::edge_nodes::resume_run_of;

/// Returns a workflow that counts in a cycle with these settings, as a host would store it. `more` adds nodes.
fn counting(cycle: &str, more: &str) -> Result<WorkflowBuilder> {
    let document = format!(
        "format: '2.0'
connections:
  - {{ from: count.result, to: count.n, cycle: {{ {cycle} }} }}
nodes:
  {more}
  count: {{ type: Expression, config: {{ expression: 'n|default(0) + 1' }} }}"
    );
    let stored = write(&read(&document, Syntax::Yaml)?, Dialect::Own)?.to_json()?;
    Ok(WorkflowBuilder::from(read(&stored, Syntax::Json)?))
}

fn count(cycle: &str) -> Result<i64> {
    let workflow = counting(cycle, "")?.build(&catalog())?;
    let (results, _) = kailash::runtime()?.execute(&workflow, Params::new())?;
    results.read("count.result")
}

#[test]
fn default_limit_fails_the_run() -> Result<()> {
    assert_eq!(count("until: result >= 100")?, 100);
    assert_eq!(count("until: result >= 101").unwrap_err().code(), "cycle.unfinished");
    Ok(())
}

#[test]
fn written_limit_ends_the_cycle() -> Result<()> {
    assert_eq!(count("until: result >= 101, max_iterations: 100")?, 100);
    Ok(())
}

#[tokio::test]
async fn open_run_keeps_the_rule_with_which_it_began() -> Result<()> {
    let wait = "wait: { type: SignalWait, config: { signal_name: go } }";
    let mut builder = counting("until: result >= 101", wait)?;
    builder.after("wait");

    assert_eq!(resume_run_of("0.2.0", &builder).await?.read::<i64>("count.result")?, 100);
    assert_eq!(resume_run_of("0.3.0", &builder).await.unwrap_err().code(), "cycle.unfinished");
    Ok(())
}
