//! Rejects a data folder whose `formats.json` lists a newer major version for a file without a version field.
//!
//! A release that changes such a file incompatibly records the new version in `formats.json`, such as `{"keys":
//! "2.0"}`. A format that is not listed there has major version 1, so this release does not write the file.

use std::{collections::BTreeMap, io, path::Path};

use kailash_core::{Error, FormatVersion, Result};

use crate::files::open_regular;

const FILE: &str = "formats.json";

const HOST_ID: FormatVersion = FormatVersion::new(1, 0);
/// 1.1 adds kinds of hashes; 1.2 the panels of a key.
const KEYS: FormatVersion = FormatVersion::new(1, 2);
const KEY_RESTRICTIONS: FormatVersion = FormatVersion::new(1, 0);
const KEYS_REQUIRED: FormatVersion = FormatVersion::new(1, 0);
const AUDIT: FormatVersion = FormatVersion::new(1, 0);
const RESUMED: FormatVersion = FormatVersion::new(1, 0);
const CLOCK: FormatVersion = FormatVersion::new(1, 0);
/// 1.1 adds the text of a workflow.
const WORKFLOWS: FormatVersion = FormatVersion::new(1, 1);
/// 1.1 marks a flow whose host has left its rollout; 1.2 one that was renamed.
const FLOWS: FormatVersion = FormatVersion::new(1, 2);
/// 1.1 lists in the map what a new member needs.
const CLUSTER: FormatVersion = FormatVersion::new(1, 1);
/// 1.1 stores the parameters of records verbatim; 1.2 has flows whose nodes or links have changed.
const PLACED: FormatVersion = FormatVersion::new(1, 2);
const RESOURCES: FormatVersion = FormatVersion::new(1, 0);
const WARMING: FormatVersion = FormatVersion::new(1, 1);
const ARTIFACTS: FormatVersion = FormatVersion::new(1, 0);
/// 1.1 adds unproven versions, and the marks of removed flows; 1.2 adds sets; 1.3 their functions, and the mark
/// of a hub; 1.4 the entry of a function; 1.5 the outages of a step, and the version of a set's program.
const ROLLOUTS: FormatVersion = FormatVersion::new(1, 5);
/// 1.1 adds `overlap` and `missed`. An earlier release does not run a schedule that has one of them.
const SCHEDULES: FormatVersion = FormatVersion::new(1, 1);
/// 1.1 tells a backup from a copy, and marks flows and replicas too.
const ORIGIN: FormatVersion = FormatVersion::new(1, 1);
const LINK_KEY: FormatVersion = FormatVersion::new(1, 0);

const FORMATS: [(&str, FormatVersion); 18] = [
    ("host-id", HOST_ID),
    ("keys", KEYS),
    ("key-restrictions", KEY_RESTRICTIONS),
    ("keys-required", KEYS_REQUIRED),
    ("audit", AUDIT),
    ("resumed", RESUMED),
    ("clock", CLOCK),
    ("workflows", WORKFLOWS),
    ("flows", FLOWS),
    ("cluster", CLUSTER),
    ("placed", PLACED),
    ("resources", RESOURCES),
    ("warming", WARMING),
    ("artifacts", ARTIFACTS),
    ("rollouts", ROLLOUTS),
    ("schedules", SCHEDULES),
    ("origin", ORIGIN),
    ("link-key", LINK_KEY),
];

/// Checks that this release can read the data folder. Ignores unknown formats, because this release never opens their
/// files. Blocks.
///
/// # Errors
/// Code `format.newer`.
pub fn check(data: &Path) -> Result<()> {
    let path = data.join(FILE);
    let read = open_regular(&path).and_then(|file| Ok(serde_json::from_reader(io::BufReader::new(file))?));
    let stored: BTreeMap<String, FormatVersion> = match read {
        Ok(stored) => stored,
        Err(error) => {
            // One damaged file must not stop a host.
            if !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) {
                tracing::warn!(
                    target: "kailash::host::formats",
                    file = %path.display(),
                    %error,
                    "cannot read the format versions; assuming major version 1"
                );
            }
            return Ok(());
        }
    };
    for (name, supported) in FORMATS {
        if let Some(written) = stored.get(name).filter(|written| supported.check(**written).is_err()) {
            let message =
                format!("`{name}` is stored in format {written}, and this release reads up to {supported}");
            return Err(Error::invalid("format.newer", message)
                .at(path.display().to_string())
                .with_hint("use the newer Kailash that wrote this data folder, or restore a backup"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_a_newer_major_of_a_known_format_is_rejected() {
        let data = tempfile::tempdir().unwrap();
        check(data.path()).unwrap();
        let checked = |text: &str| {
            fs::write(data.path().join(FILE), text).unwrap();
            check(data.path())
        };
        for text in [r#"{"keys": "1.7", "models": "3.0"}"#, "", "{"] {
            checked(text).unwrap();
        }
        let error = checked(r#"{"audit": "1.0", "keys": "2.0"}"#).unwrap_err();
        assert_eq!(error.code(), "format.newer");
        assert!(error.message().contains("`keys` is stored in format 2.0"), "{error}");
    }
}
