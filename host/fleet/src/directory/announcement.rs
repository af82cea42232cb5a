//! A host's profile as a DNS-SD service (RFC 6763).
//!
//! ```text
//! edge-1._kailash._tcp.local.   SRV  the port of the HTTP API
//!                               TXT  txtvers=1  scheme=http  p0={"id":"edge-1",...  p1=...
//! ```
//! A TXT entry holds at most 255 bytes, so the JSON of the profile is split. Announcements are not authenticated.

use std::net::{IpAddr, SocketAddr};

use kailash_core::{Error, Result};
use kailash_edge::directory::HostProfile;
use kailash_host_base::config::check_foreign_profile;
use mdns_sd::{ResolvedService, ScopedIp, ServiceInfo, TxtProperty};

use super::mdns::unavailable;

pub(super) const SERVICE_TYPE: &str = "_kailash._tcp.local.";

/// The version of the TXT record.
const VERSION: &str = "1";

/// The size and the maximum number of the pieces of a profile. The record then fits one Ethernet frame.
const PIECE_BYTES: usize = 240;
const MAX_PIECES: usize = 5;

/// A DNS label has 63 bytes, and the responder appends a number if two hosts choose the same name.
const MAX_NAME_CHARS: usize = 56;

/// Returns the service that announces `own`, whose API has this `scheme` and `port`. It omits the node types.
pub(super) fn service(own: &HostProfile, scheme: &str, port: u16) -> Result<ServiceInfo> {
    let mut profile = own.clone();
    profile.node_types.clear();
    let json = serde_json::to_vec(&profile).map_err(|error| Error::internal(error.to_string()))?;
    let max_bytes = PIECE_BYTES * MAX_PIECES;
    if json.len() > max_bytes {
        let message =
            format!("the host's profile has {} bytes, and an announcement holds {max_bytes}", json.len());
        let hint = "shorten the labels, zones and capabilities in `[identity]`, or turn `discovery.mdns` off";
        return Err(Error::invalid("discovery.size", message).with_hint(hint));
    }
    let mut entries = vec![TxtProperty::from(("txtvers", VERSION)), TxtProperty::from(("scheme", scheme))];
    let pieces = json.chunks(PIECE_BYTES).enumerate();
    entries.extend(pieces.map(|(index, piece)| TxtProperty::from((format!("p{index}"), piece))));
    let name: String = own.id.chars().take(MAX_NAME_CHARS).collect();
    // The machine's own name belongs to its responder, such as Avahi.
    let machine = format!("kailash-{}.local.", &blake3::hash(own.id.as_bytes()).to_hex()[..16]);
    let service = ServiceInfo::new(SERVICE_TYPE, &name, &machine, (), port, entries);
    service.map(ServiceInfo::enable_addr_auto).map_err(|error| unavailable(&error))
}

/// Returns the profile that `service` announces, or `None` if it is malformed or exceeds a limit.
pub(super) fn announced_profile(service: &ResolvedService) -> Option<HostProfile> {
    if service.get_property_val_str("txtvers")? != VERSION {
        return None;
    }
    let pieces = (0..MAX_PIECES).map_while(|index| service.get_property_val(&format!("p{index}"))?);
    let json: Vec<u8> = pieces.flatten().copied().collect();
    let mut profile: HostProfile = serde_json::from_slice(&json).ok()?;
    profile.url = profile.url.take().or_else(|| announced_url(service).map(Into::into));
    profile.zones = profile.zones.iter().map(|zone| zone.to_lowercase().into()).collect();
    check_foreign_profile(&profile).ok().map(|()| profile)
}

/// Returns the URL of a host that listens on all its addresses, and therefore has none in its profile.
fn announced_url(service: &ResolvedService) -> Option<String> {
    let scheme = service.get_property_val_str("scheme")?;
    // A link-local IPv6 address needs an interface, which a URL cannot name. IPv4 sorts first.
    let address = service
        .get_addresses()
        .iter()
        .map(ScopedIp::to_ip_addr)
        .filter(|address| !matches!(address, IpAddr::V6(address) if address.is_unicast_link_local()))
        .min_by_key(|address| (address.is_loopback(), *address))?;
    (service.port != 0).then(|| format!("{scheme}://{}", SocketAddr::from((address, service.port))))
}

#[cfg(test)]
pub(super) mod tests {
    use kailash_core::Text;

    use super::*;

    pub(in crate::directory) fn host(id: &str) -> HostProfile {
        let mut profile = HostProfile::default();
        profile.id = id.into();
        profile
    }

    /// Returns what a receiver resolves for a service with these TXT entries.
    fn resolved(entries: Vec<TxtProperty>) -> ResolvedService {
        ServiceInfo::new(SERVICE_TYPE, "a", "a.local.", "127.0.0.1", 8470, entries)
            .unwrap()
            .as_resolved_service()
    }

    fn received(profile: &HostProfile) -> Option<HostProfile> {
        let sent = service(profile, "https", 8470).unwrap();
        announced_profile(&resolved(sent.get_properties().iter().cloned().collect()))
    }

    #[test]
    fn profile_of_several_pieces_is_received_without_its_node_types() {
        let mut profile = host(&"a".repeat(64));
        profile.labels = ["x", "y", "z"].map(|name| (Text::from(name), Text::from("ä".repeat(100)))).into();
        profile.node_types.insert("Counter".into());
        let mut expected = profile.clone();
        expected.node_types.clear();
        expected.url = Some("https://127.0.0.1:8470".into());
        assert_eq!(received(&profile), Some(expected));
    }

    #[test]
    fn url_has_an_ipv6_address_if_the_host_has_no_other() {
        for (addresses, expected) in [
            ("fd00::7,192.0.2.7", Some("http://192.0.2.7:80")),
            ("fe80::7,fd00::7", Some("http://[fd00::7]:80")),
            ("fe80::7", None),
        ] {
            let entries = vec![TxtProperty::from(("scheme", "http"))];
            let service = ServiceInfo::new(SERVICE_TYPE, "a", "a.local.", addresses, 80, entries).unwrap();
            assert_eq!(announced_url(&service.as_resolved_service()).as_deref(), expected);
        }
    }

    #[test]
    fn profile_that_exceeds_an_announcement_is_rejected() {
        let mut profile = host("a");
        profile.capabilities = (0..8).map(|number| format!("{number:0200}").into()).collect();
        assert_eq!(service(&profile, "http", 1).unwrap_err().code(), "discovery.size");
    }

    #[test]
    fn malformed_announcements_are_ignored() {
        let announce = |version: &str, json: &str| {
            announced_profile(&resolved(vec![
                TxtProperty::from(("txtvers", version)),
                TxtProperty::from(("p0", json)),
            ]))
        };
        assert_eq!(announce("1", r#"{"id": "a", "later_key": 1}"#), Some(host("a")));
        assert_eq!(announce("2", r#"{"id": "a"}"#), None);
        for json in [
            "{",
            "{}",
            r#"{"id": "a b"}"#,
            r#"{"id": "a", "url": "file:///data"}"#,
            r#"{"id": "a", "region": "\u001b[2J"}"#,
            r#"{"id": "a", "capacity": {"cpu": -1}}"#,
        ] {
            assert_eq!(announce("1", json), None, "{json}");
        }
    }
}
