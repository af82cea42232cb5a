//! GGUF files in the servers that Kailash starts.

use std::{
    fs::{self, Permissions},
    num::NonZeroU8,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
};

use kailash::{
    Map, Result, Value,
    llm::{Embedding, LanguageModelSettings, LanguageModels, LlmAgent, ServerApi, files::ModelCache},
    value,
};
use kailash_core::{Services, testing::NodeTest};
use kailash_nodes::{
    ServiceOptions,
    policy::{NodePolicy, PolicySettings},
};
use kailash_test_support::{host::HostProcess, wait::block_until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::{
    cli::support::{CommandOutput, Folder},
    llm::real_model::{PROMPT, SENTENCE, program, question, write_model},
};

/// A folder with `stories.gguf`, and with `server`: a `llama-server` that records its id and its arguments.
struct GgufFolder(Folder);

impl GgufFolder {
    fn new() -> Self {
        let server = program("llama.cpp", "llama-server");
        let script =
            format!("#!/bin/sh\necho $$ \"$@\" >> \"$0.starts\"\nexec '{}' \"$@\"\n", server.display());
        let folder = Folder::with("server", script);
        fs::set_permissions(folder.path("server"), Permissions::from_mode(0o700)).unwrap();
        write_model(&folder.path("stories.gguf"));
        Self(folder)
    }

    /// Returns services that run one server at a time, and may read only `readable`.
    fn services(&self, readable: &str) -> Services {
        let mut policy = PolicySettings::default();
        policy.read.push(self.0.path(readable));
        let options = ServiceOptions {
            folder: Some(self.0.path("")),
            policy: NodePolicy::new(&policy, None).unwrap(),
            model_cache: Some(ModelCache::open(self.0.path("cache"), 1 << 24).unwrap()),
            ..ServiceOptions::default()
        };
        let services = kailash_nodes::services(options).unwrap();
        let mut settings = LanguageModelSettings::default();
        settings.backend = ServerApi::LlamaCpp;
        settings.llama_server = Some(self.0.path("server"));
        settings.max_servers = NonZeroU8::new(1);
        settings.gguf.n_threads = Some(1);
        LanguageModels::of(&services).configure(settings).unwrap();
        services
    }

    fn pids(&self) -> Vec<i32> {
        self.0
            .read("server.starts")
            .lines()
            .map(|line| line.split(' ').next().unwrap().parse().unwrap())
            .collect()
    }
}

fn is_running(pid: i32) -> bool {
    // A zombie has no program.
    Path::new(&format!("/proc/{pid}/exe")).exists()
}

async fn ask(services: &Services, config: Value) -> Result<Map> {
    NodeTest::new::<LlmAgent>(config, services)?.run(question()).await
}

async fn assert_answers(services: &Services, config: Value) {
    assert_eq!(ask(services, config).await.unwrap().get("content"), Some(&value!(SENTENCE)));
}

#[tokio::test]
async fn split_model_runs_by_path_and_by_name_if_all_parts_are_allowed() {
    let site = GgufFolder::new();
    let mut split = Command::new(program("llama.cpp", "llama-gguf-split"));
    split.current_dir(site.0.path("")).args(["--split-max-tensors", "30", "stories.gguf", "big"]);
    assert!(split.status().unwrap().success());
    let first = "big-00001-of-00002.gguf";
    assert_answers(&site.services(""), value!({"model": first})).await;

    let services = site.services(first);
    let cache = ModelCache::of(&services);
    cache.add_local(&site.0.path(first), None, true).unwrap();
    cache.add_local(&site.0.path("stories.gguf"), Some("linked"), false).unwrap();
    for (model, code) in [(first, "policy.file"), ("linked", "policy.file"), ("big", "model_file.missing")] {
        assert_eq!(ask(&services, value!({"model": model})).await.unwrap_err().code(), code, "{model}");
    }
    cache.add_local(&site.0.path("big-00002-of-00002.gguf"), None, true).unwrap();
    assert_answers(&services, value!({"model": "big"})).await;
}

#[tokio::test]
async fn unusable_models_fail_with_their_cause() {
    let site = GgufFolder::new();
    site.0.write("page.gguf", "<html>");
    site.0.write("cut.gguf", &fs::read(site.0.path("stories.gguf")).unwrap()[..500_000]);
    let services = site.services("");
    for (model, cause) in [
        ("absent", "not among the GGUF models"),
        ("absent.gguf", "No such file"),
        ("page.gguf", "not a GGUF file"),
        // llama.cpp may exit before its logging thread has written the reason.
        ("cut.gguf", "ended (exit status: 1)"),
    ] {
        let error = ask(&services, value!({"model": model})).await.unwrap_err();
        assert!(error.message().contains(cause), "{error}");
    }
    site.0.write("server", "#!/bin/sh\necho out of memory >&2\nexit 1\n");
    let error = ask(&services, value!({"model": "stories.gguf"})).await.unwrap_err();
    assert!(error.message().ends_with("the end of its log: out of memory"), "{error}");
}

#[tokio::test]
async fn server_is_shared_restarted_and_replaced() {
    let site = GgufFolder::new();
    let services = site.services("");
    let config = value!({"model": "stories.gguf", "n_ctx": 256, "n_gpu_layers": 0});
    tokio::join!(assert_answers(&services, config.clone()), assert_answers(&services, config.clone()));
    assert!(site.0.read("server.starts").contains("--ctx-size 256 --threads 1 --n-gpu-layers 0"));
    let agent = NodeTest::new::<LlmAgent>(config.clone(), &services).unwrap();
    let error = agent.run(value!({"prompt": ("xq ".repeat(100))})).await.unwrap_err();
    assert!(error.message().contains("context size (256 tokens)"), "{error}");

    kill_process(Pid::from_raw(site.pids()[0]).unwrap(), Signal::KILL).unwrap();
    // This request may still reach the dying server.
    if let Err(error) = ask(&services, config.clone()).await {
        assert_eq!(error.code(), "llm.process");
    }
    assert_answers(&services, config.clone()).await;

    let embedding = NodeTest::new::<Embedding>(config, &services).unwrap();
    let vector = embedding.run(value!({"input_text": PROMPT})).await.unwrap();
    assert_eq!(vector.get("dimensions"), Some(&value!(64)));
    assert_eq!(site.pids().into_iter().map(is_running).collect::<Vec<_>>(), [false, false, true]);
}

#[test]
fn server_ends_with_a_run_and_with_a_killed_device() {
    let site = GgufFolder::new();
    let config = json!({"model": "stories.gguf", "n_threads": 1, "prompt": PROMPT, "generation_config": {"max_tokens": 5}});
    let workflow =
        json!({"format": "1.0", "name": "ask", "nodes": {"ask": {"type": "LLMAgent", "config": config}}});
    let stage = json!({"id": "ask", "component_type": "generator", "inputs": {}, "config": {"prompt": PROMPT, "max_tokens": 5}});
    site.0.write("workflow.json", workflow.to_string());
    site.0.write("ask.json", json!({"name": "ask", "stages": [stage]}).to_string());
    let command = |line: &str| {
        let mut command = site.0.command(&line.split(' ').collect::<Vec<_>>());
        command.env("KAILASH_LLM__LLAMA_SERVER", site.0.path("server"));
        command
    };
    let mut start = command("edge -d data start -p 0 --set llm.n_threads=1 -m");
    let mut device = HostProcess::serve(&site.0, start.arg(site.0.path("stories.gguf")));
    for line in ["run workflow.json", "edge -d data cache ask.json", "edge -d data run ask"] {
        let output = CommandOutput::from_output(command(line).output().unwrap());
        assert_eq!(output.code, 0, "{output:?}");
    }
    assert!(is_running(site.pids()[1]));
    device.kill_and_wait();
    block_until("the servers end", || !site.pids().into_iter().any(is_running));
}
