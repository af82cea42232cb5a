//! Compares the labels and capabilities of a host with those that a workload requires.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::Text;

/// Returns the capabilities of `required` that are not in `own`.
pub(crate) fn missing_capabilities<'a>(
    own: &'a BTreeSet<Text>,
    required: impl IntoIterator<Item = &'a Text>,
) -> impl Iterator<Item = &'a Text> {
    required.into_iter().filter(|name| !own.contains(*name))
}

/// Returns each label of `required` that `own` lacks or sets differently: name, required value, own value.
pub(crate) fn mismatched_labels<'a>(
    own: &'a BTreeMap<Text, Text>,
    required: &'a BTreeMap<Text, Text>,
) -> impl Iterator<Item = (&'a Text, &'a Text, Option<&'a Text>)> {
    let labels = required.iter().map(|(label, value)| (label, value, own.get(label)));
    labels.filter(|(_, value, own)| *own != Some(*value))
}
