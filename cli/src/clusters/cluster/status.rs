//! `kailash cluster status`: members, leader, term, lag, leases.

use std::{fmt::Write as _, io::Write as _, process::ExitCode, time::Duration};

use anyhow::Result;
use kailash_core::exec::{Clock, SystemClock};
use kailash_host_api::cluster::{ClusterStatus, LeaseInfo, LeaseList, MemberStatus, SnapshotInfo};
use serde_json::Value as Json;

use crate::{
    client::remote::{ClientError, HostClient, HostOptions},
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        term::{TermPainter, columns, out, padded, sanitize},
    },
};

/// The maximum number of leases to show.
const MAX_LEASES: usize = 100;

/// Show the status of a cluster as one of its hosts sees it
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    host: HostOptions,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(super) fn main(args: &Args) -> Result<ExitCode> {
    let client = args.host.client()?;
    let (status, leases) = block_on(fetch_status_and_leases(&client))?.map_err(Refusal::from)?;
    let has_quorum = status["quorum"] == true;
    let mut out = out();
    if args.json {
        let mut document = status;
        document["leases"] = leases["leases"].clone();
        writeln!(out, "{document:#}")?;
    } else {
        let mut status: ClusterStatus = client.decode(&status)?;
        status.members.sort_by(|left, right| left.host.cmp(&right.host));
        let LeaseList { leases, .. } = client.decode(&leases)?;
        let now = u64::try_from(SystemClock::default().now().unix_millis()).unwrap_or_default();
        out.write_all(render_status(&status, &leases, now, TermPainter::stdout()).as_bytes())?;
    }
    out.flush()?;
    Ok(if has_quorum { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Fetches the cluster status and the leases as raw JSON.
async fn fetch_status_and_leases(client: &HostClient) -> Result<(Json, Json), ClientError> {
    let status: Json = client.get_json("cluster", &[]).await?;
    let query = [("limit", MAX_LEASES.to_string()), ("stale_ok", "true".to_owned())];
    let leases: Json = client.get_json("cluster/leases", &query).await?;
    match (status.is_object(), leases["leases"].is_array()) {
        (true, true) => Ok((status, leases)),
        _ => Err(ClientError::not_a_host(client.url(), "its response is not a cluster status")),
    }
}

/// Fetches the cluster status.
pub(super) async fn fetch_status(client: &HostClient) -> Result<ClusterStatus, ClientError> {
    client.get_json("cluster", &[]).await
}

/// Renders the status and the leases as text.
fn render_status(status: &ClusterStatus, leases: &[LeaseInfo], now: u64, paint: TermPainter) -> String {
    let mut text = String::new();
    let written = write_status(&mut text, status, leases, now, paint);
    debug_assert!(written.is_ok(), "writing to a string cannot fail");
    text
}

fn write_status(
    out: &mut String,
    status: &ClusterStatus,
    leases: &[LeaseInfo],
    now: u64,
    paint: TermPainter,
) -> std::fmt::Result {
    let index = |index: Option<u64>| index.map_or("none".to_owned(), |index| index.to_string());
    let quorum = if status.quorum { paint.green("quorum reached") } else { paint.red("no quorum") };
    let leader = status.leader().map_or("unknown".to_owned(), |host| sanitize(host).into_owned());
    writeln!(out, "cluster   {}", status.cluster.as_deref().unwrap_or("none yet"))?;
    writeln!(out, "term      {}, leader {leader}, {quorum}", status.term)?;
    writeln!(
        out,
        "log       entry {}, committed {}, applied {}, {}",
        index(status.last_log),
        index(status.committed),
        index(status.applied),
        format_bytes(status.log_bytes)
    )?;
    if status.disk_full {
        writeln!(out, "disk      {}", paint.red("full: the log is waiting for free space"))?;
    }
    if let Some(SnapshotInfo { last, at_ms, bytes: size }) = &status.snapshot {
        let age = format_age(now.saturating_sub(*at_ms));
        writeln!(out, "snapshot  up to entry {last}, {}, {age} ago", format_bytes(*size))?;
    }
    writeln!(out)?;
    let max_width = |cells: &[&str]| cells.iter().map(|cell| columns(cell)).max().unwrap_or(0);
    let hosts: Vec<String> =
        status.members.iter().map(|member| sanitize(&member.host).into_owned()).collect();
    let host_width = max_width(&hosts.iter().map(String::as_str).chain(["host"]).collect::<Vec<_>>());
    let addresses: Vec<String> =
        status.members.iter().map(|member| sanitize(&member.address).into_owned()).collect();
    let address_width =
        max_width(&addresses.iter().map(String::as_str).chain(["address"]).collect::<Vec<_>>());
    let header = format!(
        "  {:<host_width$}  {:<9}  {:<11}  {:<address_width$}  {:>8}  last seen",
        "host", "role", "lifecycle", "address", "lag"
    );
    writeln!(out, "{}", paint.dim(header))?;
    for ((member, host), address) in status.members.iter().zip(&hosts).zip(&addresses) {
        let is_self = member.id == status.member;
        let role = match member {
            _ if is_self && status.role != "leader" => status.role.as_str(),
            MemberStatus { leader: true, .. } if status.quorum => "leader",
            // The last known leader; without a quorum it may have been replaced.
            MemberStatus { leader: true, .. } => "leader?",
            MemberStatus { voter: true, .. } => "follower",
            _ => "learner",
        };
        let role = format!("{role:<9}");
        let role = if member.leader && status.quorum { paint.bold(role) } else { role };
        // It takes a quorum to record that a host is gone.
        let is_known = status.quorum || is_self || member.lifecycle == "gone";
        let lifecycle = format!("{:<11}", sanitize(if is_known { &member.lifecycle } else { "unknown" }));
        let lifecycle = if member.lifecycle == "gone" { paint.red(lifecycle) } else { lifecycle };
        let lag = member.lag.map_or("?".to_owned(), |lag| lag.to_string());
        let last_seen = match member.silent_ms {
            _ if member.leader => String::new(),
            None => paint.dim("?"),
            Some(silent) if silent >= 1000 => paint.red(format!("{} ago", format_age(silent))),
            Some(silent) => format!("{} ago", format_age(silent)),
        };
        let mark = if is_self { "*" } else { " " };
        let host = padded(host, host_width);
        let address = padded(address, address_width);
        let line = format!("{mark} {host}  {role}  {lifecycle}  {address}  {lag:>8}  {last_seen}");
        writeln!(out, "{}", line.trim_end())?;
    }
    if !leases.is_empty() {
        writeln!(out)?;
        let names: Vec<String> = leases.iter().map(|lease| sanitize(&lease.lease).into_owned()).collect();
        let width = max_width(&names.iter().map(String::as_str).chain(["lease"]).collect::<Vec<_>>());
        writeln!(
            out,
            "{}",
            paint.dim(format!("  {:<width$}  {:>8}  {:>7}  holder", "lease", "token", "since"))
        )?;
        for (lease, name) in leases.iter().zip(&names) {
            let since = format_age(now.saturating_sub(lease.since_ms));
            let name = padded(name, width);
            writeln!(out, "  {name}  {:>8}  {since:>7}  {}", lease.token, sanitize(&lease.holder))?;
        }
    }
    Ok(())
}

fn format_bytes(bytes: u64) -> String {
    #[expect(clippy::cast_precision_loss, reason = "it is shown to three digits")]
    let size = bytes as f64;
    match bytes {
        0..1024 => format!("{bytes} B"),
        1024..0x10_0000 => format!("{:.1} KiB", size / 1024.0),
        _ => format!("{:.1} MiB", size / 1_048_576.0),
    }
}

fn format_age(millis: u64) -> String {
    let seconds = Duration::from_millis(millis).as_secs();
    match seconds {
        0 => format!("{millis} ms"),
        1..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;

    fn member(id: &str, host: &str, leader: bool, lag: Option<u64>, silent_ms: Option<u64>) -> MemberStatus {
        let address = format!("10.0.0.{id}:7470");
        let lifecycle = if silent_ms.is_some_and(|silent| silent > 5000) { "gone" } else { "active" }.into();
        MemberStatus {
            id: id.into(),
            host: host.into(),
            address,
            voter: id != "4",
            leader,
            lifecycle,
            lag,
            silent_ms,
        }
    }

    fn cluster_status(quorum: bool) -> ClusterStatus {
        ClusterStatus {
            cluster: Some("5f2c9a0e6f7d4b1c8a3e2d1c0b9a8f7e".into()),
            term: 3,
            leader: Some("1".into()),
            quorum,
            last_log: Some(1204),
            committed: Some(1204),
            applied: Some(1203),
            log_bytes: 131_072,
            disk_full: !quorum,
            snapshot: Some(SnapshotInfo { last: 1000, at_ms: 1_000_000, bytes: 3 << 20 }),
            member: "2".into(),
            role: if quorum { "follower" } else { "candidate" }.into(),
            members: vec![
                member("1", "edge-1", true, Some(0), None),
                member("2", "edge-2", false, Some(0), Some(41)),
                member("3", "press\u{1b}[31m-hall", false, Some(204), Some(61_000)),
                member("4", "edge-4", false, None, None),
            ],
        }
    }

    #[test]
    fn healthy_cluster_is_rendered() {
        let leases = [LeaseInfo {
            lease: "group/edge_cluster".into(),
            holder: "edge-1".into(),
            token: 17,
            epoch: 1,
            since_ms: 1_000_000,
        }];
        assert_snapshot!(render_status(&cluster_status(true), &leases, 1_200_000, TermPainter::none()));
    }

    #[test]
    fn partitioned_host_is_rendered() {
        assert_snapshot!(render_status(&cluster_status(false), &[], 1_002_500, TermPainter::none()));
    }
}
