//! Node types that only documents of the Kailash SDK for Python have, with its parameters and outputs.

mod chunker;
mod convergence;
mod document_processor;
mod multi_criteria;

use kailash_core::{Map, Registry, Result, import::SdkNode};

/// Adds the types of this family.
pub(crate) fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<convergence::ConvergenceReport>()?;
    registry.register::<multi_criteria::MultiCriteriaConvergence>()?;
    registry.register::<document_processor::DocumentProcessor>()?;
    registry.register::<chunker::HierarchicalChunker>()
}

/// ConvergenceCheckerNode: it becomes a ConvergenceReport, unless the document uses what only Kailash's
/// ConvergenceChecker has.
pub(crate) fn convergence_checker() -> SdkNode {
    SdkNode::new().rewrite(|config| {
        let own = config.has_input("history") || config.has_output("history");
        if own || config.get("history").is_some() || config.get("expression").is_some() {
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
