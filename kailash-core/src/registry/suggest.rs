//! Finds the most similar name, for "did you mean" hints.

/// A longer text is no misspelt name, and a comparison takes the product of both lengths.
const MAX_NAME_BYTES: usize = 256;

/// Returns the candidate most similar to `name`, if it is similar enough to suggest (Jaro-Winkler similarity, Winkler
/// 1990).
pub fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > MAX_NAME_BYTES {
        return None;
    }
    let lowercase = name.to_lowercase();
    candidates
        .into_iter()
        .filter(|candidate| candidate.len() <= MAX_NAME_BYTES)
        .map(|candidate| (strsim::jaro_winkler(&lowercase, &candidate.to_lowercase()), candidate))
        .filter(|(similarity, _)| *similarity > 0.8)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, candidate)| candidate)
}

/// Returns the candidate that `name` equals but for a slip: other capitals or separators, and at most one wrong, missing
/// or swapped letter, or two in a long name. It is stricter than [`nearest`], because a match refuses the name.
pub(super) fn misspelling_of<'a>(
    name: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    if name.len() > MAX_NAME_BYTES {
        return None;
    }
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let name = letters(name);
    let allowed = match name.len() {
        0..4 => 0,
        4..10 => 1,
        _ => 2,
    };

    let distances =
        candidates.into_iter().map(|candidate| (strsim::osa_distance(&name, &letters(candidate)), candidate));
    let (distance, candidate) = distances.min()?;
    (distance <= allowed).then_some(candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_finds_the_name_behind_a_typo() {
        let names = ["CSVReader", "CSVWriter", "Switch"];
        assert_eq!(nearest("CsvRaeder", names), Some("CSVReader"));
        assert_eq!(nearest("swich", names), Some("Switch"));
        assert_eq!(nearest("Quantum", names), None);
    }

    #[test]
    fn long_texts_are_not_compared() {
        let long = "a".repeat(MAX_NAME_BYTES + 1);
        assert_eq!(nearest(&long, [&long[1..]]), None);
        assert_eq!(nearest(&long[1..], [long.as_str()]), None);
    }

    #[test]
    fn misspelling_is_a_slip_and_not_another_word() {
        let names = ["confidence_threshold", "edge_node", "key"];

        assert_eq!(misspelling_of("confidence_treshold", names), Some("confidence_threshold"));
        assert_eq!(misspelling_of("edgeNode", names), Some("edge_node"));
        assert_eq!(misspelling_of("egde_node", names), Some("edge_node"));
        assert_eq!(misspelling_of("edge_region", names), None);
        assert_eq!(misspelling_of("day", names), None);
    }
}
