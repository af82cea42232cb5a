//! The constructors of a [`Host`]: they open the data folder, and prepare the cluster and the services of the nodes.

use kailash_core::{Registry, Result, Services, Workflow, node::BoxFuture};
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
use kailash_runtime::Settings;

use super::Host;
use crate::{confinement, monitor, persistence, prices};

/// What a host is started with.
pub(super) struct HostSetup {
    pub(super) purpose: HostPurpose,
    pub(super) config: Config,
    pub(super) registry: Registry,
    pub(super) services: Services,
    /// The workflows of the program, which are registered before any run resumes.
    pub(super) workflows: Vec<Workflow>,
    /// The settings of the runtime, in place of those that the config gives.
    pub(super) settings: Option<Settings>,
}

impl HostSetup {
    pub(super) fn new(config: Config, registry: Registry) -> Self {
        let purpose = HostPurpose::Serve;
        Self {
            purpose,
            config,
            registry,
            services: Services::default(),
            workflows: Vec::new(),
            settings: None,
        }
    }

    /// Starts the host with the services that its config describes, and those of the setup on top.
    // Boxed, because the nested futures would bring a caller's crate to the compiler's recursion limit.
    pub(super) fn start(mut self) -> BoxFuture<'static, Result<Host>> {
        Box::pin(async move {
            self.config.validate()?;
            if self.purpose == HostPurpose::Access {
                // Otherwise the host would listen for peers, vote, and announce itself.
                self.config.cluster = ClusterSection::default();
                self.config.discovery = DiscoverySection::default();
            }

            let policy = self.config.node_policy()?;
            let (identity, unusable) = open_data_folder(&self.config)?;
            let cluster = Cluster::prepare(&self.config, &identity);
            let services = open_services(&self.config, policy, &cluster, &unusable).await?;
            self.services = services.overlaid_with(&self.services);
            Host::assemble(self, identity, unusable, cluster).await
        })
    }
}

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
    /// The [node policy](Config::node_policy) applies to every type of `registry`. [`Host::builder`] also takes services.
    ///
    /// # Errors
    /// As [`Host::with`].
    pub async fn start_with(config: Config, registry: Registry) -> Result<Self> {
        HostSetup::new(config, registry).start().await
    }

    #[doc(hidden)]
    pub async fn start_for(purpose: HostPurpose, config: Config, registry: Registry) -> Result<Self> {
        HostSetup { purpose, ..HostSetup::new(config, registry) }.start().await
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
        let setup = HostSetup { services, ..HostSetup::new(config, registry) };
        // Without the box, the nested futures bring a caller's crate to the compiler's recursion limit.
        Box::pin(Self::assemble(setup, identity, unusable, cluster)).await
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
