//! What `serve --check` finds in the files of a host: those that its start would leave out.

use kailash_core::{Error, Registry};

use super::{
    client_builder, config::Config, flows, identity, keys::Keys, prices, unusable::UnusableFiles, webhook,
    workflows,
};

/// Why a host with `config` and the node types of `registry` could not use its documents, stored workflows and flows, id, keys,
/// prices and certificates; empty if it could. Changes nothing, and opens neither journals nor saved states. Blocks.
#[must_use]
pub fn check_files(config: &Config, registry: &Registry) -> Vec<Error> {
    let data = &config.host.data;
    let unusable = UnusableFiles::new(Keys::open_unchecked(data));
    workflows::check(registry, config, &unusable);
    flows::check(data, &unusable);
    let ca_file =
        config.telemetry.otlp_ca_file.as_deref().filter(|_| config.telemetry.otlp_endpoint.is_some());
    let others = [
        identity::check(config).err(),
        prices::open(config.resources.prices.as_deref()).err(),
        webhook::check(&config.monitor).err(),
        ca_file.and_then(|file| client_builder(Some(file), false).err()),
    ];
    unusable.errors().into_iter().chain(others.into_iter().flatten()).collect()
}
