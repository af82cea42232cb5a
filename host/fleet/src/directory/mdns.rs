//! Announces this host with multicast DNS (RFC 6762), and collects the announcements of others.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, locks::MutexExt};
use kailash_edge::directory::HostProfile;
use mdns_sd::{DaemonStatus, IfKind, Receiver, ServiceDaemon, ServiceEvent, ServiceInfo};

use super::announcement::{SERVICE_TYPE, announced_profile};

/// The maximum number of announced hosts. Further ones are ignored, so that a flood displaces no known host.
const MAX_HOSTS: usize = 256;

/// The longest wait for the responder to withdraw the announcement.
const MAX_GOODBYE_WAIT: Duration = Duration::from_millis(250);

/// A running responder and browser. Dropping it stops both.
pub(super) struct MdnsBrowser(Arc<Mutex<BrowserState>>);

#[derive(Default)]
struct BrowserState {
    /// `None` after the stop.
    daemon: Option<ServiceDaemon>,
    /// The announced hosts, by the name of their service in lower case.
    hosts: BTreeMap<String, HostProfile>,
}

impl MdnsBrowser {
    /// Announces `service` and looks for other hosts on `interfaces`, or on all if it is empty.
    pub(super) fn start(service: ServiceInfo, interfaces: &[String]) -> Result<Self> {
        let daemon = ServiceDaemon::new().map_err(|error| unavailable(&error))?;
        let state = BrowserState { daemon: Some(daemon.clone()), hosts: BTreeMap::new() };
        // From here on, an early return stops the daemon.
        let browser = Self(Arc::new(Mutex::new(state)));
        let (status, events) =
            announce_and_browse(&daemon, service, interfaces).map_err(|error| unavailable(&error))?;
        let state = Arc::clone(&browser.0);
        let collect = move || {
            if matches!(status.recv(), Ok(DaemonStatus::Running(running)) if running.enabled_intfs().is_empty())
            {
                tracing::warn!(
                    target: "kailash::host::directory::mdns",
                    "multicast DNS has no network interface yet; check `discovery.interfaces`"
                );
            }
            collect_announcements(&state, events);
        };
        std::thread::Builder::new()
            .name("discovery".into())
            .spawn(collect)
            .map_err(|error| unavailable(&error))?;
        Ok(browser)
    }

    /// Returns the announced hosts, including this one.
    pub(super) fn hosts(&self) -> Vec<HostProfile> {
        self.0.locked().hosts.values().cloned().collect()
    }

    /// Withdraws the announcement and forgets all hosts. Blocks until the goodbye is sent.
    pub(super) fn stop(&self) {
        let Some(daemon) = std::mem::take(&mut *self.0.locked()).daemon else { return };
        if !daemon.shutdown().is_ok_and(|stopped| stopped.recv_timeout(MAX_GOODBYE_WAIT).is_ok()) {
            tracing::debug!(target: "kailash::host::directory::mdns", "the announcement may remain until it expires");
        }
    }
}

impl Drop for MdnsBrowser {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The daemon executes commands in order, so it sends nothing before the interfaces are selected.
fn announce_and_browse(
    daemon: &ServiceDaemon,
    service: ServiceInfo,
    interfaces: &[String],
) -> mdns_sd::Result<(Receiver<DaemonStatus>, Receiver<ServiceEvent>)> {
    if !interfaces.is_empty() {
        daemon.disable_interface(IfKind::All)?;
        daemon.enable_interface(interfaces.iter().cloned().map(IfKind::Name).collect::<Vec<_>>())?;
    }
    daemon.register(service)?;
    Ok((daemon.status()?, daemon.browse(SERVICE_TYPE)?))
}

/// Applies events until the browser stops. Blocks.
fn collect_announcements(state: &Mutex<BrowserState>, mut events: Receiver<ServiceEvent>) {
    loop {
        while let Ok(event) = events.recv() {
            let mut state = state.locked();
            if state.daemon.is_none() {
                return;
            }
            state.apply(event);
        }
        // The daemon ends a subscription that falls behind. A new one starts with all services in its cache.
        let mut state = state.locked();
        state.hosts.clear();
        match state.daemon.as_ref().map(|daemon| daemon.browse(SERVICE_TYPE)) {
            Some(Ok(renewed)) => events = renewed,
            Some(Err(error)) => {
                return tracing::warn!(
                    target: "kailash::host::directory::mdns",
                    %error,
                    "multicast DNS has stopped looking for hosts"
                );
            }
            None => return,
        }
    }
}

impl BrowserState {
    fn apply(&mut self, event: ServiceEvent) {
        match event {
            ServiceEvent::ServiceResolved(service) => {
                self.update(&service.fullname, announced_profile(&service));
            }
            ServiceEvent::ServiceRemoved(_, name) => self.update(&name, None),
            _ => {}
        }
    }

    fn update(&mut self, service: &str, profile: Option<HostProfile>) {
        let name = service.to_lowercase();
        self.hosts.remove(&name);
        match profile {
            Some(profile) if self.hosts.len() < MAX_HOSTS => drop(self.hosts.insert(name, profile)),
            Some(_) => {
                tracing::debug!(
                    target: "kailash::host::directory::mdns",
                    ?name,
                    "an announcement is ignored, because {MAX_HOSTS} hosts are known"
                );
            }
            None => {
                tracing::debug!(
                    target: "kailash::host::directory::mdns",
                    ?name,
                    "an announcement has ended or is malformed"
                );
            }
        }
    }
}

pub(super) fn unavailable(cause: &impl Display) -> Error {
    Error::new(ErrorKind::Unavailable, "discovery.mdns", format!("cannot start multicast DNS: {cause}"))
        .with_hint("allow UDP port 5353, or turn `discovery.mdns` off")
}

#[cfg(test)]
mod tests {
    use super::{super::announcement::tests::host, *};

    #[test]
    fn full_list_ignores_new_hosts_but_updates_and_removes_known_ones() {
        let mut state = BrowserState::default();
        for number in 0..2 * MAX_HOSTS {
            state.update(&format!("h{number}"), Some(host("old")));
        }
        state.update("H0", Some(host("new")));
        assert_eq!((state.hosts.len(), state.hosts["h0"].id.as_str()), (MAX_HOSTS, "new"));
        state.apply(ServiceEvent::ServiceRemoved(SERVICE_TYPE.to_owned(), "h1".to_owned()));
        state.update("late", Some(host("late")));
        assert!(state.hosts.contains_key("late") && !state.hosts.contains_key("h1"));
    }
}
