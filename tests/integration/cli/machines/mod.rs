//! Flows that talk to the files, machines and servers of a site, while they are killed and cut off.

mod approvals;
mod control;
mod files;
#[cfg(feature = "opcua")]
mod needs_asyncua;
mod needs_mariadb;
mod needs_mosquitto;
mod needs_peers;
mod needs_seaweedfs;
mod notifying;
mod probe;
mod sources;
mod subflows;
mod writes;

use std::{fs, io::Write, process::Stdio};

use kailash_test_support::{process::ChildProcess, wait::Wait};

use super::support::Folder;

/// Returns a folder whose `flow.yaml` is a recipe.
fn recipe(name: &str) -> Folder {
    let path = format!("{}/examples/recipes/{name}.yaml", env!("CARGO_MANIFEST_DIR"));
    Folder::with("flow.yaml", fs::read(path).unwrap())
}

/// Runs `flow.yaml` until the result is dropped, which kills it.
fn start(folder: &Folder, arguments: &[&str]) -> ChildProcess {
    ChildProcess::start(folder.command(&["flow", "run", "flow.yaml"]).args(arguments).stdout(Stdio::null()))
}

/// Blocks until `condition` holds. A timeout shows the log of `flow`.
fn wait_for(flow: &ChildProcess, description: &str, mut condition: impl FnMut() -> bool) {
    Wait::new(description).logs(|| flow.log()).blocking(|| condition().then_some(()));
}

/// Returns the complete lines of a file, which may be missing.
fn lines(folder: &Folder, name: &str) -> Vec<String> {
    let text = fs::read_to_string(folder.path(name)).unwrap_or_default();
    text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')).map(String::from).collect()
}

fn append(folder: &Folder, name: &str, text: &str) {
    let mut file = fs::File::options().create(true).append(true).open(folder.path(name)).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}
