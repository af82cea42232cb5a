//! Decides whether what a model has generated is an answer, and whether it is complete.

use kailash_core::{Error, Result, Retry};
use serde::de::IgnoredAny;

use super::{
    GenerationResult,
    failure::{CONTEXT_HINT, printable, truncated},
};

// How the finish reasons of the various servers start.
const ABORTED: [&str; 3] = ["abort", "error", "insufficient_system_resource"];
const FILTERED: [&str; 5] = ["content_filter", "refusal", "safety", "recitation", "prohibited_content"];
const CUT_OFF: [&str; 4] = ["length", "max_tokens", "model_length", "model_context_window_exceeded"];

/// No context is too small for a prompt with fewer words.
const MIN_CUT_WORDS: usize = 256;

impl GenerationResult {
    fn has_reason(&self, reasons: &[&str]) -> bool {
        let actual = self.finish_reason.to_ascii_lowercase();
        reasons.iter().any(|reason| actual.starts_with(*reason))
    }

    /// Returns the result unless it is aborted, filtered or empty. Servers report all three with the status 200.
    pub(super) fn checked(self) -> Result<Self> {
        if self.has_reason(&ABORTED) {
            return Err(truncated());
        }
        let reason = printable(&self.finish_reason, None);
        if self.has_reason(&FILTERED) {
            let message = format!("the answer was filtered or refused, with the finish reason `{reason}`");
            return Err(Error::invalid("llm.filtered", message)
                .with_hint("change the prompt, or the content filter of the service"));
        }
        if !self.text.trim().is_empty() {
            return Ok(self);
        }
        let content = if self.reasoning.is_empty() { "is empty" } else { "is empty apart from reasoning" };
        let error = Error::node(
            "llm.empty",
            format!("the answer of the model {content}, with the finish reason `{reason}`"),
        );
        Err(if self.has_reason(&CUT_OFF) {
            error.with_retry(Retry::Never).with_hint(
                "raise `max_tokens` or `num_ctx`, which reasoning also uses up, or set `think: false`",
            )
        } else {
            error.with_hint("check the prompt and the stop sequences, or use another model")
        })
    }

    /// Checks that no token limit has ended the answer. Call it before you parse the text.
    ///
    /// # Errors
    /// Code `llm.cut_off`.
    pub fn check_complete(&self) -> Result<()> {
        if !self.has_reason(&CUT_OFF) {
            return Ok(());
        }
        let length = self.text.chars().count();
        let message =
            format!("the answer of the model is cut off at the token limit, after {length} characters");
        Err(Error::invalid("llm.cut_off", message)
            .with_hint("raise `max_tokens`, or `num_ctx` if the context is full"))
    }

    /// Returns the text of an answer that was requested as JSON. Some servers ignore that request.
    pub(super) fn json_text(&self) -> Result<&str> {
        self.check_complete()?;
        let text = self.text.trim();
        let block = text.strip_prefix("```").and_then(|rest| rest.strip_suffix("```"));
        let text = block.map_or(text, |block| block.trim_start_matches("json").trim());
        serde_json::from_str::<IgnoredAny>(text).map(|_| text).map_err(|error| {
            Error::node("llm.format", format!("the answer of the model is not JSON: {error}"))
                .with_hint("ask for JSON in the prompt too, or use a server that enforces the format")
        })
    }

    /// Returns what a node warns of when it emits this answer to the texts of `prompt`.
    #[doc(hidden)]
    pub fn warnings(&self, prompt: &[&str]) -> Vec<Error> {
        let mut warnings = Vec::from_iter(self.check_complete().err());
        // Some servers cut a prompt whatever the request says. A word is at least one token.
        let words = prompt.iter().flat_map(|text| text.split_whitespace()).count();
        let tokens = self.tokens_prompt;
        if words >= MIN_CUT_WORDS && (1..words as u64).contains(&tokens) {
            let message =
                format!("the server may have cut the prompt: it counted {tokens} tokens for {words} words");
            warnings.push(Error::invalid("llm.input_cut", message).with_hint(CONTEXT_HINT));
        }
        warnings
    }
}
