//! `MoveFile`, `CopyFile` and `DeleteFile`. Each can be repeated after a crash.

mod operations;
#[cfg(test)]
mod tests;

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Output, Outputs, Role, Spec},
    path_text, ports,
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

const FILE_DOC: &str = "The path of the file, or a map with its `file_path`. With a map from `DirectoryReader`, the node fails \
                        instead of touching a file that has changed since the listing.";

ports! {
    inputs TransferIn {
        FILE: required(Kind::Any, FILE_DOC),
        TO as WriteFile: required(
            Kind::Text,
            "The new path. If it ends with `/` or is a folder, the file keeps its name. Missing folders are created.",
        ),
    }
    inputs DeleteIn {
        FILE as WriteFile: required(Kind::Any, FILE_DOC),
    }
}

/// Returns the spec of a node that uses its `file` in the role `source`.
fn transfer_spec(name: &'static str, summary: &'static str, source: Role) -> Spec {
    Spec::new(name, "data", summary)
        .ports(TransferIn)
        .role("file", source)
        .role("file.file_path", source)
        .checks_access()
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
        transfer_spec("MoveFile", "Moves or renames a file.", Role::WriteFile)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let if_exists = self.if_exists;
        Ok(blocking_body(cx, move |mut inputs, access| {
            let source = SourceFile::new(&inputs.value(TransferIn::FILE)?, access)?;
            let target =
                Transfer::new(source, &inputs.text(TransferIn::TO)?, if_exists, access)?.move_file()?;
            Ok(path_text::encode(&target).as_ref().into())
        }))
    }
}

impl NodeType for CopyFile {
    fn spec() -> Spec {
        transfer_spec("CopyFile", "Copies a file.", Role::ReadFile)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let if_exists = self.if_exists;
        Ok(blocking_body(cx, move |mut inputs, access| {
            let source = SourceFile::new(&inputs.value(TransferIn::FILE)?, access)?;
            let target =
                Transfer::new(source, &inputs.text(TransferIn::TO)?, if_exists, access)?.copy_file()?;
            Ok(path_text::encode(&target).as_ref().into())
        }))
    }
}

impl NodeType for DeleteFile {
    fn spec() -> Spec {
        Spec::new("DeleteFile", "data", "Deletes a file.")
            .ports(DeleteIn)
            .role("file.file_path", Role::WriteFile)
            .checks_access()
            .outputs([Output::new("deleted", Kind::Bool, "Whether the file existed.")])
            .effect(Effect::Idempotent)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(blocking_body(cx, |mut inputs, access| {
            SourceFile::new(&inputs.value(DeleteIn::FILE)?, access)?.delete(access).map(Value::from)
        }))
    }
}
