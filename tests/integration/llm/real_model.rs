//! The real model of the tests, and the programs that run it.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use kailash::{Value, value};

pub(super) const PROMPT: &str = "Once upon a time";
/// The answer to [`question`].
pub(super) const SENTENCE: &str = ", there was a little girl named Lily.";

/// Returns the inputs of an `LLMAgent` that ask for the first sentence of the model's story.
pub(super) fn question() -> Value {
    value!({"prompt": PROMPT, "generation_config": {"temperature": 0, "max_tokens": 20, "stop": " She"}})
}

/// Returns the program that `tests/slow tools` has installed, or else the one on `PATH`.
pub(super) fn program(package: &str, name: &str) -> PathBuf {
    let installed = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(package).join("bin").join(name);
    if installed.exists() { installed } else { name.into() }
}

pub(super) fn write_model(path: &Path) {
    let converter = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/llm/model/to_gguf.py");
    assert!(Command::new("python3").arg(converter).arg(path).status().unwrap().success());
}
