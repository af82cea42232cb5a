//! Disks that are full, fail or are slow (C8, C9, C10).

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use kailash_test_support::wait::Wait;

use super::{
    harness::{HostProcess, Launcher, TestCluster, Workload},
    rounds,
};

/// Limit on the recovery time after disk space is freed. The target is 10 s.
const MAX_RECOVERY_TIME: Duration = Duration::from_secs(3 * 10);

/// Launches a host with a small private file system as its data folder.
pub(super) fn on_small_disk(root: &Path, index: usize) -> Launcher {
    with_small_folder(&root.join(format!("edge-{}", index + 1)))
}

/// Launches a host for which the folder `data` is a private file system of 8 MiB.
pub(super) fn with_small_folder(data: &Path) -> Launcher {
    let script = format!("mount -t tmpfs -o size=8m none {} && exec \"$@\"", data.display());
    let is_root = rustix::process::getuid().is_root();
    let mut wrapper = vec!["unshare".to_owned()];
    wrapper.push(if is_root { "-m" } else { "-rm" }.to_owned());
    wrapper.extend(["sh", "-c", &script, "sh"].map(str::to_owned));
    Launcher { wrapper, env: Vec::new() }
}

/// Returns the path of a host's data folder inside its mount namespace.
pub(super) fn data_path_in_namespace(host: &HostProcess) -> PathBuf {
    let data = host.data.strip_prefix("/").unwrap();
    PathBuf::from(format!("/proc/{}/root", host.pid())).join(data)
}

#[tokio::test(flavor = "multi_thread")]
async fn host_recovers_from_a_full_disk_without_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = TestCluster::in_folder(root, 3, on_small_disk, &[]).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    for role in ["a follower", "the leader"] {
        clients.wait_for_responses(100).await;
        let leader = cluster.leader().await;
        let index = if role == "the leader" { leader } else { (leader + 1) % 3 };
        let (before, _) =
            cluster.hosts[leader].wait_for_status("a term", |status| status["term"].is_u64()).await;
        let ballast = data_path_in_namespace(&cluster.hosts[index]).join("ballast");
        // Fill the disk.
        let filled = fs::write(&ballast, vec![1; 16 << 20]).expect_err("the disk is small");
        assert_eq!(filled.kind(), std::io::ErrorKind::StorageFull);
        let log_offset = cluster.hosts[index].log().len();
        let reports_full = async || cluster.hosts[index].log()[log_offset..].contains("full");
        Wait::new(&format!("{role} logs that its disk is full")).until(reports_full).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        if role == "a follower" {
            let gap = clients.time_to_next_write().await;
            println!("{role}: a write took {gap:?} while its disk was full");
        }
        fs::remove_file(&ballast).unwrap();
        let started = tokio::time::Instant::now();
        let gap = clients.time_to_next_write().await;
        cluster.converge().await;
        let elapsed = started.elapsed();
        let (after, _) =
            cluster.hosts[leader].wait_for_status("a term", |status| status["term"].is_u64()).await;
        println!(
            "{role}: after space was freed, a write took {gap:?} and convergence {elapsed:?}; term {} to {}",
            before["term"], after["term"]
        );
        assert!(elapsed <= MAX_RECOVERY_TIME, "{elapsed:?}");
        let flaps = after["term"].as_u64().unwrap() - before["term"].as_u64().unwrap();
        assert!(flaps <= 1, "leadership does not flap: {flaps} terms");
    }
    // A restart works on such a disk too, but the file system disappears with the process, so the host rejoins as a new
    // member.
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_whose_sync_fails_stops_participating_and_the_others_continue() {
    let controls = tempfile::tempdir().unwrap();
    let control = |index: usize| controls.path().join(format!("fiu-{index}"));
    let launcher = |index: usize| {
        let control = control(index);
        let arguments = ["fiu-run", "-x", "-f", control.to_str().unwrap()];
        Launcher { wrapper: arguments.map(str::to_owned).into(), env: Vec::new() }
    };
    let mut cluster = TestCluster::with(3, launcher, &[]).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    clients.wait_for_responses(100).await;
    let leader = cluster.leader().await;
    let pid = cluster.hosts[leader].pid();
    let exit_status = std::process::Command::new("fiu-ctrl")
        .args(["-f", control(leader).to_str().unwrap()])
        .args(["-c", "enable name=posix/io/sync/*", &pid.to_string()])
        .status()
        .expect("install the package fiu-utils");
    assert!(exit_status.success());
    let gap = clients.time_to_next_write().await;
    let (status, stopped) = cluster.hosts[leader]
        .wait_for_status("the role `stopped`", |status| status["role"] == "stopped")
        .await;
    println!(
        "a write took {gap:?} after the leader's disk started to fail; the leader stopped within {stopped:?}: {status}"
    );
    let log = cluster.hosts[leader].log();
    assert!(log.contains("stopped participating in its cluster"), "the host logs the reason:\n{log}");
    clients.wait_for_responses(100).await;
    // With a working disk the host rejoins.
    cluster.hosts[leader].kill().await;
    cluster.start(leader);
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}

/// Launches a host whose disk takes 300 ms longer for each sync.
fn on_slow_disk(root: &Path, index: usize) -> Launcher {
    let calls = root.join(format!("calls-{index}"));
    let arguments = [
        "strace",
        "-D",
        "-f",
        "--seccomp-bpf",
        "-qq",
        "-e",
        "trace=fdatasync",
        "-o",
        calls.to_str().unwrap(),
    ];
    let inject = ["-e", "inject=fdatasync:delay_exit=300000"];
    Launcher { wrapper: arguments.into_iter().chain(inject).map(str::to_owned).collect(), env: Vec::new() }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_disks_cause_no_elections() {
    let root = tempfile::tempdir().unwrap();
    let calls = root.path().join("calls-0");
    let mut cluster = TestCluster::in_folder(root, 3, on_slow_disk, &[]).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    let leader = cluster.leader().await;
    clients.wait_for_responses(20).await;
    let syncs = || fs::read_to_string(&calls).unwrap().matches("(DELAYED)").count();
    let (before, _) = cluster.hosts[leader].wait_for_status("a term", |status| status["term"].is_u64()).await;
    for _ in 0..rounds(2) {
        let wanted = syncs() + 10;
        let started = tokio::time::Instant::now();
        while syncs() < wanted {
            assert!(started.elapsed().as_secs() < 60, "timed out waiting for slow syncs");
            clients.wait_for_responses(20).await;
        }
    }
    let (after, _) = cluster.hosts[leader].wait_for_status("a term", |status| status["term"].is_u64()).await;
    println!("{} syncs of a host took 300 ms longer", syncs());
    assert_eq!(before["term"], after["term"], "no election took place");
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}
