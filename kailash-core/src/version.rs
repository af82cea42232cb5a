//! Format versions of documents, journals, frames and tasks.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Error, Result};

/// A format version, `major.minor`. Readers reject a newer major version; see `guides/formats.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FormatVersion {
    /// Incremented when older readers can no longer read the format.
    pub major: u16,
    /// Incremented for backward-compatible additions.
    pub minor: u16,
}

impl FormatVersion {
    /// Creates the version `major.minor`.
    #[must_use]
    pub const fn new(major: u16, minor: u16) -> Self {
        Self { major, minor }
    }

    /// Checks that a reader of version `self` can read stored data of version `written`. Stored data is never too old.
    ///
    /// # Errors
    /// Code `format.newer`.
    pub fn check(self, written: Self) -> Result<()> {
        if written.major > self.major {
            let error = Error::invalid("format.newer", format!("format {written} is newer than {self}"));
            return Err(error.with_hint("use a newer Kailash"));
        }
        Ok(())
    }

    /// Checks that a process of version `self` can read a message of version `written`. The message must have the same
    /// major version or the previous one.
    ///
    /// # Errors
    /// Code `format.newer` or `format.too_old`.
    pub fn check_message(self, written: Self) -> Result<()> {
        self.check(written)?;
        if self.major - written.major > 1 {
            let error = Error::invalid("format.too_old", format!("format {written} is too old for {self}"));
            return Err(error.with_hint("upgrade the process that sent it"));
        }
        Ok(())
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl FromStr for FormatVersion {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let (major, minor) = text.split_once('.')?;
            Some(Self::new(major.parse().ok()?, minor.parse().ok()?))
        };
        parse().ok_or_else(|| {
            Error::invalid("format.version", format!("`{text}` is not of the form major.minor"))
        })
    }
}

impl Serialize for FormatVersion {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for FormatVersion {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_accepts_old_data_and_rejects_newer_major() {
        let reader = FormatVersion::new(3, 1);
        for (major, minor) in [(0, 0), (1, 0), (2, 9), (3, 7)] {
            reader.check(FormatVersion::new(major, minor)).unwrap();
        }
        assert_eq!(reader.check(FormatVersion::new(4, 0)).unwrap_err().code(), "format.newer");
    }

    #[test]
    fn check_message_accepts_previous_major() {
        let check = |major| FormatVersion::new(3, 1).check_message(FormatVersion::new(major, 7));
        assert!(check(2).is_ok() && check(3).is_ok());
        assert_eq!(check(4).unwrap_err().code(), "format.newer");
        assert_eq!(check(1).unwrap_err().code(), "format.too_old");
    }
}
