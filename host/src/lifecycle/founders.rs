//! Turns the list of members that a program gives each of its hosts into the config of one of them.

use std::net::{Ipv4Addr, SocketAddr};

use kailash_core::{Error, Result};
use kailash_host_base::config::{Config, JournalStorage};
use kailash_nodes::SecretRef;
use tokio::time::sleep;

use super::{
    Host,
    turns::{CHECK_INTERVAL, MIN_VOTERS},
};

/// The variable with the secret of a cluster that reaches beyond loopback.
const TOKEN_VARIABLE: &str = "KAILASH_CLUSTER_TOKEN";

/// An entry in the list of members.
pub(super) struct Member {
    pub(super) id: String,
    pub(super) address: String,
}

/// Makes the host of `config` one of `members`.
pub(super) fn configure(config: &mut Config, members: &[Member]) -> Result<()> {
    // The first founder creates the cluster, so all members must agree on the order.
    let mut members: Vec<_> = members.iter().collect();
    members.sort_by_key(|member| &member.id);
    if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
        return Err(invalid(format!("`{}` is listed twice", pair[0].id)));
    }

    let id = config.identity.id.as_deref().unwrap_or_default();
    let Some(own) = members.iter().find(|member| member.id == id) else {
        let ids: Vec<_> = members.iter().map(|member| member.id.as_str()).collect();
        return Err(invalid(format!("the host `{id}` is not among the members {}", ids.join(", "))));
    };
    let listen = listen_address(&own.address)?;

    config.cluster.listen = Some(listen);
    config.cluster.advertise = Some(own.address.clone());
    config.cluster.founders = members.iter().map(|member| member.address.clone()).collect();
    // Otherwise an order that is submitted to two members would be booked twice.
    config.journal.place = JournalStorage::Cluster;
    if !listen.ip().is_loopback() {
        config.identity.cluster_token.get_or_insert_with(|| SecretRef::Env(TOKEN_VARIABLE.to_owned()));
    }
    Ok(())
}

/// Returns where the member with `address` listens. A name may stand for any interface, or for a router in front.
fn listen_address(address: &str) -> Result<SocketAddr> {
    if let Ok(numeric) = address.parse() {
        return Ok(numeric);
    }
    let Some((name, Ok(port))) = address.rsplit_once(':').map(|(name, port)| (name, port.parse())) else {
        return Err(invalid(format!("`{address}` is not of the form `host:port`")));
    };
    let interface = if name == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
    Ok(SocketAddr::from((interface, port)))
}

fn invalid(message: String) -> Error {
    Error::invalid("config.invalid", message).at("members")
}

/// Waits until the new member `host` has joined a cluster of `size` members that survives the loss of one.
pub(super) async fn wait_until_formed(host: &Host, size: usize) -> Result<()> {
    let coordinator = host.cluster.coordination().coordinator().await?;
    loop {
        let voters = coordinator.status().members.iter().filter(|member| member.voter).count();
        if voters >= size.min(MIN_VOTERS) && !host.is_joining() {
            return Ok(());
        }
        sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_of(id: &str, members: &[(&str, &str)]) -> Result<Config> {
        let mut config = Config::default();
        config.identity.id = Some(id.to_owned());
        let member = |&(id, address): &(&str, &str)| Member { id: id.into(), address: address.into() };
        configure(&mut config, &members.iter().map(member).collect::<Vec<_>>())?;
        Ok(config)
    }

    #[test]
    fn members_agree_on_the_first_founder_in_any_order() {
        let config = config_of("b", &[("b", "127.0.0.1:1"), ("a", "127.0.0.1:2")]).unwrap();
        assert_eq!(config.cluster.founders, ["127.0.0.1:2", "127.0.0.1:1"]);
    }

    #[test]
    fn member_beyond_loopback_needs_a_token() {
        for (address, listen, needs_token) in [
            ("127.0.0.1:8471", "127.0.0.1:8471", false),
            ("localhost:8471", "127.0.0.1:8471", false),
            ("10.0.0.1:8471", "10.0.0.1:8471", true),
            ("edge-1.plant:8471", "0.0.0.0:8471", true),
        ] {
            let config = config_of("a", &[("a", address)]).unwrap();
            assert_eq!(config.cluster.listen, listen.parse().ok(), "{address}");
            assert_eq!(config.identity.cluster_token.is_some(), needs_token, "{address}");
        }
    }

    #[test]
    fn unclear_members_are_rejected() {
        for members in [&[("b", "b:1")][..], &[("a", "a")], &[("a", "a:port")], &[("a", "a:1"), ("a", "a:2")]]
        {
            assert_eq!(config_of("a", members).unwrap_err().place(), Some("members"), "{members:?}");
        }
    }
}
