//! A client for hosts whose certificates a test has created.

use std::{fs, path::Path};

use reqwest::{Certificate, Client};

/// Returns an HTTP client that trusts only this authority.
pub(crate) fn client(folder: &Path, authority: &str) -> Client {
    let authority = fs::read(folder.join(format!("{authority}.pem"))).unwrap();
    let authority = Certificate::from_pem(&authority).unwrap();
    Client::builder().tls_certs_only([authority]).pool_max_idle_per_host(0).build().unwrap()
}
