//! Reports the access that the node policy and the registered workflows still allow.

use std::{fmt::Display, path::PathBuf};

use kailash_core::{Error, Result, Services};
use kailash_host_base::{
    config::{Config, RuntimeName},
    finding::Finding,
};
use kailash_host_runs::workflows::Workflows;
use kailash_nodes::policy::{NodePolicy, PolicySettings};

/// Returns `services` with a policy that closes the keys of the host. Rejects those that would ignore `[nodes]`.
pub(crate) fn with_checked_policy(config: &Config, services: &Services) -> Result<Services> {
    let provided = NodePolicy::of(services);
    if config.nodes.is_none() || config.node_policy()?.settings() == provided.settings() {
        return Ok(services.overlaid(provided.closing_keys(config.key_files())));
    }
    Err(Error::invalid("config.invalid", "the services of this host do not have the policy of `[nodes]`")
        .with_hint("build them with `ServiceOptions { policy: config.node_policy()?, .. }`")
        .at("nodes"))
}

/// Returns findings about the resources that nodes may access.
pub(crate) fn findings(config: &Config) -> Vec<Finding> {
    let Some(nodes) = &config.nodes else {
        let message = "nodes are not confined: the scope `manage` equals a shell as the host's user, with the data \
                       folder, the environment and the network";
        return vec![Finding::open("nodes.unconfined", message, "add a section `[nodes]` to the config")];
    };
    let mut findings = allowlist_findings(nodes);
    let mut add_if = |is_open: bool, finding: Finding| findings.extend(is_open.then_some(finding));
    let message = "trusted Python is not confined: the scope `manage` equals a shell as the host's user";
    add_if(
        nodes.trusted_python,
        Finding::warning("nodes.trusted_python", message, "remove `nodes.trusted_python`"),
    );
    let message = "documents may start the listed programs, which are not confined, with any arguments";
    add_if(
        !nodes.programs.is_empty(),
        Finding::open("nodes.programs", message, "leave `Program` out of `nodes.types`, or list no shell"),
    );
    let connects = !nodes.hosts.is_empty();
    let message = "the listed hosts may have private addresses, those of this machine included";
    add_if(
        connects && nodes.private_addresses,
        Finding::open("nodes.private_addresses", message, "remove `nodes.private_addresses`"),
    );
    let message = "the listed hosts may have link-local addresses, where clouds serve credentials";
    add_if(
        connects && nodes.link_local_addresses,
        Finding::warning("nodes.link_local_addresses", message, "remove `nodes.link_local_addresses`"),
    );
    let message = "the proxy resolves the names of HTTP requests: this host cannot check their addresses";
    add_if(
        nodes.proxy.is_some(),
        Finding::open("nodes.proxy", message, "block private and link-local addresses at the proxy"),
    );
    let message = "documents may use every node type";
    add_if(
        nodes.types.is_none(),
        Finding::open("nodes.types", message, "list the allowed ones in `nodes.types`"),
    );
    let message = "workers run the nodes of this host, and `[nodes]` does not apply to them";
    let is_distributed = config.runs.runtime == RuntimeName::Distributed;
    add_if(
        is_distributed,
        Finding::warning("nodes.workers", message, "start each with `kailash worker --config FILE`"),
    );
    let part = config.flows.part.as_slice();
    let is_custom_program =
        !part.is_empty() && !matches!(part, [.., flow, part] if flow == "flow" && part == "part");
    let message = "the program in `flows.node_command` (`flows.part`) is confined only if it applies the policy \
                   that it is passed";
    add_if(
        is_custom_program,
        Finding::warning("nodes.flow_part", message, "use `NodePolicy::inherited` there"),
    );
    findings
}

/// Returns one finding for each allowlist that is not empty.
fn allowlist_findings(nodes: &PolicySettings) -> Vec<Finding> {
    fn texts<T: Display>(entries: impl IntoIterator<Item = T>) -> Vec<String> {
        entries.into_iter().map(|entry| format!("`{entry}`")).collect()
    }
    let paths = |paths: &[PathBuf]| texts(paths.iter().map(|path| path.display()));
    let lists = [
        ("nodes.read", "read", paths(&nodes.read)),
        ("nodes.write", "read and write", paths(&nodes.write)),
        ("nodes.secret_files", "send the secrets in", paths(&nodes.secret_files)),
        ("nodes.env", "send the variables", texts(&nodes.env)),
        ("nodes.hosts", "connect to", texts(&nodes.hosts)),
        ("nodes.listen", "listen on", texts(&nodes.listen)),
    ];
    let open = lists.into_iter().filter(|(_, _, entries)| !entries.is_empty());
    open.map(|(setting, verb, entries)| {
        let message = format!("nodes may {verb} {}", entries.join(", "));
        Finding::open(setting, message, format!("list in `{setting}` only what workflows need"))
    })
    .collect()
}

/// Returns findings for registered workflows whose newest version holds a secret or leaves too much to its callers.
pub(crate) fn workflow_findings(workflows: &Workflows) -> Vec<Finding> {
    let mut findings = Vec::new();
    for version in workflows.names().iter().filter_map(|name| workflows.newest(name).ok()) {
        for issue in version.workflow.warnings() {
            let code = match issue.code.as_str() {
                "config.secret" | "config.masked" | "http.auth.literal" | "pipeline.untracked" => {
                    "workflow.secret"
                }
                "http.auth.cleartext" | "mqtt.cleartext" | "kafka.cleartext" => "workflow.cleartext",
                "http.auth.unbound" => "workflow.unbound",
                "code.connected" => "workflow.code",
                "template.url" | "pipeline.expression" => "workflow.unescaped",
                _ => continue,
            };
            let node = issue.node.as_ref().map(|node| format!(", node `{node}`")).unwrap_or_default();
            let message = format!("workflow `{}`{node}: {}", version.workflow.name(), issue.message);
            findings.push(Finding::warning(code, message, issue.hint.clone().unwrap_or_default()));
        }
    }
    findings
}
