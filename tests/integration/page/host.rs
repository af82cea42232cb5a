//! Starts the hosts whose page the tests open.

use kailash_test_support::{free_address, host::HostProcess};

use crate::cli::support::Folder;

/// Starts a host with these workflows, given as pairs of file name and document.
pub(crate) fn start_host(workflows: &[(&str, &str)], settings: &[&str]) -> HostProcess {
    let folder = Folder::new();
    std::fs::create_dir(folder.path("flows")).unwrap();
    for (name, document) in workflows {
        folder.write(&format!("flows/{name}"), document);
    }

    // The address is fixed, so that an open page finds the host again after a restart.
    let address = free_address();
    let mut command =
        folder.command(&["serve", "--listen", &address, "--data", "data", "--workflows", "flows"]);
    HostProcess::serve(&folder, command.args(settings.iter().flat_map(|setting| ["--set", setting])))
}
