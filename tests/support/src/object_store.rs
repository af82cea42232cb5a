//! A private SeaweedFS for one test: an object store that verifies signatures as S3 does.

use std::{env, fs, process::Command};

use kailash_core::testing::reserve_address;
use tempfile::TempDir;

use crate::{process::ChildProcess, wait::Wait};

/// The id of the only key that the store accepts.
pub const ACCESS_KEY_ID: &str = "key-of-the-tests";
/// The secret of that key.
pub const SECRET_ACCESS_KEY: &str = "secret/of+the-tests";

/// An object store with one bucket. It stops on drop.
///
/// It takes the first object with content at once, and further ones only 15 seconds after its start.
pub struct ObjectStore {
    /// The URL of the bucket, without a slash at its end.
    pub bucket_url: String,
    server: ChildProcess,
    /// The server creates these outside its folder, whatever its settings.
    sockets: Vec<String>,
    _folder: TempDir,
}

impl ObjectStore {
    /// Starts the store, and blocks until it has its bucket.
    pub fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let key = format!(r#"{{"accessKey": "{ACCESS_KEY_ID}", "secretKey": "{SECRET_ACCESS_KEY}"}}"#);
        let users = format!(
            r#"{{"identities": [{{"name": "tests", "credentials": [{key}], "actions": ["Admin"]}}]}}"#
        );
        fs::write(folder.path().join("users.json"), users).unwrap();

        // This program is in `TARGET/debug/deps`.
        let installed = env::current_exe().unwrap().ancestors().nth(3).unwrap().join("seaweedfs/bin/weed");
        let mut command = Command::new(if installed.exists() { installed } else { "weed".into() });
        command.current_dir(&folder).args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
        command.args(["-master.peers=none", "-master.telemetry=false", "-master.volumeSizeLimitMB=8"]);
        command.args(["-volume.minFreeSpace=0", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        command.args(["-s3", "-s3.config=users.json", "-s3.port.iceberg=0"]);

        let address = reserve_address();
        let mut sockets = Vec::new();
        for part in ["master", "volume", "filer", "s3"] {
            let port = if part == "s3" { address.port() } else { reserve_address().port() };
            let grpc_port = reserve_address().port();
            command.args([format!("-{part}.port={port}"), format!("-{part}.port.grpc={grpc_port}")]);
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{grpc_port}.sock"));
        }

        let server = ChildProcess::start(&mut command);
        let store = Self { bucket_url: format!("http://{address}/plant"), server, sockets, _folder: folder };
        let wait = Wait::new("SeaweedFS has its bucket").every_ms(100).logs(|| store.server.log());
        wait.blocking(|| store.request("PUT", ""));
        store
    }

    /// Returns the content of an object, or `None` if it is missing. `key` must be percent-encoded.
    pub fn get(&self, key: &str) -> Option<Vec<u8>> {
        self.request("GET", key)
    }

    /// curl signs the request, so that no check relies on the signatures of Kailash.
    fn request(&self, method: &str, key: &str) -> Option<Vec<u8>> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail", "--noproxy", "*", "--request", method]);
        curl.args([
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "--header",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        ]);
        curl.args(["--user", &format!("{ACCESS_KEY_ID}:{SECRET_ACCESS_KEY}")]);

        let output = curl.arg(format!("{}/{key}", self.bucket_url)).output().unwrap();
        output.status.success().then_some(output.stdout)
    }
}

impl Drop for ObjectStore {
    fn drop(&mut self) {
        for socket in &self.sockets {
            drop(fs::remove_file(socket));
        }
    }
}
