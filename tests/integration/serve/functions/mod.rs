//! Functions on real hosts, through `kailash fn`.

mod python;
#[cfg(feature = "wasm")]
mod wasm;

use std::{path::Path, process::Command};

use kailash::artifact::ArtifactHash;
use kailash_host_api::testing::{
    TestServer,
    functions::{invoke, send, wait_for},
    start_three,
};
use reqwest::Method;
use serde_json::{Value as Json, json};

/// Runs `kailash fn` in `folder`, with `arguments` separated by spaces. Returns the exit status, stdout and stderr.
fn command(host: &TestServer, folder: &Path, arguments: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.current_dir(folder).env("KAILASH_URL", host.url("")).arg("fn").args(arguments.split(' '));
    let output = tokio::task::block_in_place(|| command.output()).unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap().trim().to_owned();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Deploys `file`, which converts Celsius to Fahrenheit, to three hosts, and then to one of them.
async fn check_quick_start(file: &str, code: &str) {
    let data = tempfile::tempdir().unwrap();
    let hosts = start_three(&data).await;
    // A rollout leaves out a host that has joined but is not online yet.
    let online = |fleet: &Json| {
        fleet["hosts"].as_array().into_iter().flatten().filter(|host| host["status"] == "online").count()
    };
    wait_for(&hosts[0], "/fleet", |fleet| online(fleet) == 3).await;
    std::fs::write(data.path().join(file), code).unwrap();
    let run = |host: usize, arguments: &str| command(&hosts[host], data.path(), arguments);

    // Only the first host gets the upload; the others fetch the code from it.
    let (status, _, progress) = run(0, &format!("deploy {file} --name convert --version 1"));
    assert_eq!(status, 0, "{progress}");
    for (host, id) in hosts.iter().zip(["edge-1", "edge-2", "edge-3"]) {
        let call = invoke(host, "convert", json!([25])).await;
        assert_eq!((call["output"].as_f64(), &call["host"]), (Some(77.0), &json!(id)), "{call}");
    }
    assert_eq!(run(1, "invoke convert [25]").1.parse(), Ok(77.0));
    assert!(run(1, "invoke convrt [25]").2.contains("did you mean `convert`?"));
    let function = send(&hosts[2], Method::GET, "/functions/convert", Json::Null).await.1;
    assert_eq!(function["hosts"], json!(["edge-1", "edge-2", "edge-3"]));
    assert_eq!((&function["calls"], &function["cold_starts"]), (&json!(4), &json!(3)));
    assert!(run(2, "list").1.ends_with("edge-1,edge-2,edge-3"));

    let (status, _, progress) = run(0, &format!("deploy {file} --name remote --to edge-3"));
    assert_eq!(status, 0, "{progress}");
    let call = invoke(&hosts[0], "remote", json!([100])).await;
    assert_eq!((call["output"].as_f64(), &call["host"]), (Some(212.0), &json!("edge-3")), "{call}");
    assert_eq!(run(0, "invoke remote [[]]").0, 1);
    assert!(run(0, "logs remote").1.contains("edge-3  the function `remote` failed"));

    // A version that cannot be loaded is taken back, also under the same name, and the command fails.
    std::fs::write(data.path().join(file), "(((").unwrap();
    let (status, _, progress) = run(0, &format!("deploy {file} --name convert --version 1"));
    assert!(status == 1 && progress.contains("is not valid"), "{status}: {progress}");
    assert!(progress.contains("rolled back, version 1 on 0 of 3 hosts"), "{progress}");
    for host in &hosts {
        assert_eq!(invoke(host, "convert", json!([25])).await["output"].as_f64(), Some(77.0));
    }
    assert_eq!(run(0, "rm remote").0, 0);
    let (status, _, message) = run(0, "invoke remote [25]");
    assert!(status == 2 && message.contains("function.not_found"), "{status}: {message}");
    check_repair_of_artifacts(&hosts, data.path()).await;
    for host in hosts {
        host.stop_host().await;
    }
}

/// Damages an artifact that is no code on two of three hosts, and downloads it from one of those.
async fn check_repair_of_artifacts(hosts: &[TestServer], data: &Path) {
    let content = "weights ".repeat(40_000);
    let hash = ArtifactHash::of(content.as_bytes());
    let request = |method, host: &TestServer| host.request(method, &format!("/artifacts/{hash}"));
    for host in hosts {
        assert_eq!(
            request(Method::GET, host).send().await.unwrap().status(),
            404,
            "an artifact does not spread"
        );
        request(Method::PUT, host).body(content.clone()).send().await.unwrap().error_for_status().unwrap();
    }
    for id in ["edge-1", "edge-2"] {
        std::fs::write(data.join(format!("{id}/artifacts/content/{hash}")), "damaged").unwrap();
    }
    let download = request(Method::GET, &hosts[0]).send().await.unwrap().bytes().await.unwrap();
    assert_eq!(ArtifactHash::of(&download), hash);
}
