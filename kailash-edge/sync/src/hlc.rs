//! A hybrid logical clock, which stays close to the wall clock and never goes back (S. Kulkarni, M. Demirbas et al.,
//! "Logical Physical Clocks", OPODIS 2014).

use std::fmt;

use serde::{Deserialize, Serialize};

/// A hybrid logical timestamp. In a cluster, timestamps follow the order of its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Hlc {
    /// The latest time that any member has reported, in milliseconds since 1970-01-01T00:00:00Z.
    pub millis: u64,
    /// Orders timestamps with the same milliseconds.
    pub logical: u32,
}

impl Hlc {
    /// Returns the next timestamp, given the wall clock reading `millis`.
    #[must_use]
    pub fn next(self, millis: u64) -> Self {
        if millis > self.millis {
            return Self { millis, logical: 0 };
        }
        match self.logical.checked_add(1) {
            Some(logical) => Self { logical, ..self },
            None => Self { millis: self.millis + 1, logical: 0 },
        }
    }
}

impl fmt::Display for Hlc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.millis, self.logical)
    }
}
