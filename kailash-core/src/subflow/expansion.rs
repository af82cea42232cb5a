//! Reads the sub-flows of a document, the innermost first, within limits on their depth and their total size.

use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{
    Subflow, SubflowFiles,
    files::Origin,
    instances::{Instance, instances_of},
    node::Rows,
    splice::{Placement, splice},
};
use crate::{
    Map, Registry, Size, Value,
    format::{self, SourceText, Syntax},
    from_value,
    validate::{Issue, Issues},
    workflow::{Dialect, Document},
};

const MAX_DEPTH: usize = 16;
/// The limits on all that the sub-flows of one document add to it, at any depth.
pub(super) const MAX_NODES: usize = 20_000;
pub(super) const MAX_CONNECTIONS: usize = 200_000;
const MAX_BYTES: u64 = 64 << 20;

/// The document of a sub-flow, with its own sub-flows expanded.
pub(super) struct Part {
    pub(super) document: Document,
    pub(super) origin: Origin,
    /// Where the nodes of its own groups are written.
    pub(super) inner_origins: BTreeMap<String, Origin>,
}

pub(super) struct Expansion<'e> {
    registry: &'e Registry,
    files: &'e mut SubflowFiles,
    /// Each file is expanded once. One that uses another twice would otherwise double the work at each level.
    parts: HashMap<PathBuf, Rc<Part>>,
    /// The files that are being expanded, the outermost first.
    open_files: Vec<PathBuf>,
    depth: usize,
    added_nodes: usize,
    added_bytes: u64,
}

impl<'e> Expansion<'e> {
    pub(super) fn new(registry: &'e Registry, files: &'e mut SubflowFiles) -> Self {
        let parts = HashMap::new();
        Self { registry, files, parts, open_files: Vec::new(), depth: 0, added_nodes: 0, added_bytes: 0 }
    }

    /// Expands the outermost document. Without its `file`, no other file is read.
    pub(super) fn expand_top(mut self, document: &mut Document, file: Option<&Path>) -> Result<(), Issues> {
        if !super::is_used_in(document, self.registry) {
            return Ok(());
        }
        self.open_files.extend(file.and_then(|file| file.canonicalize().ok()));
        let folder = file.map(|file| file.parent().unwrap_or(Path::new("")));
        self.files.origins = self.expand(document, &Origin::default(), folder)?;

        for pair in document.outputs.as_deref().unwrap_or_default().windows(2) {
            if pair[0].name == pair[1].name {
                let issue = Issue::error(
                    "subflow.port",
                    "an output of a workflow cannot come from several instances",
                );
                let hint = "name one instance, as in `meters:hall.total`, or join them with `Merge`";
                return Err(Issues(vec![issue.hint(hint).at(format!("outputs.{}.from", pair[0].name))]));
            }
        }

        // A host compares the document with the one that it has stored, so it gets the order in which that is read.
        *document = format::document_of(&format::write(document, Dialect::Own)?)?;
        Ok(())
    }

    /// Replaces the sub-flows of `document`, which is written at `origin`. Returns the origins of its groups.
    fn expand(
        &mut self,
        document: &mut Document,
        origin: &Origin,
        folder: Option<&Path>,
    ) -> Result<BTreeMap<String, Origin>, Issues> {
        let mut placements = Vec::new();
        for (index, node) in document.nodes.iter().enumerate() {
            if !Subflow::is_type_of(node, self.registry) {
                continue;
            }
            let node_path = format!("{}{}.", origin.path, document.node_place(index));
            let at_node = Origin { file: origin.file.clone(), path: node_path };
            if !document.short_form {
                let issue = Issue::error("document.format", "a sub-flow needs format 2.0");
                return Err(located(issue.at("type"), &at_node));
            }

            let config: Subflow = from_value(&node.config.clone().into()).map_err(|error| {
                located(Issue::error("config.invalid", error.message()).at("config"), &at_node)
            })?;
            let part = self.part_of(&config, &at_node, folder)?;
            let instances =
                self.instances(&config, &part, folder).map_err(|issue| located(issue, &at_node))?;
            placements.push(Placement { index, file: config.file, part, instances });
        }

        splice(document, &placements).map_err(|issue| located(issue, origin))
    }

    /// Returns the document that `config` names or holds.
    fn part_of(
        &mut self,
        config: &Subflow,
        at_node: &Origin,
        folder: Option<&Path>,
    ) -> Result<Rc<Part>, Issues> {
        if self.depth == MAX_DEPTH {
            let message = format!("sub-flows are nested more than {MAX_DEPTH} deep, which is a fixed limit");
            return Err(located(Issue::error("subflow.limit", message).at("config"), at_node));
        }

        self.depth += 1;
        let part = match (&config.file, &config.document) {
            (Some(file), None) => self.part_in_file(file, at_node, folder),
            (None, Some(fields)) => self.inline_part(fields, at_node, folder),
            _ => {
                let issue = Issue::error("subflow.invalid", "set exactly one of `file` and `document`");
                Err(located(issue.at("config"), at_node))
            }
        };
        self.depth -= 1;
        part
    }

    fn inline_part(
        &mut self,
        fields: &Map,
        at_node: &Origin,
        folder: Option<&Path>,
    ) -> Result<Rc<Part>, Issues> {
        let origin = Origin { file: at_node.file.clone(), path: format!("{}config.document.", at_node.path) };
        let mut fields = fields.clone();
        if !fields.contains_key("format") {
            fields.insert("format", format::SHORT_FORMAT.to_string());
        }

        let document = format::document_of(&fields.into()).map_err(|issues| all_located(issues, &origin))?;
        self.finish_part(document, origin, folder)
    }

    fn part_in_file(
        &mut self,
        file: &str,
        at_node: &Origin,
        folder: Option<&Path>,
    ) -> Result<Rc<Part>, Issues> {
        let at_setting = |issue: Issue| located(issue.at("config.file"), at_node);
        let path = self.path_of(file, folder).map_err(at_setting)?;
        let real_path = path.canonicalize().unwrap_or_else(|_| path.clone());
        if let Some(part) = self.parts.get(&real_path) {
            return Ok(Rc::clone(part));
        }
        if let Some(first) = self.open_files.iter().position(|open| *open == real_path) {
            return Err(at_setting(cycle_issue(&self.open_files[first..])));
        }

        let source = SourceText::open(&path).map_err(at_setting)?;
        let origin = Origin { file: Some(source.name.clone()), path: String::new() };
        let document = format::read(&source.text, source.syntax);
        self.files.texts.insert(source.name.clone(), source);
        let document = document.map_err(|issues| all_located(issues, &origin))?;

        self.open_files.push(real_path.clone());
        let part = self.finish_part(document, origin, path.parent())?;
        self.open_files.pop();
        self.parts.insert(real_path, Rc::clone(&part));
        Ok(part)
    }

    fn finish_part(
        &mut self,
        mut document: Document,
        origin: Origin,
        folder: Option<&Path>,
    ) -> Result<Rc<Part>, Issues> {
        check_fields(&document).map_err(|issue| located(issue, &origin))?;
        let inner_origins = self.expand(&mut document, &origin, folder)?;
        Ok(Rc::new(Part { document, origin, inner_origins }))
    }

    /// Returns the path of a `file` that a document in `folder` names, if it may be read.
    fn path_of(&mut self, file: &str, folder: Option<&Path>) -> Result<PathBuf, Issue> {
        if file.contains("{{") {
            let issue =
                Issue::error("subflow.invalid", "the files of a sub-flow are read before vars have values");
            return Err(issue.hint("write the name of the file without a tag"));
        }
        let Some(folder) = folder else {
            let issue =
                Issue::error("subflow.file", format!("the document has come without its file `{file}`"));
            return Err(issue.hint(
                "deploy it with `kailash`, read it with `WorkflowBuilder::from_file`, or write the content inline",
            ));
        };

        let path = folder.join(file);
        self.registry.check_file(&path).map_err(|error| Issue::from_error(&error))?;
        self.files.paths.extend(path.canonicalize().ok());
        Ok(path)
    }

    /// Returns the instances of `part`, and counts them against the limits before any is made.
    fn instances(
        &mut self,
        config: &Subflow,
        part: &Part,
        folder: Option<&Path>,
    ) -> Result<Vec<Instance>, Issue> {
        let rows = match &config.each {
            None => None,
            Some(Rows::List(rows)) => Some(rows.clone()),
            Some(Rows::File(file)) => {
                let rows = self.read_rows(file, config, &part.document, folder);
                Some(rows.map_err(|issue| issue.at("config.each"))?)
            }
        };

        let count = rows.as_ref().map_or(1, Vec::len);
        let bytes_of = |fields: &Map| Size::of(&fields.clone().into(), MAX_BYTES).bytes;
        let nodes = &part.document.nodes;
        let bytes: u64 = nodes.iter().map(|node| bytes_of(&node.config) + bytes_of(&node.extra)).sum();
        let var_bytes = bytes_of(&config.vars).saturating_mul(nodes.len() as u64);
        self.added_nodes = self.added_nodes.saturating_add(count.saturating_mul(nodes.len()));
        self.added_bytes = self.added_bytes.saturating_add((bytes + var_bytes).saturating_mul(count as u64));
        if self.added_nodes > MAX_NODES || self.added_bytes > MAX_BYTES {
            return Err(too_large().at("config"));
        }

        instances_of(config, rows, &part.document.vars)
    }

    fn read_rows(
        &mut self,
        file: &str,
        config: &Subflow,
        document: &Document,
        folder: Option<&Path>,
    ) -> Result<Vec<Value>, Issue> {
        let path = self.path_of(file, folder)?;
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        if extension == "json" || Syntax::of_path(&path) == Syntax::Yaml {
            let source = SourceText::open(&path)?;
            let not_a_list = || Issue::error("subflow.rows", format!("`{file}` does not hold a list"));
            let value =
                format::read_value(&source.text, source.syntax).map_err(|issue| in_table(issue, file))?;
            return value.into_list().map_err(|_| not_a_list());
        }

        let Some(read) = self.registry.table_reader else {
            let issue = Issue::error("subflow.rows", "this program has no reader for tables");
            return Err(issue.hint("write the rows as a list, or as a file of JSON"));
        };
        let vars = document.vars.iter().map(|var| var.name.as_str());
        let columns: Vec<&str> = std::iter::once(config.key.as_str()).chain(vars).collect();
        read(&path, &columns).map_err(|error| in_table(Issue::from_error(&error), file))
    }
}

/// Refuses the fields that only a whole workflow can have.
fn check_fields(document: &Document) -> Result<(), Issue> {
    if !document.short_form {
        let issue = Issue::error("document.format", "the document of a sub-flow needs format 2.0");
        return Err(issue.hint("`kailash convert FILE --to short` rewrites it").at("format"));
    }
    if document.nodes.is_empty() {
        return Err(Issue::error("workflow.empty", "the sub-flow has no nodes").at("nodes"));
    }

    let fields = [
        ("parameters", !document.parameters.is_empty()),
        ("folder", document.folder.is_some()),
        ("links", document.links.is_some()),
        ("on_failure", document.on_failure.is_some()),
        ("timeout_ms", document.timeout_ms.is_some()),
    ];
    for (field, is_set) in fields {
        if is_set {
            let issue = Issue::error("subflow.invalid", format!("a sub-flow cannot have `{field}`"));
            return Err(issue.hint("set it in the outermost document").at(field));
        }
    }
    Ok(())
}

/// Moves the place of an issue in the table `file` into its message.
fn in_table(mut issue: Issue, file: &str) -> Issue {
    let place = issue.place.take().unwrap_or_default();
    let place = if place.contains(file) { place } else { format!("{file} {place}") };
    issue.message = format!("{}: {}", place.trim_end(), issue.message);
    issue
}

fn cycle_issue(files: &[PathBuf]) -> Issue {
    let name = |file: &PathBuf| format!("`{}`", file.file_name().unwrap_or_default().to_string_lossy());
    let names: Vec<String> = files.iter().chain(files.first()).map(name).collect();
    Issue::error("subflow.cycle", format!("a sub-flow uses itself: {}", names.join(" uses ")))
        .hint("move what they share into a further file")
}

pub(super) fn too_large() -> Issue {
    let message = format!(
        "the sub-flows would add more than {MAX_NODES} nodes, {MAX_CONNECTIONS} connections or {} MiB, which are fixed limits",
        MAX_BYTES >> 20
    );
    Issue::error("subflow.limit", message)
        .hint("for many things of one kind, use one node with a `key`, or divide them among several flows")
}

fn located(issue: Issue, origin: &Origin) -> Issues {
    all_located(Issues(vec![issue]), origin)
}

fn all_located(mut issues: Issues, origin: &Origin) -> Issues {
    for issue in &mut issues.0 {
        issue.place = Some(origin.place(issue.place.as_deref().unwrap_or_default()));
    }
    issues
}
