//! The names of the classes of a model.

use std::path::Path;

use kailash_core::{Map, Result, Text, Value};
use kailash_nodes_kit::files;

const MAX_FILE_BYTES: u64 = 16 << 20;

/// The label of each class, by its number.
pub(super) struct ClassLabels(Vec<Text>);

impl ClassLabels {
    pub(super) fn new<'a>(labels: impl IntoIterator<Item = &'a str>) -> Self {
        Self(labels.into_iter().map(Text::from).collect())
    }

    /// Reads a file with one label in each line. Blocks.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let file = files::read(path, MAX_FILE_BYTES)?;
        Ok(Self::new(String::from_utf8_lossy(&file).trim_start_matches('\u{feff}').lines().map(str::trim)))
    }

    /// Reads the metadata `names` of an export by Ultralytics, which is a Python literal: `{0: 'person', 1: 'car'}`.
    pub(super) fn from_metadata(mut rest: &str) -> Self {
        let mut labels = Vec::new();
        while let Some(start) = rest.find(['\'', '"'])
            && let Some((label, after)) = rest[start + 1..].split_once(&rest[start..=start])
        {
            labels.push(label);
            rest = after;
        }
        Self::new(labels)
    }

    /// Returns the number of labels. Empty lines at the end of a file are none.
    pub(super) fn count(&self) -> usize {
        self.0.iter().rposition(|label| !label.is_empty()).map_or(0, |last| last + 1)
    }

    /// Adds `class` and `label` to a result. The label of a class without a name is its number.
    pub(super) fn add_to(&self, mut result: Map, class: usize) -> Value {
        result.insert("class", class);
        result.insert("label", self.0.get(class).cloned().unwrap_or_else(|| class.to_string().into()));
        result.into()
    }
}
