//! Finds an undefined name in a source, for programs that evaluate it in an environment of their own.

use std::collections::HashSet;

use super::variables::GLOBALS;
use crate::{Map, nearest};

/// The names that are in scope for an expression.
pub trait Names {
    /// Whether `name` is defined.
    fn has(&self, name: &str) -> bool;
    /// Returns the defined name that is most similar to `name`.
    fn like(&self, name: &str) -> Option<String>;
}

impl Names for Map {
    fn has(&self, name: &str) -> bool {
        self.contains_key(name)
    }

    fn like(&self, name: &str) -> Option<String> {
        nearest(name, self.keys().map(|key| &**key)).map(str::to_owned)
    }
}

/// A name that an expression uses but that is not defined.
pub struct AbsentName {
    /// The name.
    pub name: String,
    suggestion: Option<String>,
}

impl AbsentName {
    /// Returns a hint for fixing the error.
    #[must_use]
    pub fn hint(&self) -> String {
        match &self.suggestion {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => {
                format!("use `{0}|default(0)` or `{0} is defined` for a value that may be absent", self.name)
            }
        }
    }
}

/// The maximum number of undefined names that are considered for an error.
const MAX_CANDIDATES: usize = 256;

/// Returns the first name in `source` that is undefined and not guarded by a test or default.
#[must_use]
pub fn absent_name(used: HashSet<String>, source: &str, names: &dyn Names) -> Option<AbsentName> {
    let absent = used.into_iter().filter(|name| !names.has(name) && !GLOBALS.contains(&name.as_str()));
    let mut absent: Vec<String> = absent.collect();
    // Limit the candidates, because each one requires a search of the whole source.
    absent.sort_unstable();
    absent.truncate(MAX_CANDIDATES);
    let positioned = absent.into_iter().filter_map(|name| Some((find_unguarded(source, &name)?, name)));
    let (_, name) = positioned.min()?;
    let suggestion = names.like(&name);
    Some(AbsentName { name, suggestion })
}

/// Returns the offset of the first use of `name` in `source` that no test or default follows.
fn find_unguarded(source: &str, name: &str) -> Option<usize> {
    let is_name_char = |c: char| c.is_alphanumeric() || c == '_' || c == '.';
    source.match_indices(name).map(|(offset, _)| offset).find(|offset| {
        let rest = &source[offset + name.len()..];
        let is_whole_name =
            !source[..*offset].ends_with(is_name_char) && !rest.starts_with(|c| is_name_char(c) && c != '.');
        let after = rest.trim_start();
        let filter = after.strip_prefix('|').map_or("", str::trim_start);
        is_whole_name
            && !after.starts_with("is ")
            && !filter.starts_with("default")
            && !filter.starts_with("d(")
    })
}
