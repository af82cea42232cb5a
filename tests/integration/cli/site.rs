//! Starts a host in a folder, for the tests of the commands that operate one.

use kailash_test_support::{folder::WorkFolder, host::HostProcess};

use crate::cli::support::Folder;

/// Starts a host that takes no samples of its machine.
pub(crate) fn start(folder: &WorkFolder, arguments: &[&str]) -> HostProcess {
    let mut serve = folder.command(&["serve", "--listen", "127.0.0.1:0", "--set", "monitor.interval_s=0"]);
    HostProcess::serve(folder, serve.args(arguments))
}

/// Starts a host, and deploys `document` from the file `w.yaml`.
pub(crate) fn with_workflow(document: &str, arguments: &[&str]) -> HostProcess {
    let host = start(&Folder::with("w.yaml", document), arguments);
    host.ok("workflow deploy w.yaml");
    host
}

/// Kills a host, and starts one with these arguments in its folder.
pub(crate) fn restarted(mut host: HostProcess, arguments: &[&str]) -> HostProcess {
    host.kill_and_wait();
    start(&host.folder, arguments)
}
