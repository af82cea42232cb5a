//! Former names of public items, so that existing programs still compile.

#[doc(hidden)]
impl super::Tls {
    #[deprecated(since = "0.2.0", note = "renamed to `reload`")]
    pub fn read_again(&self) -> kailash_core::Result<bool> {
        self.reload()
    }
}
