//! Sub-flows: documents that another one uses in place of a node, once or for each row of a table.
//!
//! ```text
//! meters: {type: Subflow, each: [a, b]}  ──expand──>  meters:a:read ──> meters:a:check
//!                                                     meters:b:read ──> meters:b:check
//! ```
//! The result is an ordinary document, so nothing after this step knows of sub-flows. A command expands a document where
//! its files are, and sends the result. Validation expands only those that are written inline, and opens no file.

mod expansion;
mod files;
mod folding;
mod instances;
mod node;
mod ports;
mod splice;
#[cfg(test)]
#[cfg(feature = "yaml")]
mod tests;

use std::{collections::HashSet, path::Path};

use self::expansion::Expansion;
pub use self::{
    files::SubflowFiles,
    folding::{Folded, fold},
    node::Subflow,
};
use crate::{
    Map, Registry, Value,
    validate::{Issue, Issues},
    workflow::Document,
};

/// What stands between the id of a sub-flow, the key of an instance, and the id of a node in it.
pub const SEPARATOR: char = ':';

/// The entry in the `extra` of an expanded document that lists its sub-flows and their instances by id.
const GROUPS: &str = "subflows";
/// The fields of such a group: the file of a sub-flow, and whether the group is one of its instances.
const FILE: &str = "file";
const IS_INSTANCE: &str = "instance";

/// Returns whether `document` has a sub-flow that is not expanded.
#[must_use]
pub fn is_used_in(document: &Document, registry: &Registry) -> bool {
    document.nodes.iter().any(|node| Subflow::is_type_of(node, registry))
}

/// Replaces each sub-flow of the `document` in `file` with its nodes. Adds the files that it reads to `files`. Blocks.
///
/// # Errors
/// The problems of a sub-flow or of its table, at places that `files` resolves.
pub fn expand(
    document: &mut Document,
    file: &Path,
    registry: &Registry,
    files: &mut SubflowFiles,
) -> Result<(), Issues> {
    Expansion::new(registry, files).expand_top(document, Some(file))
}

/// Like [`expand`], for a document that has come without files.
pub(crate) fn expand_inline(document: &mut Document, registry: &Registry) -> Result<(), Issues> {
    Expansion::new(registry, &mut SubflowFiles::default()).expand_top(document, None)
}

fn groups_of(document: &Document) -> Option<&Map> {
    document.extra.get(GROUPS).and_then(Value::as_map)
}

/// Returns the ids of the groups that the node `id` may be in, the outermost first.
fn prefixes_of(id: &str) -> impl DoubleEndedIterator<Item = &str> {
    id.match_indices(SEPARATOR).map(|(end, _)| &id[..end])
}

/// Keeps only the first of the issues that several instances have at the same place of their sub-flow.
pub(crate) fn drop_repeated_issues(document: &Document, issues: &mut Vec<Issue>) {
    let Some(groups) = groups_of(document) else { return };

    let mut seen = HashSet::new();
    issues.retain(|issue| {
        let Some(path) = issue.place.as_deref().and_then(|place| place.strip_prefix("nodes.")) else {
            return true;
        };
        let mut shared_path = String::new();
        let mut message = issue.message.clone();
        let mut start = 0;
        for prefix in prefixes_of(path) {
            if groups.get(prefix).is_some_and(|group| group.get(IS_INSTANCE).is_some()) {
                message = issue.message.replace(prefix, "");
            } else {
                shared_path.push_str(&path[start..=prefix.len()]);
            }
            start = prefix.len() + 1;
        }
        shared_path.push_str(&path[start..]);
        seen.insert((issue.code.clone(), shared_path, message))
    });
}
