//! Lets a program open models on a [`Host`].

use std::sync::Arc;

use kailash_core::Result;
use kailash_host::lifecycle::Host;

use super::{ModelService, ModelSource};

impl ModelSource for Host {
    fn model_service(&self) -> Result<ModelService> {
        Ok(self.models.clone())
    }
}

impl ModelSource for Arc<Host> {
    fn model_service(&self) -> Result<ModelService> {
        Ok(self.models.clone())
    }
}
