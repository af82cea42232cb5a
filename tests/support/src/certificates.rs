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

/// A new key on the curve P-256.
const NEW_KEY_ARGS: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";

/// Creates a certificate authority: `NAME.pem` and `NAME.key`.
pub fn authority(folder: &Path, name: &str) {
    openssl(
        folder,
        &format!("req -x509 {NEW_KEY_ARGS} -days 2 -subj /CN={name} -keyout {name}.key -out {name}.pem"),
    );
}

/// Creates a certificate for `names` and its key, `HOST.pem` and `HOST.key`, signed by an authority. If `days` is -1,
/// it is already expired.
pub fn signed_certificate(folder: &Path, authority: &str, host: &str, names: &str, days: i8) {
    let names = format!("-subj /CN={host} -addext subjectAltName={names}");
    openssl(folder, &format!("req {NEW_KEY_ARGS} {names} -keyout {host}.key -out {host}.csr"));
    let sign = format!("x509 -req -in {host}.csr -copy_extensions copy -days {days}");
    openssl(folder, &format!("{sign} -CA {authority}.pem -CAkey {authority}.key -out {host}.pem"));
}

/// Returns the settings of a host that presents the certificate `cert_name` and trusts peers signed by `authority`.
pub fn tls_settings(folder: &Path, cert_name: &str, authority: &str) -> Vec<String> {
    let file = |name: &str, kind: &str| folder.join(name).with_extension(kind).display().to_string();
    vec![
        format!("identity.tls.certificates={}", file(cert_name, "pem")),
        format!("identity.tls.key={}", file(cert_name, "key")),
        format!("cluster.tls.authority={}", file(authority, "pem")),
    ]
}
