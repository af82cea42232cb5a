//! Validates the OpenAPI document and fuzzes a host against it with schemathesis.

use serde_json::{Value as Json, json};

use crate::openapi::{
    host::TestHost,
    strict_schemas::make_strict,
    tools::{run, tool},
};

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
fn define_sample_collections(host: &TestHost) {
    for (name, merge, value) in [("stock", "counter", json!(7)), ("products", "map", json!({ "cents": 25 }))]
    {
        host.put(&format!("/data/{name}"), &json!({ "merge": merge }));
        let written = host.put(&format!("/data/{name}/entries/bolt"), &value);
        assert_eq!(written["version"], 1, "{written}");
    }
}

/// Starts four runs and returns their ids as a list: one completes, one fails, one waits for a signal and one for a
/// timer.
fn start_sample_runs(host: &TestHost) -> String {
    let requests = [
        ("completed", json!({ "workflow": "add" })),
        ("failed", json!({ "workflow": "add", "inputs": { "a": "x" } })),
        ("suspended", json!({ "workflow": "approve" })),
        ("suspended", json!({ "workflow": "later" })),
    ];
    let ids = requests.iter().map(|(status, request)| {
        let response = host.post("/execute", request);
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
            let host = TestHost::start(key_needed);
            let file = host.folder().join("openapi.json");
            std::fs::write(&file, host.get("/openapi.json").to_string()).expect("a file");
            run(tool("openapi-spec-validator").args(["--schema", "3.1"]).arg(file));
        }
    }

    /// Runs every schemathesis check against every operation except `/events`, `/runs/{run}/events` and `/ws`, whose
    /// streams do not end.
    #[test]
    fn responses_to_generated_requests_match_the_document() {
        let host = TestHost::start(true);
        let (examples, seed) = examples_and_seed();
        define_sample_collections(&host);
        let mut document = host.get("/openapi.json");
        make_strict(&mut document);
        remove_causal_tokens(&mut document);
        let file = host.folder().join("openapi.json");
        let config = host.folder().join("schemathesis.toml");
        std::fs::write(&file, document.to_string()).expect("a file");
        std::fs::write(&config, include_str!("schemathesis.toml").replace("[]", &start_sample_runs(&host)))
            .expect("a file");
        run(tool("st")
            .arg("--config-file")
            .arg(&config)
            .arg("run")
            .arg(&file)
            .current_dir(host.folder())
            .args(["--url", &host.url(), "--header", &format!("Authorization: Bearer {}", host.key)])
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
        let log = host.stop();
        assert!(!log.contains("panicked"), "{log}");
    }
}
