//! Prints what a new version does to each node of a flow.

use std::io::{self, Write};

use kailash_host_api::flows::FlowPlan;

use crate::terminal::term::{TermPainter, err, out, sanitize};

/// Prints the plan of a dry run, which is the result of its command.
pub(super) fn print_dry_run(plan: &FlowPlan) -> io::Result<()> {
    let mut out = out();
    write_nodes(&mut out, plan)?;
    out.flush()?;
    writeln!(err(), "nothing was changed")
}

/// Prints the plan of a change that is about to happen, unless every node just continues.
pub(super) fn print_if_notable(plan: &FlowPlan) -> io::Result<()> {
    if !plan.notable {
        return Ok(());
    }
    write_nodes(&mut err(), plan)
}

/// Prints what has become of the items that could not be processed during the change.
pub(in crate::everyday) fn print_outcome(sentences: &[String]) -> io::Result<()> {
    for sentence in sentences {
        writeln!(err(), "{}: {}", TermPainter::stderr().yellow("note"), sanitize(sentence))?;
    }
    Ok(())
}

fn write_nodes(out: &mut impl Write, plan: &FlowPlan) -> io::Result<()> {
    match &plan.former_name {
        Some(name) => writeln!(out, "plan, which takes over the flow `{}`:", sanitize(name))?,
        None => writeln!(out, "plan:")?,
    }
    for node in &plan.nodes {
        writeln!(out, "  {}", sanitize(&node.summary))?;
    }
    Ok(())
}
