//! Files that are damaged while their host is down (C7).
//!
//! A torn tail is truncated. Any other damage stops the host with an error, and the host rejoins as a new member.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Value as Json, json};

use super::harness::TestCluster;
use crate::http_client;

/// Time within which a host with damaged files must exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes `count` entries of `bytes` bytes, to produce log segments and snapshots.
async fn fill(url: &str, from: u32, count: u32, bytes: usize) {
    let http = http_client::new();
    for n in from..from + count {
        let put = http.put(format!("{url}/cluster/map/e{n}")).json(&json!({ "value": "x".repeat(bytes) }));
        put.send().await.unwrap().error_for_status().unwrap();
    }
}

/// Returns the sorted files in the cluster folder whose names contain `part`.
fn files(data: &Path, part: &str) -> Vec<PathBuf> {
    let folder = fs::read_dir(data.join("cluster")).unwrap();
    let mut files: Vec<PathBuf> = folder.map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.file_name().unwrap().to_str().unwrap().contains(part));
    files.sort();
    files
}

/// Maps the length of a file to the offset to damage.
type DamageOffset = fn(u64) -> u64;

/// Flips one bit of a file.
fn flip_bit(file: &Path, offset: u64) {
    let handle = fs::File::options().read(true).write(true).open(file).unwrap();
    let mut byte = [0];
    handle.read_exact_at(&mut byte, offset).unwrap();
    handle.write_all_at(&[byte[0] ^ 0x10], offset).unwrap();
    handle.sync_all().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_log_tail_is_truncated_and_replicated_again() {
    let mut cluster = TestCluster::new(3).await;
    let leader = cluster.leader().await;
    let torn = (leader + 1) % 3;
    for cut in [1, 7, 40, 200] {
        fill(&cluster.hosts[leader].url, 0, 20, 100).await;
        cluster.converge().await;
        cluster.hosts[torn].kill().await;
        let segment = files(&cluster.hosts[torn].data, ".log").pop().expect("a segment of the log");
        let file = fs::File::options().write(true).open(&segment).unwrap();
        let length = file.metadata().unwrap().len();
        assert!(length > cut, "the segment is long enough to truncate");
        file.set_len(length - cut).unwrap();
        fill(&cluster.hosts[leader].url, 20, 5, 100).await;
        cluster.start(torn);
        let content = cluster.converged_entries().await;
        println!(
            "truncated {cut} bytes of {}: {} entries on every host",
            segment.file_name().unwrap().display(),
            content.len()
        );
        assert_eq!(content.len(), 25);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_stops_the_host_which_rejoins_as_a_new_member() {
    let mut cluster = TestCluster::new(3).await;
    let kinds: [(&str, &str, DamageOffset); 5] = [
        ("the middle of the log", ".log", |length| length / 2),
        ("the header of the log", ".log", |_| 2),
        ("a snapshot", ".snap", |length| length / 2),
        ("the vote", "vote.", |_| 9),
        ("the member id", "member.", |_| 9),
    ];
    // Enough changes for a snapshot.
    let leader = cluster.leader().await;
    fill(&cluster.hosts[leader].url, 0, 300, 10_000).await;
    for index in 0..3 {
        cluster.hosts[index].wait_for_status("a snapshot", |status| !status["snapshot"].is_null()).await;
    }
    for (name, part, offset) in kinds {
        let leader = cluster.leader().await;
        // Never edge-1: in this harness it bootstraps a cluster without waiting for the others.
        let index = if leader == 1 { 2 } else { 1 };
        let url = cluster.hosts[leader].url.clone();
        fill(&url, 0, 20, 1000).await;
        cluster.converge().await;
        let old = cluster.hosts[index].status().await.unwrap()["member"].as_str().unwrap().to_owned();
        cluster.hosts[index].kill().await;
        let found = files(&cluster.hosts[index].data, part);
        let file = found
            .first()
            .unwrap_or_else(|| panic!("{name}: no such file in {:?}", files(&cluster.hosts[index].data, "")));
        let length = fs::metadata(file).unwrap().len();
        flip_bit(file, offset(length));
        cluster.start(index);
        let exited = cluster.hosts[index].exits_within(EXIT_TIMEOUT).await;
        let log = cluster.hosts[index].log();
        let last = log
            .lines()
            .rev()
            .find(|line| line.contains("damaged"))
            .unwrap_or_else(|| panic!("{name}: the log does not report the damage\n{log}"));
        println!("{name}, {}: {last}", file.file_name().unwrap().display());
        assert!(exited, "{name}: the host exits");
        // After a wipe the host joins as a new member, and its old member is removed.
        fs::remove_dir_all(cluster.hosts[index].data.join("cluster")).unwrap();
        cluster.start(index);
        cluster.hosts[index].wait_for_status("a quorum", |status| status["quorum"] == true).await;
        let new = cluster.hosts[index].status().await.unwrap()["member"].as_str().unwrap().to_owned();
        assert_ne!(old, new, "{name}: a member id is never reused");
        let members = cluster.hosts[leader].status().await.unwrap()["members"].to_string();
        assert!(!members.contains(&old), "{name}: {members}");
        let content: Vec<Json> = cluster.converged_entries().await;
        assert_eq!(content.len(), 300, "{name}: no entry is lost");
    }
}
