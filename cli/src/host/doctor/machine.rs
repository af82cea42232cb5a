//! The checks of the machine: rights, disk, clock and ports.

use std::{
    cmp::Reverse,
    fs, io,
    net::{SocketAddr, TcpListener},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use kailash_core::exec::{Clock, SystemClock};
use kailash_host_base::{
    clock::is_set,
    config::Config,
    disk_wear::{DailyWrites, WearingDisk},
};
use rustix::fs::{Access, access, statvfs};

use super::Check;
use crate::{host::container::first_key::has_no_key, terminal::term::format_bytes};

/// Less free space than one of these is a problem.
const MIN_FREE_BYTES: u64 = 100_000_000;
const MIN_FREE_PERCENT: u64 = 5;

/// How far a file may be ahead of the clock, as on a network share.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(300);

/// The mode bits that let group and others read or write.
const OPEN_TO_OTHERS: u32 = 0o066;

/// Returns the data folder, or the folder in which a host would create it.
fn existing_folder(config: &Config) -> PathBuf {
    let data = std::path::absolute(&config.host.data).unwrap_or_else(|_| config.host.data.clone());
    data.ancestors().find(|folder| folder.exists()).unwrap_or(&data).to_owned()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

pub(super) fn check_rights(config: &Config) -> Vec<Check> {
    let data = &config.host.data;
    let folder = existing_folder(config);
    let is_locked =
        |path: &PathBuf| access(path, Access::READ_OK | Access::WRITE_OK).is_err() && path.exists();
    let locked = std::iter::once(folder.clone()).chain(entries(data)).find(is_locked);
    let mut checks = vec![match locked {
        _ if !folder.is_dir() => Check::problem(
            "rights",
            format!("`{}` is not a folder", folder.display()),
            "choose another `host.data`",
        ),
        Some(path) => Check::problem(
            "rights",
            format!("this user cannot write `{}`", path.display()),
            format!(
                "run the host as its owner, or `chown -R USER {}`; is the disk mounted read-only?",
                data.display()
            ),
        ),
        None if data.exists() => Check::ok("rights", format!("this user can write `{}`", data.display())),
        None => Check::note(
            "rights",
            format!("no host has used `{}` yet", data.display()),
            "pass the host's --data or --config",
        ),
    }];
    let is_open = |path: &&PathBuf| fs::metadata(path).is_ok_and(|file| file.mode() & OPEN_TO_OTHERS != 0);
    checks.extend(config.identity.tls.key.as_ref().filter(is_open).map(|key| {
        let message = format!("other users may read the private key `{}`", key.display());
        Check::note("rights", message, format!("`chmod 600 {}`", key.display()))
    }));
    checks
}

pub(super) fn check_disk(config: &Config) -> Check {
    let folder = existing_folder(config);
    match statvfs(&folder) {
        Ok(disk) => judge_disk(
            disk.f_bavail.saturating_mul(disk.f_frsize),
            disk.f_blocks.saturating_mul(disk.f_frsize),
            disk.f_files > 0 && disk.f_favail == 0,
        ),
        Err(error) => Check::problem(
            "disk",
            format!("`{}`: {error}", folder.display()),
            "check that the disk is mounted",
        ),
    }
}

fn judge_disk(free: u64, size: u64, lacks_inodes: bool) -> Check {
    let percent = free / (size / 100).max(1);
    let message = format!("{} MB are free, {percent} % of the disk", free / 1_000_000);
    let repair =
        "free space, or lower `journal.keep_days` and `journal.keep_runs`; runs wait while the disk is full";
    match free < MIN_FREE_BYTES || percent < MIN_FREE_PERCENT {
        _ if lacks_inodes => Check::problem(
            "disk",
            "the disk has no room for another file",
            "delete small files; `df -i` counts them",
        ),
        true => Check::problem("disk", message, repair),
        false => Check::ok("disk", message),
    }
}

/// Lists what each flow writes, the largest first, if the host has measured that.
pub(super) fn check_wear(config: &Config) -> Vec<Check> {
    let writes = DailyWrites::load(&config.host.data).unwrap_or_default();
    let mut flows = Vec::from_iter(&writes.flows);
    flows.sort_by_key(|(_, bytes)| Reverse(**bytes));

    let mut checks = Vec::new();
    for (name, bytes) in flows {
        checks.push(Check::ok(
            "disk",
            format!("the flow `{name}` writes {} a day", format_bytes(*bytes as f64)),
        ));
    }
    if let Some(warning) = WearingDisk::of(config).and_then(|disk| disk.warning(&writes)) {
        checks.push(Check::problem("disk", warning.message, warning.repair));
    }
    checks
}

pub(super) fn check_clock(config: &Config) -> Check {
    let now = SystemClock::default().now();
    let repair = "set it, and keep it right: `timedatectl set-ntp true`";
    let newest = entries(&config.host.data).filter_map(|path| fs::metadata(path).ok()?.modified().ok()).max();
    let own_time = UNIX_EPOCH + Duration::from_millis(now.unix_millis().unsigned_abs());
    match newest.and_then(|newest| newest.duration_since(own_time).ok()) {
        _ if !is_set(now) => Check::problem("clock", format!("the clock is not set: it shows {now}"), repair),
        Some(ahead) if ahead > CLOCK_TOLERANCE => {
            let message =
                format!("the clock is {} minutes behind the last write of the host", ahead.as_secs() / 60);
            Check::problem("clock", message, repair)
        }
        _ => Check::ok("clock", format!("it shows {}", crate::terminal::time_argument::to_seconds(now))),
    }
}

pub(super) fn check_ports(config: &Config) -> Vec<Check> {
    let is_running = is_in_use(&config.host.data);
    let addresses = [("http.listen", Some(config.http.listen)), ("cluster.listen", config.cluster.listen)];
    let addresses =
        addresses.into_iter().filter_map(|(key, address)| Some(check_port(key, address?, is_running)));
    let mut checks: Vec<Check> = addresses.collect();
    if !config.http.listen.ip().is_loopback() && has_no_key(&config.host.data) {
        let message = format!("the host refuses to listen on {} without an API key", config.http.listen);
        checks.push(Check::problem(
            "ports",
            message,
            format!("`kailash keys add NAME --data {}`", config.host.data.display()),
        ));
    }
    checks
}

/// Returns whether a process holds a lock in the data folder. Taking the lock to find out could stop a starting host.
fn is_in_use(data: &Path) -> bool {
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    let files = entries(data).flat_map(|entry| entries(&entry).chain([entry]));
    let mut inodes = files.filter_map(|file| Some(format!(":{} ", fs::metadata(file).ok()?.ino())));
    inodes.any(|inode| locks.contains(&inode))
}

fn check_port(key: &str, address: SocketAddr, is_running: bool) -> Check {
    let Err(error) = TcpListener::bind(address) else {
        return Check::ok("ports", format!("{address} is free"));
    };
    let repair = match error.kind() {
        io::ErrorKind::AddrInUse if is_running => {
            return Check::ok("ports", format!("{address} is in use, and the host is running"));
        }
        io::ErrorKind::AddrInUse => {
            format!("`ss -ltnp 'sport = {}'` shows the program; stop it, or change `{key}`", address.port())
        }
        io::ErrorKind::PermissionDenied => {
            format!("use a port above 1023 in `{key}`, or grant CAP_NET_BIND_SERVICE")
        }
        _ => format!("use an address of this machine in `{key}`"),
    };
    Check::problem("ports", format!("cannot listen on {address}: {}", error.kind()), repair)
}

#[cfg(test)]
mod tests {
    use super::{super::Verdict, *};

    #[test]
    fn disk_is_a_problem_when_it_lacks_bytes_a_share_or_inodes() {
        const GB: u64 = 1_000_000_000;
        for (free, size, lacks_inodes, is_ok) in [
            (GB, 8 * GB, false, true),
            (GB / 20, GB / 2, false, false),
            (GB, 100 * GB, false, false),
            (GB, 2 * GB, true, false),
        ] {
            assert_eq!(
                judge_disk(free, size, lacks_inodes).verdict == Verdict::Ok,
                is_ok,
                "{free} of {size}"
            );
        }
    }
}
