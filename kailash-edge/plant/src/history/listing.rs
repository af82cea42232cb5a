//! The list of the series of a history.

use kailash_core::{Error, Result, Text};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Point;

/// What a history has.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "HistoryListing")]
pub struct Listing {
    /// The series that match, by name.
    pub series: Vec<ListedSeries>,
    /// The size of all blocks.
    pub bytes: u64,
    /// A message for each block that is known to be damaged, for a failure to merge or remove blocks, and for a flow that
    /// has not run again after a crash.
    pub damage: Vec<String>,
}

impl Listing {
    /// Returns the names of its series, which were listed for `pattern`.
    ///
    /// # Errors
    /// Code `history.unknown` if there is none. Its hint names damage that may have taken them.
    pub fn into_names(mut self, pattern: &str) -> Result<Vec<Text>> {
        if self.series.is_empty() {
            return Err(self.damage.pop().into_iter().fold(unknown_series(pattern), Error::with_hint));
        }
        Ok(self.series.into_iter().map(|series| series.name).collect())
    }
}

/// A series with its newest sample.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListedSeries {
    /// The name.
    pub name: Text,
    /// The newest sample.
    #[serde(flatten)]
    pub newest: Point,
}

/// Returns the error for a `name` that matches no series.
#[must_use]
pub fn unknown_series(name: &str) -> Error {
    Error::missing("history.unknown", format!("the history has no series `{name}`"))
        .with_hint("`kailash history` lists the series")
}
