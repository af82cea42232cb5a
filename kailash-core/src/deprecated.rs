//! Former names of public items, so that existing programs still compile.
//!
//! Each module here is re-exported by the module that had its names. The compiler warns about the types and methods,
//! but not yet about `pub use` aliases, which traits, enums and tuple structs need.

#[doc(hidden)]
pub(crate) mod root {
    #[deprecated(since = "0.2.0", note = "renamed to `ResponseSpan`")]
    pub use crate::ResponseSpan as AnswerSpan;
}

#[doc(hidden)]
pub(crate) mod comparison {
    #[deprecated(since = "0.2.0", note = "renamed to `display_value`")]
    pub use crate::comparison::display_value as shown;
}

#[doc(hidden)]
pub(crate) mod event {
    #[deprecated(since = "0.2.0", note = "renamed to `EventKind`")]
    pub use crate::event::EventKind as What;
}

#[doc(hidden)]
pub(crate) mod exec {
    #[deprecated(since = "0.2.0", note = "renamed to `PriorityScheduler`")]
    pub type Turns = crate::exec::PriorityScheduler;
}

#[doc(hidden)]
pub(crate) mod expr {
    #[deprecated(since = "0.2.0", note = "renamed to `AbsentName`")]
    pub type Absent = crate::expr::AbsentName;
}

#[doc(hidden)]
pub(crate) mod log {
    #[deprecated(since = "0.2.0", note = "renamed to `Uncertainty`")]
    pub use crate::log::Uncertainty as Doubt;
}

#[doc(hidden)]
pub(crate) mod node {
    #[deprecated(since = "0.2.0", note = "renamed to `Backpressure`")]
    pub use crate::node::Backpressure as Pressure;
    #[deprecated(since = "0.2.0", note = "renamed to `StreamAdapter`")]
    pub use crate::node::StreamAdapter as Lift;
    #[deprecated(since = "0.2.0", note = "renamed to `Warmup`")]
    pub type Ready = crate::node::Warmup;
}

#[cfg(feature = "testing")]
#[doc(hidden)]
pub(crate) mod testing {
    #[deprecated(since = "0.2.0", note = "renamed to `CheckFuture`")]
    pub use crate::testing::CheckFuture as Checking;
    #[deprecated(since = "0.2.0", note = "renamed to `StreamOutput`")]
    pub type Collected = crate::testing::StreamOutput;
}

#[cfg(feature = "testing")]
#[doc(hidden)]
pub(crate) mod testing_lease {
    #[deprecated(since = "0.2.0", note = "renamed to `LeaseFixture`")]
    pub type Bench = crate::testing::lease::LeaseFixture;
    #[deprecated(since = "0.2.0", note = "renamed to `AdvanceTime`")]
    pub use crate::testing::lease::AdvanceTime as Pass;
}

#[doc(hidden)]
impl crate::exec::NodeOptions {
    #[deprecated(since = "0.2.0", note = "renamed to `requested_queue`")]
    pub fn asked_queue(&self) -> Option<String> {
        self.requested_queue()
    }
}

#[doc(hidden)]
impl crate::exec::PriorityScheduler {
    #[deprecated(since = "0.2.0", note = "renamed to `STARVATION_LIMIT`")]
    pub const PATIENCE: usize = Self::STARVATION_LIMIT;

    #[deprecated(since = "0.2.0", note = "renamed to `record_dispatched`")]
    pub fn went(&mut self, priority: crate::exec::Priority, count: usize) {
        self.record_dispatched(priority, count);
    }

    #[deprecated(since = "0.2.0", note = "renamed to `record_empty`")]
    pub fn none_waits(&mut self, priority: crate::exec::Priority) {
        self.record_empty(priority);
    }
}

#[doc(hidden)]
impl crate::log::SegmentLog {
    #[deprecated(since = "0.2.0", note = "renamed to `is_blocked_on_full_disk`")]
    pub fn waits_for_room(&self) -> bool {
        self.is_blocked_on_full_disk()
    }
}

#[doc(hidden)]
impl crate::node::Body {
    #[deprecated(since = "0.2.0", note = "renamed to `with_stream_adapter`")]
    pub fn with_lift(self, adapter: crate::node::StreamAdapter) -> Self {
        self.with_stream_adapter(adapter)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `with_warmup`")]
    pub fn with_ready<F, Fut>(self, description: impl Into<crate::Text>, warm_up: F) -> Self
    where
        F: Fn(crate::node::Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = crate::Result<()>> + Send + 'static,
    {
        self.with_warmup(description, warm_up)
    }
}

#[doc(hidden)]
impl crate::node::Context {
    #[deprecated(since = "0.2.0", note = "renamed to `set_unit`")]
    pub fn turn_to(
        &mut self,
        unit: crate::node::UnitKey,
        attempt: u32,
        deadline: Option<crate::exec::Monotonic>,
    ) {
        self.set_unit(unit, attempt, deadline);
    }
}

#[doc(hidden)]
impl crate::node::Spec {
    #[deprecated(since = "0.2.0", note = "renamed to `host_local`")]
    pub fn stays(self) -> Self {
        self.host_local()
    }
}

#[doc(hidden)]
impl crate::node::Warmup {
    #[deprecated(since = "0.2.0", note = "renamed to `description`")]
    pub fn what(&self) -> &crate::Text {
        self.description()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `run`")]
    pub fn make(&self, cx: crate::node::Context) -> crate::node::BoxFuture<'static, crate::Result<()>> {
        self.run(cx)
    }
}

#[cfg(feature = "testing")]
#[doc(hidden)]
impl crate::testing::NodeTest {
    #[deprecated(since = "0.2.0", note = "renamed to `warm_up`")]
    pub async fn make_ready(&self) -> crate::Result<()> {
        self.warm_up().await
    }
}
