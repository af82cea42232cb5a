//! Validates the OpenAPI document and fuzzes a host against it with schemathesis.

use kailash_test_support::host::HostProcess;
use serde_json::{Value as Json, json};

use crate::openapi::{
    host::{call, openapi_document, start_host},
    strict_schemas::make_strict,
    tools::{run, tool},
};

/// Python code that runs the command line of schemathesis, with fewer garbage collections. The tool keeps most of its
/// objects until the end, so frequent collections take time and free little.
const SCHEMATHESIS: &str =
    "import gc; gc.set_threshold(100_000); from schemathesis.cli import schemathesis; schemathesis()";

/// Returns the number of generated requests per operation, and their seed. For a longer test:
/// `KAILASH_OPENAPI_EXAMPLES=1000 KAILASH_OPENAPI_SEED=7 cargo nextest run --test integration openapi`.
fn examples_and_seed() -> (String, String) {
    let env_or = |name, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
    (env_or("KAILASH_OPENAPI_EXAMPLES", "5"), env_or("KAILASH_OPENAPI_SEED", "1"))
}

/// A generated token names writes that never arrive, so its request would wait for the whole timeout. On one host, no
/// other request for edge data waits.
fn remove_causal_tokens(document: &mut Json) {
    let paths = document["paths"].as_object_mut().expect("paths").iter_mut();
    for (_, methods) in paths.filter(|(path, _)| path.starts_with("/data/")) {
        for operation in methods.as_object_mut().expect("methods").values_mut() {
            let parameters = operation["parameters"].as_array_mut().expect("parameters");
            parameters.retain(|parameter| parameter["name"] != "token");
        }
    }
}

/// Creates the collections that schemathesis.toml lists, each with the entry `bolt`.
fn define_sample_collections(host: &HostProcess) {
    for (name, merge, value) in [("stock", "counter", json!(7)), ("products", "map", json!({ "cents": 25 }))]
    {
        call(host, &format!("PUT /data/{name}"), &json!({ "merge": merge }));
        let written = call(host, &format!("PUT /data/{name}/entries/bolt"), &value);
        assert_eq!(written["version"], 1, "{written}");
    }
}

/// Starts four runs and returns their ids as a list: one completes, one fails, one waits for a signal and one for a
/// timer.
fn start_sample_runs(host: &HostProcess) -> String {
    let requests = [
        ("completed", json!({ "workflow": "add" })),
        ("failed", json!({ "workflow": "add", "inputs": { "a": "x" } })),
        ("suspended", json!({ "workflow": "approve" })),
        ("suspended", json!({ "workflow": "later" })),
    ];
    let ids = requests.iter().map(|(status, request)| {
        let response = call(host, "POST /execute", request);
        assert!([&response["status"], &response["run_status"]].contains(&&json!(status)), "{response}");
        response["run_id"].to_string()
    });
    format!("[{}]", ids.collect::<Vec<_>>().join(", "))
}

mod needs_schemathesis {
    use super::*;

    #[test]
    fn document_is_valid_openapi_with_and_without_keys() {
        for key_needed in [true, false] {
            let host = start_host(key_needed);
            let file = host.folder.path("openapi.json");
            std::fs::write(&file, openapi_document(&host).to_string()).expect("a file");
            run(tool("openapi-spec-validator").args(["--schema", "3.1"]).arg(file));
        }
    }

    /// Runs every schemathesis check against every operation except `/events`, `/runs/{run}/events` and `/ws`, whose
    /// streams do not end.
    #[test]
    fn responses_to_generated_requests_match_the_document() {
        let mut host = start_host(true);
        let (examples, seed) = examples_and_seed();
        define_sample_collections(&host);
        let mut document = openapi_document(&host);
        make_strict(&mut document);
        remove_causal_tokens(&mut document);
        let file = host.folder.path("openapi.json");
        let config = host.folder.path("schemathesis.toml");
        std::fs::write(&file, document.to_string()).expect("a file");
        std::fs::write(&config, include_str!("schemathesis.toml").replace("[]", &start_sample_runs(&host)))
            .expect("a file");
        run(tool("python3")
            .args(["-c", SCHEMATHESIS, "--config-file"])
            .arg(&config)
            .arg("run")
            .arg(&file)
            .current_dir(host.folder.path(""))
            .args([
                "--url",
                &host.url,
                "--header",
                &format!("Authorization: Bearer {}", host.key.as_ref().expect("a key")),
            ])
            .args([
                "--checks",
                "all",
                "--max-examples",
                &examples,
                "--seed",
                &seed,
                "--max-response-time",
                "10",
            ])
            .args(["--generation-database", "none", "--max-failures", "10", "--no-color"]));
        assert!(host.is_running(), "the host has exited: {}", host.log());
        host.kill_and_wait();
        let log = host.log();
        assert!(!log.contains("panicked"), "{log}");
    }
}
