//! The constructors of a [`Host`]: they open the data folder, and prepare the cluster and the services of the nodes.

use std::sync::Arc;

use kailash_core::{Registry, Result, Services};
use kailash_edge::{coordination::Coordination, resources::Allocation, warming::Warming};
use kailash_host_base::{
    config::{ClusterSection, Config, DiscoverySection},
    formats,
    identity::Identity,
    keys::Keys,
    recovery,
    service::HostPurpose,
    unusable_files::UnusableFiles,
};
use kailash_host_runs::cluster::Cluster;
use kailash_nodes::{ServiceOptions, policy::NodePolicy};

use super::Host;
use crate::{confinement, monitor, persistence, prices, sets::devices::ProgramInstaller};

impl Host {
    /// Builds a host with every node type of this build.
    ///
    /// # Errors
    /// As [`Host::with`].
    pub async fn start(config: Config) -> Result<Self> {
        Self::start_with(config, kailash_nodes::catalog()).await
    }

    /// Builds a host with the node types of `registry`, and the services that `config` describes.
    ///
    /// The [node policy](Config::node_policy) applies to every type of `registry`. [`Host::with`] takes other services.
    ///
    /// # Errors
    /// As [`Host::with`].
    pub async fn start_with(config: Config, registry: Registry) -> Result<Self> {
        Self::start_for(HostPurpose::Serve, config, registry).await
    }

    #[doc(hidden)]
    pub async fn start_for(purpose: HostPurpose, config: Config, registry: Registry) -> Result<Self> {
        Self::start_upgradable(purpose, config, registry, None).await
    }

    /// With `installer`, the hub of a device can replace the program.
    #[doc(hidden)]
    pub async fn start_upgradable(
        purpose: HostPurpose,
        mut config: Config,
        registry: Registry,
        installer: Option<Arc<dyn ProgramInstaller>>,
    ) -> Result<Self> {
        config.validate()?;
        if purpose == HostPurpose::Access {
            // Otherwise the host would listen for peers, vote, and announce itself.
            config.cluster = ClusterSection::default();
            config.discovery = DiscoverySection::default();
        }
        let policy = config.node_policy()?;
        let (identity, unusable) = open_data_folder(&config)?;
        let cluster = Cluster::prepare(&config, &identity);
        let mut services = open_services(&config, policy, &cluster, &unusable).await?;
        if let Some(installer) = installer {
            services = services.overlaid(installer);
        }
        // Without the box, the nested futures bring a caller's crate to the compiler's recursion limit.
        Box::pin(Self::assemble(purpose, config, identity, unusable, registry, services, cluster)).await
    }

    /// Builds a host with the node types of `registry` and their `services`, and resumes interrupted and due runs.
    ///
    /// If the services include a monitor, the host uses it, with the storage that its creator chose.
    ///
    /// Skips damaged files and documents that cannot be registered: see [`Host::unusable_files`].
    ///
    /// # Errors
    /// An unusable data folder; damaged TLS or cluster files; a `[nodes]` section whose [policy](Config::node_policy)
    /// is not among the services.
    pub async fn with(config: Config, registry: Registry, services: Services) -> Result<Self> {
        config.validate()?;
        let services = confinement::with_checked_policy(&config, &services)?;
        let (identity, unusable) = open_data_folder(&config)?;
        let cluster = match services.get::<Coordination>() {
            Some(provided) => Cluster::with_coordination(provided.clone(), &config)?,
            None => Cluster::prepare(&config, &identity),
        };
        let purpose = HostPurpose::Serve;
        Box::pin(Self::assemble(purpose, config, identity, unusable, registry, services, cluster)).await
    }
}

/// Creates or checks the data folder. Blocks.
fn open_data_folder(config: &Config) -> Result<(Identity, UnusableFiles)> {
    formats::check(&config.host.data)?;
    recovery::check_finished(&config.host.data)?;
    let unusable = UnusableFiles::new(Keys::open_unchecked(&config.host.data));
    let identity = Identity::open(config, &unusable)?;
    unusable.check_layout(&config.host.data);
    Ok((identity, unusable))
}

/// Opens the services of the nodes that `config` describes.
async fn open_services(
    config: &Config,
    policy: NodePolicy,
    cluster: &Cluster,
    unusable: &UnusableFiles,
) -> Result<Services> {
    let mut options = ServiceOptions {
        folder: config.host.folder.clone(),
        policy,
        monitoring: Some(monitor::open(config, unusable).await?),
        coordination: Some(cluster.coordination().clone()),
        ..ServiceOptions::default()
    };
    let prices = prices::open_or_empty(config.resources.prices.as_deref(), unusable)?;
    let saved_in = |name: &str| (!config.spares_flash()).then(|| config.host.data.join(name));
    options.allocation = Some(persistence::open(
        saved_in("resources").as_deref(),
        |folder| Allocation::with_prices(folder, prices.clone()),
        || Allocation::temporary_with_prices(prices.clone()),
        unusable,
    )?);
    options.warming =
        Some(persistence::open(saved_in("warming").as_deref(), Warming::open, Warming::temporary, unusable)?);
    #[cfg(feature = "wasm")]
    {
        options.sandbox = Some(config.sandbox());
        options.compiler = config.functions.compiler();
    }
    #[cfg(feature = "http")]
    {
        options.model_cache = Some(config.open_model_cache()?);
    }
    kailash_nodes::services(options)
}
