//! Both adapters and both nodes against llama.cpp's server with a real model. `tests/slow tools` installs the server.

mod gguf;

use std::{
    io::{BufRead, BufReader},
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
};

use kailash::{
    Value,
    llm::{
        Embedding, GenerationRequest, LanguageModel, LlamaCpp, LlmAgent, ModelServer, OpenAiCompatible,
        conformance,
    },
    value,
};
use kailash_nodes::SecretRef;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::llm::{
    nodes::run,
    real_model::{PROMPT, program, write_model},
};

const MODEL: &str = "stories";
/// How llama2.c continues the prompt when it always takes the most likely token.
const STORY: &str = ", there was a little girl named Lily. She loved to play outside in the park. One day, she saw a \
                     big, red ball. She wanted to play with it, but it was too high.";

/// A `llama-server` on a free port, which requires a key.
struct LlamaServer {
    url: String,
    process: Child,
    folder: TempDir,
}

impl LlamaServer {
    /// Starts the server with `models`, the arguments that name `models/stories.gguf` or its folder.
    fn start(models: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("models")).unwrap();
        std::fs::write(folder.path().join("key"), "test-key\n").unwrap();
        write_model(&folder.path().join("models/stories.gguf"));
        let (output, writer) = std::io::pipe().unwrap();
        let process = Command::new(program("llama.cpp", "llama-server"))
            .args(models)
            .args(["--host", "127.0.0.1", "--port", "0", "--api-key", "test-key", "--no-webui"])
            .args([
                "--embeddings",
                "--pooling",
                "mean",
                "--threads",
                "1",
                "--parallel",
                "1",
                "--ctx-size",
                "512",
            ])
            .env("LLAMA_CACHE", folder.path().join("cache"))
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(writer.try_clone().unwrap())
            .stderr(writer)
            // A router starts one process for each model.
            .process_group(0)
            .spawn()
            .expect("llama-server is installed: run `tests/slow tools`");
        let mut server = Self { url: String::new(), process, folder };
        let mut log = BufReader::new(output);
        let url =
            (&mut log).lines().map(Result::unwrap).inspect(|line| println!("{line}")).find_map(|line| {
                line.split_once("server is listening on ").map(|(_, url)| url.trim().to_owned())
            });
        server.url = url.expect("the server listens");
        std::thread::spawn(move || std::io::copy(&mut log, &mut std::io::sink()));
        server
    }

    fn key(&self) -> SecretRef {
        SecretRef::File(self.folder.path().join("key"))
    }

    fn address(&self) -> ModelServer {
        ModelServer::new(&self.url).unwrap().with_api_key(Some(self.key()))
    }
}

impl Drop for LlamaServer {
    fn drop(&mut self) {
        kill_process_group(Pid::from_child(&self.process), Signal::KILL).unwrap();
        self.process.wait().unwrap();
    }
}

fn greedy(prompt: &str) -> GenerationRequest {
    let mut request = GenerationRequest::new(prompt);
    request.config.temperature = 0.0;
    request.config.max_tokens = 60;
    request
}

#[tokio::test]
async fn server_with_one_model_tells_the_known_story_through_both_adapters_and_the_nodes() {
    let server = LlamaServer::start(&["--model", "models/stories.gguf", "--alias", MODEL]);
    let llama = LlamaCpp::new(server.address());
    let openai = OpenAiCompatible::new(server.address());
    let backends: [&dyn LanguageModel; 2] = [&llama, &openai];
    for backend in backends {
        conformance::check_generation(backend, MODEL).await.unwrap();
        conformance::check_embedding(backend, MODEL).await.unwrap();
        conformance::check_management(backend, MODEL).await.unwrap();
        for raw in [false, true] {
            let mut request = greedy(PROMPT);
            let mut pieces = 0;
            request.raw = raw;
            let whole = backend.generate(MODEL, &request).await.unwrap();
            assert!(whole.text.starts_with(STORY), "{}", whole.text);
            assert_eq!((whole.tokens_prompt, whole.tokens_generated), (5, 60));
            let streamed = backend.stream(MODEL, &request, &mut |_| pieces += 1).await.unwrap();
            assert_eq!(streamed.text, whole.text);
            assert!(pieces > 30, "{pieces}");
        }
        let error = backend.generate(MODEL, &greedy(&"xq ".repeat(600))).await.unwrap_err();
        assert!(error.message().contains("exceeds the available context size"), "{error}");
    }
    let listed = llama.list().await.unwrap().remove(0);
    assert_eq!((listed.parameters.as_deref(), listed.context_length), (Some("260032"), Some(512)));
    assert_eq!(llama.unload(MODEL).await.unwrap_err().code(), "llm.unsupported");
    let without_key = LlamaCpp::new(server.address().with_api_key(None));
    let error = without_key.generate(MODEL, &greedy(PROMPT)).await.unwrap_err();
    assert_eq!(error.kind(), kailash::ErrorKind::Denied);

    let config = value!({"provider": "llamacpp", "base_url": (server.url.as_str()), "api_key": (server.key().to_string())});
    let inputs = value!({"prompt": PROMPT, "generation_config": {"temperature": 0, "stop": " She"}});
    let answer = run::<LlmAgent>(config.clone(), inputs).await.unwrap();
    assert_eq!(answer.get("content").and_then(Value::as_str), Some(", there was a little girl named Lily."));
    let vector = run::<Embedding>(config, value!({"input_text": PROMPT})).await.unwrap();
    assert_eq!(vector.get("dimensions"), Some(&value!(64)));
}

#[tokio::test]
async fn router_loads_and_unloads_a_model_by_name() {
    let server = LlamaServer::start(&["--models-dir", "models"]);
    let llama = LlamaCpp::new(server.address());
    llama.load(MODEL).await.unwrap();
    assert_eq!(llama.list().await.unwrap()[0].loaded, Some(true));
    assert!(llama.generate(MODEL, &greedy(PROMPT)).await.unwrap().text.starts_with(STORY));
    conformance::check_management(&llama, MODEL).await.unwrap();
    assert_eq!(llama.list().await.unwrap()[0].loaded, Some(false));
    assert_eq!(llama.load("absent").await.unwrap_err().code(), "llm.model");
    assert_eq!(llama.generate("absent", &greedy(PROMPT)).await.unwrap_err().code(), "llm.model");
}
