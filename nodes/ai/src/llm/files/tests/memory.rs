//! The peak memory of a download.
#![cfg(target_os = "linux")]

use std::{env, fs, process::Command};

use super::CacheFixture;

const FILE_BYTES: usize = 64 << 20;
/// The SHA-256 checksum of that many zeros.
const CHECKSUM: &str = "3b6a07d0d404fab4e23b6d34bc6696a6a312dd92821332385e5af7c01c421351";
const CHILD_VARIABLE: &str = "KAILASH_TEST_MEASURES_MEMORY";

fn peak_bytes() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    kib.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10
}

#[tokio::test]
async fn download_needs_memory_for_a_fraction_of_its_file() {
    // The peak belongs to the process, so no other test may run in it.
    if env::var_os(CHILD_VARIABLE).is_none() {
        let mut command = Command::new(env::current_exe().unwrap());
        let output =
            command.arg("download_needs_memory_for_a_fraction").env(CHILD_VARIABLE, "1").output().unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && report.contains(" 1 passed"), "{report}");
        return;
    }
    let fixture = CacheFixture::new(1 << 30).await;
    fixture.hub.put("small.bin", b"loads the HTTP client");
    fixture.download("small.bin").await.unwrap();
    fixture.hub.put_repeated("large.bin", &vec![0; 64 << 10], FILE_BYTES, CHECKSUM);

    let before = peak_bytes();
    let model = fixture.download("large.bin").await.unwrap();
    let growth = peak_bytes() - before;
    assert_eq!(fs::metadata(model.path).unwrap().len(), FILE_BYTES as u64);
    assert!(growth < FILE_BYTES / 4, "the peak grew by {growth} bytes");
}
