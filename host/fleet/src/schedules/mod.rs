//! Starts runs on schedules, once per occurrence across all hosts of a cluster.
//!
//! The `scheduler` times every schedule and submits its runs. In a cluster, its clock is the cluster time. The source of
//! a schedule decides how one host claims an occurrence:
//!
//! | source | state | claim |
//! |---|---|---|
//! | the config (`configured`) | none but the last claim | `claims`, which every release reads |
//! | the API (`stored`, `driver`) | a `record` in the `store`, advanced by `machine` | a write of the record |

mod claims;
mod configured;
mod driver;
mod handover;
pub mod machine;
mod on_request;
mod record;
mod scheduler;
mod store;
mod stored;

pub use self::{
    on_request::RequestedRun,
    record::{ScheduleDefinition, ScheduleRecord},
    scheduler::Scheduler,
    stored::{ListedSchedule, Schedules},
};
