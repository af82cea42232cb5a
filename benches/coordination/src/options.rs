//! Command-line options of the benchmark.

use std::{path::PathBuf, time::Duration};

use crate::BenchResult;

/// The parts of the bench.
const PARTS: [&str; 3] = ["puts", "kills", "memory"];

pub(crate) struct Options {
    pub(crate) kailash: PathBuf,
    pub(crate) folder: PathBuf,
    pub(crate) rounds: usize,
    pub(crate) time: Duration,
    pub(crate) kills: usize,
    pub(crate) only: Option<String>,
    /// If set, only rows with this client count run.
    pub(crate) clients: Option<usize>,
    parts: Vec<String>,
}

impl Options {
    pub(crate) fn read(mut words: impl Iterator<Item = String>) -> BenchResult<Self> {
        let built = std::env::current_exe()?.with_file_name("kailash");
        let mut options = Self {
            kailash: std::env::var_os("KAILASH").map_or(built, PathBuf::from),
            folder: ".".into(),
            rounds: 3,
            time: Duration::from_secs(2),
            kills: 10,
            only: None,
            clients: None,
            parts: Vec::new(),
        };
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
            match word.as_str() {
                "--kailash" => options.kailash = value()?.into(),
                "--folder" => options.folder = value()?.into(),
                "--rounds" => options.rounds = value()?.parse()?,
                "--seconds" => options.time = Duration::from_secs(value()?.parse()?),
                "--kills" => options.kills = value()?.parse()?,
                "--clients" => options.clients = Some(value()?.parse()?),
                "--only" => options.only = Some(value()?),
                part if PARTS.contains(&part) => options.parts.push(word),
                _ => return Err(format!("`{word}` is neither an option nor one of {PARTS:?}").into()),
            }
        }
        Ok(options)
    }

    /// Returns whether `part` is selected.
    pub(crate) fn has(&self, part: &str) -> bool {
        self.parts.is_empty() || self.parts.iter().any(|named| named == part)
    }
}
