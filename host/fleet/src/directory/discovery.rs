//! The hosts outside the cluster: those that the config lists, and those that announce themselves.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{Result, Text};
use kailash_edge::directory::HostProfile;
use kailash_host_base::config::{Config, StaticHostSection};

#[cfg(feature = "serve")]
use super::{announcement, mdns::MdnsBrowser, own_profile::scheme};

/// Finds other hosts. It never connects to them. Clones share the same state.
#[derive(Clone)]
pub(crate) struct Discovery(Arc<DiscoverySources>);

struct DiscoverySources {
    own_id: Text,
    listed: Vec<HostProfile>,
    #[cfg(feature = "serve")]
    mdns: Option<MdnsBrowser>,
}

impl Discovery {
    /// Starts discovery. Without `discovery.mdns`, it opens no socket and starts no thread.
    ///
    /// # Errors
    /// Code `discovery.size` if `own` does not fit an announcement, and `discovery.mdns` if the socket cannot be opened.
    pub(crate) fn start(config: &Config, own: &HostProfile) -> Result<Self> {
        #[cfg(feature = "serve")]
        let start_mdns = || {
            let service = announcement::service(own, scheme(config), config.http.listen.port())?;
            MdnsBrowser::start(service, &config.discovery.interfaces)
        };
        #[cfg(feature = "serve")]
        let mdns = config.discovery.mdns.then(start_mdns).transpose()?;
        let listed = config.discovery.hosts.iter().map(StaticHostSection::profile).collect();
        Ok(Self(Arc::new(DiscoverySources {
            own_id: own.id.clone(),
            listed,
            #[cfg(feature = "serve")]
            mdns,
        })))
    }

    /// Returns the other hosts in the order of their ids, each with its source: `static` or `mdns`. An announcement
    /// never replaces a listed host.
    pub(crate) fn hosts(&self) -> Vec<(HostProfile, &'static str)> {
        let hosts = self.0.listed.iter().map(|profile| (profile.clone(), "static"));
        #[cfg(feature = "serve")]
        let hosts =
            hosts.chain(self.0.mdns.iter().flat_map(MdnsBrowser::hosts).map(|profile| (profile, "mdns")));
        let mut by_id = BTreeMap::new();
        for host in hosts.filter(|(profile, _)| profile.id != self.0.own_id) {
            by_id.entry(host.0.id.clone()).or_insert(host);
        }
        by_id.into_values().collect()
    }

    /// Withdraws this host's announcement, and stops listening for others.
    pub(crate) fn stop(&self) {
        #[cfg(feature = "serve")]
        if let Some(mdns) = &self.0.mdns {
            mdns.stop();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use kailash_core::Registry;
    use kailash_host_base::config::Layers;
    use kailash_test_support::wait::Wait;

    use super::*;
    use crate::directory::profile;

    fn start(id: &str, config: &str) -> Discovery {
        let config = Layers::new().text(config).unwrap().config().unwrap();
        Discovery::start(&config, &profile(&config, id, &Registry::new())).unwrap()
    }

    fn sources(discovery: &Discovery) -> Vec<String> {
        discovery.hosts().iter().map(|(profile, source)| format!("{} {source}", profile.id)).collect()
    }

    async fn wait_for(discovery: &Discovery, expected: &[&str]) {
        Wait::new(&format!("{expected:?}"))
            .value(async || sources(discovery), |found| *found == expected)
            .await;
    }

    /// Returns whether this process has a private network with only a loopback interface. If not, runs `test` again in
    /// one, so that no multicast can leave the machine.
    fn enter_private_network(test: &str) -> bool {
        const MARKER: &str = "KAILASH_TEST_PRIVATE_NETWORK";
        if std::env::var_os(MARKER).is_some() {
            return true;
        }
        let (_, module) = module_path!().split_once("::").unwrap();
        let flags = if rustix::process::getuid().is_root() { "-n" } else { "-rn" };
        let script = "PATH=\"$PATH:/usr/sbin\" ip link set lo up && exec \"$@\"";
        let mut command = Command::new("unshare");
        command.args([flags, "sh", "-c", script, "sh"]).arg(std::env::current_exe().unwrap());
        let output =
            command.args(["--exact", &format!("{module}::{test}")]).env(MARKER, "1").output().unwrap();
        let out = String::from_utf8_lossy(&output.stdout);
        let err = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && out.contains("1 passed"), "{out}{err}");
        false
    }

    #[test]
    fn listed_hosts_are_sorted_and_exclude_this_host() {
        let config = "[discovery]\nhosts = [{ id = 'c' }, { id = 'a', zones = ['GDPR'] }, { id = 'b' }]";
        let discovery = start("b", config);
        assert!(discovery.0.mdns.is_none());
        assert_eq!(sources(&discovery), ["a static", "c static"]);
        assert!(discovery.hosts()[0].0.zones.contains("gdpr"));
    }

    mod needs_namespaces {
        use super::*;

        #[tokio::test]
        async fn hosts_find_each_other_with_mdns_and_withdraw_when_they_stop() {
            if !enter_private_network(
                "needs_namespaces::hosts_find_each_other_with_mdns_and_withdraw_when_they_stop",
            ) {
                return;
            }
            let on_loopback = "[discovery]\nmdns = true\ninterfaces = ['lo']\n";
            let elsewhere = start("elsewhere", "[discovery]\nmdns = true\ninterfaces = ['absent0']");
            let first = start("a", &format!("{on_loopback}hosts = [{{ id = 'c', region = 'listed' }}]"));
            let second =
                start("b", &format!("{on_loopback}[identity]\nregion = 'eu'\n[http]\nlisten = '0.0.0.0:9'"));
            let third = start("c", &format!("{on_loopback}[identity]\nregion = 'announced'"));
            wait_for(&first, &["b mdns", "c static"]).await;
            wait_for(&second, &["a mdns", "c mdns"]).await;
            let hosts = first.hosts();
            let announced = &hosts[0].0;
            let listed = &hosts[1].0;
            assert_eq!((announced.region.as_deref(), listed.region.as_deref()), (Some("eu"), Some("listed")));
            assert_eq!(announced.url.as_deref(), Some("http://127.0.0.1:9"));
            assert_eq!(elsewhere.hosts(), []);

            first.stop();
            wait_for(&second, &["c mdns"]).await;
            assert_eq!(sources(&first), ["c static"]);
            drop(third);
            wait_for(&second, &[]).await;
        }
    }
}
