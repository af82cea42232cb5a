//! Security findings about a host, for `serve --check`, the log, `GET /security` and the web UI.

use std::net::IpAddr;

use kailash_core::Result;
use kailash_host_base::{cluster_token, config::Config, keys::Keys, tls::Tls};
use kailash_host_runs::workflows::Workflows;

use crate::confinement;
pub use kailash_host_base::finding::Finding;

/// Returns the findings for a host with this config, warnings first. Blocks.
///
/// # Errors
/// None at present.
pub fn findings(config: &Config, keys: &Keys, tls: Option<&Tls>) -> Result<Vec<Finding>> {
    let mut findings = Vec::from_iter(loopback_finding(config, keys));
    findings.extend(config.removed_keys.iter().copied().map(removed_key_finding));
    findings.extend(transport_findings(config));
    findings.extend(tls.into_iter().flat_map(Tls::warnings));
    findings.extend(cluster_token::warning(config));
    findings.extend(confinement::findings(config));
    if !config.audit.enabled {
        findings.push(Finding::open(
            "audit.off",
            "the host writes no audit log",
            "set `audit.enabled = true`",
        ));
    }
    findings.sort_by_key(|finding| !finding.warning);
    Ok(findings)
}

/// Returns a finding for each schedule whose workflow is not registered, for example because its document was skipped.
pub(crate) fn schedule_findings(config: &Config, workflows: &Workflows) -> Vec<Finding> {
    let idle = config.schedules.iter().filter(|(_, schedule)| workflows.newest(&schedule.workflow).is_err());
    idle.map(|(name, schedule)| {
        let message =
            format!("schedule `{name}` starts no runs: there is no workflow `{}`", schedule.workflow);
        Finding::warning("schedule.workflow", message, "register the workflow; the host needs no restart")
    })
    .collect()
}

/// Returns who has all scopes without an API key, if anyone has.
fn loopback_finding(config: &Config, keys: &Keys) -> Option<Finding> {
    let http = &config.http;
    if !http.listen.ip().is_loopback() || http.require_key {
        return None;
    }
    if http.trust_loopback {
        let message = "every user of this machine has all scopes without an API key";
        return Some(Finding::open("keys.loopback", message, "remove `http.trust_loopback`"));
    }
    if keys.were_issued().unwrap_or(true) {
        return None;
    }

    let mut users = vec!["the host's user".to_owned()];
    users.extend(http.trusted_groups.iter().map(|group| format!("the group `{group}`")));
    let message = format!("{} and root have all scopes without an API key", users.join(", "));
    let hint = format!("create the first key: `kailash keys add NAME --data {}`", keys.folder().display());
    Some(Finding::open("keys.loopback", message, hint))
}

fn removed_key_finding(key: &str) -> Finding {
    Finding::warning("config.removed", format!("the config key `{key}` has no effect"), "remove it")
}

fn transport_findings(config: &Config) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !config.http.listen.ip().is_loopback() && config.identity.tls.certificates.is_none() {
        let message = format!("API keys are sent to {} without TLS", config.http.listen);
        let hint = "set `identity.tls`, or listen on 127.0.0.1 behind a proxy with TLS";
        findings.push(Finding::warning("http.plain", message, hint));
    }
    let peers = config.cluster.listen.filter(|address| !address.ip().is_loopback());
    if let (Some(address), None) = (peers, &config.cluster.tls.authority) {
        let message = format!("cluster data is sent to {address} without TLS");
        findings.push(Finding::warning(
            "cluster.plain",
            message,
            "set `cluster.tls.authority` on all members",
        ));
    }
    let webhook = config.monitor.webhook.as_ref().filter(|_| config.monitor.webhook_token.is_some());
    if webhook.and_then(|url| url.as_str().parse().ok()).is_some_and(|url| is_plain_and_remote(&url)) {
        let message = "the webhook's token is sent to another machine without TLS";
        findings.push(Finding::warning("webhook.plain", message, "use an https:// URL in `monitor.webhook`"));
    }
    findings
}

/// Returns whether `url` names this machine.
#[must_use]
pub fn is_loopback(url: &url::Url) -> bool {
    let name = url.host_str().unwrap_or_default();
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    name == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// Returns whether requests to `url` leave this machine without TLS.
#[must_use]
pub fn is_plain_and_remote(url: &url::Url) -> bool {
    url.scheme() == "http" && !is_loopback(url)
}
