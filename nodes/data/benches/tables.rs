//! Benchmark of table reading: `cargo bench -p kailash-nodes-data --bench tables`.
//!
//! Each line is the best of five passes over files of 100,000 and 1,000,000 rows. `csv` is the plain crate and builds
//! no values. `csv and maps` builds rows with that crate as `CSVReader` did in release 0.1.0.

#![expect(clippy::expect_used, clippy::print_stdout, reason = "a benchmark panics if its setup fails")]

use std::{fs::File, io::Write, path::Path, time::Instant};

use kailash_core::{Map, Text, Value};
use kailash_nodes_data::table::{Inference, Table, TableSettings};

fn write_csv(path: &Path, rows: u64) {
    let mut file = std::io::BufWriter::new(File::create(path).expect("create the file"));
    writeln!(file, "id,machine,time,temperature,note").expect("write the header");
    for id in 0..rows {
        let hour = id / 3600 % 24;
        let note = "some text to carry along";
        writeln!(file, "{id},machine-{},2026-03-02T{hour:02}:00:00Z,{}.5,\"{note}, {id}\"", id % 5, id % 100)
            .expect("write a row");
    }
    file.flush().expect("flush the file");
}

fn csv_records(path: &Path) -> usize {
    let mut reader =
        csv::ReaderBuilder::new().buffer_capacity(64 << 10).from_path(path).expect("open the file");
    let mut record = csv::ByteRecord::new();
    let mut rows = 0;
    while reader.read_byte_record(&mut record).expect("read a record") {
        rows += 1;
    }
    rows
}

fn csv_and_maps(path: &Path) -> usize {
    let mut reader =
        csv::ReaderBuilder::new().buffer_capacity(64 << 10).from_path(path).expect("open the file");
    let names: Vec<Text> = reader.headers().expect("read the header").iter().map(Text::from).collect();
    let mut record = csv::ByteRecord::new();
    let mut rows = 0;
    while reader.read_byte_record(&mut record).expect("read a record") {
        let mut map = Map::with_capacity(names.len());
        for (name, field) in names.iter().zip(&record) {
            map.insert(name, std::str::from_utf8(field).expect("text"));
        }
        rows += usize::from(!std::hint::black_box(Value::from(map)).is_null());
    }
    rows
}

fn batches(path: &Path) -> usize {
    let mut table = Table::open(path, TableSettings::default()).expect("open the table");
    let mut rows = 0;
    while let Some(batch) = table.next_batch().expect("read a batch") {
        rows += std::hint::black_box(batch).len();
    }
    rows
}

fn rows(path: &Path, inference: Inference) -> usize {
    let mut settings = TableSettings::default();
    settings.inference = inference;
    let mut table = Table::open(path, settings).expect("open the table");
    let mut rows = 0;
    while let Some(batch) = table.next_batch().expect("read a batch") {
        for row in 0..batch.len() {
            rows += usize::from(!std::hint::black_box(batch.row(row).expect("read a row")).is_null());
        }
    }
    rows
}

fn peak_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("status");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("VmHWM");
    line.trim().trim_end_matches(" kB").trim().parse::<u64>().expect("a number") / 1024
}

/// Reads a file and counts its rows.
type ReadMethod = fn(&Path) -> usize;

fn main() {
    let folder = tempfile::tempdir().expect("create a temporary folder");
    let methods: [(&str, ReadMethod); 5] = [
        ("csv", csv_records),
        ("csv and maps", csv_and_maps),
        ("Table, batches", batches),
        ("Table, rows", |path| rows(path, Inference::Off)),
        ("Table, typed rows", |path| rows(path, Inference::Values)),
    ];
    println!("{:<20}{:>14}{:>16}{:>10}", "", "100,000 rows", "1,000,000 rows", "MB/s");
    for (name, method) in methods {
        let mut line = format!("{name:<20}");
        for (count, width) in [(100_000, 11), (1_000_000, 13)] {
            let path = folder.path().join(format!("{count}.csv"));
            if !path.exists() {
                write_csv(&path, count);
            }
            let pass = |_| {
                let started = Instant::now();
                assert_eq!(method(&path), count as usize);
                started.elapsed().as_secs_f64()
            };
            let best = (0..5).map(pass).fold(f64::MAX, f64::min);
            line += &format!("{:>width$.1} ms", best * 1e3);
            if count == 1_000_000 {
                let size = path.metadata().expect("read the file size").len() as f64;
                line += &format!("{:>10.0}", size / 1e6 / best);
            }
        }
        println!("{line}");
    }
    println!("peak memory: {} MB", peak_memory());
}
