//! A score for each line, before the next one is read.

use std::io::{BufRead, Write, stdin};

use anyhow::Result;
use kailash_edge::anomaly::Detector;

use crate::cli::{
    series::{micros, number},
    term::{err, out},
};

/// Answers the lines of stdin until it ends. What is no reading is told on stderr, and answered with 0: whoever asks waits for an answer.
pub(super) fn detect(mut detector: Detector) -> Result<()> {
    let mut out = out();
    // Lines of bytes: a disturbance on a serial line must not end it.
    for line in stdin().lock().split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        let line = line.trim_end();
        let reading =
            line.split_once(',').and_then(|(time, value)| Some((micros(time.trim())?, value.trim())));
        let score = match reading {
            Some((at, value)) => detector.observe(at, number(value)).score,
            None => {
                writeln!(err(), "`{line}` is not TIME,VALUE")?;
                0.0
            }
        };
        writeln!(out, "{score}")?;
        out.flush()?;
    }
    Ok(())
}
