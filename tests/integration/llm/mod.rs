//! Tests of language models: against scripted servers, and against llama.cpp and Ollama with a real model.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test fails by panicking"
)]

mod answers;
mod host;
mod needs_llama_cpp;
mod needs_ollama;
mod nodes;
mod ollama;
mod openai;
mod real_model;
mod resume;
pub(crate) mod scripted;
