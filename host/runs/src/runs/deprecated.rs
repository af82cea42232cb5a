//! Former names of public items, so that existing programs still compile.

#[deprecated(since = "0.2.0", note = "renamed to `RunOutcome`")]
pub type Ended = super::RunOutcome;
#[deprecated(since = "0.2.0", note = "renamed to `ExecutedRun`")]
pub type Executed = super::ExecutedRun;
#[deprecated(since = "0.2.0", note = "renamed to `RunSummary`")]
pub type Head = super::RunSummary;
#[deprecated(since = "0.2.0", note = "renamed to `SubmitError`")]
pub use super::SubmitError as Refused;
#[deprecated(since = "0.2.0", note = "renamed to `SubmittedRun`")]
pub type Submitted = super::SubmittedRun;

#[doc(hidden)]
impl super::Runs {
    #[deprecated(since = "0.2.0", note = "renamed to `delete`")]
    pub async fn forget(&self, run: kailash_core::RunId) -> kailash_core::Result<()> {
        self.delete(run).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `discover`")]
    pub async fn learn(&self, run: kailash_core::RunId) -> kailash_core::Result<()> {
        self.discover(run).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `load_outcome`")]
    pub async fn recall(
        &self,
        run: kailash_core::RunId,
    ) -> kailash_core::Result<std::sync::Arc<super::RunOutcome>> {
        self.load_outcome(run).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `summary`")]
    pub fn head(&self, run: kailash_core::RunId) -> kailash_core::Result<super::RunSummary> {
        self.summary(run)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `is_blocked_on_journal`")]
    pub fn wait_for_journal(&self) -> bool {
        self.is_blocked_on_journal()
    }
}
