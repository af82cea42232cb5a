//! What the system and its first bytes say of a file.

use std::{
    fs::{File, OpenOptions},
    io::Read,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
    time::SystemTime,
};

use kailash_core::{Map, Value, exec::Timestamp, path_text};

use super::mime;

const MEGABYTE: f64 = 1_048_576.0;
const SECONDS_OF_A_DAY: f64 = 86_400.0;
/// How many characters of a text are looked at, and how many are shown.
const SAMPLE: usize = 1024;
const SHOWN: usize = 200;

/// How many days ago a file was changed.
pub(super) struct Age(pub(super) f64);

impl Age {
    /// The age of the file at `path`, if it can be told. Blocks.
    #[expect(clippy::disallowed_methods, reason = "times of files are those of the system's clock")]
    pub(super) fn of(path: &Path) -> Option<Self> {
        let changed = std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok()?;
        let age = SystemTime::now().duration_since(changed).unwrap_or_default();
        Some(Self(age.as_secs_f64() / SECONDS_OF_A_DAY))
    }
}

/// The details of the file at `path`, which the document calls `told`. Blocks.
pub(super) fn of(told: &Path, path: &Path, with_metadata: bool) -> Map {
    let told = told.strip_prefix(".").unwrap_or(told);
    let text = |path: &Path| path_text::encode(path).into_owned();
    let mut file = Map::new();
    file.insert("type", "file");
    file.insert("path", text(told));
    file.insert("name", text(told.file_name().unwrap_or_default().as_ref()));
    let directory = told.parent().filter(|parent| !parent.as_os_str().is_empty());
    file.insert("directory", directory.map_or_else(|| ".".to_owned(), text));
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) => {
            file.insert("error", error.to_string());
            file.insert("accessible", false);
            return file;
        }
    };
    file.insert("size_bytes", metadata.len());
    #[expect(clippy::cast_precision_loss, reason = "a size in megabytes is for people")]
    file.insert("size_mb", metadata.len() as f64 / MEGABYTE);
    for (name, seconds) in
        [("created", metadata.ctime()), ("modified", metadata.mtime()), ("accessed", metadata.atime())]
    {
        file.insert(format!("{name}_timestamp"), seconds);
        let date = Timestamp::from_unix_millis(seconds.saturating_mul(1000));
        file.insert(format!("{name}_date"), date.to_string());
    }
    if with_metadata {
        add_metadata(&mut file, path, metadata.permissions().mode());
    }
    file
}

fn add_metadata(file: &mut Map, path: &Path, mode: u32) {
    let extension = |path: &Path| path.extension().map(|end| path_text::encode(end).to_lowercase());
    let own = extension(path);
    let encoding = match own.as_deref() {
        Some("gz") => Some("gzip"),
        Some("bz2") => Some("bzip2"),
        Some("xz") => Some("xz"),
        _ => None,
    };
    // The type of a compressed file is that of its content.
    let mime = if encoding.is_some() { mime::of(&path.with_extension("")) } else { mime::of(path) };
    file.insert("mime_type", mime);
    file.insert("encoding", encoding);
    file.insert("extension", own.map_or_else(String::new, |end| format!(".{end}")));
    file.insert("permissions", format!("{:03o}", mode & 0o777));
    file.insert("is_readable", File::open(path).is_ok());
    file.insert("is_writable", OpenOptions::new().write(true).open(path).is_ok());
    file.insert("is_executable", mode & 0o111 != 0);
    let link = std::fs::read_link(path).ok();
    file.insert("is_symlink", link.is_some());
    if let Some(target) = link {
        file.insert("link_target_exists", target.exists());
        file.insert("link_target", path_text::encode(&target).into_owned());
    }
    if mime.is_some_and(|mime| mime.starts_with("text/")) && encoding.is_none() {
        add_sample(file, path);
    }
}

/// Adds the beginning of a text.
fn add_sample(file: &mut Map, path: &Path) {
    let mut bytes = Vec::new();
    // A character has 4 bytes at most.
    if File::open(path).and_then(|file| file.take(4 * SAMPLE as u64).read_to_end(&mut bytes)).is_err() {
        return;
    }
    let text = String::from_utf8_lossy(&bytes).replace('\u{fffd}', "").replace("\r\n", "\n");
    let sample: String = text.chars().take(SAMPLE).collect();
    let length = sample.chars().count();
    file.insert("line_count", sample.lines().count());
    file.insert("character_count", length);
    let shown: Value = match length {
        0..=SHOWN => sample.into(),
        _ => format!("{}...", sample.chars().take(SHOWN).collect::<String>()).into(),
    };
    file.insert("content_sample", shown);
}
