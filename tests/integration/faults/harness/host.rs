//! The hosts of the fault tests. Each has a fixed address, and a data folder with its log beside it.

use std::{path::Path, process::Command};

use kailash_test_support::{
    folder::WorkFolder,
    free_address,
    host::{HostProcess, Launcher},
};

use crate::cli::support::PROGRAM;

/// Returns the host `name`, not yet started.
pub(super) fn named(root: &Path, name: &str, settings: Vec<String>, launcher: Launcher) -> HostProcess {
    let address = free_address();
    let mut command = Command::new(PROGRAM);
    command.args(["serve", "--data"]).arg(root.join(name)).args(["--listen", &address]);

    let mut host = prepare(root, name, &address, command);
    host.settings = settings;
    host.launcher = launcher;
    host
}

/// Returns a host without a cluster, not yet started.
pub(crate) fn standalone(root: &Path, settings: &[&str], launcher: Launcher) -> HostProcess {
    named(root, "alone", settings.iter().map(|setting| (*setting).to_owned()).collect(), launcher)
}

/// Returns a hub, not yet started.
pub(crate) fn hub(root: &Path) -> HostProcess {
    // Any key of `[devices]` makes a host a hub.
    named(root, "hub", vec!["devices.sync=true".into()], Launcher::default())
}

/// Returns a device, not yet started.
pub(crate) fn device(root: &Path) -> HostProcess {
    let address = free_address();
    let (_, port) = address.rsplit_once(':').unwrap();
    let mut command = Command::new(PROGRAM);
    command.args(["edge", "-d"]).arg(root.join("device")).args(["start", "-p", port]);
    prepare(root, "device", &address, command)
}

fn prepare(root: &Path, name: &str, address: &str, mut command: Command) -> HostProcess {
    let mut host = HostProcess::new(&WorkFolder::at(PROGRAM, root), command.env_remove("RUST_LOG"));
    host.name = name.to_owned();
    host.url = format!("http://{address}");
    host.data = root.join(name);
    host.log_file = host.data.with_extension("log");
    std::fs::create_dir_all(&host.data).unwrap();

    // Hosts are killed so often that innocent runs would be quarantined.
    host.recent_settings = vec!["runs.max_crashes=0".to_owned()];
    host
}
