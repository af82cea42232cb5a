//! `MoveFile`, `CopyFile` and `DeleteFile`. Each can be repeated after a crash.

mod operations;
#[cfg(test)]
mod tests;

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Spec, TextSyntax},
    path_text,
};
use kailash_nodes_kit::policy::FileAccess;
use schemars::JsonSchema;
use serde::Deserialize;

use self::operations::{IfExists, SourceFile, Transfer};

/// Moves a file, also to another file system.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct MoveFile {
    /// What happens if a file with other content has the new name.
    if_exists: IfExists,
}

/// Copies a file. The copy appears at once and complete.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct CopyFile {
    /// What happens if a file with other content has the new name.
    if_exists: IfExists,
}

/// Deletes a file, if it exists.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteFile {}

fn file_input() -> Input {
    let doc = "The path of the file, or a map with its `file_path`. With a map from `DirectoryReader`, the node fails \
               instead of touching a file that has changed since the listing.";
    Input::required("file", Kind::Any, doc)
}

fn transfer_spec(name: &'static str, summary: &'static str) -> Spec {
    let to = "The new path. If it ends with `/` or is a folder, the file keeps its name. Missing folders are created.";
    Spec::new(name, "data", summary)
        .inputs([file_input(), Input::required("to", Kind::Text, to)])
        .outputs([Output::new("file_path", Kind::Text, "The new path, absolute.")])
        .effect(Effect::Idempotent)
}

/// Returns a body that runs the blocking `operation`, which returns the only output.
fn blocking_body(
    cx: &BuildContext<'_>,
    operation: impl Fn(Inputs, &FileAccess) -> Result<Value> + Copy + Send + Sync + 'static,
) -> Body {
    let access = FileAccess::of(cx);
    Body::future(move |inputs: Inputs, cx: Context| {
        let access = access.clone();
        async move { cx.blocking(move || Ok(Outputs::one(operation(inputs, &access)?).into())).await }
    })
}

impl NodeType for MoveFile {
    fn spec() -> Spec {
        transfer_spec("MoveFile", "Moves or renames a file.")
    }

    fn syntax(_: &str) -> TextSyntax {
        TextSyntax::Levels
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let if_exists = self.if_exists;
        Ok(blocking_body(cx, move |mut inputs, access| {
            let source = SourceFile::new(&inputs.value(0)?, access)?;
            let target = Transfer::new(source, &inputs.text(1)?, if_exists, access)?.move_file()?;
            Ok(path_text::encode(&target).as_ref().into())
        }))
    }
}

impl NodeType for CopyFile {
    fn spec() -> Spec {
        transfer_spec("CopyFile", "Copies a file.")
    }

    fn syntax(_: &str) -> TextSyntax {
        TextSyntax::Levels
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let if_exists = self.if_exists;
        Ok(blocking_body(cx, move |mut inputs, access| {
            let source = SourceFile::new(&inputs.value(0)?, access)?;
            let target = Transfer::new(source, &inputs.text(1)?, if_exists, access)?.copy_file()?;
            Ok(path_text::encode(&target).as_ref().into())
        }))
    }
}

impl NodeType for DeleteFile {
    fn spec() -> Spec {
        Spec::new("DeleteFile", "data", "Deletes a file.")
            .inputs([file_input()])
            .outputs([Output::new("deleted", Kind::Bool, "Whether the file existed.")])
            .effect(Effect::Idempotent)
    }

    fn syntax(_: &str) -> TextSyntax {
        TextSyntax::Levels
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(blocking_body(cx, |mut inputs, access| {
            SourceFile::new(&inputs.value(0)?, access)?.delete(access).map(Value::from)
        }))
    }
}
