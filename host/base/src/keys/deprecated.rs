//! Former names of public items, so that existing programs still compile.

#[doc(hidden)]
impl super::Keys {
    #[deprecated(since = "0.2.0", note = "renamed to `check_cached`")]
    pub fn remembered(&self, token: &str) -> kailash_core::Result<Option<super::Key>> {
        self.check_cached(token)
    }
}
