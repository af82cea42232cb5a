//! Type names state role and subject.

use std::collections::BTreeMap;

use crate::language::files;

const BANNED: &str = "Ask Asked Book Done Ended Found Given Happened Hearing How Keeper Kept Known Learnt Look Noted Past \
                      Place Room Said Scribe Seat Standing Taken Told Word";

/// Names that any number of private modules may use.
const MAY_REPEAT: [&str; 4] = ["Args", "Error", "Inner", "State"];

/// Returns the name of the type that `line` defines.
fn defined_type(line: &str) -> Option<&str> {
    let line = line.trim_start();
    let line =
        if line.starts_with("pub(") { line.split_once(") ")?.1 } else { line.trim_start_matches("pub ") };
    let (keyword, rest) = line.split_once(' ')?;
    let name = rest.split(|c: char| !c.is_alphanumeric()).next()?;
    (["struct", "enum", "trait", "type"].contains(&keyword) && name.starts_with(char::is_uppercase))
        .then_some(name)
}

#[test]
fn definitions_are_recognised() {
    assert_eq!(defined_type("    pub(in crate::host) struct Told<'a> {"), Some("Told"));
    assert_eq!(defined_type("pub enum Kept {"), Some("Kept"));
    assert_eq!(defined_type("// a struct Told"), None);
}

#[test]
fn no_type_has_a_banned_name() {
    let mut violations = Vec::new();
    for (path, text) in files(&["rs"]) {
        let names = text.lines().filter_map(defined_type);
        let banned = names.filter(|name| BANNED.split(' ').any(|banned| banned == *name));
        violations.extend(banned.map(|name| format!("{path}: {name}")));
    }
    assert!(violations.is_empty(), "name these types by role and subject: {violations:#?}");
}

#[test]
fn at_most_two_types_of_a_crate_share_a_name() {
    let sources = files(&["rs"]);
    let mut definitions: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (path, text) in &sources {
        let Some((package, _)) = path.split_once("src/") else { continue };
        // Aliases and associated types define no type of their own.
        let lines = text.lines().filter(|line| !line.contains("type "));
        for name in lines.filter_map(defined_type).filter(|name| !MAY_REPEAT.contains(name)) {
            definitions.entry((package, name)).or_default().push(path);
        }
    }
    definitions.retain(|_, paths| paths.len() > 2);
    assert!(definitions.is_empty(), "add the subject to these names: {definitions:#?}");
}
