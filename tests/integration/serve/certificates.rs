//! Test helpers that create certificates with openssl, as an operator would.

use std::{fs, path::Path};

use kailash_test_support::certificates::openssl;
use reqwest::{Certificate, Client};

/// A new key on the curve P-256.
const NEW_KEY_ARGS: &str = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";

/// Creates a certificate authority: `NAME.pem` and `NAME.key`.
pub(crate) fn authority(folder: &Path, name: &str) {
    openssl(
        folder,
        &format!("req -x509 {NEW_KEY_ARGS} -days 2 -subj /CN={name} -keyout {name}.key -out {name}.pem"),
    );
}

/// Creates a certificate for `names` and its key, `HOST.pem` and `HOST.key`, signed by an authority. If `days` is -1,
/// it is already expired.
pub(crate) fn certificate(folder: &Path, authority: &str, host: &str, names: &str, days: i8) {
    let names = format!("-subj /CN={host} -addext subjectAltName={names}");
    openssl(folder, &format!("req {NEW_KEY_ARGS} {names} -keyout {host}.key -out {host}.csr"));
    let sign = format!("x509 -req -in {host}.csr -copy_extensions copy -days {days}");
    openssl(folder, &format!("{sign} -CA {authority}.pem -CAkey {authority}.key -out {host}.pem"));
}

/// Returns an HTTP client that trusts only this authority.
pub(crate) fn client(folder: &Path, authority: &str) -> Client {
    let authority = fs::read(folder.join(format!("{authority}.pem"))).unwrap();
    let authority = Certificate::from_pem(&authority).unwrap();
    Client::builder().tls_certs_only([authority]).pool_max_idle_per_host(0).build().unwrap()
}
