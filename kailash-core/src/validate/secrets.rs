//! Warnings about literal secrets in a document, and about code that arrives over a connection.

use super::{Issue, validator::Validator};
use crate::{
    secrets::{self, LiteralSecret, MASK},
    workflow::{Edge, Node},
};

/// Fields that HTTP nodes report themselves, as `http.auth.literal`.
const SELF_REPORTED_FIELDS: [&str; 2] = ["auth_token", "auth_password"];

impl Validator<'_> {
    /// Warns about literal secrets in configs, parameters and defaults.
    pub(super) fn warn_literal_secrets(&mut self, nodes: &[Option<Node>]) {
        let document = self.document;
        for (index, (draft, node)) in document.nodes.iter().zip(nodes).enumerate() {
            let Some(node) = node else { continue };
            for secret in secrets::find("config", &draft.config) {
                // Nested workflows are validated separately.
                let is_nested = node.config.scope().is_some()
                    && ["workflow.", "steps["].iter().any(|start| secret.path.starts_with(start));
                if !is_nested && (secret.is_mask || !SELF_REPORTED_FIELDS.contains(&secret.path.as_str())) {
                    let issue = secret_warning(&secret.with_prefix("config"));
                    self.issues.push(issue.in_node(&draft.id, &document.node_place(index)));
                }
            }
        }
        let in_parameters = secrets::find("parameters", &document.parameters).into_iter();
        self.issues.extend(in_parameters.map(|secret| secret_warning(&secret.with_prefix("parameters"))));
        for input in document.inputs.iter().flatten() {
            let Some(default) = &input.default else { continue };
            for secret in secrets::find_under(&input.name, "default", default) {
                self.issues
                    .push(secret_warning(&secret.with_prefix(&format!("inputs.{}.default", input.name))));
            }
        }
    }

    /// Warns about inputs that receive code over a connection.
    pub(super) fn warn_connected_code(&mut self, nodes: &[Option<Node>], edges: &[Edge]) {
        for edge in edges {
            let Some(node) = &nodes[edge.to] else { continue };
            let input = &node.inputs[edge.input];
            if node.runs_as_code(input) {
                let message = format!("`{input}` is code and arrives over a connection");
                let hint = "write it in the config; on a host only keys with the scope `manage` can run this workflow";
                let issue = Issue::warning("code.connected", message).hint(hint);
                self.issues.push(issue.in_node(&node.id, &self.document.node_place(edge.to)));
            }
        }
    }
}

fn secret_warning(secret: &LiteralSecret) -> Issue {
    let path = &secret.path;
    let issue = if secret.is_mask {
        Issue::warning("config.masked", format!("`{path}` contains the mask `{MASK}` instead of a secret"))
            .hint("the document was copied from a masked one: restore the secret, or use `auth`")
    } else {
        Issue::warning(
            "config.secret",
            format!("`{path}` contains a secret that is visible to every reader of the file"),
        )
        .hint("use `auth` with `env:NAME` or `file:PATH`")
    };
    issue.at(path)
}
