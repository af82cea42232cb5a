//! Takes the hosts beyond `replicas` out of their cluster, one at a time.

use std::{io::Write, time::Duration};

use anyhow::{Result, bail, ensure};
use kailash_core::Error;
use kailash_host_api::{
    cluster::ClusterStatus,
    flows::{FlowList, PartResponse},
};
use reqwest::Method;

use super::{
    plan::Plan,
    target::{Target, poll},
};
use crate::{
    client::remote::HostClient,
    local::executor::block_on,
    terminal::{refusal::Refusal, term::err},
};

/// The leader may have been the last host to restart.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses to turn a cluster into a single host: the last peer could neither hand over nor be removed once it stops.
pub(super) fn check(plan: &Plan, existing: u16) -> Result<(), Refusal> {
    if plan.settings.replicas > 1 || existing <= 1 {
        return Ok(());
    }
    let error =
        Error::invalid("deploy.invalid", format!("{existing} hosts cannot become one")).at("kailash.yaml");
    Err(error
        .with_hint("keep `deploy.replicas` at 3 or more, or start afresh after `down --delete-data`")
        .into())
}

/// Fails if too few members run, as after a `down` that hid the size of the cluster from [`check`].
pub(super) fn check_majority(client: &HostClient) -> Result<()> {
    let has_majority = || Ok(block_on(client.readiness())?.map_err(Refusal::from)?.quorum != Some(false));
    ensure!(
        poll(ELECTION_TIMEOUT, has_majority)?,
        "the hosts run, but are no majority of their cluster\n  hint: if it had more hosts, run `up` with that `deploy.replicas` first"
    );
    Ok(())
}

/// Returns the number of hosts up to the last one that is a member.
pub(super) fn joined_hosts(plan: &Plan, client: &HostClient) -> Result<u16> {
    let status: ClusterStatus = block_on(client.get_json("cluster", &[]))?.map_err(Refusal::from)?;
    let ordinals = status.members.iter().filter_map(|member| plan.ordinal(&member.host));
    Ok(ordinals.max().unwrap_or(0).saturating_add(1))
}

/// Stops and removes the members that the plan lacks, the last one first.
pub(super) fn remove_surplus(
    plan: &Plan,
    target: &dyn Target,
    client: &HostClient,
    timeout: Duration,
) -> Result<()> {
    let status: ClusterStatus = block_on(client.get_json("cluster", &[]))?.map_err(Refusal::from)?;
    let numbered = status.members.iter().filter_map(|member| Some((plan.ordinal(&member.host)?, member)));
    let mut surplus: Vec<_> = numbered.filter(|(ordinal, _)| *ordinal >= plan.settings.replicas).collect();
    surplus.sort_by_key(|(ordinal, _)| std::cmp::Reverse(*ordinal));
    for (ordinal, member) in surplus {
        let host = &member.host;
        wait_until_none(client, host, timeout, |part| {
            !part.standbys.values().any(|state| state == "in_sync")
        })?;
        target.stop_host(ordinal, timeout)?;
        wait_until_none(client, host, timeout, |_| true)?;
        block_on(client.send_empty(Method::DELETE, &format!("cluster/members/{}", member.id)))?
            .map_err(Refusal::from)?;
        writeln!(
            err(),
            "`{host}` has left the cluster; its volume is kept, with the items of flows that are not placed"
        )?;
    }
    Ok(())
}

/// Waits until `host` owns no part for which `is_stuck` holds.
fn wait_until_none(
    client: &HostClient,
    host: &str,
    timeout: Duration,
    is_stuck: fn(&PartResponse) -> bool,
) -> Result<()> {
    let mut stuck = None;
    poll(timeout, || {
        let FlowList { flows, .. } = block_on(client.get_json("flows", &[]))?.map_err(Refusal::from)?;
        let mut parts =
            flows.iter().flat_map(|flow| flow.parts.iter().flatten().map(move |part| (flow, part)));
        let found = parts.find(|(_, part)| part.host.as_deref() == Some(host) && is_stuck(part));
        let name = found.map(|(flow, part)| format!("{}/{}", flow.name, part.nodes.join(",")));
        if let Some(name) = name.as_ref().filter(|_| name != stuck) {
            writeln!(err(), "waiting until another host has the state of `{name}`")?;
        }
        stuck = name;
        Ok(stuck.is_none())
    })?;
    let Some(part) = stuck else { return Ok(()) };
    bail!(
        "only `{host}` has the state of `{part}`, so it stays a member\n  \
         hint: while that host runs, change the rules of the node or move it with `kailash migrate`"
    )
}
