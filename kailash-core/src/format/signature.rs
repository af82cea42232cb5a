//! The format version that a document needs for its signature (`inputs` and `outputs`) and for `place`.
//!
//! An older reader would ignore them in a document without a version. It would let callers set and see more than the
//! author allows, and run nodes on hosts that the rules exclude.

use super::{
    FORMAT, SHORT_FORMAT,
    inputs::{INPUTS, MIN_INPUTS_FORMAT},
    issue_collector::{DocumentLocation, IssueCollector},
    outputs::OUTPUTS,
    place::PLACE,
};
use crate::{Error, FormatVersion, Result, validate::Issue, workflow::Document};

/// Returns the first field of `document` that format 1.0 does not have.
fn declared_field(document: &Document) -> Option<&'static str> {
    let fields = [
        (INPUTS, document.inputs.is_some()),
        (OUTPUTS, document.outputs.is_some()),
        (PLACE, document.place.is_some()),
    ];
    fields.into_iter().find_map(|(field, is_present)| is_present.then_some(field))
}

/// Returns the version of the native format that `document` needs.
pub(super) fn required_format(document: &Document) -> FormatVersion {
    match declared_field(document) {
        _ if document.short_form => SHORT_FORMAT,
        Some(_) => MIN_INPUTS_FORMAT,
        None => FORMAT,
    }
}

/// Rejects `field` of the short form in a document of format 1.
pub(super) fn reject_short_field(at: DocumentLocation<'_>, field: &str, issues: &mut IssueCollector) {
    let issue = Issue::error("document.format", format!("`{field}` needs format {SHORT_FORMAT}"));
    issues.push(
        at,
        field,
        issue.hint("`kailash convert FILE --to short` rewrites the document in that format"),
    );
}

/// Rejects `field` in a dialect without a version.
pub(super) fn reject_unversioned(field: &str, issues: &mut IssueCollector) {
    let issue = Issue::error("document.format", format!("`{field}` needs the field `format`"));
    let hint = format!("write the document in the native format with `format: \"1.1\"`, or remove `{field}`");
    issues.push(DocumentLocation::Top, field, issue.hint(hint));
}

/// Checks that `document` can be written in a dialect without a version.
pub(super) fn check_unversioned(document: &Document) -> Result<()> {
    if document.short_form {
        let message = format!("only the native format can hold a document of format {SHORT_FORMAT}");
        return Err(Error::invalid("document.format", message).at("format").with_hint("convert `--to own`"));
    }
    let Some(field) = declared_field(document) else { return Ok(()) };
    Err(Error::invalid("document.format", format!("only the native format can hold `{field}`"))
        .at(field)
        .with_hint(format!("convert `--to own`, or remove `{field}` first")))
}

/// Rejects a document whose declared format version is too old for its fields.
pub(super) fn check_format(version: FormatVersion, document: &Document, issues: &mut IssueCollector) {
    let needed = required_format(document);
    if version < needed {
        let field = declared_field(document).unwrap_or(INPUTS);
        let message = format!("`{field}` needs format {needed}, and the document has {version}");
        let issue = Issue::error("document.format", message);
        issues.push(DocumentLocation::Top, "format", issue.hint(format!("write `format: \"{needed}\"`")));
    }
}
