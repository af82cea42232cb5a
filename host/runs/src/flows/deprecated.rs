//! Former names of public items, so that existing programs still compile.

#[deprecated(since = "0.2.0", note = "renamed to `RemoteNodes`")]
pub type Elsewhere = super::RemoteNodes;
#[deprecated(since = "0.2.0", note = "renamed to `FlowLogEntry`")]
pub type Noted = super::FlowLogEntry;
#[deprecated(since = "0.2.0", note = "renamed to `NodePlacement`")]
pub type Places = super::NodePlacement;
#[deprecated(since = "0.2.0", note = "renamed to `FlowStatus`")]
pub use super::FlowStatus as Standing;

#[doc(hidden)]
impl super::Flows {
    #[deprecated(since = "0.2.0", note = "renamed to `get`")]
    pub fn one(&self, name: &str) -> kailash_core::Result<super::FlowState> {
        self.get(name)
    }
}
