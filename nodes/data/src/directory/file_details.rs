//! File details for `FileSearch`: metadata from the file system and a content sample.

use std::{
    fs::{File, OpenOptions},
    io::Read,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
    time::SystemTime,
};

use kailash_core::{Map, Value, exec::Timestamp, path_text};

use kailash_nodes_kit::media_type;

const MEGABYTE: f64 = 1_048_576.0;
const SECONDS_PER_DAY: f64 = 86_400.0;
/// Number of characters that are sampled from a text file, and number included in the output.
const SAMPLE_CHARS: usize = 1024;
const PREVIEW_CHARS: usize = 200;

/// The number of days since a file was modified.
pub(super) struct FileAge(pub(super) f64);

impl FileAge {
    /// Returns the age of the file at `path`, if available. Blocks.
    #[expect(clippy::disallowed_methods, reason = "file times come from the system clock")]
    pub(super) fn from_path(path: &Path) -> Option<Self> {
        let modified = std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok()?;
        let age = SystemTime::now().duration_since(modified).unwrap_or_default();
        Some(Self(age.as_secs_f64() / SECONDS_PER_DAY))
    }
}

/// Collects the details of the file at `path`. The output refers to it as `display_path`. Blocks.
pub(super) fn collect(display_path: &Path, path: &Path, with_metadata: bool) -> Map {
    let display_path = display_path.strip_prefix(".").unwrap_or(display_path);
    let text = |path: &Path| path_text::encode(path).into_owned();
    let mut file = Map::new();
    file.insert("type", "file");
    file.insert("path", text(display_path));
    file.insert("name", text(display_path.file_name().unwrap_or_default().as_ref()));
    let directory = display_path.parent().filter(|parent| !parent.as_os_str().is_empty());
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
    #[expect(clippy::cast_precision_loss, reason = "the size in megabytes is only for display")]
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
    let extension = |path: &Path| path.extension().map(|suffix| path_text::encode(suffix).to_lowercase());
    let outer_extension = extension(path);
    let encoding = match outer_extension.as_deref() {
        Some("gz") => Some("gzip"),
        Some("bz2") => Some("bzip2"),
        Some("xz") => Some("xz"),
        _ => None,
    };
    // The type of a compressed file is that of its content.
    let mime = if encoding.is_some() {
        media_type::from_path(&path.with_extension(""))
    } else {
        media_type::from_path(path)
    };
    file.insert("mime_type", mime);
    file.insert("encoding", encoding);
    file.insert("extension", outer_extension.map_or_else(String::new, |suffix| format!(".{suffix}")));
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

/// Adds a sample from the start of a text file.
fn add_sample(file: &mut Map, path: &Path) {
    let mut bytes = Vec::new();
    // A UTF-8 character has at most 4 bytes.
    if File::open(path).and_then(|file| file.take(4 * SAMPLE_CHARS as u64).read_to_end(&mut bytes)).is_err() {
        return;
    }
    let text = String::from_utf8_lossy(&bytes).replace('\u{fffd}', "").replace("\r\n", "\n");
    let sample: String = text.chars().take(SAMPLE_CHARS).collect();
    let length = sample.chars().count();
    file.insert("line_count", sample.lines().count());
    file.insert("character_count", length);
    let preview: Value = match length {
        0..=PREVIEW_CHARS => sample.into(),
        _ => format!("{}...", sample.chars().take(PREVIEW_CHARS).collect::<String>()).into(),
    };
    file.insert("content_sample", preview);
}
