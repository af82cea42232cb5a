//! A block: a file that never changes, with samples or summaries of one day or one month.
//!
//! ```text
//! chunks and summaries of 128 series │ their index page │ ... │ directory of the pages │ footer
//! ```
//! Series are in the order of their names. Each piece has a checksum where it is referred to, so a damaged byte loses one
//! chunk, one page of series, or at worst this block. No block refers to another file.

mod index;
mod name;
mod reader;
mod writer;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use kailash_core::{FormatVersion, Text};

use self::index::Piece;
pub(super) use self::{
    index::{ChunkPlace, Entry},
    name::{BlockKind, BlockName},
    reader::BlockReader,
    writer::BlockWriter,
};
use super::sample::Micros;

/// 2.0 adds the blocks of a month, and numbers that are stored as steps.
pub(super) const FORMAT: FormatVersion = FormatVersion::new(2, 0);

/// The last bytes of a block.
const MAGIC: [u8; 4] = *b"KHIS";

/// The footer has the length and the checksum of the directory, and the magic bytes.
const FOOTER_BYTES: u64 = 12;

/// The extension that a block gets in addition while it is written.
pub(super) const UNFINISHED: &str = "new";

/// The extension that a block gets in addition when it is set aside.
pub(super) const DAMAGED: &str = "damaged";

/// What is in memory of a block.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) name: BlockName,
    path: PathBuf,
    pub(super) bytes: u64,
    /// When its newest samples were sealed, by the clock of that time.
    pub(super) sealed_at: Micros,
    /// The first name on each page of the index, and where that page is.
    pages: Vec<(Text, Piece)>,
    /// The first damage that a reader has found.
    damage: OnceLock<String>,
    is_retired: AtomicBool,
}

impl Block {
    pub(super) fn damage(&self) -> Option<&String> {
        self.damage.get()
    }

    /// Removes the file once no query reads it any more.
    pub(super) fn retire(&self) {
        self.is_retired.store(true, Relaxed);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(Relaxed)
    }

    /// Records that `part` of the block is lost, and returns the message for that.
    fn report_damage(&self, part: &str) -> String {
        let message = format!("the block {} is damaged, and lacks {part}", self.name);
        if self.damage.set(message.clone()).is_ok() {
            tracing::warn!(target: "kailash_edge::history", file = %self.path.display(), "{message}");
        }
        message
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if !self.is_retired() {
            return;
        }

        // A damaged file stays, so that the loss is still reported after a restart.
        let removed = match self.damage() {
            Some(_) => set_aside(&self.path),
            None => fs::remove_file(&self.path),
        };
        if let Err(error) = removed {
            tracing::warn!(target: "kailash_edge::history", file = %self.path.display(), %error, "cannot remove a block");
        }
    }
}

pub(super) fn set_aside(path: &Path) -> std::io::Result<()> {
    fs::rename(path, path.with_added_extension(DAMAGED))
}
