//! Reads the text of a document that is checked, tried or planned before its deployment.

use kailash_core::{Text, format::Syntax, validate::Issues, workflow::Document};
use kailash_nodes::pipeline::{self, Includes};
use kailash_runtime::task;

use crate::state::App;

/// Reads a document as its deployment under `name` would.
pub(crate) fn read_draft(app: &App, text: &str, syntax: Syntax, name: Text) -> Result<Document, Issues> {
    let mut document = task::compute_in_place(|| pipeline::read(text, syntax, &Includes::new()))?;
    if document.name.is_empty() {
        document.name = name;
    }
    app.0.host.sets.add_vars(&mut document);
    Ok(document)
}
