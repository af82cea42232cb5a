//! Caches node bodies by their encoded definition, so that a body in use is built only once.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Registry, Result, Retry, Services, Value,
    locks::MutexExt,
    node::{BuildContext, Context, Inputs, Warmup, Whole},
    validate::{Issue, Nesting},
};

use crate::distributed::{
    chain::constants,
    wire::{NodeDefinition, decode},
};

/// The maximum number of cached bodies.
const MAX_CACHED_BODIES: usize = 4096;

/// The node bodies that a worker has built.
pub(super) struct BodyCache {
    pub(super) registry: Arc<Registry>,
    services: Services,
    cache: Mutex<HashMap<Bytes, CachedBody>>,
}

/// Whether a worker of another release may be able to build the body that failed with `error`.
pub(super) fn is_release_mismatch(error: &Error) -> bool {
    matches!(error.code(), "worker.version" | "node.type.unknown" | "node.type.not_built")
}

/// A body, with the input values that come from its config and defaults.
#[derive(Clone)]
pub(super) struct CachedBody {
    pub(super) body: Whole,
    pub(super) constants: Arc<[Option<Value>]>,
    pub(super) warmup: Option<Arc<Warmup>>,
}

impl BodyCache {
    pub(super) fn new(registry: Arc<Registry>, services: Services) -> Self {
        Self { registry, services, cache: Mutex::default() }
    }

    /// Returns the body for an encoded node definition, and builds it on a cache miss.
    ///
    /// # Errors
    /// Kind `Missing` for a type that this worker does not support; kind `Conflict`, code `worker.version`, for a type
    /// with another version; any error from building the body.
    pub(super) fn get(&self, definition: &Bytes) -> Result<CachedBody> {
        let lock = || self.cache.locked();
        if let Some(body) = lock().get(definition) {
            return Ok(body.clone());
        }
        let body = self.build(decode(definition)?)?;
        let mut cache = lock();
        if cache.len() >= MAX_CACHED_BODIES {
            // Workflows change over time; the bodies that are still in use are built again.
            cache.clear();
        }
        cache.insert(Bytes::copy_from_slice(definition), body.clone());
        Ok(body)
    }

    fn build(&self, mut definition: NodeDefinition) -> Result<CachedBody> {
        let is_for_item = definition.take_item_mark();
        let folder = definition.take_folder();
        let services = folder.map_or_else(|| self.services.clone(), |folder| self.services.overlaid(folder));
        let registered = self.registry.get(&definition.type_name)?;
        let spec = registered.spec();
        if spec.version != definition.version {
            let message = format!(
                "{} has version {} on this worker and version {} on the driver",
                definition.type_name, spec.version, definition.version
            );
            return Err(Error::new(ErrorKind::Conflict, "worker.version", message).with_retry(Retry::Never));
        }
        for requirement in &spec.requires {
            self.services.check(requirement)?;
        }
        let configured = registered.configure(&definition.config, &self.registry, &Nesting::default());
        let configured = configured.map_err(|issues| config_error(&issues))?;
        let cx = BuildContext { services: &services, node: &definition.node, inputs: &definition.inputs };
        let built = configured.build(&cx)?;
        let body = built
            .whole
            .ok_or_else(|| Error::internal("only bodies that accept whole values can run on a worker"))?;
        let body = match body {
            Whole::Future(run) if is_for_item => {
                Whole::Future(Arc::new(move |inputs: Inputs, cx: Context| run.run(inputs, cx.for_item())))
            }
            body => body,
        };
        Ok(CachedBody { body, constants: constants(&configured).into(), warmup: built.ready })
    }
}

fn config_error(issues: &[Issue]) -> Error {
    let message = issues.first().map_or_else(String::new, ToString::to_string);
    Error::invalid("worker.config", format!("the worker rejected the config of the node: {message}"))
}
