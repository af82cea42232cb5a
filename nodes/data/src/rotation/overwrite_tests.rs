//! Tests `follow` with writers that do more than append lines of UTF-8: padding, end marks, uploads and new headers.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
};

use kailash_core::{Value, value};
use kailash_nodes_kit::fingerprint::{Fingerprint, PART_BYTES};

use crate::{encoding::Encoding, source_fixture::SourceFixture};

const READERS: [&str; 3] = ["TextReader", "JSONLinesReader", "CSVReader"];
const LOG: &str = "app.log";

/// A followed log of numbered rows.
struct NumberLog {
    log: SourceFixture,
    reader: &'static str,
    /// Whether the flow restarts after each look at the file.
    restarts: bool,
    read: Vec<String>,
}

impl NumberLog {
    /// Returns a log for each reader, with restarts and without.
    fn all(file_path: &str) -> Vec<Self> {
        let mut logs = Vec::new();
        for reader in READERS {
            for restarts in [false, true] {
                let log = SourceFixture::new(reader, value!({"file_path": file_path, "follow": true}));
                logs.push(Self { log, reader, restarts, read: Vec::new() });
            }
        }
        logs
    }

    /// Returns the content of a file with these rows.
    fn content(&self, numbers: impl IntoIterator<Item = u32>) -> String {
        let mut content = String::from(if self.reader == "CSVReader" { "n,kg\r\n" } else { "" });
        for number in numbers {
            content += &match self.reader {
                "CSVReader" => format!("{number},1.5\r\n"),
                _ => format!("{number}\n"),
            };
        }
        content
    }

    /// Writes `content` over the start of the file, and gives it a constant time.
    fn overwrite(&self, content: impl AsRef<[u8]>) {
        let file = File::options().write(true).create(true).truncate(false).open(self.log.path(LOG)).unwrap();
        file.write_all_at(content.as_ref(), 0).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
    }

    fn replace(&self, content: impl AsRef<[u8]>) {
        fs::write(self.log.path(LOG), content).unwrap();
    }

    async fn run(&mut self, seconds: f64) {
        for row in self.log.run(seconds).await {
            let number = row.get("n").unwrap_or(&row);
            let text = number.as_str().map(str::to_owned);
            self.read.push(text.unwrap_or_else(|| number.as_u64().unwrap().to_string()));
        }
        if self.restarts {
            self.log.stop();
        }
    }

    #[track_caller]
    fn assert_read(&self, numbers: impl IntoIterator<Item = u32>) {
        let expected: Vec<String> = numbers.into_iter().map(|number| number.to_string()).collect();
        assert_eq!(self.read, expected, "{}, restarts: {}", self.reader, self.restarts);
        assert_eq!(self.log.out.failed, [], "{}", self.reader);
    }
}

#[tokio::test(start_paused = true)]
async fn rows_that_overwrite_padding_are_read_once() {
    for padding in [0, b' ', 0xff] {
        for mut log in NumberLog::all(LOG) {
            log.replace([padding; 20_000]);
            log.run(1.0).await;
            for count in [1, 2, 3, 400, 401] {
                let content = log.content(0..count);
                log.overwrite(&content[..content.len() - 2]);
                log.run(1.0).await;
                log.overwrite(content);
                log.run(1.0).await;
                log.assert_read(0..count);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn line_in_padding_is_noticed_without_a_change_of_the_metadata() {
    // A write through a memory map may change no time, so the old position gets the stamp of the new content.
    let mut log = NumberLog::all(LOG).remove(0);
    log.replace([0; 20_000]);
    log.overwrite("0\n");
    log.run(1.0).await;
    log.log.stop();
    let mut old_entry = log.log.state.get("follow:app.log").cloned().unwrap().into_map().unwrap();

    log.overwrite("0\n1\n");
    log.run(1.0).await;
    log.log.stop();
    old_entry.insert("stamp", log.log.state.get("follow:app.log").unwrap().get("stamp").cloned());
    log.log.state.set("follow:app.log", old_entry);

    assert_eq!(log.log.run(1.0).await, [value!("1")]);
}

#[tokio::test(start_paused = true)]
async fn padding_and_end_marks_are_no_rows_of_rotated_files() {
    for ending in ["//END", "//END  \r\n", "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"] {
        for mut log in NumberLog::all("app.log*") {
            for count in 1..4 {
                log.overwrite(log.content(0..count) + ending);
                log.run(1.0).await;
            }
            log.overwrite(log.content(0..4) + ending);
            log.log.rename(LOG, "app.log.1");
            log.replace(log.content(4..6) + ending);
            log.run(5.0).await;
            log.assert_read(0..6);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn file_that_had_only_padding_is_read_after_its_rotation() {
    for mut log in NumberLog::all(LOG) {
        log.replace([0; 2000]);
        log.run(1.0).await;

        log.overwrite(log.content(0..2));
        log.log.rename(LOG, "app.log.1");
        log.replace(log.content(2..4));
        log.run(5.0).await;

        log.assert_read(0..4);
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_end_mark_with_a_line_break_is_read_only_the_first_time() {
    for mut log in NumberLog::all(LOG) {
        for count in [1, 2, 500, 501] {
            log.overwrite(log.content((0..count).chain([9999])));
            log.run(1.0).await;
        }
        log.assert_read([0, 9999].into_iter().chain(1..501));
    }
}

#[tokio::test(start_paused = true)]
async fn file_that_is_uploaded_again_in_pieces_repeats_no_row() {
    for (count, is_deleted_first) in [(4, false), (4, true), (600, false), (600, true)] {
        for mut log in NumberLog::all(LOG) {
            log.replace(log.content(0..count));
            log.run(1.0).await;
            if is_deleted_first {
                fs::remove_file(log.log.path(LOG)).unwrap();
                log.run(3.0).await;
            }

            let content = log.content(0..count + 2);
            for quarters in 0..=4 {
                log.replace(&content[..content.len() * quarters / 4]);
                log.run(4.0).await;
            }
            log.assert_read(0..count + 2);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn emptied_file_is_read_from_its_start_once_a_line_differs() {
    for mut log in NumberLog::all(LOG) {
        log.replace(log.content(0..600));
        log.run(1.0).await;
        for numbers in [&[][..], &[0], &[0, 7]] {
            log.replace(log.content(numbers.iter().copied()));
            log.run(1.0).await;
        }
        log.assert_read((0..600).chain([0, 7]));
    }
}

#[tokio::test(start_paused = true)]
async fn shorter_file_with_the_same_first_lines_is_read_after_a_minute() {
    for mut log in NumberLog::all(LOG) {
        log.replace(log.content(0..600));
        log.run(1.0).await;
        log.replace(log.content((0..40).chain([7])));
        log.run(5.0).await;
        log.assert_read(0..600);

        log.run(62.0).await;
        log.assert_read((0..600).chain(0..40).chain([7]));
    }
}

#[tokio::test(start_paused = true)]
async fn busy_log_with_the_same_first_lines_is_read_after_ten_minutes() {
    let mut log = NumberLog::all(LOG).remove(0);
    log.replace(log.content(0..600));
    log.run(1.0).await;

    for count in 0..13 {
        log.replace(log.content((0..40).chain(0..count)));
        log.run(50.0).await;
    }

    log.assert_read((0..600).chain(0..40).chain(0..12));
}

#[tokio::test(start_paused = true)]
async fn stored_fingerprint_that_covers_overwritten_bytes_keeps_its_position() {
    for ending in ["//END".to_owned(), "\0".repeat(5000)] {
        for mut log in NumberLog::all(LOG) {
            log.replace(log.content(0..3) + &ending);
            let file = File::open(log.log.path(LOG)).unwrap();
            let fingerprint = Fingerprint::from_file(&file, PART_BYTES as u64).unwrap().to_text();
            log.log.state.set("follow:app.log", value!({"rows": 3, "fingerprint": fingerprint}));

            for count in [5, 6] {
                log.overwrite(log.content(0..count) + &ending);
                log.run(1.0).await;
            }
            log.assert_read(3..6);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn utf_16_without_a_mark_and_lines_that_end_in_cr_are_read() {
    for (encoding, line_end) in
        [("utf-16le", "\r\n"), ("utf-16be", "\n"), ("utf-8", "\r"), ("utf-16le", "\r")]
    {
        let encoding: Encoding = encoding.parse().unwrap();
        for mut log in NumberLog::all(LOG) {
            log.replace([0; 2000]);
            for count in 1..4 {
                let content = log.content(0..count).replace('\r', "").replace('\n', line_end);
                log.overwrite(encoding.encode(&content).unwrap());
                log.run(1.0).await;
                log.assert_read(0..count);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn line_ending_of_a_file_stays_what_it_was_at_the_first_row() {
    for (first, expected) in [("a\r", value!(["a", "b", "c", "d"])), ("a\n", value!(["a", "b\rc", "d"]))] {
        let mut log = SourceFixture::new("TextReader", value!({"file_path": LOG, "follow": true}));
        let mut lines = Vec::new();
        for piece in [first, "b\rc\r", "\nd\n"] {
            log.append(LOG, piece);
            lines.extend(log.run(1.0).await);
            log.stop();
        }
        assert_eq!(Value::list(lines), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn later_header_names_the_rows_below_it() {
    let text = "at,gross,tare\n08:00,12,2\nat,tare,gross\n08:10,3,13\nat,tare,gross\n08:20,4,14\n\
                at,gross\nat,net,gross,tare\n08:30,10,15,5\n\u{feff}at,gross,tare\n08:40,16,6\n";
    let expected = value!([
        {"at": "08:00", "gross": 12, "tare": 2},
        {"at": "08:10", "tare": 3, "gross": 13},
        {"at": "08:20", "tare": 4, "gross": 14},
        {"at": "08:30", "net": 10, "gross": 15, "tare": 5},
        {"at": "08:40", "gross": 16, "tare": 6},
    ]);
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    for (lines_at_once, restarts) in [(1, false), (1, true), (3, true), (lines.len(), false)] {
        let config = value!({"file_path": LOG, "follow": true, "infer_types": true});
        let mut log = SourceFixture::new("CSVReader", config);
        let mut rows = Vec::new();
        for piece in lines.chunks(lines_at_once) {
            log.append(LOG, piece.concat());
            rows.extend(log.run(1.0).await);
            if restarts {
                log.stop();
            }
        }
        assert_eq!(Value::list(rows), expected, "{lines_at_once} {restarts}");
        assert_eq!(log.out.failed, []);
    }
}

#[tokio::test]
async fn run_reads_utf_16_without_a_mark_and_lines_that_end_in_cr() {
    for reader in ["TextReader", "JSONLinesReader"] {
        for content in [&b"1\r2\r"[..], b"1\0\r\0\n\x002\0"] {
            let log = SourceFixture::new(reader, value!({"file_path": LOG}));
            log.append(LOG, content);
            let rows = log.node().stream(value!({}), vec![]).await.unwrap().items.concat();
            let expected = if reader == "TextReader" { value!(["1", "2"]) } else { value!([1, 2]) };
            assert_eq!(Value::list(rows), expected);
        }
    }
}

#[tokio::test]
async fn run_adopts_a_header_only_among_values() {
    for (text, expected, warnings) in [
        ("a,b\n1,2\nb,a\n3,4\n", value!([{"a": "1", "b": "2"}, {"b": "3", "a": "4"}]), 1),
        ("a,7\n1,2\n7,a\n3,4\n", value!([{"a": "1", "7": "2"}, {"7": "3", "a": "4"}]), 1),
        ("a,b\nx,y\nb,a\n", value!([{"a": "x", "b": "y"}, {"a": "b", "b": "a"}]), 0),
        ("key,n\nx,1\nkey,none\n", value!([{"key": "x", "n": "1"}, {"key": "key", "n": "none"}]), 0),
    ] {
        let log = SourceFixture::new("CSVReader", value!({"file_path": LOG}));
        log.append(LOG, text);
        assert_eq!(log.node().run(value!({})).await.unwrap().get("data"), Some(&expected));
        assert_eq!(log.node().warnings().len(), warnings, "{text}");
    }
}
