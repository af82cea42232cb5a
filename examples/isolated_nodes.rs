//! Runs each function of a flow in its own process: the program re-executes itself for every node.
//!
//! `cargo run --example isolated_nodes`
//!
//! ```text
//! numbers ──> halves (crashes at every thousandth) ──> sum ──> print        one process each, supervised by this one
//! ```
//! A function that crashes its process costs the flow only the time to restart that process.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::{
    env, fs,
    path::Path,
    process::{Command, abort},
};

use kailash::{FlowPart, FlowRuntime, IsolatedRuntime, Params, Registry, System, services_in, workflow::Qos};

/// Environment variable that names the folder of crash markers, so that each number causes only one crash.
const CRASH_FOLDER_VAR: &str = "DEATHS";

/// Halves an even number. Some numbers abort the process, as a bug in a device driver would.
fn halve(number: u32) -> Option<u32> {
    let crash_folder = env::var_os(CRASH_FOLDER_VAR).unwrap_or_default();
    let marker = Path::new(&crash_folder).join(number.to_string());
    if number.is_multiple_of(1000) && !marker.exists() && fs::write(marker, "").is_ok() {
        abort();
    }
    number.is_multiple_of(2).then_some(number / 2)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut system = System::new("halves", Registry::new());
    let numbers = system.source_from("numbers", 0_u32, |last| {
        *last += 1;
        (*last <= 3000).then_some(*last)
    });
    let halves = system.stage("halves", halve);
    let add = |sum: &mut u32, half: u32| {
        *sum += half;
        (half == 1500).then_some(*sum)
    };
    let sum = system.stage_by("sum", |_: &u32| "all", 0, add);
    let print = system.sink("print", |sum: u32| println!("the halves of 3000 numbers are {sum} together"));
    system.link(&numbers).to(&halves).qos(Qos::Durable).to(&sum).qos(Qos::Durable).to(&print);

    // A child process only runs its node.
    if let Some(part) = FlowPart::of_this_process() {
        return Ok(part.work(system.registry(), services_in(".")?).await?);
    }
    let folder = tempfile::tempdir()?;
    let program = env::current_exe()?;
    let crash_folder = folder.path().to_owned();
    let command = move || {
        let mut command = Command::new(&program);
        command.env(CRASH_FOLDER_VAR, &crash_folder);
        command
    };
    let runtime = FlowRuntime::new(services_in(".")?).in_folder(folder.path().join("links"));
    let flow = IsolatedRuntime::new(runtime, command);
    flow.start(&system.workflow()?, &Params::new(), folder.path())?.wait().await?;
    Ok(())
}
