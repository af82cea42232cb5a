//! `JSONLinesLog`: appends items to files of one JSON value a line, and begins a new file when one is large.
//!
//! ```text
//! readings/00000001.jsonl  00000002.jsonl  00000003.jsonl <── append, sync
//! ```
//! Behind a durable link each item stands there once: how long the last file was after a turn is kept with the turn, and what is
//! behind that after a crash is cut off before the turn comes again. A turn writes to one file, and none but that is ever cut.
//! The first file is created and recorded before the first turn, so that this holds for that turn, too.
//! A file that another process has moved, replaced or truncated is left alone, and a new one is created.

use std::{
    fs::{self, File, OpenOptions},
    io::Write,
    os::unix::fs::MetadataExt,
    path::PathBuf,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Text, Value,
    node::{
        Body, BuildContext, Context, Effect, Emit, Input, Inputs, Item, NodeType, Output, Outputs, Setup,
        Spec, Stage, StageState,
    },
    validate::Issue,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{data::fingerprint::Fingerprint, policy::FileAccess};

/// Appends items to files.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JsonLinesLog {
    /// The bytes from which on a file takes no more.
    max_bytes: u64,
    /// How many files are kept, the newest ones; all of them if it is 0.
    max_files: u32,
}

impl Default for JsonLinesLog {
    fn default() -> Self {
        Self { max_bytes: 64 << 20, max_files: 0 }
    }
}

impl NodeType for JsonLinesLog {
    fn spec() -> Spec {
        let about = "Appends items to files of one JSON value a line, each once behind a durable link.";
        Spec::new("JSONLinesLog", "stream", about)
            .inputs([
                Input::required("data", Kind::List, "The items, one for each line.").streaming(),
                Input::required("folder", Kind::Text, "The folder of the files `00000001.jsonl` and so on."),
            ])
            .outputs([Output::new("rows_written", Kind::Int, "How many lines were written.")])
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.max_bytes == 0 {
            let issue = Issue::error("config.max_bytes", "a file takes at least one byte");
            setup.issues.push(issue.at("config.max_bytes"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let (dir, settings) = (FileAccess::of(cx), *self);
        Ok(Body::stage(move |mut inputs: Inputs, _: &Context| {
            let name = inputs.text(1)?;
            let files = Files { folder: dir.writable(&name)?, settings, number: 0, length: 0, file: None };
            Ok(Box::new(Log { files: Some(files), name, state: StageState::default() }) as Box<dyn Stage>)
        }))
    }
}

/// What is kept: the folder, and there the number of the last file, its length, and how many lines were written.
const FOLDER: &str = "folder";
const KEYS: [&str; 3] = ["file", "length", "rows"];

struct Log {
    /// At work on another thread now and then.
    files: Option<Files>,
    /// The folder as it was given.
    name: Text,
    state: StageState,
}

struct Files {
    folder: PathBuf,
    settings: JsonLinesLog,
    /// The number of the last file, and how long it is.
    number: u64,
    length: u64,
    file: Option<File>,
}

impl Log {
    fn kept(&self, key: &str) -> Option<u64> {
        self.state.get(key).and_then(Value::as_u64)
    }

    /// Takes out the files, with the number and length that the last one had after the last turn.
    fn take_files(&mut self) -> Result<(Files, Option<(u64, u64)>)> {
        let files = self.files.take().ok_or_else(|| Error::internal("files were used after a failure"))?;
        if self.state.get(FOLDER).and_then(Value::as_str) != Some(&*self.name) {
            KEYS.into_iter().for_each(|key| drop(self.state.remove(key)));
            Fingerprint::clear(&mut self.state);
            self.state.set(FOLDER, self.name.clone());
        }
        Ok((files, self.kept(KEYS[0]).zip(self.kept(KEYS[1]))))
    }
}

#[async_trait]
impl Stage for Log {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let (mut files, known) = self.take_files()?;
        let fingerprint = if files.file.is_none() { Fingerprint::load(&self.state)? } else { None };
        let (mut lines, mut rows) = (Vec::new(), self.kept(KEYS[2]).unwrap_or(0));
        for item in items {
            match item.value.to_json() {
                Ok(line) => {
                    lines.extend_from_slice(line.as_bytes());
                    lines.push(b'\n');
                    rows += 1;
                }
                Err(error) => out.leave_out(item, error).await?,
            }
        }
        let files = cx.blocking(move || {
            files.open(known, fingerprint)?;
            files.append(&lines)?;
            Ok((files.fingerprint()?, files))
        });
        let (fingerprint, files) = files.await?;
        fingerprint.store(&mut self.state);
        let now = [files.number, files.length, rows];
        KEYS.into_iter().zip(now).for_each(|(key, value)| self.state.set(key, value));
        self.files = Some(files);
        Ok(())
    }

    async fn resume(&mut self, cx: &Context) -> Result<()> {
        let (mut files, known) = self.take_files()?;
        let fingerprint = Fingerprint::load(&self.state)?;
        let open =
            move || Ok((files.open(known, fingerprint).and_then(|()| files.fingerprint()).ok(), files));
        let (opened, files) = cx.blocking(open).await?;
        // Otherwise the first batch meets the same failure, and the flow retries it.
        if let Some(fingerprint) = opened {
            fingerprint.store(&mut self.state);
            self.state.set(KEYS[0], files.number);
            self.state.set(KEYS[1], files.length);
        }
        self.files = Some(files);
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::one(self.kept(KEYS[2]).unwrap_or(0)))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

impl Files {
    /// Opens the last file, if none is open: where it ended when it was `known` last, else behind all that is there.
    fn open(&mut self, known: Option<(u64, u64)>, fingerprint: Option<Fingerprint>) -> Result<()> {
        if self.file.is_some() {
            return if self.is_untouched() { Ok(()) } else { self.begin_next() };
        }
        let Some((number, length)) = known else { return self.begin_next() };
        self.number = number;
        let path = self.path(number);
        let failed = |error| Error::io(&path, error);
        // Never append to a foreign file, or to one that has changed.
        if !fs::symlink_metadata(&path).is_ok_and(|file| file.is_file() && file.len() >= length) {
            return self.begin_next();
        }
        let file = OpenOptions::new().read(true).append(true).open(&path).map_err(failed)?;
        // After a rollback to 0.1.0 the fingerprint is that of an earlier turn.
        if let Some(fingerprint) = fingerprint.filter(|fingerprint| fingerprint.length == length)
            && (!fingerprint.matches(&file).map_err(failed)?
                // The fingerprint of no bytes matches every file.
                || (length == 0 && file.metadata().map_err(failed)?.ino() != fingerprint.inode))
        {
            return self.begin_next();
        }
        file.set_len(length).map_err(failed)?;
        (self.length, self.file) = (length, Some(file));
        Ok(())
    }

    /// Whether the open file still has its name and its length.
    fn is_untouched(&self) -> bool {
        let own = self.file.as_ref().and_then(|file| file.metadata().ok());
        let named = fs::symlink_metadata(self.path(self.number)).ok();
        own.zip(named).is_some_and(|(own, named)| own.ino() == named.ino() && own.len() == self.length)
    }

    fn fingerprint(&self) -> Result<Fingerprint> {
        let file = self.file.as_ref().ok_or_else(|| Error::internal("no file is open"))?;
        Fingerprint::from_file(file, self.length).map_err(|error| Error::io(&self.path(self.number), error))
    }

    /// Creates a file with a number that was not used yet.
    fn begin_next(&mut self) -> Result<()> {
        fs::create_dir_all(&self.folder).map_err(|error| Error::io(&self.folder, error))?;
        let number = self.numbers()?.into_iter().fold(self.number, u64::max) + 1;
        let path = self.path(number);
        // Appending leaves no hole if the file is truncated just before a write.
        let made = OpenOptions::new().read(true).append(true).create_new(true).open(&path).and_then(|file| {
            File::open(&self.folder)?.sync_all()?;
            Ok(file)
        });
        let file = made.map_err(|error| Error::io(&path, error))?;
        (self.number, self.length, self.file) = (number, 0, Some(file));
        if self.settings.max_files > 0 {
            let oldest = (number + 1).saturating_sub(u64::from(self.settings.max_files));
            for gone in self.numbers()?.into_iter().filter(|known| *known < oldest) {
                let path = self.path(gone);
                fs::remove_file(&path).map_err(|error| Error::io(&path, error))?;
            }
        }
        Ok(())
    }

    /// Appends lines and waits until they are on the disk. The next ones go to another file if this one is large then.
    fn append(&mut self, lines: &[u8]) -> Result<()> {
        let path = self.path(self.number);
        let file = self.file.as_mut().ok_or_else(|| Error::internal("no file is open"))?;
        file.write_all(lines).and_then(|()| file.sync_data()).map_err(|error| Error::io(&path, error))?;
        self.length += lines.len() as u64;
        if self.length >= self.settings.max_bytes {
            self.begin_next()?;
        }
        Ok(())
    }

    /// The numbers of the files that are there.
    fn numbers(&self) -> Result<Vec<u64>> {
        let entries = fs::read_dir(&self.folder).map_err(|error| Error::io(&self.folder, error))?;
        let number = |name: std::ffi::OsString| name.to_str()?.strip_suffix(".jsonl")?.parse().ok();
        let numbers = entries.filter_map(|entry| entry.map(|entry| number(entry.file_name())).transpose());
        numbers.collect::<std::io::Result<_>>().map_err(|error| Error::io(&self.folder, error))
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{number:08}.jsonl"))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;
    use crate::data::WorkDir;

    #[tokio::test]
    async fn lines_are_appended_to_files_of_which_the_newest_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        let config = value!({"folder": "log", "max_bytes": 4, "max_files": 2});
        let node = NodeTest::new::<JsonLinesLog>(config, &services).unwrap();
        let batches = || (1..=4).map(|n| vec![value!({"n": n}), value!(null)]).collect();
        let read = || {
            let files = fs::read_dir(dir.path().join("log")).unwrap().map(|file| file.unwrap().path());
            let mut files: Vec<_> = files.collect();
            files.sort();
            files.iter().map(|file| fs::read_to_string(file).unwrap()).collect::<Vec<_>>()
        };
        let streamed = node.stream(value!({}), batches()).await.unwrap();
        assert_eq!(streamed.outputs.get("rows_written"), Some(&value!(8)));
        assert_eq!(read(), ["{\"n\":4}\nnull\n", ""], "the last one is for what comes");
        node.stream(value!({}), vec![vec![value!(5)]]).await.unwrap();
        assert_eq!(read(), ["", "5\n"], "a new start begins a new file");
    }

    #[test]
    fn what_was_written_after_the_last_turn_is_cut_off() {
        let dir = tempfile::tempdir().unwrap();
        let files = || Files {
            folder: dir.path().into(),
            settings: JsonLinesLog { max_bytes: 4, max_files: 0 },
            number: 0,
            length: 0,
            file: None,
        };
        let mut first = files();
        first.open(None, None).unwrap();
        first.append(b"1\n").unwrap();
        let known = (first.number, first.length);
        // The turn of these was never kept; the next file belongs to nobody.
        first.append(b"2\n3\n").unwrap();
        assert_eq!(first.number, 2);
        let mut second = files();
        second.open(Some(known), None).unwrap();
        second.append(b"2\n").unwrap();
        assert_eq!(fs::read_to_string(second.path(1)).unwrap(), "1\n2\n");
        assert_eq!((second.number, second.numbers().unwrap().len()), (3, 3));
        // Somebody took the file away.
        fs::remove_file(second.path(1)).unwrap();
        let mut third = files();
        third.open(Some((1, 4)), None).unwrap();
        assert_eq!((third.number, third.length), (4, 0));
    }

    fn files_in(folder: PathBuf) -> Files {
        Files { folder, settings: JsonLinesLog::default(), number: 0, length: 0, file: None }
    }

    #[test]
    fn a_file_that_is_rotated_while_it_is_open_takes_no_more_lines() {
        let rotations: [fn(&std::path::Path); 3] = [
            |path| fs::rename(path, path.with_extension("old")).unwrap(),
            |path| fs::write(path, "").unwrap(),
            |path| fs::remove_dir_all(path.parent().unwrap()).unwrap(),
        ];
        for rotate in rotations {
            let dir = tempfile::tempdir().unwrap();
            let mut files = files_in(dir.path().join("log"));
            files.open(None, None).and_then(|()| files.append(b"1\n")).unwrap();
            rotate(&files.path(1));
            files.open(Some((1, 2)), None).and_then(|()| files.append(b"2\n")).unwrap();
            assert_eq!(fs::read_to_string(files.path(2)).unwrap(), "2\n");
            assert_eq!(fs::read(files.path(1)).unwrap_or_default(), b"");
        }
    }

    #[test]
    fn another_file_under_the_last_name_is_not_cut() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = files_in(dir.path().into());
        first.open(None, None).and_then(|()| first.append(b"1\n")).unwrap();
        let fingerprint = first.fingerprint().unwrap();
        fs::write(first.path(1), "7\n8\n").unwrap();
        let mut second = files_in(dir.path().into());
        second.open(Some((1, 2)), Some(fingerprint)).unwrap();
        assert_eq!((second.number, fs::read_to_string(second.path(1)).unwrap().as_str()), (2, "7\n8\n"));
    }
}
