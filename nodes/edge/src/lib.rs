//! Node types on the services of `kailash_edge`: coordination, shared data, monitoring, resources and warming.
//!
//! The feature `sql` adds edge models. A model is a replicated collection of maps, and its SQL table follows the
//! changes of the replica.

pub mod edge;
#[cfg(feature = "sql")]
pub mod model;
pub mod plant;

use kailash_core::{Registry, Result, ServicesBuilder};
use kailash_edge::{
    coordination::Coordination,
    data::DataService,
    monitor::{Detectors, MonitorSettings, Monitoring},
    orchestration::Orchestration,
    resources::Allocation,
    warming::Warming,
};

/// The services that a host provides. A missing one is replaced by a temporary one.
#[derive(Default)]
pub struct EdgeServices {
    /// The cluster.
    pub coordination: Option<Coordination>,
    /// The monitor.
    pub monitoring: Option<Monitoring>,
    /// Resource usage and cost data.
    pub allocation: Option<Allocation>,
    /// Usage history, and the warmer for predicted uses.
    pub warming: Option<Warming>,
}

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    edge::register(registry)?;
    plant::register(registry)?;
    #[cfg(feature = "sql")]
    model::register(registry)?;
    Ok(())
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(services: ServicesBuilder, host: EdgeServices) -> Result<ServicesBuilder> {
    let temporary = || Monitoring::temporary(MonitorSettings::default(), Some(Detectors::default()));
    let coordination = host.coordination.unwrap_or_else(Coordination::temporary);
    #[cfg(feature = "sql")]
    let services = services.with(model::ModelDatabase::default())?;
    services
        .with(DataService::temporary(coordination.clone()))?
        .with(coordination)?
        .with(Orchestration::default())?
        .with(host.monitoring.unwrap_or_else(temporary))?
        .with(host.allocation.map_or_else(Allocation::temporary, Ok)?)?
        .with(host.warming.map_or_else(Warming::temporary, Ok)?)
}
