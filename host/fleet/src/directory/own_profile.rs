//! The profile of this host: its config, completed with what the machine and the program offer.

use kailash_core::{Registry, Text};
use kailash_edge::{directory::HostProfile, monitor::collect::usable_memory};
use kailash_host_base::config::Config;

use super::load::DiskSpace;

/// Returns the profile of this host. It holds totals but no measurements, so a restart does not change it. Blocks.
pub fn profile(config: &Config, id: &str, registry: &Registry) -> HostProfile {
    let mut profile = config.identity.profile();
    profile.id = id.into();
    let address = config.http.listen;
    // Other hosts cannot connect to a wildcard address, and the system chooses port 0 only later.
    let is_known = !address.ip().is_unspecified() && address.port() != 0;
    profile.url = is_known.then(|| format!("{}://{address}", scheme(config)).into());
    profile.node_types =
        registry.types().iter().map(|registered| Text::from(registered.spec().name)).collect();
    let mebibytes = |bytes: u64| (bytes >> 20) as f64;
    let machine = [
        ("cpu", std::thread::available_parallelism().ok().map(|cores| cores.get() as f64)),
        ("memory_mb", usable_memory().map(mebibytes)),
        ("storage_mb", DiskSpace::of(&config.host.data).map(|disk| mebibytes(disk.total_bytes))),
    ];
    for (name, amount) in machine {
        if let Some(amount) = amount {
            profile.capacity.entry(name.into()).or_insert(amount);
        }
    }
    profile
}

/// Returns the URL scheme of the host's HTTP API.
pub(super) fn scheme(config: &Config) -> &'static str {
    if config.identity.tls.certificates.is_some() { "https" } else { "http" }
}

#[cfg(test)]
mod tests {
    use kailash_host_base::config::Layers;

    use super::*;

    fn profile_with(settings: &[&str]) -> HostProfile {
        let mut registry = Registry::new();
        registry.function("Double", |item: i64| item * 2).unwrap();
        let config = Layers::new().settings(settings.iter().copied()).unwrap().config().unwrap();
        profile(&config, "edge-1", &registry)
    }

    #[test]
    fn capacity_defaults_to_the_machine_and_the_config_wins() {
        let machine = profile_with(&[]);
        assert!(["cpu", "memory_mb", "storage_mb"].iter().all(|name| machine.capacity[*name] >= 1.0));
        assert!(machine.id.as_str() == "edge-1" && machine.node_types.contains("Double"), "{machine:?}");
        let limited = profile_with(&["identity.capacity={ cpu = 0.5, licences = 3 }"]);
        assert_eq!((limited.capacity["cpu"], limited.capacity["licences"]), (0.5, 3.0));
        assert_eq!(limited.capacity["memory_mb"], machine.capacity["memory_mb"]);
    }

    #[test]
    fn url_is_published_only_if_the_address_is_known() {
        assert_eq!(profile_with(&[]).url.as_deref(), Some("http://127.0.0.1:8470"));
        let tls = ["http.listen=[::1]:443", "identity.tls.certificates=a.pem", "identity.tls.key=a.key"];
        assert_eq!(profile_with(&tls).url.as_deref(), Some("https://[::1]:443"));
        assert_eq!(profile_with(&["http.listen=0.0.0.0:8470"]).url, None);
        assert_eq!(profile_with(&["http.listen=127.0.0.1:0"]).url, None);
    }
}
