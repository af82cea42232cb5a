//! The YAML text of a workflow as its author wrote it, so that an editor keeps comments and layout.

use kailash_core::{
    Text, Value,
    format::{Syntax, read, write},
    secrets::mask_json,
    workflow::{Dialect, Document},
};
use kailash_runtime::task;

use super::{Workflows, name};

impl Workflows {
    /// Stores `text` for the workflow `name`, unless it has a literal secret. A failure is only logged, because the
    /// workflow does not depend on its text.
    #[doc(hidden)]
    pub async fn keep_source(&self, name: &str, text: String) {
        let name = Text::from(name);
        let kept = self.change(move |this| {
            name::check(&name)?;
            let has_no_secret = parse(&name, &text).is_some_and(|document| is_unchanged_by_masks(&document));
            this.0.store.save_source(&name, has_no_secret.then_some(&text))
        });
        if let Err(error) = kept.await {
            tracing::warn!(target: "kailash::host::workflows", %error, "cannot store the text of a workflow");
        }
    }

    /// Returns the stored text of the workflow `name`, if it means `document`. Another deployment or a rollback may
    /// have outdated it.
    #[doc(hidden)]
    pub async fn source(&self, name: &str, document: Value) -> Option<String> {
        let this = self.clone();
        let name = Text::from(name);
        let found = task::blocking(move || {
            let text = this.0.store.load_source(&name)?;
            Ok((parse(&name, &text) == Some(document)).then_some(text))
        });
        found.await.ok().flatten()
    }
}

fn parse(name: &Text, text: &str) -> Option<Value> {
    let mut document: Document = read(text, Syntax::Yaml).ok()?;
    if document.name.is_empty() {
        document.name = name.clone();
    }
    write(&document, Dialect::Own).ok()
}

fn is_unchanged_by_masks(document: &Value) -> bool {
    serde_json::to_value(document).is_ok_and(|plain| {
        let mut masked = plain.clone();
        mask_json(&mut masked);
        masked == plain
    })
}
