//! [`HostBuilder`]: starts a host inside a program.

use std::path::PathBuf;

use kailash_core::{Error, Registry, Result, Services, Workflow, node::BoxFuture};
use kailash_host_base::config::{Config, RuntimeName};
use kailash_runtime::Settings;

use super::{
    Host,
    founders::{self, Member},
    start::HostSetup,
};

/// Starts a [`Host`]. [`Host::builder`] creates one, and `HostBuilder::from` begins with a [`Config`].
#[must_use]
pub struct HostBuilder {
    setup: HostSetup,
    members: Vec<Member>,
    /// Applied last, so that they win over what `members` implies.
    changes: Vec<ConfigChange>,
}

type ConfigChange = Box<dyn FnOnce(&mut Config) + Send>;

impl Host {
    /// Begins the host `id`, with the built-in node types, the parallel runtime and its data in `kailash-data/ID`.
    pub fn builder(id: impl Into<String>) -> HostBuilder {
        let id = id.into();
        let mut config = Config::default();
        config.host.data.push(&id);
        config.identity.id = Some(id);
        HostBuilder::from(config)
    }
}

impl From<Config> for HostBuilder {
    fn from(config: Config) -> Self {
        Self {
            setup: HostSetup::new(config, kailash_nodes::catalog()),
            members: Vec::new(),
            changes: Vec::new(),
        }
    }
}

impl HostBuilder {
    /// Sets the folder that stores the journal, the workflows and the member's state. Each host needs its own.
    pub fn data(mut self, folder: impl Into<PathBuf>) -> Self {
        self.setup.config.host.data = folder.into();
        self
    }

    /// Makes the host one of these members, each an id and an address as `host:port`. All members get the same list.
    ///
    /// The cluster stores the journals, so every member knows every run. Beyond loopback, the members need the same
    /// secret in the variable `KAILASH_CLUSTER_TOKEN`.
    pub fn members(mut self, members: impl IntoIterator<Item = (impl ToString, impl ToString)>) -> Self {
        for (id, address) in members {
            self.members.push(Member { id: id.to_string(), address: address.to_string() });
        }
        self
    }

    /// Sets the node types of the documents that the host builds, in place of the built-in catalog.
    pub fn node_types(mut self, registry: Registry) -> Self {
        self.setup.registry = registry;
        self
    }

    /// Adds a service of the program, such as a pool of connections, which its node types find by its type.
    pub fn service<T: Send + Sync + 'static>(mut self, service: T) -> Self {
        self.setup.services = self.setup.services.overlaid(service);
        self
    }

    /// Adds several services at once. Each replaces the host's own service of the same type.
    #[doc(hidden)]
    pub fn services(mut self, services: &Services) -> Self {
        self.setup.services = self.setup.services.overlaid_with(services);
        self
    }

    /// Registers a workflow under its name, for [`Host::submit`]. Its open runs resume with it after a restart.
    pub fn workflow(mut self, workflow: &Workflow) -> Self {
        self.setup.workflows.push(workflow.clone());
        self
    }

    /// Sets where nodes run. The distributed runtime finds its workers through the Redis URL in `KAILASH_REDIS`.
    pub fn runtime(mut self, runtime: RuntimeName) -> Self {
        self.setup.config.runs.runtime = runtime;
        self
    }

    /// Sets the limits, the failure policy and the hooks of runs, in place of `runs.max_concurrency`,
    /// `runs.max_value_bytes` and `runs.timeout_s`. The journal, the timer clock and the tracer are the host's own.
    pub fn settings(mut self, settings: Settings) -> Self {
        self.setup.settings = Some(settings);
        self
    }

    /// Changes any other key of the host's config.
    pub fn configure(mut self, change: impl FnOnce(&mut Config) + Send + 'static) -> Self {
        self.changes.push(Box::new(change));
        self
    }

    /// Starts the host, and resumes its open runs. The first start of a member waits until its cluster has formed.
    ///
    /// # Errors
    /// An invalid config or list of members; a workflow that cannot be registered; an unusable data folder or address.
    #[must_use]
    pub fn start(self) -> BoxFuture<'static, Result<Host>> {
        let Self { mut setup, members, changes } = self;
        Box::pin(async move {
            if setup.settings.as_ref().is_some_and(|settings| settings.journal.is_some()) {
                return Err(Error::invalid("settings.journal", "a host has a journal of its own").with_hint(
                    "leave `journal` out of the settings, or give `host.services()` to a runtime",
                ));
            }
            if members.is_empty() {
                changes.into_iter().for_each(|change| change(&mut setup.config));
                return setup.start().await;
            }

            founders::configure(&mut setup.config, &members)?;
            changes.into_iter().for_each(|change| change(&mut setup.config));
            let is_first_start = !setup.config.host.data.join("cluster").exists();
            let host = setup.start().await?;
            if is_first_start {
                founders::wait_until_formed(&host, members.len()).await?;
            }
            Ok(host)
        })
    }
}
