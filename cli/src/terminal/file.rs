//! Writes the output of a command to stdout, or atomically to a file.

use std::{
    fs::{self, OpenOptions},
    io::Write,
    path::Path,
};

use anyhow::{Context, Result};
use kailash_nodes::AtomicFile;

use crate::terminal::term::out;

/// Writes `text` to a temporary file and renames it to `path`. Writes to stdout if there is no path.
pub(crate) fn write(path: Option<&Path>, text: &str) -> Result<()> {
    let Some(path) = path.filter(|path| path.as_os_str() != "-") else {
        let mut out = out();
        out.write_all(text.as_bytes())?;
        return Ok(out.flush()?);
    };
    let context = || format!("cannot write `{}`", path.display());
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
        // Write to a device or pipe directly; never replace it.
        let mut device = OpenOptions::new().write(true).open(path).with_context(context)?;
        return device.write_all(text.as_bytes()).with_context(context);
    }
    let mut file = AtomicFile::create(path)?;
    file.write_all(text.as_bytes()).with_context(context)?;
    Ok(file.commit()?)
}
