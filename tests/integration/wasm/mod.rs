//! The node type `WebAssembly` and the function templates, through the real program. Run `tests/tools/wasm` first.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod compilation;
mod flows;
mod placed;
mod templates;
mod workflows;

use std::process::Command;

use serde_json::{Value, json};
use support::{CommandOutput, Folder};

use crate::{
    cli::{redis, support},
    faults::harness,
};

const FAHRENHEIT: &str = include_str!("../../../cli/src/host/function/templates/wat/function.wat");
const COUNT: &str = include_str!("../../../nodes/wasm/src/tests/count.wat");

/// Returns the program with its cache of compiled modules in `folder`.
fn command(folder: &Folder, arguments: &[&str]) -> Command {
    let mut command = folder.command(arguments);
    command.env("XDG_CACHE_HOME", folder.path("cache"));
    command
}

fn output_of(command: &mut Command) -> CommandOutput {
    CommandOutput::from_output(command.output().unwrap())
}

/// Asserts that `logged` holds the outputs of `COUNT` for items whose `field` counts up by one, each once and in order.
fn assert_counted(logged: &[Value], field: &str, keys: u64) {
    let first = logged[0]["item"][field].as_u64().unwrap();
    for (index, output) in (0..).zip(logged) {
        let expected = (&json!(first + index), &json!(index / keys + 1));
        assert_eq!((&output["item"][field], &output["count"]), expected, "{output}");
    }
}
