//! Node types for language models, embeddings and vision.
//!
//! Language models run in a server, which [`llm`] calls over HTTP. The features `embeddings` and `vision` run ONNX
//! models inside the process.

pub mod llm;
#[cfg(feature = "vision")]
pub mod vision;

use kailash_core::{Registry, Result, ServicesBuilder};
use kailash_nodes_kit::policy::FileAccess;

use crate::llm::files::ModelCache;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    llm::register(registry)?;
    #[cfg(feature = "vision")]
    vision::register(registry)?;
    Ok(())
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// `cache` defaults to the user's model cache. Its downloads follow the policy in `files`.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(
    services: ServicesBuilder,
    cache: Option<ModelCache>,
    files: &FileAccess,
) -> Result<ServicesBuilder> {
    let cache = match (cache, files.policy.settings()) {
        (Some(cache), None) => cache,
        (cache, _) => cache.unwrap_or_else(ModelCache::of_user).with_policy(files.policy.clone()),
    };
    #[cfg(feature = "embeddings")]
    let services = services.with(llm::LocalEmbedder::confined(
        cache.clone(),
        files.policy.clone(),
        files.dir.clone(),
    ))?;
    #[cfg(feature = "vision")]
    let services = services.with(kailash_nodes_kit::frames::Frames::new(vision::CachingCodec::default()))?;
    services.with(llm::LanguageModels::default())?.with(cache)
}
