//! Creates certificates with openssl, as an operator would.

use std::{path::Path, process::Command};

/// Runs openssl in `folder`.
pub fn openssl(folder: &Path, arguments: &str) {
    let output = Command::new("openssl").args(arguments.split_whitespace()).current_dir(folder).output();
    let output = output.expect("`openssl` is needed: install the package openssl");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Creates the self-signed `NAME.pem` and `NAME.key` for 127.0.0.1, the way device manuals describe.
pub fn certificate(folder: &Path, name: &str) {
    let arguments = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout {name}.key -out {name}.pem -days 3 \
         -subj /CN=device -addext subjectAltName=IP:127.0.0.1"
    );
    openssl(folder, &arguments);
}
