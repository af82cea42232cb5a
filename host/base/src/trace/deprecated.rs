//! Former names of public items, so that existing programs still compile.

#[doc(hidden)]
impl super::Spans {
    #[deprecated(since = "0.2.0", note = "renamed to `peer_span`")]
    pub fn answering(
        &self,
        from: &kailash_core::Text,
        operation: &'static str,
        parent: kailash_core::TraceParent,
    ) -> Option<Box<dyn kailash_core::ResponseSpan>> {
        self.peer_span(from, operation, parent)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `set_parent`")]
    pub fn asked_for(&self, run: kailash_core::RunId, parent: kailash_core::TraceParent) {
        self.set_parent(run, parent);
    }

    #[deprecated(since = "0.2.0", note = "renamed to `clear_parent`")]
    pub fn refused(&self, run: kailash_core::RunId) {
        self.clear_parent(run);
    }
}
