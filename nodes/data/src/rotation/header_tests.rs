//! Tests CSV files that have only a header, no header, several headers, or rows that resemble one.

use std::{
    fs::{self, File},
    time::{Duration, SystemTime},
};

use kailash_core::{Value, value};

use crate::{
    growth::Growth,
    source_fixture::SourceFixture,
    table::{Inference, LaterHeaders, Table, TableSettings},
};

const LOG: &str = "data.csv";

fn follow() -> SourceFixture {
    SourceFixture::new("CSVReader", value!({"file_path": LOG, "follow": true}))
}

/// Replaces the file `name` with one that was modified `second` seconds after a fixed time.
fn write_at(log: &SourceFixture, name: &str, content: &str, second: u64) {
    fs::write(log.path(name), content).unwrap();
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000 + second);
    File::options().write(true).open(log.path(name)).unwrap().set_modified(time).unwrap();
}

/// Reads `text` without `follow`. Returns the rows and the codes of the warnings.
async fn read(text: &str, config: Value) -> (Vec<Value>, Vec<String>) {
    let log = SourceFixture::new("CSVReader", config);
    log.append(LOG, text);

    let outputs = log.node().run(value!({})).await.unwrap();
    let rows = outputs.get("data").and_then(Value::as_list).unwrap().to_vec();
    (rows, log.node().warnings().iter().map(|(_, warning)| warning.code().to_owned()).collect())
}

#[tokio::test(start_paused = true)]
async fn first_rows_are_read_from_the_copy_although_the_header_has_returned() {
    for restarts in [false, true] {
        let mut log = follow();
        write_at(&log, "data.csv.1", "n,kg\n0,5\n", 0);
        write_at(&log, LOG, "n,kg\n", 1);
        assert_eq!(log.run(1.0).await, []);
        if restarts {
            log.stop();
        }

        log.rename("data.csv.1", "data.csv.2");
        write_at(&log, "data.csv.1", "n,kg\n1,5\n", 2);
        // The time of a change is coarse, so half a line ensures that this one is seen.
        write_at(&log, LOG, "n,kg\n2", 3);
        assert_eq!(log.run(4.0).await, [value!({"n": "1", "kg": "5"})]);

        log.append(LOG, ",5\n");
        assert_eq!(log.run(4.0).await, [value!({"n": "2", "kg": "5"})]);
    }
}

#[tokio::test(start_paused = true)]
async fn older_file_with_the_same_header_is_not_taken_for_a_copy() {
    // The rotated file may have got its last row after the new one was begun.
    for second in [0, 2] {
        let mut log = follow();
        write_at(&log, "data.csv.1", "n,kg\n0,5\n", second);
        write_at(&log, LOG, "n,kg\n", 1);
        assert_eq!(log.run(1.0).await, []);

        write_at(&log, LOG, "", 3);
        assert_eq!(log.run(4.0).await, []);

        log.append(LOG, "n,kg\n1,5\n");
        assert_eq!(log.run(4.0).await, [value!({"n": "1", "kg": "5"})]);
    }
}

/// Returns a reader that has emitted the one row of `text`, after its file was copied and emptied.
async fn truncated_after(text: &str) -> SourceFixture {
    let mut log = follow();
    write_at(&log, LOG, text, 0);
    assert_eq!(log.run(1.0).await.len(), 1);

    write_at(&log, "data.csv.1", text, 1);
    write_at(&log, LOG, "", 2);
    assert_eq!(log.run(4.0).await, []);
    log
}

#[tokio::test(start_paused = true)]
async fn file_without_a_header_continues_with_the_former_one() {
    for restarts in [false, true] {
        let mut log = truncated_after("at;kg\n08:00;4,5\n").await;

        for (lines, expected) in [
            ("08:02;5,5\n", value!({"at": "08:02", "kg": "5,5"})),
            ("08:03;6\n", value!({"at": "08:03", "kg": "6"})),
            ("kg;at\n7;08:04\n", value!({"kg": "7", "at": "08:04"})),
            ("8;08:05\n", value!({"kg": "8", "at": "08:05"})),
        ] {
            if restarts {
                log.stop();
            }
            log.append(LOG, lines);
            assert_eq!(log.run(4.0).await, [expected], "restarts: {restarts}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn file_with_another_header_does_not_get_the_former_one() {
    for (text, expected) in [
        ("time,weight\n08:02,5\n", value!({"time": "08:02", "weight": "5"})),
        ("at,2026\n08:02,5\n", value!({"at": "08:02", "2026": "5"})),
    ] {
        let mut log = truncated_after("at,kg\n08:00,4\n").await;

        log.append(LOG, text);

        assert_eq!(log.run(4.0).await, [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn row_that_resembles_the_header_stays_data() {
    for text in [
        "name,min,max\nspeed,10,50\nfan,off,max\nheat,5,30\n",
        "name,min,max\nspeed,10,50\nmode,min,max\nheat,5,30\n",
        "name,min,max\nspeed,10,50\n,min,max\nheat,5,30\n",
        "name,min,max\nspeed,10,50\nmax,min,max\nheat,5,30\n",
        "from,to,km\nChur,Bern,240\nto,from,far\nBern,Biel,40\n",
        "Ann,Bob,Cy\n1,2,3\nBob,Ann,\n4,5,6\n",
        ",1,2\na,5,6\n,2,1\nb,7,8\n",
    ] {
        let (expected, _) = read(text, value!({"file_path": LOG, "plain": true})).await;
        assert_eq!(read(text, value!({"file_path": LOG})).await.0.len(), expected.len(), "{text}");

        let mut log = follow();
        log.append(LOG, text);
        assert_eq!(log.run(1.0).await.last(), expected.last(), "{text}");
    }
}

#[tokio::test]
async fn header_with_one_other_name_is_adopted() {
    let (rows, _) =
        read("at,gross,tare\n\"8:00\",12,\"2\"\nat,gross,net\n8:10,13,10\n", value!({"file_path": LOG}))
            .await;

    assert_eq!(rows[0], value!({"at": "8:00", "gross": "12", "tare": "2"}));
    assert_eq!(rows[1], value!({"at": "8:10", "gross": "13", "net": "10"}));
}

#[tokio::test]
async fn repeated_hour_is_resolved_below_each_header() {
    let text = "at,kg\n2026-10-24 23:00,1\nkg,at\n2,2026-10-25 00:00\nat,kg\n2026-10-25 01:30,3\n\
                2026-10-25 02:30,4\n2026-10-25 02:30,5\n2026-10-25 03:30,6\n";
    let config = value!({"file_path": LOG, "types": {"at": "time"}, "timezone": "Europe/Berlin"});

    let (rows, _) = read(text, config).await;

    assert_eq!(rows[3].get("at"), Some(&value!("2026-10-25T00:30:00Z")));
    assert_eq!(rows[4].get("at"), Some(&value!("2026-10-25T01:30:00Z")));
}

#[tokio::test]
async fn columns_of_a_later_header_are_checked() {
    let (_, warnings) = read("n;kg\n1;2\nn;kg;price\n2;3;1.250\n", value!({"file_path": LOG})).await;

    assert!(warnings.contains(&"table.ambiguous".to_owned()), "{warnings:?}");
}

/// Reads `text` as a followed file with inferred types. Returns the table, and the number of adopted headers.
fn read_growing(text: &str) -> (Table, usize) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let settings = TableSettings {
        inference: Inference::Values,
        is_stream: true,
        later_headers: LaterHeaders::Anywhere,
        growth: Some(Growth::new(text.len() as u64)),
        ..TableSettings::default()
    };

    let mut table = Table::open(file.path(), settings).unwrap();
    let mut headers = 0;
    loop {
        while table.next_batch().unwrap().is_some() {}
        if !table.adopt_next_header().unwrap() {
            return (table, headers);
        }
        headers += 1;
    }
}

#[tokio::test(start_paused = true)]
async fn header_before_each_row_is_skipped_as_a_repetition() {
    let record = "Time (s),Temp (C)\n1,20\n";
    assert_eq!(read_growing(&record.repeat(3)).1, 0);

    let mut log = follow();
    for _ in 0..3 {
        log.append(LOG, record);
        assert_eq!(log.run(1.0).await, [value!({"Time (s)": "1", "Temp (C)": "20"})]);
        log.stop();
    }
}

#[test]
fn large_file_settles_soon_after_a_later_header() {
    let start = format!("n,note\n{}note,n\n", format!("1,{}\n", "x".repeat(1000)).repeat(1100));

    for (rows, is_provisional) in [(20, true), (120, false)] {
        let (table, _) = read_growing(&(start.clone() + &"x,1\n".repeat(rows)));
        assert_eq!(table.is_provisional(), is_provisional, "{rows}");
    }
}
