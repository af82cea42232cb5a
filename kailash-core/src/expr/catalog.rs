//! The names that a source may call, and warnings about other names.
//!
//! `catalog.tsv` also yields the reference page. Tests run its examples, and compare its names with the engine's.

use std::{collections::BTreeSet, sync::LazyLock};

use crate::{Error, nearest, validate::Issue};

/// The code of the warning about an unknown filter, function, method or test.
pub const UNKNOWN_NAME: &str = "expression.unknown";

/// The maximum number of warnings for one source.
const MAX_WARNINGS: usize = 10;

/// The syntax of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CallKind {
    Filter,
    Function,
    Method,
    Test,
}

impl CallKind {
    const ALL: [Self; 4] = [Self::Filter, Self::Function, Self::Method, Self::Test];

    fn noun(self) -> &'static str {
        match self {
            Self::Filter => "filter",
            Self::Function => "function",
            Self::Method => "method",
            Self::Test => "test",
        }
    }

    fn usage(self, name: &str) -> String {
        match self {
            Self::Filter => format!("x|{name}"),
            Self::Function => format!("{name}()"),
            Self::Method => format!("x.{name}()"),
            Self::Test => format!("x is {name}"),
        }
    }

    /// Returns the names of this kind. Every filter is also a function.
    pub(super) fn names(self) -> &'static BTreeSet<&'static str> {
        static NAMES: LazyLock<[BTreeSet<&str>; 4]> = LazyLock::new(|| {
            CallKind::ALL.map(|kind| {
                let applies = |kinds: &str| {
                    kinds.contains(kind.noun()) || kind == CallKind::Function && kinds.contains("filter")
                };
                rows()
                    .filter(|[kinds, ..]| applies(kinds))
                    .flat_map(|[_, names, ..]| names.split(' '))
                    .collect()
            })
        });
        &NAMES[self as usize]
    }
}

/// Returns the kinds, names, example, result and description of each entry.
pub(super) fn rows() -> impl Iterator<Item = [&'static str; 5]> {
    include_str!("catalog.tsv")
        .lines()
        .filter_map(|line| line.split('\t').collect::<Vec<_>>().try_into().ok())
}

/// Returns a warning for each of `calls` that names nothing.
pub(super) fn warnings(calls: &BTreeSet<(CallKind, String)>) -> Box<[Issue]> {
    let unknown = calls.iter().filter(|(kind, name)| !kind.names().contains(name.as_str()));
    let warning = |(kind, name): &(CallKind, String)| {
        Issue::warning(UNKNOWN_NAME, format!("there is no {} `{name}`", kind.noun())).hint(hint(*kind, name))
    };
    unknown.take(MAX_WARNINGS).map(warning).collect()
}

fn hint(kind: CallKind, name: &str) -> String {
    if let Some(other) = CallKind::ALL.into_iter().find(|other| other.names().contains(name)) {
        return format!("`{name}` is a {}: write `{}`", other.noun(), other.usage(name));
    }
    match (name, nearest(name, kind.names().iter().copied())) {
        ("append" | "extend" | "pop" | "update", _) => {
            "values never change: make a new one with `xs + [x]`, `xs[:-1]` or `a|combine(b)`".to_owned()
        }
        ("as_local" | "timestamp_local", _) => {
            "name the zone, as in `x|astimezone('Europe/Berlin')`".to_owned()
        }
        (_, Some(similar)) => format!("did you mean `{similar}`?"),
        (_, None) => "the expression reference of the manual lists all names".to_owned(),
    }
}

/// Adds the hint of the warning about the name that the engine reports as unknown in `error`.
pub(super) fn with_suggestion(error: Error, warnings: &[Issue]) -> Error {
    let name = error.message().trim_end_matches(" is unknown").rsplit(' ').next().unwrap_or_default();
    let quoted = format!("`{name}`");
    let warning = warnings.iter().find(|warning| warning.message.ends_with(&quoted));
    warning.and_then(|warning| warning.hint.clone()).into_iter().fold(error, Error::with_hint)
}

/// Adds a hint to a syntax error if `source` has an operator of another language.
pub(super) fn with_syntax_hint(error: Error, source: &str) -> Error {
    let spellings = [
        ("&&", "a and b"),
        ("||", "a or b"),
        ("&", "a|bitwise_and(b)"),
        ("<<", "a|shift_left(b)"),
        (">>", "a|shift_right(b)"),
    ];
    match spellings.into_iter().find(|(operator, _)| source.contains(operator)) {
        Some((operator, ours)) => error.with_hint(format!("for `a {operator} b` write `{ours}`")),
        None => error,
    }
}
