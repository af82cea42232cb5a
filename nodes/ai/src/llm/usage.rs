//! Counts the answers and tokens of each model.

use std::sync::Mutex;

use kailash_core::locks::MutexExt;

/// The maximum number of models with counts of their own. Documents choose the names, and metrics keep each one.
const MAX_MODELS: usize = 100;
const MAX_NAME_CHARS: usize = 128;

/// The use of one model since the process started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ModelUsage {
    /// The name of the backend.
    pub backend: &'static str,
    /// The name of the model, with `_` for unusual characters. All models after the first 100 count as `other`.
    pub model: String,
    /// The number of answered requests.
    pub requests: u64,
    /// The tokens of prompts and of embedded texts.
    pub tokens_prompt: u64,
    /// The generated tokens.
    pub tokens_generated: u64,
}

#[derive(Debug, Default)]
pub(super) struct UsageCounts(Mutex<Vec<ModelUsage>>);

impl UsageCounts {
    pub(super) fn record(
        &self,
        backend: &'static str,
        model: &str,
        tokens_prompt: u64,
        tokens_generated: u64,
    ) {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.:/@".contains(c) { c } else { '_' };
        let mut model: String = model.chars().take(MAX_NAME_CHARS).map(plain).collect();
        let mut all = self.0.locked();
        let position = |all: &[ModelUsage], model: &str| {
            all.iter().position(|usage| usage.backend == backend && usage.model == model)
        };
        if all.len() >= MAX_MODELS && position(&all, &model).is_none() {
            model = "other".to_owned();
        }
        let index = position(&all, &model).unwrap_or(all.len());
        if index == all.len() {
            all.push(ModelUsage { backend, model, ..ModelUsage::default() });
        }
        let usage = &mut all[index];
        usage.requests += 1;
        usage.tokens_prompt = usage.tokens_prompt.saturating_add(tokens_prompt);
        usage.tokens_generated = usage.tokens_generated.saturating_add(tokens_generated);
    }

    pub(super) fn snapshot(&self) -> Vec<ModelUsage> {
        self.0.locked().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_plain_and_bounded_and_no_token_is_lost() {
        let counts = UsageCounts::default();
        for index in 0..1000 {
            counts.record("ollama", &format!("a\"\n{}", index % 500), 2, 3);
        }
        let usage = counts.snapshot();
        assert_eq!((usage[0].model.as_str(), usage[0].requests), ("a__0", 2));
        assert_eq!((usage.len(), usage[MAX_MODELS].model.as_str()), (MAX_MODELS + 1, "other"));
        assert_eq!(usage.iter().map(|usage| usage.tokens_generated).sum::<u64>(), 3000);
    }
}
