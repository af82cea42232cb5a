//! The services of a host: an immutable map from types to the handles that nodes use.

use std::{
    any::{Any, TypeId},
    collections::HashMap,
    sync::Arc,
};

use crate::{Error, ErrorKind, Result, node::Requirement};

/// Service handles by type, built once by the host. Clones share the handles.
#[derive(Clone, Default)]
pub struct Services(Arc<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>);

impl Services {
    /// Creates an empty builder.
    #[must_use]
    pub fn builder() -> ServicesBuilder {
        ServicesBuilder::default()
    }

    /// Returns the handle of type `T`.
    #[must_use]
    pub fn get<T: Send + Sync + 'static>(&self) -> Option<&T> {
        self.0.get(&TypeId::of::<T>()).and_then(|handle| handle.downcast_ref())
    }

    /// Returns the handle of type `T`, or an error that calls it `name`.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `service.missing`.
    pub fn require<T: Send + Sync + 'static>(&self, name: &'static str) -> Result<&T> {
        self.get().ok_or_else(|| missing_service(name))
    }

    /// Returns these services with `handle` added, or in place of the handle of its type.
    #[must_use]
    pub fn overlaid<T: Send + Sync + 'static>(&self, handle: T) -> Self {
        let mut handles = HashMap::clone(&self.0);
        handles.insert(TypeId::of::<T>(), Arc::new(handle));
        Self(Arc::new(handles))
    }

    /// Returns these services with those of `other` added, or in place of the handles of their types.
    #[must_use]
    pub fn overlaid_with(&self, other: &Self) -> Self {
        let mut handles = HashMap::clone(&self.0);
        handles.extend(HashMap::clone(&other.0));
        Self(Arc::new(handles))
    }

    /// Checks that the service of `requirement` is present.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `service.missing`.
    pub fn check(&self, requirement: &Requirement) -> Result<()> {
        if self.0.contains_key(&requirement.id) { Ok(()) } else { Err(missing_service(requirement.name)) }
    }
}

fn missing_service(name: &str) -> Error {
    Error::new(ErrorKind::Unavailable, "service.missing", format!("this host has no service `{name}`"))
        .with_retry(crate::Retry::Never)
        .with_hint("create the runtime with `kailash::services_in(\".\")?`, which has the services of the built-in node types")
}

/// Builds [`Services`], with at most one handle per type.
#[derive(Default)]
pub struct ServicesBuilder {
    handles: HashMap<TypeId, Arc<dyn Any + Send + Sync>>,
}

impl ServicesBuilder {
    /// Adds a handle.
    ///
    /// # Errors
    /// Kind `Conflict`, code `service.duplicate`, if a handle of this type was already added.
    pub fn with<T: Send + Sync + 'static>(mut self, handle: T) -> Result<Self> {
        if self.handles.insert(TypeId::of::<T>(), Arc::new(handle)).is_some() {
            let message = format!("two services of type {}", std::any::type_name::<T>());
            return Err(Error::new(ErrorKind::Conflict, "service.duplicate", message));
        }
        Ok(self)
    }

    /// Builds the services.
    #[must_use]
    pub fn build(self) -> Services {
        Services(Arc::new(self.handles))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_are_looked_up_by_type_and_duplicates_are_rejected() {
        let services = Services::builder().with(7_u32).unwrap().with("x").unwrap().build();
        assert_eq!(services.get::<u32>(), Some(&7));
        assert_eq!(services.require::<String>("names").unwrap_err().code(), "service.missing");
        let duplicate = Services::builder().with(1_u8).unwrap().with(2_u8);
        assert_eq!(duplicate.err().unwrap().code(), "service.duplicate");
    }
}
