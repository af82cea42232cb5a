//! The backend and the model of one request, and its retries.

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

use kailash_core::{Error, ErrorKind, Result, Retry, exec::RetryPolicy};

use super::{
    LanguageModel,
    failure::{BUSY, LOADING},
};

const LOADING_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A backend with the model to call on it.
pub(super) struct SelectedModel {
    pub(super) backend: Arc<dyn LanguageModel>,
    pub(super) model: String,
    pub(super) is_default_server: bool,
    /// Whether the model would run from a file if the settings named a `llama-server`.
    pub(super) lacks_program: bool,
    pub(super) timeout: Duration,
    pub(super) max_retries: u32,
}

/// Returns the wait after a rate limit that names none. Services count by the minute, so three retries span one.
fn rate_limit_wait(error: &Error, attempt: u32) -> Duration {
    if error.kind() != ErrorKind::Limit || error.retry() != Retry::After(Duration::ZERO) {
        return Duration::ZERO;
    }
    Duration::from_secs(match attempt {
        1 => 2,
        2 => 10,
        _ => 48,
    })
}

impl SelectedModel {
    fn suggest_program(&self, error: Error) -> Error {
        let has_no_server =
            self.backend.name() == "ollama" || ["http.connect", "policy.host"].contains(&error.code());
        if !(self.lacks_program && has_no_server) {
            return error;
        }
        error.with_hint(
            "to run a GGUF file, set `llm.llama_server` or KAILASH_LLM__LLAMA_SERVER to the program `llama-server`; \
             or name a running server in `base_url`",
        )
    }

    /// Repeats `call` while the server generates nothing. Waiting for a model to load counts towards the timeout, not
    /// towards the retries.
    pub(super) async fn retry<T, F>(&self, call: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let policy = RetryPolicy {
            max_attempts: self.max_retries.saturating_add(1),
            delay_ms: 250,
            max_delay_ms: 60_000,
            ..RetryPolicy::default()
        };
        let start = Instant::now();
        let mut attempt = 0;
        loop {
            let error = match call().await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            let delay = match error.code() {
                LOADING => (start.elapsed() < self.timeout).then_some(LOADING_POLL_INTERVAL),
                BUSY | "http.connect" => {
                    attempt += 1;
                    let random = (RandomState::new().hash_one(attempt) >> 11) as f64 / (1_u64 << 53) as f64;
                    policy
                        .next_delay(attempt, &error, random)
                        .map(|delay| delay + rate_limit_wait(&error, attempt))
                }
                _ => None,
            };
            let Some(delay) = delay else { return Err(self.suggest_program(error)) };
            tracing::debug!(
                target: "kailash_nodes::llm::service",
                backend = self.backend.name(),
                error = error.code(),
                ?delay,
                "retrying a model request"
            );
            tokio::time::sleep(delay).await;
        }
    }
}
