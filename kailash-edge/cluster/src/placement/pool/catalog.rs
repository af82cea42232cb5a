//! Translates the names of resources and GPU models into the indices that a pool computes with.

use std::collections::BTreeSet;

use kailash_core::{Text, workflow::ResourceAmounts};

use super::vacancy::{Demand, Vacancy, thousandths};
use crate::directory::HostProfile;

/// The resource that is counted per device.
pub(crate) const GPU: &str = "gpu";

/// The resources and GPU models of a pool's hosts, sorted.
///
/// The index after the last resource stands for all that no host has, and likewise for an unknown model.
#[derive(Clone, Debug)]
pub(crate) struct ResourceCatalog {
    resources: Vec<Text>,
    models: Vec<Text>,
}

impl ResourceCatalog {
    pub(crate) fn new(profiles: &[&HostProfile]) -> Self {
        let mut resources = BTreeSet::new();
        let mut models = BTreeSet::new();
        for profile in profiles {
            resources.extend(profile.capacity.keys().filter(|name| *name != GPU));
            models.extend(&profile.gpu_type);
        }
        Self {
            resources: resources.into_iter().cloned().collect(),
            models: models.into_iter().cloned().collect(),
        }
    }

    pub(crate) fn model_count(&self) -> usize {
        self.models.len() + 1
    }

    pub(crate) fn capacity(&self, profile: &HostProfile) -> Vacancy {
        let model = profile.gpu_type.as_ref().and_then(|model| self.models.binary_search(model).ok());
        let (amounts, gpu) = self.split(&profile.capacity);
        Vacancy::new(amounts, gpu, model.unwrap_or(self.models.len()))
    }

    pub(crate) fn demand(&self, resources: &ResourceAmounts, gpu_types: &[Text]) -> Demand {
        let is_allowed = |model: &Text| gpu_types.iter().any(|allowed| allowed.eq_ignore_ascii_case(model));
        let models = match gpu_types {
            [] => Vec::new(),
            _ => self.models.iter().map(is_allowed).chain([false]).collect(),
        };
        let (amounts, gpu) = self.split(resources);
        Demand::new(amounts, gpu, models)
    }

    /// Returns the thousandths of `resource` in `vacancy`.
    pub(crate) fn amount(&self, vacancy: &Vacancy, resource: &str) -> u64 {
        if resource == GPU { vacancy.gpu_total() } else { vacancy.amounts[self.index(resource)] }
    }

    fn index(&self, resource: &str) -> usize {
        self.resources.binary_search_by(|name| name.as_str().cmp(resource)).unwrap_or(self.resources.len())
    }

    /// Returns the thousandths of each resource, and those of GPUs.
    fn split(&self, resources: &ResourceAmounts) -> (Vec<u64>, u64) {
        let mut amounts = vec![0; self.resources.len() + 1];
        let mut gpu = 0;
        for (name, amount) in resources {
            let slot = if name == GPU { &mut gpu } else { &mut amounts[self.index(name)] };
            *slot = thousandths(*amount).max(*slot);
        }
        (amounts, gpu)
    }
}
