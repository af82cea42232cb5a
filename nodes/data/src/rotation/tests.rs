//! Tests every resumable reader with each method of file rotation.

use std::{
    fs::{self, File},
    io::Write,
    ops::Range,
    path::Path,
};

use kailash_core::{
    Error, Registry, Services,
    node::{BuildContext, Inputs, Item, Streaming},
    validate::Nesting,
    value,
};
use kailash_nodes_kit::{files::WorkDir, policy::PolicySettings, testing::context};

use super::*;
use crate::register;

const READERS: [&str; 3] = ["JSONLinesReader", "TextReader", "CSVReader"];

/// More rows than a reader buffers.
const OLD_ROWS: u64 = 5000;

/// A reader of `app.log` with the state that a flow would store for it. Each row holds one number.
struct LogFixture {
    reader: &'static str,
    dir: tempfile::TempDir,
    policy: NodePolicy,
    source: Option<Box<dyn Source>>,
    state: StageState,
    numbers: Vec<u64>,
    /// The codes of the failed lines, if the flow continues after them.
    failures: Option<Vec<String>>,
}

#[async_trait]
impl Emit for LogFixture {
    async fn emit(&mut self, _: usize, items: Vec<Item>) -> Result<()> {
        let number = |row: &Value| match row.as_list() {
            Some(list) => list[0].as_u64(),
            None => {
                row.get("n").unwrap_or(row).as_str()?.trim_start_matches('[').split(',').next()?.parse().ok()
            }
        };
        self.numbers.extend(items.iter().map(|item| number(&item.value).unwrap()));
        Ok(())
    }

    async fn leave_out(&mut self, _: Item, error: Error) -> Result<()> {
        let Some(failures) = &mut self.failures else { return Err(error) };
        failures.push(error.code().to_owned());
        Ok(())
    }
}

impl LogFixture {
    /// Creates a log of [`OLD_ROWS`] rows and reads its first batch.
    async fn started(reader: &'static str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let policy = NodePolicy::default();
        let state = StageState::default();
        let mut log = Self { reader, dir, policy, source: None, state, numbers: Vec::new(), failures: None };
        log.write("app.log", 0..OLD_ROWS);
        assert_eq!(log.pull().await.unwrap(), Progress::More);
        assert!(log.numbers.len() < OLD_ROWS as usize);
        log
    }

    /// Returns two fixtures for each reader: one stopped and one running.
    async fn all() -> Vec<Self> {
        let mut logs = Vec::new();
        for reader in READERS {
            logs.push(Self { source: None, ..Self::started(reader).await });
            logs.push(Self::started(reader).await);
        }
        logs
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn rows(&self, numbers: Range<u64>) -> String {
        let pad = "x".repeat(80);
        let row = |n| {
            if self.reader == "CSVReader" { format!("{n},{pad}\n") } else { format!("[{n},\"{pad}\"]\n") }
        };
        numbers.map(row).collect()
    }

    /// Writes the rows, truncating an existing file.
    fn write(&self, name: &str, numbers: Range<u64>) {
        let header = if self.reader == "CSVReader" { "n,pad\n" } else { "" };
        fs::write(self.path(name), format!("{header}{}", self.rows(numbers))).unwrap();
    }

    fn append(&self, name: &str, text: &str) {
        File::options().append(true).open(self.path(name)).unwrap().write_all(text.as_bytes()).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn open(&self) -> Box<dyn Source> {
        let mut registry = Registry::new();
        register(&mut registry).unwrap();
        let config = value!({"file_path": "app.log"}).into_map().unwrap();
        let node =
            registry.get(self.reader).unwrap().configure(&config, &registry, &Nesting::default()).unwrap();
        let services = Services::builder().with(WorkDir(self.dir.path().into())).unwrap();
        let services = services.with(self.policy.clone()).unwrap().build();
        let names: Vec<Text> = node.ports.inputs.iter().map(|input| input.name.clone()).collect();
        let body =
            node.build(&BuildContext { services: &services, node: &"read".into(), inputs: &names }).unwrap();
        let mut inputs = Inputs::new();
        for (input, configured) in node.ports.inputs.iter().zip(&node.inputs) {
            inputs.push(configured.clone().or_else(|| input.default.clone()));
        }
        let Some(Streaming::Source(factory)) = &body.streaming else { panic!("no source") };
        factory.open(inputs, &context(1)).unwrap()
    }

    async fn pull(&mut self) -> Result<Progress> {
        let mut source = self.source.take().unwrap_or_else(|| self.open());
        *source.state().unwrap() = self.state.clone();
        let progress = source.pull(&context(1), self).await?;
        self.state = source.state().unwrap().clone();
        self.source = Some(source);
        Ok(progress)
    }

    async fn expect(mut self, numbers: impl IntoIterator<Item = u64>) {
        while self.pull().await.unwrap() == Progress::More {}
        let read = &self.numbers;
        let expected: Vec<u64> = numbers.into_iter().collect();
        assert!(
            *read == expected,
            "{}: {} rows up to {:?}, not {}",
            self.reader,
            read.len(),
            read.last(),
            expected.len()
        );
    }

    /// Expects the rows read so far, followed by `numbers`.
    async fn expect_next(self, numbers: Range<u64>) {
        let expected: Vec<u64> = self.numbers.iter().copied().chain(numbers).collect();
        self.expect(expected).await;
    }
}

fn gzip(path: &Path) {
    let compressed = File::create(format!("{}.gz", path.display())).unwrap();
    let mut encoder = flate2::write::GzEncoder::new(compressed, flate2::Compression::fast());
    encoder.write_all(&fs::read(path).unwrap()).unwrap();
    encoder.finish().unwrap();
    fs::remove_file(path).unwrap();
}

#[tokio::test]
async fn renamed_file_is_finished_before_a_shorter_or_longer_successor() {
    for new_rows in [10, 2 * OLD_ROWS] {
        for log in LogFixture::all().await {
            log.rename("app.log", "app.log.1");
            log.append("app.log.1", &log.rows(OLD_ROWS..OLD_ROWS + 5));
            log.write("app.log", OLD_ROWS + 5..OLD_ROWS + new_rows);
            log.expect(0..OLD_ROWS + new_rows).await;
        }
    }
}

#[tokio::test]
async fn copytruncate_resumes_in_the_copy() {
    for new_rows in [10, 2 * OLD_ROWS] {
        for log in LogFixture::all().await {
            fs::copy(log.path("app.log"), log.path("app.log-20270104")).unwrap();
            log.write("app.log", OLD_ROWS..OLD_ROWS + new_rows);
            log.expect(0..OLD_ROWS + new_rows).await;
        }
    }
}

#[tokio::test]
async fn multiple_compressed_rotations_are_read_in_order_across_restarts() {
    for mut log in LogFixture::all().await {
        log.write("app.log.4", 90_000..90_010);
        log.write("app2.log.1", 90_000..90_010);
        log.rename("app.log", "app.log.3");
        log.write("app.log.1", OLD_ROWS + 1500..OLD_ROWS + 1510);
        log.write("app.log.2", OLD_ROWS..OLD_ROWS + 1500);
        log.write("app.log", OLD_ROWS + 1510..OLD_ROWS + 1520);
        ["app.log.2", "app.log.3", "app.log.4"].iter().for_each(|name| gzip(&log.path(name)));
        let stops = log.source.is_none();
        while stops && log.pull().await.unwrap() == Progress::More {
            log.source = None;
        }
        log.expect(0..OLD_ROWS + 1520).await;
    }
}

#[tokio::test]
async fn new_file_with_identical_rows_is_read_again() {
    for log in LogFixture::all().await {
        log.rename("app.log", "yesterday");
        log.write("app.log", 0..OLD_ROWS);
        log.expect((0..OLD_ROWS).chain(0..OLD_ROWS)).await;
    }
}

#[tokio::test]
async fn missing_or_empty_successor_ends_the_source() {
    for is_created in [false, true] {
        for log in LogFixture::all().await {
            log.rename("app.log", "app.log.1");
            if is_created {
                File::create(log.path("app.log")).unwrap();
            }
            log.expect(0..OLD_ROWS).await;
        }
    }
}

#[tokio::test]
async fn truncated_file_without_a_copy_is_read_from_the_start() {
    for log in LogFixture::all().await {
        log.write("app.log", OLD_ROWS..3 * OLD_ROWS);
        log.expect_next(OLD_ROWS..3 * OLD_ROWS).await;
    }
}

#[tokio::test]
async fn longer_replacement_with_the_same_prefix_is_resumed() {
    for log in LogFixture::all().await {
        log.write("next", 0..OLD_ROWS + 10);
        log.rename("next", "app.log");
        log.expect(0..OLD_ROWS + 10).await;
    }
}

#[tokio::test]
async fn truncated_row_fails_only_until_the_file_is_rotated() {
    for mut log in LogFixture::all().await.into_iter().filter(|log| log.reader != "TextReader") {
        log.append("app.log", "[7");
        if log.source.is_none() {
            let error = loop {
                match log.pull().await {
                    Ok(progress) => assert_eq!(progress, Progress::More),
                    Err(error) => break error,
                }
            };
            assert!(error.message().contains("app.log line 500"), "{error}");
        }
        log.rename("app.log", "app.log.1");
        log.write("app.log", OLD_ROWS..OLD_ROWS + 10);
        log.expect(0..OLD_ROWS + 10).await;
    }
}

#[tokio::test]
async fn restarts_around_damaged_lines_neither_lose_nor_repeat_rows() {
    for reader in ["JSONLinesReader", "CSVReader"] {
        let mut log =
            LogFixture { source: None, failures: Some(Vec::new()), ..LogFixture::started(reader).await };
        let last = log.rows(OLD_ROWS + 1..OLD_ROWS + 2);
        log.append("app.log", &format!("[1,2,[3\n\0\0{}{}", log.rows(OLD_ROWS..OLD_ROWS + 1), &last[..3]));
        while log.pull().await.unwrap() == Progress::More {}
        assert_eq!(log.failures.take().unwrap().len(), 3, "{reader}");
        log.source = None;
        log.append("app.log", &last[3..]);
        log.expect(0..OLD_ROWS + 2).await;
    }
}

#[tokio::test]
async fn position_from_0_1_0_resumes_unless_the_file_is_too_short() {
    for reader in READERS {
        for is_rotated in [false, true] {
            let mut log = LogFixture { source: None, ..LogFixture::started(reader).await };
            let old_keys =
                [FILE_KEY, ROWS_KEY].map(|key| (Text::from(key), log.state.get(key).unwrap().clone()));
            log.state = old_keys.into_iter().collect();
            if is_rotated {
                log.write("app.log", OLD_ROWS..OLD_ROWS + 10);
                log.expect_next(OLD_ROWS..OLD_ROWS + 10).await;
            } else {
                log.expect(0..OLD_ROWS).await;
            }
        }
    }
}

#[tokio::test]
async fn rotated_file_denied_by_policy_is_not_read() {
    let mut log = LogFixture { source: None, ..LogFixture::started("TextReader").await };
    log.rename("app.log", "app.log.1");
    log.write("app.log", OLD_ROWS..OLD_ROWS + 10);
    let mut settings = PolicySettings::default();
    settings.read.push(log.path("app.log"));
    log.policy = NodePolicy::new(&settings, None).unwrap();
    log.expect_next(OLD_ROWS..OLD_ROWS + 10).await;
}

#[tokio::test]
async fn position_counts_units_and_annotations() {
    // The positions after the rows 0, 1 and 2, as release 0.1.0 stores them.
    for (text, positions) in [
        ("n,t\n0,5\nn,t\n1,5\n2,5\n", [1_u64, 2, 3]),
        ("n,t\n,°C\n0,5\n1,5\nn,t\n,°C\n2,5\n", [2, 3, 5]),
        ("TOA5,North\nn,t\nRN,Deg C\n,Avg\n0,5\n1,5\n2,5\n", [4, 5, 6]),
        (
            "#default,x,y,z\n,result,table,n\n,,0,0\n,,0,1\n\n#default,x,y,z\n,result,table,n\n,,1,2\n",
            [2, 3, 5],
        ),
    ] {
        let mut log = LogFixture::started("CSVReader").await;
        fs::write(log.path("app.log"), text).unwrap();
        for stored in 0..=positions[2] {
            log.source = None;
            log.numbers.clear();
            log.state.set(ROWS_KEY, stored);
            Fingerprint::clear(&mut log.state);
            while log.pull().await.unwrap() == Progress::More {}
            let read = positions.partition_point(|position| *position <= stored);
            assert_eq!(log.numbers, [0_u64, 1, 2][read..], "{stored} in {text}");
            assert_eq!(log.state.get(ROWS_KEY).and_then(Value::as_u64), Some(positions[2]), "{text}");
        }
    }
}
