//! Tests `follow` with writers and rotations as they occur.

use std::{fs, io::Write, process::Command};

use kailash_core::{Value, value};
use proptest::{prelude::*, test_runner::Config};

use crate::source_fixture::SourceFixture;

const READERS: [&str; 3] = ["TextReader", "JSONLinesReader", "CSVReader"];

fn follow(reader: &str, file_path: &str) -> SourceFixture {
    SourceFixture::new(reader, value!({"file_path": file_path, "follow": true}))
}

fn texts<const N: usize>(lines: [&str; N]) -> Vec<Value> {
    lines.map(Value::from).to_vec()
}

#[tokio::test(start_paused = true)]
async fn half_written_rows_wait_for_their_rest() {
    let utf_16: Vec<u8> = "\u{feff}ü\r\n\u{10a}\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let cases: [(&str, &[u8], Value); 4] = [
        ("TextReader", "größe\r\n\nb\n".as_bytes(), value!(["größe", "", "b"])),
        ("TextReader", &utf_16, value!(["ü", "\u{10a}"])),
        ("JSONLinesReader", b"12\n{\"a\": 3}\n", value!([12, {"a": 3}])),
        (
            "CSVReader",
            b"n;note\r\n12;\"a\nb\"\r\n3;c\r\n",
            value!([{"n": "12", "note": "a\nb"}, {"n": "3", "note": "c"}]),
        ),
    ];
    for (reader, content, expected) in cases {
        for restarts in [false, true] {
            let mut log = follow(reader, "app.log");
            let mut rows = Vec::new();
            let (start, rest) = content.split_at(2);
            for piece in std::iter::once(start).chain(rest.chunks(1)) {
                log.append("app.log", piece);
                rows.extend(log.run(3.0).await);
                if restarts {
                    log.stop();
                }
            }
            assert_eq!(
                (Value::list(rows), log.out.failed),
                (expected.clone(), Vec::new()),
                "{reader} {restarts}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn long_csv_file_continues_within_a_quoted_cell() {
    let mut log = follow("CSVReader", "app.log");
    log.append("app.log", format!("n,note\n{}2,\"a\n", "1,some text\n".repeat(6000)));
    assert_eq!(log.run(3.0).await.len(), 6000);
    log.append("app.log", "b\"\n");
    assert_eq!(log.run(1.0).await, [value!({"n": "2", "note": "a\nb"})]);
}

#[tokio::test(start_paused = true)]
async fn types_of_a_young_csv_file_are_inferred_again() {
    let mut log =
        SourceFixture::new("CSVReader", value!({"file_path": "a.csv", "follow": true, "infer_types": true}));
    log.append("a.csv", "celsius,bar\n20,\n");
    assert_eq!(log.run(1.0).await, [value!({"celsius": 20, "bar": null})]);
    log.append("a.csv", "20.5,3\n");
    assert_eq!(log.run(1.0).await, [value!({"celsius": 20.5, "bar": 3})]);
}

#[tokio::test(start_paused = true)]
async fn renamed_file_is_read_until_its_writers_have_moved_on() {
    let mut log = follow("TextReader", "app.log");
    log.append("app.log", "a\n");
    log.run(1.0).await;
    log.rename("app.log", "app.log.1");
    log.append("app.log", "");
    log.run(100.0).await;
    log.append("app.log.1", "b\n");
    assert_eq!(log.run(1.0).await, texts(["b"]));
    log.append("app.log", "e\n");
    log.run(0.5).await;
    log.append("app.log.1", "c\nd");
    assert_eq!(log.run(4.0).await, texts(["c", "d", "e"]));
}

#[tokio::test(start_paused = true)]
async fn finished_file_is_not_read_again_if_a_copy_gets_a_higher_number() {
    let mut log = follow("TextReader", "app.log");
    log.append("app.log", "a\n");
    let mut lines = log.run(1.0).await;
    log.rename("app.log", "app.log.1");
    log.append("app.log", "b\n");
    lines.extend(log.run(4.0).await);
    log.stop();
    log.append("app.log", "c\n");
    fs::copy(log.path("app.log"), log.path("app.log.2")).unwrap();
    fs::write(log.path("app.log"), "d\n").unwrap();
    lines.extend(log.run(8.0).await);
    assert_eq!(lines, texts(["a", "b", "c", "d"]));
}

#[tokio::test(start_paused = true)]
async fn entries_of_several_lines_are_joined_across_pauses_and_restarts() {
    let config = value!({"file_path": "app.log", "follow": true, "entry_start": r"\d+ "});
    let mut log = SourceFixture::new("TextReader", config);
    log.append("app.log", "  rest\n1 up\n2 failed\n  at a\n");
    assert_eq!(log.run(1.0).await, texts(["  rest", "1 up"]));
    log.stop();
    log.append("app.log", "\n  at 3 b\n");
    assert_eq!(log.run(1.0).await, []);
    assert_eq!(log.run(2.0).await, texts(["2 failed\n  at a\n\n  at 3 b"]), "the file is quiet");
    log.stop();
    log.append("app.log", "3 down\n");
    assert_eq!(log.run(3.0).await, texts(["3 down"]));
}

#[tokio::test(start_paused = true)]
async fn longer_copy_completes_the_last_line_of_the_file_that_it_replaces() {
    let mut log = follow("TextReader", "app.log");
    log.append("app.log", "a\n12");
    assert_eq!(log.run(1.0).await, texts(["a"]));
    log.append("new", "a\n12.5\nb\n");
    log.rename("new", "app.log");
    assert_eq!(log.run(4.0).await, texts(["12.5", "b"]));
}

#[tokio::test(start_paused = true)]
async fn line_that_ends_the_reading_costs_only_the_rest_of_its_file() {
    let mut log = follow("TextReader", "app.log");
    log.append("app.log", format!("a\n{}\nlost\n", "x".repeat(17 << 20)));
    assert_eq!((log.run(1.0).await, log.out.failed.len()), (texts(["a"]), 1));
    log.rename("app.log", "app.log.1");
    log.append("app.log", "b\n");
    assert_eq!(log.run(12.0).await, texts(["b"]));
}

#[tokio::test(start_paused = true)]
async fn last_entries_of_more_files_than_stay_open_are_emitted() {
    let config = value!({"file_path": "*.log", "follow": true, "entry_start": r"\d"});
    let mut log = SourceFixture::new("TextReader", config);
    (0..130).for_each(|number| log.append(&format!("f{number}.log"), format!("{number}\n")));
    assert_eq!(log.run(4.0).await.len(), 130);
}

#[tokio::test(start_paused = true)]
async fn glob_finds_new_files_in_order_and_forgets_deleted_ones() {
    let config = value!({"file_path": "logs/*/*.log", "follow": true, "file_field": "file"});
    let mut log = SourceFixture::new("TextReader", config);
    assert_eq!(log.run(1.0).await, []);
    let names: Vec<String> = (0..140).map(|number| format!("logs/a/{number:03}.log")).collect();
    let rows = |line: &str| {
        names.iter().map(|name| value!({"value": line, "file": (name.as_str())})).collect::<Vec<_>>()
    };
    log.append("logs/a/other.txt", "no\n");
    // More files than stay open, and all with the same first line.
    for line in ["start", "more"] {
        names.iter().for_each(|name| log.append(name, format!("{line}\n")));
        assert_eq!(log.run(1.5).await, rows(line));
    }
    log.stop();
    fs::remove_dir_all(log.path("logs/a")).unwrap();
    assert_eq!(log.run(62.0).await, []);
    assert!(log.state.iter().all(|(key, _)| !key.starts_with("follow:")), "{:?}", log.state);
}

#[tokio::test(start_paused = true)]
async fn deleted_file_is_read_to_its_end_and_then_closed() {
    let mut log = follow("TextReader", "app.log");
    log.append("app.log", "a\n");
    log.run(1.0).await;
    log.append("app.log", "b\nc");
    fs::remove_file(log.path("app.log")).unwrap();
    assert_eq!(log.run(62.0).await, texts(["b", "c"]));
    assert_eq!(log.state.get("follow:app.log"), None);
    log.append("app.log", "d\n");
    assert_eq!(log.run(1.5).await, texts(["d"]));
}

#[tokio::test(start_paused = true)]
async fn unreadable_file_is_reported_and_delays_no_other() {
    let mut log = follow("TextReader", "*.log");
    log.append("a.log", b"\x1f\x8b\x08\x00");
    log.append("b.log", "b\n");
    assert_eq!(log.run(1.0).await, texts(["b"]));
    assert_eq!(log.out.failed, [(value!("a.log"), "file.follow".to_owned())]);
    fs::write(log.path("a.log"), "a\n").unwrap();
    assert_eq!(log.run(6.0).await, texts(["a"]));
}

#[tokio::test(start_paused = true)]
async fn position_stays_when_follow_is_turned_on_or_the_glob_is_widened() {
    for reader in ["TextReader", "JSONLinesReader"] {
        let mut log = SourceFixture::new(reader, value!({"file_path": "app.log"}));
        log.append("app.log", "1\n");
        log.pull().await;
        for (file_path, count) in [("app.log", 2), ("*.log", 1)] {
            log.append("app.log", "2\n");
            log.configure(reader, value!({"file_path": file_path, "follow": true}));
            assert_eq!(log.run(1.0).await.len(), count, "{reader} {file_path}");
        }
    }
}

#[tokio::test]
async fn run_refuses_to_follow() {
    for reader in READERS {
        let log = follow(reader, "app.log");
        assert_eq!(log.node().run(value!({})).await.unwrap_err().code(), "file.follow");
        assert_eq!(log.node().stream(value!({}), vec![]).await.unwrap_err().code(), "file.follow");
    }
}

/// A program that writes numbered rows to `app.log`.
struct NumberedLog {
    log: SourceFixture,
    has_header: bool,
    written: u64,
    read: Vec<Value>,
}

impl NumberedLog {
    fn new(reader: &str, file_path: &str) -> Self {
        Self {
            log: follow(reader, file_path),
            has_header: reader == "CSVReader",
            written: 0,
            read: Vec::new(),
        }
    }

    fn write(&mut self, name: &str, count: u64) {
        if self.has_header && fs::metadata(self.log.path(name)).map_or(0, |file| file.len()) == 0 {
            self.log.append(name, "n\n");
        }
        self.log
            .append(name, (self.written..self.written + count).map(|n| format!("{n}\n")).collect::<String>());
        self.written += count;
    }

    async fn run(&mut self, seconds: f64) {
        self.read.extend(self.log.run(seconds).await);
    }

    /// Reads the rest, and returns all numbers.
    async fn finish(mut self) -> Vec<u64> {
        self.run(10.0).await;
        assert_eq!(self.log.out.failed, []);
        let number =
            |row: &Value| row.as_u64().or_else(|| row.get("n").unwrap_or(row).as_str()?.parse().ok());
        self.read.iter().map(|row| number(row).unwrap()).collect()
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Write(u64),
    Run(f64),
    Stop,
    Rename { late_rows: u64 },
    CopyAndTruncate,
    Compress,
    Upload { restarts: bool },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        3 => (1..400_u64).prop_map(Step::Write),
        3 => prop_oneof![Just(0.6), Just(3.0)].prop_map(Step::Run),
        1 => Just(Step::Stop),
        2 => (0..3_u64).prop_map(|late_rows| Step::Rename { late_rows }),
        1 => Just(Step::CopyAndTruncate),
        1 => Just(Step::Compress),
        1 => any::<bool>().prop_map(|restarts| Step::Upload { restarts }),
    ];
    prop::collection::vec(step, 1..20)
}

/// Applies `steps` to a log whose rotated files are named like `rotated`, with their number in place of `#`.
async fn rotate(mut writer: NumberedLog, rotated: &str, steps: &[Step]) -> (u64, Vec<u64>) {
    let name = |number: u32| rotated.replace('#', &number.to_string());
    let shift = |log: &SourceFixture| {
        for (number, ending) in (1..20).rev().flat_map(|number| [(number, ""), (number, ".gz")]) {
            drop(fs::rename(log.path(&(name(number) + ending)), log.path(&(name(number + 1) + ending))));
        }
    };
    // A copy looks like a new file if the glob selects it and its name does not show the rotation.
    let has_copies = rotated.starts_with("app.log");
    writer.write("app.log", 1);
    writer.run(0.6).await;
    for step in steps {
        match *step {
            Step::Write(count) => writer.write("app.log", count),
            Step::Run(seconds) => writer.run(seconds).await,
            Step::Stop => writer.log.stop(),
            Step::Upload { restarts } => {
                writer.run(3.0).await;
                let content = fs::read(writer.log.path("app.log")).unwrap();
                for length in [0, content.len() / 2] {
                    fs::write(writer.log.path("app.log"), &content[..length]).unwrap();
                    writer.run(3.0).await;
                    if restarts {
                        writer.log.stop();
                    }
                }
                fs::write(writer.log.path("app.log"), content).unwrap();
            }
            Step::Rename { late_rows } => {
                shift(&writer.log);
                writer.log.rename("app.log", &name(1));
                writer.write(&name(1), late_rows);
                writer.write("app.log", 1);
            }
            Step::CopyAndTruncate if has_copies => {
                shift(&writer.log);
                fs::copy(writer.log.path("app.log"), writer.log.path(&name(1))).unwrap();
                fs::write(writer.log.path("app.log"), "").unwrap();
                writer.write("app.log", 1);
            }
            Step::Compress if has_copies && writer.log.path(&name(1)).exists() => {
                let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
                compressed.write_all(&fs::read(writer.log.path(&name(1))).unwrap()).unwrap();
                writer.log.append(&(name(1) + ".gz"), compressed.finish().unwrap());
                fs::remove_file(writer.log.path(&name(1))).unwrap();
            }
            Step::CopyAndTruncate | Step::Compress => {}
        }
    }
    (writer.written, writer.finish().await)
}

proptest! {
    #![proptest_config(Config { cases: Config::default().cases / 16, ..Config::default() })]

    #[test]
    fn each_row_is_read_once_after_any_rotations_and_restarts(
        reader in prop::sample::select(&READERS[..]),
        (file_path, rotated) in prop::sample::select(&[("app.log", "app.log.#"), ("app.log*", "app.log.#"), ("*.log", "app.#.log")][..]),
        steps in steps(),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let (written, mut read) = runtime.block_on(rotate(NumberedLog::new(reader, file_path), rotated, &steps));
        // Files of different names have no common order.
        if file_path == "*.log" {
            read.sort_unstable();
        }
        prop_assert!(read.iter().copied().eq(0..written), "{written} rows were written, and these read: {read:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn glob_that_selects_rotated_files_begins_with_the_oldest() {
    let mut log = follow("TextReader", "*");
    for (name, line) in [("syslog.2", "a"), ("syslog.1", "b"), ("syslog", "c"), ("syslog-2", "other")] {
        log.append(name, format!("{line}\n"));
    }
    let mut lines = log.run(4.0).await;
    lines.retain(|line| *line != value!("other"));
    assert_eq!(lines, texts(["a", "b", "c"]));
    assert!(log.state.get("follow:syslog-2").is_some());
}

mod needs_logrotate {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_method_loses_and_repeats_no_row() {
        let methods = [
            "create",
            "nocreate\ncompress",
            "copytruncate",
            "copytruncate\ncompress\ndelaycompress",
            "dateext\ndateformat -%Y%m%d-%s\ncompress",
        ];
        for (method, reader) in methods.into_iter().zip(READERS.into_iter().cycle()) {
            let mut writer = NumberedLog::new(reader, "app.log");
            let path = |name: &str| writer.log.path(name);
            fs::write(path("conf"), format!("{} {{\nrotate 9\n{method}\n}}\n", path("app.log").display()))
                .unwrap();
            let mut logrotate = Command::new("/usr/sbin/logrotate");
            logrotate.arg("--force").arg("--state").args([path("state"), path("conf")]);
            // A dated name can be given once a second.
            for round in 0..if method.starts_with("dateext") { 1 } else { 6 } {
                writer.write("app.log", 300);
                match round {
                    2 | 3 => writer.log.stop(),
                    _ => writer.run(0.6).await,
                }
                writer.write("app.log", 300);
                assert!(logrotate.status().unwrap().success());
            }
            writer.write("app.log", 1);
            let written = writer.written;
            assert!(writer.finish().await.into_iter().eq(0..written), "{method}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn reader_continues_at_its_position_when_follow_is_added_or_removed() {
    for reader in READERS {
        let mut log = follow(reader, "app.log");
        log.append("app.log", if reader == "CSVReader" { "n\n" } else { "" });

        for (number, follows) in [true, false, true, false, false, true].into_iter().enumerate() {
            log.configure(reader, value!({"file_path": "app.log", "follow": follows}));
            log.append("app.log", format!("{number}\n"));
            if !follows {
                log.pull().await;
            }

            let rows = log.run(if follows { 3.0 } else { 0.0 }).await;
            assert_eq!(rows.len(), 1, "{reader}, step {number}: {rows:?}");
        }
    }
}
