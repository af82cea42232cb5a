//! Small things that hosts keep: files that appear whole or not at all, and what nobody can guess.

use std::{fmt::Write as _, io::Write as _, path::Path};

use kailash_core::{Error, Result};
use kailash_nodes::AtomicFile;

/// Writes a file for its owner alone, whole or not at all. Blocks.
pub(crate) fn whole_file(path: &Path, content: &[u8]) -> Result<()> {
    let mut file = AtomicFile::private(path)?;
    file.write_all(content).map_err(|error| Error::io(path, error))?;
    file.commit()
}

/// Removes what [`whole_file`] left in the data folder when a process was killed. Blocks.
pub(super) fn remove_abandoned_files(data: &Path) {
    AtomicFile::remove_abandoned(data);
    let folders = ["workflows", "flows"].into_iter().flat_map(|name| std::fs::read_dir(data.join(name)));
    folders.flatten().flatten().for_each(|folder| AtomicFile::remove_abandoned(&folder.path()));
}

/// `N` random bytes of the system's generator, in hex.
///
/// # Errors
/// A system without randomness.
pub fn random_hex<const N: usize>() -> Result<String> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| Error::internal(format!("no randomness: {error}")))?;
    let mut hex = String::with_capacity(2 * N);
    for byte in bytes {
        write!(hex, "{byte:02x}").map_err(|error| Error::internal(error.to_string()))?;
    }
    Ok(hex)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn abandoned_files_are_removed_wherever_a_host_writes_whole_files() {
        let data = tempfile::tempdir().unwrap();
        let folders = ["", "workflows/a", "flows/b"].map(|folder| data.path().join(folder));
        for folder in &folders {
            fs::create_dir_all(folder).unwrap();
            whole_file(&folder.join("kept.json"), b"{}").unwrap();
            fs::write(folder.join(".kailash-Ab12Cd34Ef56Gh78Ij90.tmp"), "{").unwrap();
        }
        remove_abandoned_files(data.path());
        for folder in &folders {
            assert!(
                folder.join("kept.json").exists()
                    && !folder.join(".kailash-Ab12Cd34Ef56Gh78Ij90.tmp").exists()
            );
        }
    }
}
