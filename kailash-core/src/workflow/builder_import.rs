//! Starts a [`WorkflowBuilder`] from the text or the file of a document.

use std::{path::Path, sync::Arc};

use super::WorkflowBuilder;
use crate::{
    format::{self, SourceText, Syntax},
    validate::Issues,
};

impl WorkflowBuilder {
    /// Reads a document in JSON: one of Kailash, or an export of the Kailash SDK for Python.
    ///
    /// The issues of this call and of [`WorkflowBuilder::build`] name their line and column.
    ///
    /// ```
    /// # use kailash_core::WorkflowBuilder;
    /// let issues = WorkflowBuilder::from_json("{\"format\": \"2.0\",}").unwrap_err();
    /// assert!(issues.to_string().contains("line 1 column 18: trailing comma"), "{issues}");
    /// ```
    ///
    /// # Errors
    /// The text is not valid JSON, or no workflow document.
    pub fn from_json(text: &str) -> Result<Self, Issues> {
        Self::from_text(text, Syntax::Json)
    }

    /// Like [`WorkflowBuilder::from_json`], for YAML.
    ///
    /// # Errors
    /// The text is not valid YAML, or no workflow document; or the build lacks the feature `yaml`.
    pub fn from_yaml(text: &str) -> Result<Self, Issues> {
        Self::from_text(text, Syntax::Yaml)
    }

    /// Reads the document in a file, as `kailash run` does. The extension tells JSON from YAML. In a document of format
    /// 2.0, relative paths start beside the file, and [`WorkflowBuilder::build`] reads the files of its sub-flows.
    ///
    /// # Errors
    /// The file cannot be read or is not UTF-8, or an error of [`WorkflowBuilder::from_json`].
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Issues> {
        let path = path.as_ref();
        let source = SourceText::open(path).map_err(|mut issue| {
            issue.place = issue.place.map(|position| format!("{}, {position}", path.display()));
            Issues(vec![issue])
        })?;

        let mut document =
            format::read(&source.text, source.syntax).map_err(|issues| source.locate_issues(issues))?;
        document.set_file(path);
        let mut builder = Self::from(document).with_text(source);
        builder.file = Some(path.into());
        Ok(builder)
    }

    fn from_text(text: &str, syntax: Syntax) -> Result<Self, Issues> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let source = SourceText::new(String::new(), text.to_owned(), syntax);

        let document = format::read(text, syntax).map_err(|issues| source.locate_issues(issues))?;
        Ok(Self::from(document).with_text(source))
    }

    fn with_text(mut self, text: SourceText) -> Self {
        self.text = Some(Arc::new(text));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Registry;

    const MISSPELT: &str =
        "{\n  \"format\": \"2.0\",\n  \"nodes\": {\n    \"a\": {\"type\": \"Anser\"}\n  }\n}";

    fn registry() -> Registry {
        let mut registry = Registry::new();
        registry.function("Answer", || 42).unwrap();
        registry
    }

    fn read_file(name: &str, content: &[u8]) -> Result<WorkflowBuilder, Issues> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(name), content).unwrap();
        WorkflowBuilder::from_file(folder.path().join(name))
    }

    #[test]
    fn issue_of_the_build_names_its_line() {
        let issues = WorkflowBuilder::from_json(MISSPELT).unwrap().build(&registry()).unwrap_err();

        assert!(issues.to_string().contains("\nline 4 column 11: node `a`: "), "{issues}");
    }

    #[test]
    fn changed_document_names_paths_because_the_text_no_longer_describes_it() {
        let mut builder = WorkflowBuilder::from_json(MISSPELT).unwrap();
        builder.add_node("Answer", "b", ());

        let issues = builder.build(&registry()).unwrap_err();

        assert_eq!(issues.0[0].place.as_deref(), Some("nodes.a.type"));
    }

    #[test]
    fn file_of_a_windows_editor_is_read() {
        let text = format!("\u{feff}{}", MISSPELT.replace("Anser", "Answer").replace('\n', "\r\n"));

        let workflow = read_file("a.JSON", text.as_bytes()).unwrap().build(&registry()).unwrap();

        assert_eq!(workflow.nodes().len(), 1);
    }

    #[test]
    fn errors_of_a_file_name_it() {
        let syntax = read_file("a.json", b"{\n,}").unwrap_err().to_string();
        assert!(syntax.contains("a.json, line 2 column 1: "), "{syntax}");

        let latin = read_file("a.json", b"{\"name\": \"K\xfchler\"}").unwrap_err().to_string();
        assert!(latin.contains("a.json, line 1 column 12: the text is not UTF-8"), "{latin}");

        let absent = WorkflowBuilder::from_file("absent/a.json").unwrap_err().to_string();
        assert!(absent.contains("cannot read `absent/a.json`"), "{absent}");
    }

    #[cfg(feature = "yaml")]
    #[test]
    fn yaml_issue_names_its_line() {
        let builder = WorkflowBuilder::from_yaml("format: \"2.0\"\nnodes:\n  a: { type: Anser }\n").unwrap();

        let issues = builder.build(&registry()).unwrap_err();

        assert_eq!(issues.0[0].place.as_deref(), Some("line 3 column 8"));
    }
}
