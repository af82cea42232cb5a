//! Appends to, rotates and reads the audit log files. Each series has a current file and one rotated file.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result};

use super::{AuditEntry, Series};
use crate::files::private_folder;

/// Returns the paths of the older and the current file of a series.
fn paths(data: &Path, series: Series) -> [PathBuf; 2] {
    let name = match series {
        Series::Changes => "changes",
        Series::Activity => "activity",
    };
    [format!("{name}.1.jsonl"), format!("{name}.jsonl")].map(|file| data.join("audit").join(file))
}

/// Appends whole lines; first rotates the file if they would take it past `max_bytes`. Blocks.
pub(super) fn append(data: &Path, series: Series, lines: &[u8], max_bytes: u64) -> Result<()> {
    let [older, current] = paths(data, series);
    private_folder(&data.join("audit"))?;
    let write = || {
        let length = fs::metadata(&current).map_or(0, |file| file.len());
        if length > 0 && length + lines.len() as u64 > max_bytes {
            fs::rename(&current, &older)?;
        }
        let mut file = OpenOptions::new().read(true).append(true).create(true).open(&current)?;
        if has_torn_end(&mut file)? {
            file.write_all(b"\n")?;
        }
        file.write_all(lines)?;
        // The journal is the durable record of a run; a sync for each batch would only wear the disk.
        if series == Series::Changes { file.sync_data() } else { Ok(()) }
    };
    write().map_err(|error| Error::io(&current, error))
}

/// Returns whether a power loss or a full disk truncated the last line.
fn has_torn_end(file: &mut File) -> io::Result<bool> {
    if file.metadata()?.len() == 0 {
        return Ok(false);
    }
    let mut last = [0];
    file.seek(SeekFrom::End(-1))?;
    file.read_exact(&mut last)?;
    Ok(last != *b"\n")
}

/// Reads the entries of `series` in the data folder, merged by time. An unreadable line yields an error with code
/// `audit.line`, and reading continues. Blocks.
///
/// # Errors
/// A file that cannot be opened.
pub fn read(
    data: &Path,
    series: &[Series],
) -> Result<impl Iterator<Item = Result<AuditEntry<'static>>> + use<>> {
    let mut sources = Vec::new();
    for series in series {
        let [older, current] = paths(data, *series);
        sources.push(read_file(older)?.chain(read_file(current)?).peekable());
    }
    Ok(std::iter::from_fn(move || {
        let next = sources.iter_mut().filter_map(|source| {
            let at = source.peek()?.as_ref().ok().map(|entry| entry.at);
            Some((at, source))
        });
        next.min_by_key(|(at, _)| *at)?.1.next()
    }))
}

fn read_file(path: PathBuf) -> Result<impl Iterator<Item = Result<AuditEntry<'static>>>> {
    let file = match File::open(&path) {
        Ok(file) => Some(BufReader::new(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(Error::io(&path, error)),
    };
    let lines = file.into_iter().flat_map(|file| file.split(b'\n')).zip(1_u64..);
    Ok(lines.map(move |(line, number)| {
        serde_json::from_slice(&line.map_err(|error| Error::io(&path, error))?).map_err(|error| {
            Error::invalid("audit.line", format!("the entry cannot be read: {error}"))
                .at(format!("{} line {number}", path.display()))
        })
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(data: &Path, series: Series, target: &str, max_bytes: u64) {
        let mut line = Vec::new();
        AuditEntry::new("test", target).write_line(&mut line);
        append(data, series, &line, max_bytes).unwrap();
    }

    fn targets(data: &Path) -> Vec<String> {
        let entries = read(data, &[Series::Changes, Series::Activity]).unwrap();
        entries
            .map(|entry| entry.map_or_else(|error| error.code().to_owned(), |entry| entry.target.into()))
            .collect()
    }

    #[test]
    fn rotation_drops_the_oldest_activity_and_keeps_the_changes() {
        let data = tempfile::tempdir().unwrap();
        add(data.path(), Series::Changes, "first", 1000);
        (0..100).for_each(|number| add(data.path(), Series::Activity, &number.to_string(), 1000));
        add(data.path(), Series::Changes, "last", 1000);
        let targets = targets(data.path());
        let runs: Vec<String> = (100 + 2 - targets.len()..100).map(|number| number.to_string()).collect();
        assert!((8..25).contains(&runs.len()), "{targets:?}");
        assert_eq!(targets, [&["first".to_owned()], &runs[..], &["last".to_owned()]].concat());
    }

    #[test]
    fn a_torn_line_is_reported_and_affects_no_other_line() {
        let data = tempfile::tempdir().unwrap();
        add(data.path(), Series::Changes, "before", u64::MAX);
        append(data.path(), Series::Changes, b"{\"at\":\"20", u64::MAX).unwrap();
        add(data.path(), Series::Changes, "after", u64::MAX);
        assert_eq!(targets(data.path()), ["before", "audit.line", "after"]);
    }
}
