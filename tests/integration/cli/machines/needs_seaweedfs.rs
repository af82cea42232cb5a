//! The recipe that uploads files, against an object store that verifies signatures.

use std::process::Stdio;

use kailash_test_support::{
    object_store::{ACCESS_KEY_ID, ObjectStore, SECRET_ACCESS_KEY},
    process::ChildProcess,
};

use super::{recipe, wait_for};

#[test]
fn upload_recipe_keeps_a_file_until_the_key_is_right() {
    let store = ObjectStore::start();
    let folder = recipe("upload");
    let report = "line,good\nPresse ü,410\n";
    folder.write("reports/2026-03-02 early+late.csv", report);

    let start = |secret: &str| {
        let mut command = folder.command(&["flow", "run", "flow.yaml"]);
        command.args(["--var", &format!("bucket={}", store.bucket_url), "--var", "region=us-east-1"]);
        command.env("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID).env("AWS_SECRET_ACCESS_KEY", secret);
        ChildProcess::start(command.stdout(Stdio::null()))
    };

    let refused = start("a-wrong-secret");
    wait_for(&refused, "the store refuses the key", || refused.log().contains("SignatureDoesNotMatch"));
    drop(refused);

    let flow = start(SECRET_ACCESS_KEY);
    let stored = || store.get("hall-2/2026-03-02%20early%2Blate.csv");
    wait_for(&flow, "the file is stored", || stored().is_some());
    assert_eq!(stored().unwrap(), report.as_bytes());
}
