//! The leaf components of both dialects, with FlowMason's settings and output records.

mod basic;
mod edge;
mod embedded_json;
mod fields;
mod filter;
#[cfg(feature = "http")]
mod http_request;
mod json_transform;
#[cfg(feature = "http")]
mod llm;
mod query;
mod schema;
mod schema_validate;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use kailash_core::{Result, Services, Value, node::Context};

pub(crate) use self::fields::{Fields, invalid_setting};
use crate::component::{Component, ComponentCall, ComponentType, ComponentWork};

/// The components of this build.
pub(crate) const ALL: &[ComponentType] = &[
    json_transform::TYPE,
    filter::TYPE,
    schema_validate::TYPE,
    basic::VARIABLE_SET,
    basic::LOGGER,
    basic::LOOP,
    edge::JSON_TRANSFORM,
    edge::FILTER,
    edge::LOGGER,
    edge::VARIABLE_SET,
    edge::SCHEMA_VALIDATE,
    #[cfg(feature = "http")]
    http_request::TYPE,
    #[cfg(feature = "http")]
    llm::generator::STUDIO,
    #[cfg(feature = "http")]
    llm::generator::EDGE,
    #[cfg(feature = "http")]
    llm::review::CRITIC,
    #[cfg(feature = "http")]
    llm::review::IMPROVER,
    #[cfg(feature = "http")]
    llm::review::SELECTOR,
    #[cfg(feature = "http")]
    llm::review::COMBINER,
    #[cfg(feature = "http")]
    llm::prose::SUMMARIZER,
    #[cfg(feature = "http")]
    llm::prose::TRANSLATOR,
    #[cfg(feature = "http")]
    llm::prose::REWRITER,
    #[cfg(feature = "http")]
    llm::prose::ANALYZER,
    #[cfg(feature = "http")]
    llm::prose::CHAT,
];

/// Returns what to use instead of a component of FlowMason that is left out.
pub(crate) fn refusal(name: &str) -> Option<&'static str> {
    Some(match name {
        "output_router" | "error_router" => {
            "use one `http_request` stage for each webhook, in the `catch_stages` of a `trycatch` for errors; a \
             workflow reaches databases with `SQLDatabase` and queues with `MQTTPublish`"
        }
        "mcp_list_tools" | "mcp_tool_call" => {
            "Kailash has no MCP client; call the service with `http_request`"
        }
        "embedder" => "use the node type `Embedding` in a workflow",
        "retriever" | "knowledge_query" | "policy_lookup" => {
            "query the knowledge base with `http_request`, and pass the passages to a `generator`"
        }
        "rule_checker" | "compliance_evaluator" => {
            "check rules with `filter` or `schema_validate`, or judge a text with `critic`"
        }
        "document_reader" | "form_extractor" => "use the node type `DocumentProcessor` in a workflow",
        "text_to_speech" | "transcriber" => "call a speech service with `http_request`",
        "http_request" | "generator" | "critic" | "improver" | "selector" | "combiner" | "synthesizer"
        | "summarizer" | "translator" | "rewriter" | "analyzer" | "chat"
            if !cfg!(feature = "http") =>
        {
            "this component needs a build with the feature `http`"
        }
        _ => return None,
    })
}

/// The `input_schema` or `output_schema` of a pipeline.
pub(crate) struct JsonSchemaCheck(schema::DataSchema);

impl JsonSchemaCheck {
    pub(crate) fn compile(root: &Value) -> Result<Self> {
        schema::DataSchema::new(root.clone(), schema::SchemaDraft::of(root).0).map(Self)
    }

    /// Describes the most relevant way in which `data` violates the schema.
    pub(crate) fn first_violation(&self, data: &Value, cx: &Context) -> Result<Option<String>> {
        schema::best_match(&self.0.violations(data, &|| cx.check())?)
            .map(|violation| violation.report())
            .transpose()
    }
}

/// A component without I/O.
struct FunctionComponent<F> {
    function: F,
    /// Whether its time can grow faster than its input, so that it must leave the dispatcher.
    may_take_long: bool,
}

impl<F> Component for FunctionComponent<F>
where
    F: Fn(&ComponentCall, &Context) -> Result<Value> + Send + Sync + 'static,
{
    fn work(self: Arc<Self>, _: &Services) -> Result<ComponentWork> {
        let wrap = if self.may_take_long { ComponentWork::Compute } else { ComponentWork::Inline };
        Ok(wrap(Box::new(move |call, cx| (self.function)(&call, cx))))
    }
}

/// Creates a component whose work is short.
fn inline(
    function: impl Fn(&ComponentCall, &Context) -> Result<Value> + Send + Sync + 'static,
) -> Result<Arc<dyn Component>> {
    Ok(Arc::new(FunctionComponent { function, may_take_long: false }))
}

/// Creates a component that evaluates an expression or a schema.
fn compute(
    function: impl Fn(&ComponentCall, &Context) -> Result<Value> + Send + Sync + 'static,
) -> Result<Arc<dyn Component>> {
    Ok(Arc::new(FunctionComponent { function, may_take_long: true }))
}
