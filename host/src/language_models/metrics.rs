//! The metrics of language models: answered requests and tokens.

use std::fmt;

use kailash_nodes::llm::{LanguageModels, ModelUsage};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter},
};

/// Collects the use of each model at each scrape.
#[derive(Debug)]
pub(super) struct LlmMetrics(pub(super) LanguageModels);

impl Collector for LlmMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let usage = self.0.usage();
        if usage.is_empty() {
            return Ok(());
        }
        let mut encode = |name, help, count: fn(&ModelUsage) -> u64| -> fmt::Result {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for model in &usage {
                let labels = [("backend", model.backend), ("model", model.model.as_str())];
                ConstCounter::new(count(model)).encode(family.encode_family(&labels)?)?;
            }
            Ok(())
        };
        encode("llm_requests", "Requests that a language model answered", |model| model.requests)?;
        encode("llm_prompt_tokens", "Tokens of prompts and of embedded texts", |model| model.tokens_prompt)?;
        encode("llm_generated_tokens", "Tokens that a language model generated", |model| {
            model.tokens_generated
        })
    }
}
