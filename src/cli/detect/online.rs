//! Online mode of `kailash detect`: prints a score for each line before reading the next.

use std::io::{BufRead, Write, stdin};

use anyhow::Result;
use kailash_edge::anomaly::Detector;

use crate::cli::{
    series::{parse_micros, parse_number},
    term::{err, out},
};

/// Scores the lines of stdin until it ends. An invalid line is reported on stderr and scores 0, because the caller
/// waits for one response per line.
pub(super) fn detect(mut detector: Detector) -> Result<()> {
    let mut out = out();
    // Read bytes, not text: noise on a serial line must not stop the command.
    for line in stdin().lock().split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        let line = line.trim_end();
        let reading =
            line.split_once(',').and_then(|(time, value)| Some((parse_micros(time.trim())?, value.trim())));
        let score = match reading {
            Some((at, value)) => {
                let number = parse_number(value);
                if number.is_nan() && !value.is_empty() {
                    writeln!(err(), "`{value}` is not a number, and is treated as missing")?;
                }
                detector.observe(at, number).score
            }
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
