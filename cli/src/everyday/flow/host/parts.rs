//! Formats where the nodes of a placed flow run.

use kailash_host_api::flows::{FlowOverview, PartResponse};

use crate::terminal::term::aligned;

/// Returns an indented line for each node with its host, status and standbys. Other flows have none.
pub(super) fn lines(flow: &FlowOverview) -> Vec<String> {
    let nodes = flow.parts.iter().flatten().flat_map(|part| part.nodes.iter().map(move |node| (node, part)));
    aligned(nodes.map(|(node, part)| {
        let host = part.host.as_ref().map_or_else(|| "no host".to_owned(), |host| format!("on {host}"));
        let status = match &part.moving_to {
            Some(target) => format!("{}, moving to {target}", part.status),
            None => part.status.clone(),
        };
        [format!("  {node}"), host, status, standbys(part), part.error.clone().unwrap_or_default()]
    }))
}

fn standbys(part: &PartResponse) -> String {
    let copies = part.standbys.iter().map(|(host, state)| format!("{host} ({})", state.replace('_', " ")));
    match part.standbys.len() {
        0 => "no standby".to_owned(),
        1 => format!("standby {}", copies.collect::<String>()),
        _ => format!("standbys {}", copies.collect::<Vec<_>>().join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_node_of_a_part_has_its_host_and_standbys() {
        let parts = json!([
            {
                "nodes": ["count", "retry"], "host": "edge-1", "status": "running", "moving_to": "edge-3",
                "standbys": { "edge-2": "in_sync" },
            },
            { "nodes": ["log"], "status": "pending", "standbys": {}, "error": "no host is in gdpr" },
        ]);
        let flow = json!({
            "name": "a", "version": 1, "status": "running", "since": "2026-01-01T00:00:00Z", "restarts": 0, "parts": parts,
        });
        let expected = [
            "  count  on edge-1  running, moving to edge-3  standby edge-2 (in sync)",
            "  retry  on edge-1  running, moving to edge-3  standby edge-2 (in sync)",
            "  log    no host    pending                    no standby                no host is in gdpr",
        ];
        assert_eq!(lines(&serde_json::from_value(flow).unwrap()), expected);
    }
}
