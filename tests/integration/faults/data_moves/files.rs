//! A data set or a model ends up on exactly one host, unchanged.

use std::{collections::BTreeMap, fs, path::PathBuf, time::Duration};

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::MoveScenario;

/// The size of the files that do not compress. At the limit, they take three seconds.
const NOISE_BYTES: u64 = 3_000_000;
const LIMIT_MBPS: u64 = 8;

/// The content of each file, and `None` for each folder.
type FolderContent = BTreeMap<PathBuf, Option<Vec<u8>>>;

impl MoveScenario {
    /// Creates the data set `noise` on the first host.
    pub(super) fn write_noise(&self) -> FolderContent {
        let root = self.cluster.hosts[0].data.join("datasets/noise");
        let mut noise = vec![0; NOISE_BYTES as usize];
        blake3::Hasher::new().finalize_xof().fill(&mut noise);
        fs::create_dir_all(root.join("parts/none")).unwrap();
        fs::write(root.join("empty"), "").unwrap();
        for (index, part) in noise.chunks(noise.len() / 2).enumerate() {
            fs::write(root.join(format!("parts/{index}")), part).unwrap();
        }
        self.content(0, "datasets/noise")
    }

    fn content(&self, host: usize, path: &str) -> FolderContent {
        let root = self.cluster.hosts[host].data.join(path);
        let entries = walkdir::WalkDir::new(&root).into_iter().flatten();
        entries
            .map(|entry| (entry.path().strip_prefix(&root).unwrap().into(), fs::read(entry.path()).ok()))
            .collect()
    }

    pub(super) fn assert_only_on(&self, owner: usize, path: &str, expected: &FolderContent) {
        assert!(self.content(owner, path) == *expected, "host {owner} has the files");
        assert!(self.content(1 - owner, path).is_empty(), "the other host has none");
    }

    /// Returns the bytes that the second host has received and not yet cut over.
    fn staged_bytes(&self) -> u64 {
        let entries =
            walkdir::WalkDir::new(self.cluster.hosts[1].data.join("datasets/.moves")).into_iter().flatten();
        let files = entries.filter_map(|entry| entry.metadata().ok()).filter(fs::Metadata::is_file);
        files.map(|file| file.len()).sum()
    }

    async fn wait_for_a_third(&self) {
        self.wait_for("a third of the bytes", async || (self.staged_bytes() > NOISE_BYTES / 3).then_some(()))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_set_obeys_the_bandwidth_limit_and_a_pause_and_a_model_is_compressed() {
    let scenario = MoveScenario::new(&[]).await;
    let noise = scenario.write_noise();
    let started = Instant::now();
    let migration = scenario.migrate("data:noise", json!({"bandwidth_limit_mbps": LIMIT_MBPS})).await;
    scenario.wait_for_a_third().await;
    scenario.command(&migration, "pause").await;
    // Only time can show that nothing arrives. A running transfer would add three chunks.
    let quiet = Duration::from_millis(400);
    let settled = async || {
        let before = scenario.staged_bytes();
        sleep(quiet).await;
        (scenario.staged_bytes() == before).then_some(before)
    };
    let staged = scenario.wait_for("the pause", settled).await;
    assert!((NOISE_BYTES / 3..NOISE_BYTES).contains(&staged), "{staged}");
    scenario.assert_only_on(0, "datasets/noise", &noise);
    scenario.command(&migration, "resume").await;
    let ended = scenario.complete(&migration).await;
    let mbps = (NOISE_BYTES * 8) as f64 / 1e6 / (started.elapsed() - quiet).as_secs_f64();
    println!("{NOISE_BYTES} bytes moved at {mbps:.2} Mbit/s, with a limit of {LIMIT_MBPS}");
    assert!(mbps < LIMIT_MBPS as f64 * 1.05, "{mbps}");
    let sent = ended["transferred_bytes"].as_u64().unwrap();
    assert!((NOISE_BYTES..NOISE_BYTES * 4 / 3).contains(&sent), "the first third was sent once: {ended}");
    scenario.assert_only_on(1, "datasets/noise", &noise);

    let models = scenario.cluster.hosts[0].data.join("models");
    let weights = "0.25,".repeat(400_000);
    fs::create_dir_all(&models).unwrap();
    for (name, compresses) in [("packed", true), ("plain", false)] {
        fs::write(models.join(name), &weights).unwrap();
        let path = format!("models/{name}");
        let options = json!({"enable_compression": compresses});
        let model = scenario.content(0, &path);
        let migration = scenario.migrate(&format!("model:{name}"), options).await;
        let ended = scenario.complete(&migration).await;
        assert_eq!(ended["moved"][0]["content_hash"], blake3::hash(weights.as_bytes()).to_hex().as_str());
        let wire_bytes = ended["wire_bytes"].as_u64().unwrap() as usize;
        assert!(
            if compresses { wire_bytes < weights.len() / 10 } else { wire_bytes >= weights.len() },
            "{ended}"
        );
        scenario.assert_only_on(1, &path, &model);
    }

    scenario.roll_back(&migration).await;
    scenario.assert_only_on(0, "datasets/noise", &noise);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_set_survives_a_kill_of_its_target() {
    let mut scenario = MoveScenario::new(&[]).await;
    let noise = scenario.write_noise();
    let migration = scenario.migrate("data:noise", json!({"bandwidth_limit_mbps": LIMIT_MBPS})).await;
    scenario.wait_for_a_third().await;
    scenario.cluster.hosts[1].kill().await;
    assert!(scenario.staged_bytes() < NOISE_BYTES, "the copy was incomplete");
    scenario.assert_only_on(0, "datasets/noise", &noise);
    scenario.cluster.start(1);
    let ended = scenario.wait_for_end(&migration).await;
    println!("after a restart of its target, the migration is {}", ended["phase"]);
    // The cluster may declare the target gone before it is back.
    if ended["phase"] == "completed" {
        scenario.assert_only_on(1, "datasets/noise", &noise);
        let sent = ended["transferred_bytes"].as_u64().unwrap();
        assert!(sent < NOISE_BYTES * 4 / 3, "the first third was sent once: {ended}");
    } else {
        assert_eq!(
            (&ended["error"]["code"], &ended["rolled_back"]),
            (&json!("migration.host_gone"), &json!(true))
        );
        scenario.assert_only_on(0, "datasets/noise", &noise);
    }
    scenario.wait_for("an empty staging folder", async || (scenario.staged_bytes() == 0).then_some(())).await;
}
