//! Orders the versions of programs by the rules of Semantic Versioning.

/// What stands between two dots. A number precedes a word.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Identifier<'v> {
    Number(u64),
    Word(&'v str),
}

/// Returns whether `version` precedes `other`.
pub(super) fn is_earlier(version: &str, other: &str) -> bool {
    rank(version) < rank(other)
}

/// Returns the numbers of the release, whether this is the release itself, and the name of its prerelease.
fn rank(version: &str) -> (Vec<u64>, bool, Vec<Identifier<'_>>) {
    let (version, _build) = version.split_once('+').unwrap_or((version, ""));
    let (release, prerelease) = version.split_once('-').unwrap_or((version, ""));

    let numbers = release.split('.').map_while(|part| part.parse().ok());
    let name = prerelease.split('.').map(|part| match part.parse() {
        Ok(number) => Identifier::Number(number),
        Err(_) => Identifier::Word(part),
    });
    (numbers.collect(), prerelease.is_empty(), name.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prereleases_precede_their_release() {
        let ordered =
            ["0.9.0", "0.10.0-1", "0.10.0-beta", "0.10.0-rc.2", "0.10.0-rc.10", "0.10.0", "0.10.1-rc.1"];

        for (index, version) in ordered.iter().enumerate() {
            for (other_index, other) in ordered.iter().enumerate() {
                assert_eq!(is_earlier(version, other), index < other_index, "{version} and {other}");
            }
        }
    }

    #[test]
    fn build_does_not_count() {
        assert!(!is_earlier("1.0.0+1-a", "1.0.0+2"));
    }
}
