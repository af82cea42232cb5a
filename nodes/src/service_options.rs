//! Builds the services that the node types of all families need.

use std::path::PathBuf;

use kailash_core::{Result, Services};
#[cfg(feature = "edge")]
use kailash_edge::{
    coordination::Coordination, monitor::Monitoring, resources::Allocation, warming::Warming,
};
#[cfg(feature = "http")]
use kailash_nodes_kit::policy::FileAccess;
use kailash_nodes_kit::{artifacts::NodeArtifacts, files::WorkDir, policy::NodePolicy};

use crate::ops;
#[cfg(feature = "wasm")]
use crate::wasm;

/// The environment that the embedding program provides to the catalog's services.
#[derive(Clone, Default)]
pub struct ServiceOptions {
    /// Base folder for relative file paths. Defaults to the working directory of the process.
    pub folder: Option<PathBuf>,
    /// The resources that nodes may access; everything by default. The registry also needs it: see
    /// [`NodePolicy::guard`].
    pub policy: NodePolicy,
    /// The cluster. Defaults to a temporary single-member cluster that lives as long as the services.
    #[cfg(feature = "edge")]
    pub coordination: Option<Coordination>,
    /// The host's monitor. Defaults to a temporary monitor whose data is dropped with the services.
    #[cfg(feature = "edge")]
    pub monitoring: Option<Monitoring>,
    /// Resource usage and cost data. Defaults to an empty store that lives as long as the services.
    #[cfg(feature = "edge")]
    pub allocation: Option<Allocation>,
    /// Usage history, and the warmer for predicted uses. By default nothing is warmed.
    #[cfg(feature = "edge")]
    pub warming: Option<Warming>,
    /// The model files. Defaults to `kailash/models` in the user's cache directory, which the first download creates.
    #[cfg(feature = "http")]
    pub model_cache: Option<crate::llm::files::ModelCache>,
    /// The sandbox of WebAssembly modules. Defaults to one without a cache on disk.
    #[cfg(feature = "wasm")]
    pub sandbox: Option<kailash_functions::sandbox::Sandbox>,
    /// The compiler of WebAssembly modules. By default they are compiled in this process, without limits.
    #[cfg(feature = "wasm")]
    pub compiler: wasm::ModuleCompiler,
}

/// Builds the services that the catalog's node types need, with default settings. Starts nothing. Relative file paths
/// resolve against the working directory.
///
/// # Errors
/// None at present.
pub fn default_services() -> Result<Services> {
    services(ServiceOptions::default())
}

/// Like [`default_services`], but resolves relative file paths against `folder`.
///
/// # Errors
/// None at present.
pub fn default_services_in(folder: PathBuf) -> Result<Services> {
    services(ServiceOptions { folder: Some(folder), ..ServiceOptions::default() })
}

/// Builds the services that the catalog's node types need from `options`. Starts nothing.
///
/// # Errors
/// None at present.
pub fn services(options: ServiceOptions) -> Result<Services> {
    let services = ops::add_services(Services::builder().with(NodeArtifacts::default())?)?;
    let services = kailash_nodes_python::add_services(services, &options.policy)?;
    #[cfg(any(feature = "gateway", feature = "http", feature = "kafka", feature = "mqtt"))]
    let services = kailash_nodes_net::add_services(services)?;
    #[cfg(feature = "site")]
    let services = kailash_nodes_site::add_services(services)?;
    #[cfg(feature = "opcua")]
    let services = kailash_nodes_opcua::add_services(services)?;
    #[cfg(feature = "sql")]
    let services = kailash_nodes_sql::add_services(services)?;
    #[cfg(feature = "http")]
    let services = {
        let dir = WorkDir(options.folder.clone().unwrap_or_default());
        let files = FileAccess { dir, policy: options.policy.clone() };
        kailash_nodes_ai::add_services(services, options.model_cache, &files)?
    };
    #[cfg(feature = "pipelines")]
    let services = kailash_nodes_pipeline::add_services(services)?;
    #[cfg(feature = "edge")]
    let services = {
        let ServiceOptions { coordination, monitoring, allocation, warming, .. } = options;
        let host = kailash_nodes_edge::EdgeServices { coordination, monitoring, allocation, warming };
        let services = kailash_nodes_edge::add_services(services, host)?;
        kailash_nodes_edge::plant::add_services(services, &options.folder.clone().unwrap_or_default())?
    };
    #[cfg(feature = "wasm")]
    let services = wasm::add_services(services, options.sandbox.unwrap_or_default(), options.compiler)?;
    let services = match options.folder {
        Some(folder) => services.with(WorkDir(folder))?,
        None => services,
    };
    Ok(services.with(options.policy)?.build())
}

#[cfg(all(test, feature = "mqtt"))]
mod tests {
    use kailash_nodes_net::mqtt::MqttClients;

    #[test]
    fn default_services_include_the_mqtt_clients() {
        assert!(crate::default_services().unwrap().get::<MqttClients>().is_some());
    }
}
