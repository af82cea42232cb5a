//! The adapter and `LLMAgent` against Ollama with a real model. `tests/slow tools` installs the server.

use std::{os::unix::process::CommandExt, process::Command};

use kailash::{
    llm::{GenerationRequest, LanguageModel, LlmAgent, ModelServer, Ollama, conformance},
    value,
};
use kailash_test_support::{process::ChildProcess, wait::Wait};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::{
    cli::support::Folder,
    llm::{
        nodes::run,
        real_model::{PROMPT, SENTENCE, program, question, write_model},
    },
};

const MODEL: &str = "stories:latest";

/// An Ollama on a free port that has [`MODEL`], and contacts no other host.
struct OllamaServer {
    url: String,
    process: ChildProcess,
    _folder: Folder,
}

impl OllamaServer {
    fn start() -> Self {
        let folder = Folder::with("Modelfile", "FROM ./stories.gguf\nPARAMETER num_thread 1\n");
        write_model(&folder.path("stories.gguf"));
        let ollama = |address: &str| {
            let mut command = Command::new(program("ollama", "ollama"));
            command.current_dir(folder.path("")).env("HOME", folder.path("")).env_remove("OLLAMA_MODELS");
            command.env("OLLAMA_HOST", address).env("OLLAMA_NO_CLOUD", "1");
            command
        };
        // It starts one process for each model.
        let process = ChildProcess::start(ollama("127.0.0.1:0").arg("serve").process_group(0));
        let url = Wait::new("Ollama listens").blocking(|| {
            let log = process.log();
            let (address, _) = log.split_once("Listening on ")?.1.split_once(' ')?;
            Some(format!("http://{address}"))
        });
        let created = ollama(&url).args(["create", MODEL]).output().unwrap();
        assert!(created.status.success(), "{created:?}");
        Self { url, process, _folder: folder }
    }

    fn adapter(&self) -> Ollama {
        Ollama::new(ModelServer::new(&self.url).unwrap())
    }
}

impl Drop for OllamaServer {
    fn drop(&mut self) {
        kill_process_group(Pid::from_child(&self.process), Signal::KILL).unwrap();
    }
}

#[tokio::test]
async fn ollama_loads_answers_embeds_and_unloads() {
    let server = OllamaServer::start();
    let ollama = server.adapter();
    conformance::check_generation(&ollama, MODEL).await.unwrap();
    conformance::check_embedding(&ollama, MODEL).await.unwrap();
    let config = value!({"base_url": (server.url.as_str()), "model": MODEL});
    let answer = run::<LlmAgent>(config, question()).await.unwrap();
    assert_eq!(answer.get("content"), Some(&value!(SENTENCE)));
    assert_eq!(
        ollama.generate("absent", &GenerationRequest::new(PROMPT)).await.unwrap_err().code(),
        "llm.model"
    );

    assert_eq!(ollama.list().await.unwrap()[0].loaded, Some(true));
    ollama.unload(MODEL).await.unwrap();
    // Ollama replies before it has unloaded the model.
    Wait::new("the model is unloaded")
        .until(async || ollama.list().await.unwrap()[0].loaded == Some(false))
        .await;
}

#[tokio::test]
async fn ollama_cuts_no_input_silently() {
    let server = OllamaServer::start();
    let ollama = server.adapter();
    let long = "xq ".repeat(600);
    let error = ollama.generate(MODEL, &GenerationRequest::new(long.as_str())).await.unwrap_err();
    assert!(error.message().contains("exceeds the context length"), "{error}");
    assert_eq!(ollama.embed(MODEL, &[PROMPT.to_owned(), long]).await.unwrap().cut_texts, [1]);

    // This prompt fits into the context of the model, but not into the requested one.
    let config = value!({"base_url": (server.url.as_str()), "model": MODEL});
    let inputs = value!({"prompt": ("xq ".repeat(100)), "generation_config": {"num_ctx": 256}});
    let error = run::<LlmAgent>(config, inputs).await.unwrap_err();
    assert!(error.message().contains("exceeds the context length"), "{error}");
    assert!(error.hint().unwrap().contains("num_ctx"), "{error}");
}
