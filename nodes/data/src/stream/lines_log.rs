//! `JSONLinesLog`: appends items to JSON Lines files and rotates them by size.
//!
//! ```text
//! readings/00000001.jsonl  00000002.jsonl  00000003.jsonl <── append, sync
//! ```
//! After a durable link, each item is written exactly once. Each checkpoint stores the length of the current file.
//! After a crash, the bytes beyond that length are those of the redelivered batch, and are not written again. After a
//! restore they may be lines that never come again, so any that differ are kept as [`CutLines`]. A batch writes to one
//! file. The first file is created and recorded before the first batch, so the same holds for that batch. If another
//! process has moved, replaced or truncated a file, the node leaves it alone and creates a new one.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{FileExt, MetadataExt},
    path::PathBuf,
};

use async_trait::async_trait;
use kailash_core::{
    Error, Kind, Result, Text, Value,
    folders::sync_folder,
    node::{
        Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Outputs, Setup, Spec, Stage,
        StageState,
    },
    ports,
    validate::Issue,
};
use kailash_nodes_kit::{fingerprint::Fingerprint, policy::FileAccess};
use schemars::JsonSchema;
use serde::Deserialize;

use super::cut_lines::CutLines;
use crate::json::written_form;

/// Appends items to JSON Lines files and rotates them by size.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JsonLinesLog {
    /// The size at which a file is rotated, in bytes.
    max_bytes: u64,
    /// The number of newest files to retain; 0 retains all.
    max_files: u32,
    /// Whether numeric arrays are written as nested lists. Otherwise they are packed in base64, with their type.
    arrays_as_lists: bool,
}

impl Default for JsonLinesLog {
    fn default() -> Self {
        Self { max_bytes: 64 << 20, max_files: 0, arrays_as_lists: false }
    }
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items, one per line.").streaming(),
        FOLDER as WriteFile: required(
            Kind::Text,
            "The folder for the files, which are named `00000001.jsonl` and so on.",
        ),
    }
    outputs Out {
        ROWS_WRITTEN: new(Kind::Int, "The number of lines written."),
    }
}

impl NodeType for JsonLinesLog {
    fn spec() -> Spec {
        let summary = "Appends items to JSON Lines files; exactly once after a durable link. In a run, that is a side effect.";
        Spec::new("JSONLinesLog", "stream", summary)
            .ports(In)
            .checks_access()
            .ports(Out)
            .effect(Effect::Idempotent)
            .streams_lists()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        // Only the checkpoints of a flow make it idempotent. A run that repeated it would append its lines again.
        setup.effect = Effect::Effectful;
        if self.max_bytes == 0 {
            let issue = Issue::error("config.max_bytes", "`max_bytes` must be at least 1");
            setup.issues.push(issue.at("config.max_bytes"));
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let dir = FileAccess::of(cx);
        let settings = *self;
        Ok(Body::stage(move |mut inputs: Inputs, _: &Context| {
            let name = inputs.text(In::FOLDER)?;
            let files = RotatingFiles::new(dir.writable(&name)?, settings);
            Ok(Box::new(LinesLogStage { files: Some(files), name, state: StageState::default() })
                as Box<dyn Stage>)
        }))
    }
}

/// The keys of the stage state: the folder, the number and length of its last file, and the number of lines written.
const FOLDER_KEY: &str = "folder";
const POSITION_KEYS: [&str; 3] = ["file", "length", "rows"];

struct LinesLogStage {
    /// `None` while a blocking task uses the files.
    files: Option<RotatingFiles>,
    /// The folder as the input names it.
    name: Text,
    state: StageState,
}

struct RotatingFiles {
    folder: PathBuf,
    settings: JsonLinesLog,
    /// The number and the length of the last file.
    number: u64,
    length: u64,
    /// The number of bytes that an earlier start has written beyond `length`.
    surplus: u64,
    cut: CutLines,
    file: Option<File>,
}

impl LinesLogStage {
    fn stored(&self, key: &str) -> Option<u64> {
        self.state.get(key).and_then(Value::as_u64)
    }

    /// Returns the number and the length of the last file at the latest checkpoint.
    fn position(&self) -> Option<(u64, u64)> {
        self.stored(POSITION_KEYS[0]).zip(self.stored(POSITION_KEYS[1]))
    }

    fn take_files(&mut self) -> Result<RotatingFiles> {
        let files = self.files.take().ok_or_else(|| Error::internal("files were used after a failure"))?;
        if self.state.get(FOLDER_KEY).and_then(Value::as_str) != Some(&*self.name) {
            POSITION_KEYS.into_iter().for_each(|key| drop(self.state.remove(key)));
            Fingerprint::clear(&mut self.state);
            self.state.set(FOLDER_KEY, self.name.clone());
        }
        Ok(files)
    }
}

#[async_trait]
impl Stage for LinesLogStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut files = self.take_files()?;
        let mut fingerprint = if files.file.is_none() { Fingerprint::load(&self.state)? } else { None };
        let mut lines = Vec::new();
        let mut rows = self.stored(POSITION_KEYS[2]).unwrap_or(0);
        for item in items {
            match written_form(&item.value, files.settings.arrays_as_lists).to_json() {
                Ok(line) => {
                    lines.extend_from_slice(line.as_bytes());
                    lines.push(b'\n');
                    rows += 1;
                }
                Err(error) => out.leave_out(item, error).await?,
            }
        }

        // After a crash, the lines are looked for only in the file that a checkpoint names. So another file needs one first.
        for is_stored in [false, true] {
            let checkpoint = self.position();
            let stored_fingerprint = fingerprint.take();
            let write = cx.blocking(move || {
                files.open(checkpoint, stored_fingerprint)?;
                let may_write = is_stored || checkpoint.is_some_and(|(number, _)| number == files.number);
                if may_write {
                    files.append(&lines)?;
                }
                Ok((may_write, files.fingerprint()?, files, lines))
            });
            let (has_written, next_fingerprint, next_files, next_lines) = write.await?;
            files = next_files;
            lines = next_lines;

            next_fingerprint.store(&mut self.state);
            self.state.set(POSITION_KEYS[0], files.number);
            self.state.set(POSITION_KEYS[1], files.length);
            if has_written {
                break;
            }
            out.commit(&mut self.state)?;
            out.flush().await?;
        }
        self.state.set(POSITION_KEYS[2], rows);
        self.files = Some(files);
        Ok(())
    }

    async fn resume(&mut self, cx: &Context) -> Result<()> {
        let mut files = self.take_files()?;
        let checkpoint = self.position();
        let fingerprint = Fingerprint::load(&self.state)?;
        let open =
            move || Ok((files.open(checkpoint, fingerprint).and_then(|()| files.fingerprint()).ok(), files));
        let (opened, files) = cx.blocking(open).await?;
        // If opening failed, the first batch hits the same failure, and the flow retries it.
        if let Some(fingerprint) = opened {
            fingerprint.store(&mut self.state);
            self.state.set(POSITION_KEYS[0], files.number);
            self.state.set(POSITION_KEYS[1], files.length);
        }
        self.files = Some(files);
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::one(self.stored(POSITION_KEYS[2]).unwrap_or(0)))
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

impl RotatingFiles {
    fn new(folder: PathBuf, settings: JsonLinesLog) -> Self {
        Self { folder, settings, number: 0, length: 0, surplus: 0, cut: CutLines::default(), file: None }
    }

    /// Ensures that a file is open. Reopens the last file at `checkpoint`, or else creates a file
    /// after all existing ones.
    fn open(&mut self, checkpoint: Option<(u64, u64)>, fingerprint: Option<Fingerprint>) -> Result<()> {
        if self.file.is_some() {
            return if self.is_unchanged() { Ok(()) } else { self.rotate() };
        }
        let Some((number, length)) = checkpoint else { return self.rotate() };
        self.number = number;
        let path = self.path(number);
        let failed = |error| Error::io(&path, error);
        // Never append to a foreign file, or to one that has changed.
        if !fs::symlink_metadata(&path).is_ok_and(|file| file.is_file() && file.len() >= length) {
            return self.rotate();
        }
        let file = OpenOptions::new().read(true).append(true).open(&path).map_err(failed)?;
        // After a rollback to 0.1.0, the fingerprint belongs to an earlier checkpoint.
        if let Some(fingerprint) = fingerprint.filter(|fingerprint| fingerprint.length == length)
            && (!fingerprint.matches(&file).map_err(failed)?
                // The fingerprint of an empty file matches every file.
                || (length == 0 && file.metadata().map_err(failed)?.ino() != fingerprint.inode))
        {
            return self.rotate();
        }
        self.cut = CutLines::of(&path, length).map_err(failed)?;
        self.surplus = file.metadata().map_err(failed)?.len().saturating_sub(length);
        self.length = length;
        self.file = Some(file);
        Ok(())
    }

    /// Returns whether the open file still has its name and its length.
    fn is_unchanged(&self) -> bool {
        let opened = self.file.as_ref().and_then(|file| file.metadata().ok());
        let on_disk = fs::symlink_metadata(self.path(self.number)).ok();
        opened.zip(on_disk).is_some_and(|(opened, on_disk)| {
            opened.ino() == on_disk.ino() && opened.len() == self.length + self.surplus
        })
    }

    fn fingerprint(&self) -> Result<Fingerprint> {
        let file = self.file.as_ref().ok_or_else(|| Error::internal("no file is open"))?;
        Fingerprint::from_file(file, self.length).map_err(|error| Error::io(&self.path(self.number), error))
    }

    /// Creates a file with the next unused number.
    fn rotate(&mut self) -> Result<()> {
        fs::create_dir_all(&self.folder).map_err(|error| Error::io(&self.folder, error))?;
        let number = self.numbers()?.into_iter().fold(self.number, u64::max) + 1;
        let path = self.path(number);
        // Appending leaves no hole if the file is truncated just before a write.
        let created =
            OpenOptions::new().read(true).append(true).create_new(true).open(&path).and_then(|file| {
                sync_folder(&self.folder)?;
                Ok(file)
            });
        let file = created.map_err(|error| Error::io(&path, error))?;
        self.number = number;
        self.length = 0;
        self.file = Some(file);
        self.surplus = 0;
        if self.settings.max_files > 0 {
            let oldest = (number + 1).saturating_sub(u64::from(self.settings.max_files));
            for expired in self.numbers()?.into_iter().filter(|existing| *existing < oldest) {
                let path = self.path(expired);
                fs::remove_file(&path).map_err(|error| Error::io(&path, error))?;
            }
        }
        Ok(())
    }

    /// Appends lines and syncs them to disk. Rotates the file if it has reached `max_bytes`.
    fn append(&mut self, lines: &[u8]) -> Result<()> {
        let path = self.path(self.number);
        let failed = |error| Error::io(&path, error);
        let mut file = self.file.as_ref().ok_or_else(|| Error::internal("no file is open"))?;
        let mut present = vec![0; lines.len().min(usize::try_from(self.surplus).unwrap_or(usize::MAX))];
        file.read_exact_at(&mut present, self.length).map_err(failed)?;
        if !lines.starts_with(&present) {
            self.cut
                .set_aside(&path, self.length)
                .and_then(|()| file.set_len(self.length))
                .map_err(failed)?;
            self.surplus = 0;
            present.clear();
        }
        if let Err(error) = file.write_all(&lines[present.len()..]).and_then(|()| file.sync_data()) {
            // The next attempt must not take these bytes for durable ones.
            file.set_len(self.length + self.surplus).map_err(failed)?;
            return Err(failed(error));
        }
        self.cut.record_written(lines);
        self.length += lines.len() as u64;
        self.surplus -= present.len() as u64;
        if self.length >= self.settings.max_bytes && self.surplus == 0 {
            self.rotate()?;
        }
        Ok(())
    }

    /// Returns the numbers of the existing files.
    fn numbers(&self) -> Result<Vec<u64>> {
        let entries = fs::read_dir(&self.folder).map_err(|error| Error::io(&self.folder, error))?;
        let number = |name: std::ffi::OsString| name.to_str()?.strip_suffix(".jsonl")?.parse().ok();
        let numbers = entries.filter_map(|entry| entry.map(|entry| number(entry.file_name())).transpose());
        numbers.collect::<io::Result<_>>().map_err(|error| Error::io(&self.folder, error))
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{number:08}.jsonl"))
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    #[tokio::test]
    async fn files_rotate_and_only_the_newest_are_retained() {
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
        assert_eq!(read(), ["{\"n\":4}\nnull\n", ""], "the last file is ready for the next batch");
        node.stream(value!({}), vec![vec![value!(5)]]).await.unwrap();
        assert_eq!(read(), ["", "5\n"], "a restart creates a new file");
    }

    #[tokio::test]
    async fn first_batch_after_an_external_rotation_is_not_written_twice() {
        struct StoringOutput(StageState);

        #[async_trait]
        impl Emit for StoringOutput {
            async fn emit(&mut self, _: usize, _: Vec<Item>) -> Result<()> {
                Ok(())
            }

            fn commit(&mut self, state: &mut StageState) -> Result<()> {
                self.0 = state.clone();
                Ok(())
            }
        }

        let dir = tempfile::tempdir().unwrap();
        let cx = kailash_nodes_kit::testing::flow_context();
        let open =
            |state| LinesLogStage { files: Some(files_in(dir.path().into())), name: "log".into(), state };
        let mut out = StoringOutput(StageState::default());
        let mut stage = open(StageState::default());
        stage.process(0, Item::all([value!(1)]), &cx, &mut out).await.unwrap();
        out.0 = stage.state.clone();

        fs::rename(dir.path().join("00000001.jsonl"), dir.path().join("old")).unwrap();
        stage.process(0, Item::all([value!(2)]), &cx, &mut out).await.unwrap();
        let mut stage = open(out.0.clone());
        stage.process(0, Item::all([value!(2)]), &cx, &mut out).await.unwrap();

        assert_eq!(fs::read_to_string(dir.path().join("00000002.jsonl")).unwrap(), "2\n");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn data_after_the_last_checkpoint_is_not_written_twice() {
        let dir = tempfile::tempdir().unwrap();
        let files = || {
            RotatingFiles::new(
                dir.path().into(),
                JsonLinesLog { max_bytes: 4, max_files: 0, arrays_as_lists: false },
            )
        };
        let mut first = files();
        first.open(None, None).unwrap();
        first.append(b"1\n").unwrap();
        let checkpoint = (first.number, first.length);
        // These lines are never checkpointed, so the next file is orphaned.
        first.append(b"2\n3\n").unwrap();
        assert_eq!(first.number, 2);
        let mut second = files();
        second.open(Some(checkpoint), None).unwrap();
        second.append(b"2\n").unwrap();
        second.append(b"3\n4\n").unwrap();
        assert_eq!(fs::read_to_string(second.path(1)).unwrap(), "1\n2\n3\n4\n");
        assert_eq!((second.number, fs::read_dir(dir.path()).unwrap().count()), (3, 3));
        // Another process removes the file.
        fs::remove_file(second.path(1)).unwrap();
        let mut third = files();
        third.open(Some((1, 4)), None).unwrap();
        assert_eq!((third.number, third.length), (4, 0));
    }

    fn files_in(folder: PathBuf) -> RotatingFiles {
        RotatingFiles::new(folder, JsonLinesLog::default())
    }

    #[test]
    fn cut_lines_stay_until_each_has_come_again() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("00000001.jsonl");
        fs::write(&log, "1\n1\n1\n2\n{\"torn").unwrap();
        // Each batch follows a crash.
        for (length, batch, file_count) in [(2, "2\n", 2), (4, "1\n", 2), (6, "1\n", 1)] {
            let mut files = files_in(dir.path().into());
            files.open(Some((1, length)), None).and_then(|()| files.append(batch.as_bytes())).unwrap();
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), file_count, "at {length}");
        }
        assert_eq!(fs::read_to_string(log).unwrap(), "1\n2\n1\n1\n");
    }

    #[test]
    fn externally_rotated_file_gets_no_more_lines() {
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
    fn replaced_file_is_not_truncated() {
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
