//! Former names of public items, so that existing programs still compile.

#[doc(hidden)]
impl super::Host {
    #[deprecated(since = "0.2.0", note = "renamed to `shutdown`")]
    pub async fn rest(&self) {
        self.shutdown().await;
    }
}
