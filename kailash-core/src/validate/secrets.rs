//! Warnings about literal secrets in a document, and about data that becomes code or the structure of a URL.

use std::collections::BTreeSet;

use super::{Issue, validator::Validator};
use crate::{
    Value,
    expr::has_unescaped_value,
    node::Role,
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
            let found = secrets::find("config", &draft.config);
            for (name, value) in &draft.config {
                let is_masked = found.iter().any(|secret| secret.path == name.as_str());
                if node.registered.role(name) == Some(Role::Secret)
                    && !is_masked
                    && secrets::is_literal_text(value)
                {
                    self.issues
                        .push(unmasked_secret_error(name).in_node(&draft.id, &document.node_place(index)));
                }
            }

            for secret in found {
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

    /// Reports templates that build the URL of a request from values that they do not escape.
    pub(super) fn check_url_templates(&mut self, nodes: &[Option<Node>], edges: &[Edge]) {
        let feeds_url = |edge: &&Edge| {
            nodes[edge.to].as_ref().is_some_and(|node| node.sets_destination(&node.inputs[edge.input]))
        };
        let document = self.document;
        for index in edges.iter().filter(feeds_url).map(|edge| edge.from).collect::<BTreeSet<_>>() {
            let Some(node) = &nodes[index] else { continue };
            let source = document.nodes[index].config.get("template").and_then(Value::as_str);
            if node.registered.spec().name == "Template" && source.is_some_and(has_unescaped_value) {
                let message =
                    "a value can change the host, path or query of the URL that the template builds";
                let hint = "end each value with `|urlpart`, in the query with `|urlencode`, or with `|safe` if you trust it";
                let issue = Issue::error("template.url", message)
                    .tolerated_if_stored()
                    .hint(hint)
                    .at("config.template");
                self.issues.push(issue.in_node(&node.id, &document.node_place(index)));
            }
        }
    }
}

/// A returned document is masked by the names of its fields, so it would show this secret to every reader.
fn unmasked_secret_error(name: &str) -> Issue {
    Issue::error("config.secret", format!("`{name}` is a secret, and its value is written in the document"))
        .hint("refer to it with `env:NAME` or `file:PATH`, or pass it with the run")
        .at(format!("config.{name}"))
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
