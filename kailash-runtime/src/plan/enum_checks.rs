//! Applies the `enum` constraints of an inner workflow's declared inputs to the inputs of the enclosing node.

use kailash_core::{
    Result, Value,
    node::Scope,
    workflow::{InputDraft, InputType},
};

/// The declarations with an `enum`, each with the position of an outer input that feeds one of its targets.
pub(crate) struct EnumChecks(Vec<(usize, InputDraft)>);

impl EnumChecks {
    /// Collects the constraints of the workflow in `scope`.
    pub(super) fn from_scope(scope: &Scope) -> Self {
        let drafts = scope.workflow.inputs().unwrap_or_default().iter().map(|input| &input.draft);
        let mut checks = Vec::new();
        for draft in drafts.filter(|draft| !draft.one_of.is_empty()) {
            // The ports check types.
            let mut untyped = draft.clone();
            untyped.kind = InputType::Any;
            let feeds = scope.feeds.iter();
            let feeds = feeds.filter(|feed| {
                draft.to.iter().any(|(node, input)| *node == feed.node && *input == feed.input)
            });
            checks.extend(feeds.map(|feed| (feed.outer, untyped.clone())));
        }
        Self(checks)
    }

    /// Checks the values of the outer inputs. Null counts as no value.
    ///
    /// # Errors
    /// Kind `Invalid`, code `param.enum`.
    pub(crate) fn check(&self, outer: &[Option<Value>]) -> Result<()> {
        self.0.iter().try_for_each(|(index, draft)| match outer.get(*index) {
            Some(Some(value)) if !value.is_null() => draft.check(value),
            _ => Ok(()),
        })
    }
}
