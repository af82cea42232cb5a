//! Which name of an expression is absent where it is evaluated.

use std::collections::HashSet;

use super::convert::{EntryView, MapView};
use crate::{Map, nearest};

/// The names that an expression can use.
pub trait Names {
    /// Whether there is a value under `name`.
    fn has(&self, name: &str) -> bool;
    /// The name that is spelled most like `name`.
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

impl Names for MapView {
    fn has(&self, name: &str) -> bool {
        self.0.has(name)
    }

    fn like(&self, name: &str) -> Option<String> {
        self.0.like(name)
    }
}

impl Names for EntryView {
    fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    fn like(&self, name: &str) -> Option<String> {
        let entries = self.value.as_map().into_iter().flat_map(Map::keys);
        nearest(name, entries.map(|key| &**key).chain([self.name])).map(str::to_owned)
    }
}

/// A name without a value.
pub struct Absent {
    /// The name.
    pub name: String,
    like: Option<String>,
}

impl Absent {
    /// What to do about it.
    #[must_use]
    pub fn hint(&self) -> String {
        match &self.like {
            Some(like) => format!("did you mean `{like}`?"),
            None => format!(
                "`{0}|default(0)` or `{0} is defined` allow for a value that may be absent",
                self.name
            ),
        }
    }
}

/// How many absent names are considered for an error.
const MAX_SEARCHED: usize = 256;

/// What the engine knows by itself.
const GLOBALS: [&str; 3] = ["dict", "namespace", "range"];

/// The first of the names that `source` uses which is absent and not allowed to be.
#[must_use]
pub fn absent_name(used: HashSet<String>, source: &str, names: &dyn Names) -> Option<Absent> {
    let absent = used.into_iter().filter(|name| !names.has(name) && !GLOBALS.contains(&name.as_str()));
    let mut absent: Vec<String> = absent.collect();
    // Each name is searched for in the whole source.
    absent.sort_unstable();
    absent.truncate(MAX_SEARCHED);
    let placed = absent.into_iter().filter_map(|name| Some((unguarded(source, &name)?, name)));
    let (_, name) = placed.min()?;
    let like = names.like(&name);
    Some(Absent { name, like })
}

/// Where `name` stands in `source` without a test or default behind it.
fn unguarded(source: &str, name: &str) -> Option<usize> {
    let is_part = |sign: char| sign.is_alphanumeric() || sign == '_' || sign == '.';
    source.match_indices(name).map(|(at, _)| at).find(|at| {
        let rest = &source[at + name.len()..];
        let is_whole =
            !source[..*at].ends_with(is_part) && !rest.starts_with(|sign| is_part(sign) && sign != '.');
        let behind = rest.trim_start();
        let filter = behind.strip_prefix('|').map_or("", str::trim_start);
        is_whole && !behind.starts_with("is ") && !filter.starts_with("default") && !filter.starts_with("d(")
    })
}
