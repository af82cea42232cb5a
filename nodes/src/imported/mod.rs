//! Node types used only by imported documents of the Kailash SDK for Python, with the SDK's parameters and outputs.

mod chunker;
mod convergence;
mod document_processor;
mod multi_criteria;

use kailash_core::{Map, Registry, Result, import::SdkNode};

/// Registers the node types of this family.
pub(crate) fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<convergence::ConvergenceReport>()?;
    registry.register::<multi_criteria::MultiCriteriaConvergence>()?;
    registry.register::<document_processor::DocumentProcessor>()?;
    registry.register::<chunker::HierarchicalChunker>()
}

/// Imports the SDK's ConvergenceCheckerNode as a ConvergenceReport, unless the document uses features of Kailash's own
/// ConvergenceChecker.
pub(crate) fn convergence_checker() -> SdkNode {
    SdkNode::new().rewrite(|config| {
        let uses_native = config.has_input("history") || config.has_output("history");
        if uses_native || config.get("history").is_some() || config.get("expression").is_some() {
            return;
        }
        if config.get("custom_expression").is_some() {
            let message = "`custom_expression` is Python: write it as `expression`, without calls";
            config.refuse("custom_expression", message);
            return;
        }
        let mut criterion = Map::new();
        for key in convergence::FIELDS {
            if let Some(value) = config.take(key) {
                criterion.insert(key, value);
            }
        }
        config.take("custom_expression");
        if !criterion.is_empty() {
            config.set("criterion", criterion);
        }
        config.set_type("ConvergenceReport");
        config.keep_state("_cycle_state");
    })
}
