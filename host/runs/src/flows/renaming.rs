//! Finds the flow that a document continues, also when it renames that flow or undoes a renaming.

use std::collections::BTreeMap;

use kailash_core::Text;

/// Returns the one of `flows` that a document with `name` and `former_name` continues.
///
/// That is the flow of its name, or else of its former name. A document that undoes a renaming does not know the later
/// name, so the last choice is a flow that `may_return` to `name`.
#[doc(hidden)]
pub fn find_continued<'f, F>(
    flows: &'f BTreeMap<Text, F>,
    name: &str,
    former_name: Option<&str>,
    may_return: impl Fn(&Text, &F) -> bool,
) -> Option<(&'f Text, &'f F)> {
    for stated in [Some(name), former_name].into_iter().flatten() {
        if let Some(found) = flows.get_key_value(stated) {
            return Some(found);
        }
    }
    flows.iter().find(|(later_name, flow)| may_return(later_name, flow))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which of `flows`, each with its former name, the document `doors` continues, which was once `hatches`.
    fn continued(flows: &[(&str, &str)]) -> Option<Text> {
        let flows: BTreeMap<Text, &str> =
            flows.iter().map(|(name, former)| (Text::from(*name), *former)).collect();
        let found = find_continued(&flows, "doors", Some("hatches"), |_, former| *former == "doors");
        found.map(|(name, _)| name.clone())
    }

    #[test]
    fn own_name_comes_first_then_the_former_one_then_a_renaming_to_undo() {
        let flows = [("doors", ""), ("hatches", ""), ("gates", "doors"), ("belts", "rolls")];

        assert_eq!(continued(&flows).as_deref(), Some("doors"));
        assert_eq!(continued(&flows[1..]).as_deref(), Some("hatches"));
        assert_eq!(continued(&flows[2..]).as_deref(), Some("gates"));
        assert_eq!(continued(&flows[3..]), None);
    }
}
