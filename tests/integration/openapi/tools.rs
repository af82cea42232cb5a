//! Runs the OpenAPI tools that `tests/slow tools` installs below the target folder.

use std::{path::Path, process::Command};

/// Returns the command for an installed tool.
pub(crate) fn tool(name: &str) -> Command {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("a target folder");
    let path = target.join("schemathesis/bin").join(name);
    assert!(
        path.is_file(),
        "{} is missing. Install the tools of tests/tools/openapi/requirements.txt with `tests/slow tools`, or by hand: \
         python3 -m venv {target}/schemathesis && {target}/schemathesis/bin/pip install --require-hashes -r tests/tools/openapi/requirements.txt",
        path.display(),
        target = target.display(),
    );

    // The tools search the whole environment for a proxy before each request. That takes time, and a proxy must not get
    // requests for loopback.
    let mut command = Command::new(path);
    command.env_clear();
    // Some builds of Python find their own library only through this variable.
    if let Some(folders) = std::env::var_os("LD_LIBRARY_PATH") {
        command.env("LD_LIBRARY_PATH", folders);
    }
    command
}

/// Runs a tool, and panics with its output if it fails.
pub(crate) fn run(command: &mut Command) {
    let output = command.output().expect("the tool runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{command:?}\n{}\n{}", text(&output.stdout), text(&output.stderr));
}
