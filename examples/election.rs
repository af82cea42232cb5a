//! The first program of the README. Start it three times, with `a`, `b` and `c`: all three print the same leader.
//!
//! `cargo run --example election a`

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use kailash::prelude::*;

#[tokio::main]
async fn main() -> Result<()> {
    let id = std::env::args().nth(1).unwrap_or_default();
    let members = [("a", "127.0.0.1:7481"), ("b", "127.0.0.1:7482"), ("c", "127.0.0.1:7483")];
    let runtime = Host::builder(id).members(members).start().await?;

    let mut builder = WorkflowBuilder::new("pumps");
    builder.add_node("EdgeCoordinationNode", "elect", value!({"operation": "elect_leader"}));
    let workflow = builder.build(&catalog())?;

    let (results, _run_id) = runtime.execute_async(&workflow, Params::new()).await?;
    println!("{} leads", results.read::<String>("elect.leader")?);

    tokio::signal::ctrl_c().await?;
    runtime.stop().await;
    Ok(())
}
