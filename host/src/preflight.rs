//! The file checks of `serve --check`: finds the files that a host would skip at startup.

use kailash_core::{Error, Registry};
use kailash_host_base::{
    config::Config, http_client::client_builder, identity, keys::Keys, unusable_files::UnusableFiles,
};
use kailash_host_runs::{flows, workflows};

use crate::{prices, webhook};

/// Returns an error for each file that a host with `config` and `registry` could not use.
///
/// Checks documents, stored workflows and flows, the host id, keys, prices and certificates. Changes nothing, and opens
/// neither journals nor saved states. Blocks.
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
