//! Selects the hosts of a flow, and assigns its nodes to them.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Error, Result, Text, nearest};

use crate::{
    client::remote::{HostClient, HostOptions},
    terminal::refusal::Refusal,
};

/// A host may drain links for a minute, and do so again if it must return to the previous version.
const DEPLOY_TIMEOUT: Duration = Duration::from_secs(300);

/// The options that select one host or several.
#[derive(Debug, clap::Args)]
pub(super) struct EngineOptions {
    #[command(flatten)]
    pub(super) host: HostOptions,
    /// Hosts that share the nodes of the flow, instead of --url
    #[arg(long, value_name = "URL,URL", env = "KAILASH_ENGINES", value_delimiter = ',')]
    engines: Vec<String>,
}

impl EngineOptions {
    /// Returns a client for each host.
    pub(super) fn clients(&self) -> Result<Vec<HostClient>, Refusal> {
        if self.engines.is_empty() {
            return Ok(vec![self.host.client()?]);
        }
        self.urls().map(|url| self.host.client_at(&url)).collect()
    }

    /// Like [`clients`](Self::clients), for a deployment.
    pub(super) fn deploying_clients(&self) -> Result<Vec<HostClient>, Refusal> {
        if self.engines.is_empty() {
            return Ok(vec![self.host.client_with_read_timeout(DEPLOY_TIMEOUT)?]);
        }
        self.urls().map(|url| self.host.client_at_with_read_timeout(&url, DEPLOY_TIMEOUT)).collect()
    }

    /// Returns whether `--engines` was given.
    pub(super) fn has_engines(&self) -> bool {
        !self.engines.is_empty()
    }

    /// Returns the URLs of the hosts that share the nodes.
    fn urls(&self) -> impl Iterator<Item = String> {
        self.engines.iter().map(|engine| normalize_url(engine))
    }

    /// Returns the host index for each of `nodes`. Nodes in `pinned` use the named host. The others are spread evenly,
    /// keeping neighbours together. Nodes with the same number in `companions` share a host.
    ///
    /// # Errors
    /// Kind `Invalid` for an unknown node or host.
    pub(super) fn assign_nodes(
        &self,
        nodes: &[Text],
        companions: &[usize],
        pinned: &[(String, String)],
    ) -> Result<Vec<usize>> {
        let hosts: Vec<String> = self.urls().collect();
        let count = hosts.len().max(1);
        let mut placement: Vec<usize> = companions.iter().map(|at| at * count / nodes.len()).collect();
        for (node, host) in pinned {
            let at = nodes.iter().position(|candidate| *candidate == **node).ok_or_else(|| {
                let error = Error::invalid("engines.node", format!("the flow has no node `{node}`"));
                match nearest(node, nodes.iter().map(Text::as_str)) {
                    Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
                    None => error,
                }
            })?;
            let host =
                hosts.iter().position(|candidate| *candidate == normalize_url(host)).ok_or_else(|| {
                    let error = Error::invalid("engines.host", format!("{host} is not one of the engines"));
                    error.with_hint("add it to --engines")
                })?;
            let group = companions.iter().zip(&mut placement).filter(|(other, _)| **other == companions[at]);
            group.for_each(|(_, at)| *at = host);
        }
        Ok(placement)
    }

    /// Returns the nodes that run on hosts other than `host_index`, each with the URL of its host.
    pub(super) fn remote_nodes(
        &self,
        host_index: usize,
        nodes: &[Text],
        placement: &[usize],
    ) -> BTreeMap<Text, String> {
        let hosts: Vec<String> = self.urls().collect();
        let others = nodes.iter().zip(placement).filter(|(_, at)| **at != host_index);
        others.filter_map(|(node, at)| Some((node.clone(), hosts.get(*at)?.clone()))).collect()
    }
}

/// Adds `http://` to a host that is written as `host:port`.
fn normalize_url(engine: &str) -> String {
    if engine.contains("://") { engine.to_owned() } else { format!("http://{engine}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn engines(engines: &str) -> EngineOptions {
        let host = HostOptions::default();
        let engines = engines.split_terminator(',').map(str::to_owned).collect();
        EngineOptions { host, engines }
    }

    #[test]
    fn neighbours_share_a_host_unless_a_node_is_pinned() {
        let nodes = ["camera", "detect", "count", "store"].map(Text::from);
        let three = engines("edge-1:8470,edge-2:8470,https://edge-3");
        let single = [0, 1, 2, 3];
        assert_eq!(three.assign_nodes(&nodes, &single, &[]).unwrap(), [0, 0, 1, 2]);
        let pinned = [("camera".to_owned(), "https://edge-3".to_owned())];
        assert_eq!(
            three.assign_nodes(&nodes, &[0, 1, 0, 3], &pinned).unwrap(),
            [2, 0, 2, 2],
            "nodes on a cycle share a host"
        );
        let placement = three.assign_nodes(&nodes, &single, &pinned).unwrap();
        assert_eq!(placement, [2, 0, 1, 2]);
        let remote_nodes = three.remote_nodes(2, &nodes, &placement);
        let expected = [("detect", "http://edge-1:8470"), ("count", "http://edge-2:8470")];
        assert_eq!(remote_nodes, expected.map(|(node, url)| (node.into(), url.to_owned())).into());
        assert!(engines("").remote_nodes(0, &nodes, &[0; 4]).is_empty());
        for (node, host) in [("kamera", "https://edge-3"), ("camera", "https://edge-4")] {
            assert!(three.assign_nodes(&nodes, &single, &[(node.to_owned(), host.to_owned())]).is_err());
        }
    }
}
