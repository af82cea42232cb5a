//! Compares the stored formats of two programs.

use std::collections::BTreeMap;

use kailash_core::{Error, FormatVersion, Result};

/// A test keeps its table equal to the constants of all crates.
const GUIDE: &str = include_str!("../../../../guides/formats.md");

/// The number of each stored format, as `kailash upgrade --formats` prints it.
pub(super) type StoredFormats = BTreeMap<String, FormatVersion>;

pub(super) fn own() -> StoredFormats {
    let entry = |row: &str| {
        let (name, rest) = row.strip_prefix("| `")?.split_once('`')?;
        let (number, _) = rest.split(" | ").nth(2)?.strip_prefix('[')?.split_once(']')?;
        Some((name.to_owned(), number.parse().ok()?))
    };
    GUIDE.lines().take_while(|line| !line.starts_with("## Messages")).filter_map(entry).collect()
}

/// Checks that each program opens what the other stores. It does if their majors agree; a missing format has major 1.
pub(super) fn check(own: &StoredFormats, new: &StoredFormats) -> Result<()> {
    let major = |formats: &StoredFormats, name: &str| formats.get(name).map_or(1, |format| format.major);
    let message = if let Some(name) = own.keys().find(|name| major(new, name) < major(own, name)) {
        format!("the new program cannot read `{name}` in the format {}, which this one stores", own[name])
    } else if let Some(name) = new.keys().find(|name| major(new, name) > major(own, name)) {
        format!(
            "the new program stores `{name}` in the format {}, from which there is no way back",
            new[name]
        )
    } else {
        return Ok(());
    };
    Err(Error::invalid("upgrade.formats", message)
        .with_hint("save the data with `kailash backup`, and run `kailash upgrade --force`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_of_the_guide_is_a_format() {
        let table = GUIDE
            .lines()
            .skip_while(|line| !line.starts_with("| `"))
            .take_while(|line| line.starts_with('|'));
        assert_eq!(own().len(), table.count());
        assert_eq!(own()["document-short"], FormatVersion::new(2, 0));
    }

    #[test]
    fn only_another_major_is_refused() {
        let formats = |text: &str| serde_json::from_str::<StoredFormats>(text).unwrap();
        let own = formats(r#"{"keys": "1.1", "short": "2.0"}"#);
        check(&own, &formats(r#"{"keys": "1.0", "short": "2.3", "later": "1.0"}"#)).unwrap();
        for (new, cause) in [
            (r#"{"keys": "1.1"}"#, "cannot read `short`"),
            (r#"{"keys": "2.0", "short": "2.0"}"#, "no way back"),
        ] {
            assert!(check(&own, &formats(new)).unwrap_err().message().contains(cause));
        }
    }
}
