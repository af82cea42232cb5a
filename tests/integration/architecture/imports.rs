//! Forbids import cycles between the top-level modules of a crate, and imports that run upwards in the flow engine. Test
//! modules may import anything.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{is_punct, is_word, layered_crates};

/// The layers of the flow engine, from the bottom.
const FLOW_LAYERS: [&str; 5] =
    ["flow::storage", "flow::links", "flow::nodes", "flow::part", "flow::operations"];

/// A path as it is written, and the name that it binds in a `use`.
#[derive(Clone, Default)]
struct WrittenPath {
    segments: Vec<String>,
    name: String,
}

/// Expands the path or `use` tree at the start of `tokens`.
fn expand(tokens: &[TokenTree], mut path: WrittenPath) -> Vec<WrittenPath> {
    match tokens {
        [TokenTree::Group(list), ..] => {
            let list: Vec<_> = list.stream().into_iter().collect();
            let trees = list.split(|token| is_punct(token, ','));
            trees.flat_map(|tree| expand(tree, path.clone())).collect()
        }
        [segment, rest @ ..] => {
            if !is_word(segment, "self") {
                path.name = segment.to_string();
                path.segments.push(segment.to_string());
            }
            match rest {
                [first, second, rest @ ..] if is_punct(first, ':') && is_punct(second, ':') => {
                    expand(rest, path)
                }
                [word, alias, ..] if is_word(word, "as") => {
                    vec![WrittenPath { name: alias.to_string(), ..path }]
                }
                _ => vec![path],
            }
        }
        [] => Vec::new(),
    }
}

fn is_test_attribute(token: &TokenTree) -> bool {
    let TokenTree::Group(group) = token else { return false };
    group.delimiter() == Delimiter::Bracket && {
        let text = group.to_string().replace(' ', "");
        text == "[cfg(test)]" || text.starts_with("[cfg(all(test,")
    }
}

/// Whether `token` is the restriction in a visibility such as `pub(super)`, whose path imports nothing.
fn is_restriction(token: &TokenTree) -> bool {
    let TokenTree::Group(group) = token else { return false };
    let tokens: Vec<_> = group.stream().into_iter().collect();
    tokens.len() == 1 || tokens.first().is_some_and(|first| is_word(first, "in"))
}

fn lex(file: &Path) -> TokenStream {
    fs::read_to_string(file).expect("a source file").parse().expect("Rust source")
}

#[derive(Default)]
struct ImportGraph {
    /// The modules of the crate root that only group others. Each module in them counts as a top-level one.
    groups: &'static [&'static str],
    /// For each top-level module, the names of the crate root that it uses.
    uses: BTreeMap<String, BTreeSet<String>>,
    /// The module of each name that the crate root imports.
    origins: BTreeMap<String, String>,
}

impl ImportGraph {
    /// Adds the paths in `code`, which is part of `module`. `folder` has the files of its submodules.
    fn scan(&mut self, code: TokenStream, module: &[String], folder: &Path) {
        let tokens: Vec<_> = code.into_iter().collect();
        let mut rest = tokens.as_slice();
        let mut is_test = false;
        while let [token, following @ ..] = rest {
            match (token, following) {
                (_, [name, body, following @ ..]) if is_word(token, "mod") => {
                    if !std::mem::take(&mut is_test) {
                        self.scan_submodule(&name.to_string(), body, module, folder);
                    }
                    rest = following;
                    continue;
                }
                (_, [next, following @ ..]) if is_word(token, "pub") && is_restriction(next) => {
                    rest = following;
                    continue;
                }
                _ if is_test_attribute(token) => is_test = true,
                _ if is_punct(token, ';') => is_test = false,
                (TokenTree::Group(group), _) => {
                    is_test &= group.delimiter() != Delimiter::Brace;
                    self.scan(group.stream(), module, folder);
                }
                _ if module.is_empty() && is_word(token, "use") => self.add_origins(following),
                _ if is_word(token, "crate") || is_word(token, "super") => self.add_uses(rest, module),
                _ => {}
            }
            rest = following;
        }
    }

    fn scan_submodule(&mut self, name: &str, body: &TokenTree, parent: &[String], folder: &Path) {
        let folder = folder.join(name);
        let code = match body {
            TokenTree::Group(body) => body.stream(),
            _ if folder.join("mod.rs").exists() => lex(&folder.join("mod.rs")),
            _ => lex(&folder.with_extension("rs")),
        };
        self.scan(code, &[parent, &[name.to_owned()]].concat(), &folder);
    }

    fn add_origins(&mut self, tree: &[TokenTree]) {
        for path in expand(tree, WrittenPath::default()) {
            let origin = path.segments.into_iter().find(|segment| segment != "crate");
            self.origins.extend(origin.map(|origin| (path.name, origin)));
        }
    }

    fn add_uses(&mut self, tree: &[TokenTree], module: &[String]) {
        let Some(user) = self.top_level_name(module) else { return };
        for WrittenPath { segments, .. } in expand(tree, WrittenPath::default()) {
            let ascents = segments.iter().take_while(|segment| *segment == "super").count();
            let base = if ascents == 0 { &[] } else { &module[..module.len().saturating_sub(ascents)] };
            let from_root = [base, &segments[ascents.max(1)..]].concat();

            let used = self.top_level_name(&from_root);
            self.uses.entry(user.clone()).or_default().extend(used);
        }
    }

    /// Returns the name of the top-level module that `path`, which starts at the crate root, is in.
    fn top_level_name(&self, path: &[String]) -> Option<String> {
        match path {
            [group, module, ..] if self.groups.contains(&group.as_str()) => {
                Some(format!("{group}::{module}"))
            }
            _ => path.first().cloned(),
        }
    }

    /// Returns the other modules that `module` imports.
    fn imports<'a>(&'a self, module: &'a str) -> impl Iterator<Item = &'a str> {
        let names = self.uses.get(module).into_iter().flatten();
        names.map(|name| self.origins.get(name).unwrap_or(name).as_str()).filter(move |used| *used != module)
    }

    /// Returns the modules that import themselves through others.
    fn modules_in_cycles(&self) -> Vec<&str> {
        let is_in_cycle = |module: &&str| {
            let mut reached = BTreeSet::new();
            let mut pending = vec![*module];
            while let Some(next) = pending.pop() {
                pending.extend(self.imports(next).filter(|used| reached.insert(*used)));
            }
            reached.contains(module)
        };
        self.uses.keys().map(String::as_str).filter(is_in_cycle).collect()
    }

    /// Returns each module of the flow engine with what it imports from the engine, unless that is a lower layer. A name
    /// that the engine exports counts too, because it hides its layer.
    fn upward_imports(&self) -> BTreeSet<(&str, &str)> {
        let mut upward = BTreeSet::new();
        for module in self.uses.keys().filter(|module| module.starts_with("flow::")) {
            let height = FLOW_LAYERS.iter().position(|layer| layer == module).unwrap_or(0);
            for used in self.imports(module) {
                let is_in_engine = used == "flow" || used.starts_with("flow::");
                if is_in_engine && !FLOW_LAYERS[..height].contains(&used) {
                    upward.insert((module.as_str(), used));
                }
            }
        }
        upward
    }
}

fn graph_of(folder: &str, groups: &'static [&'static str]) -> ImportGraph {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join("src");
    let mut graph = ImportGraph { groups, ..ImportGraph::default() };
    graph.scan(lex(&sources.join("lib.rs")), &[], &sources);
    graph
}

fn assert_no_cycle(folder: &str, groups: &'static [&'static str]) {
    let graph = graph_of(folder, groups);
    let modules = graph.modules_in_cycles();
    assert!(modules.is_empty(), "these modules of {folder} import each other: {modules:?}");
}

#[test]
fn top_level_modules_form_no_import_cycle() {
    for folder in layered_crates() {
        assert_no_cycle(&folder, &[]);
    }
}

#[test]
fn modules_of_the_command_line_form_no_import_cycle() {
    let groups =
        &["analysis", "client", "clusters", "documents", "everyday", "host", "local", "shell", "terminal"];
    assert_no_cycle("cli", groups);
}

#[test]
fn imports_of_the_flow_engine_run_only_downwards() {
    let graph = graph_of("kailash-runtime", &["flow"]);

    assert_eq!(graph.upward_imports(), BTreeSet::new(), "see the layers in guides/architecture.md");
}

#[test]
fn upward_import_is_found_also_through_an_export() {
    let code = "pub use flow::Flow; mod flow {
        mod storage { pub(in crate::flow) struct Ledger; use super::links::Link; }
        mod links { pub(super) struct Link; use crate::flow::storage::Ledger; }
        mod nodes { use crate::Flow; }
    }";
    let mut graph = ImportGraph { groups: &["flow"], ..ImportGraph::default() };
    graph.scan(code.parse().expect("Rust source"), &[], Path::new(""));

    assert_eq!(graph.upward_imports(), [("flow::nodes", "flow"), ("flow::storage", "flow::links")].into());
}

#[test]
fn cycle_is_found_within_a_group() {
    let code =
        "mod group { mod a { use super::b::B; } mod b { use crate::group::a::A; } mod c { use super::a; } }";
    let mut graph = ImportGraph { groups: &["group"], ..ImportGraph::default() };
    graph.scan(code.parse().expect("Rust source"), &[], Path::new(""));

    assert_eq!(graph.modules_in_cycles(), ["group::a", "group::b"]);
}

#[test]
fn cycle_is_found_through_every_form_of_import() {
    let has_cycle = |code: &str| {
        let root =
            format!("pub use self::a::{{A, B as Alias}}; mod a {{ use crate::b::C; }} mod b {{ {code} }}");
        let mut graph = ImportGraph::default();
        graph.scan(root.parse().expect("Rust source"), &[], Path::new(""));
        graph.modules_in_cycles() == ["a", "b"]
    };
    for code in [
        "use crate::{other, a::{self, A}};",
        "use super::A;",
        "use crate::Alias;",
        "fn f() { vec![crate::a::f()]; }",
        "#[cfg(test)] fn f() {} mod inner { use super::super::a; }",
    ] {
        assert!(has_cycle(code), "{code}");
    }
    for code in
        ["mod inner { use super::a; }", "#[cfg(test)] mod tests { use crate::a; }", "/** [`crate::a`] */"]
    {
        assert!(!has_cycle(code), "{code}");
    }
}
