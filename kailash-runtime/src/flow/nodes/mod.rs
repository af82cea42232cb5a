//! The loops that run nodes, and what those share: the inbox, the outbox, the checkpoints and the scope.

mod adapted_body;
mod call_guard;
mod call_loop;
mod delay_loop;
pub(super) mod error_handling;
pub(super) mod health;
mod held_items;
pub(super) mod inbox;
pub(super) mod input_join;
pub(super) mod item_hold;
mod node_checkpoints;
mod node_input;
mod node_retry;
pub(super) mod node_task;
mod open_batch;
pub(super) mod outbox;
pub(super) mod pure_loop;
mod recent_items;
pub(super) mod reload;
pub(super) mod row;
pub(super) mod scope;
mod source_loop;
mod stage_loop;
pub(super) mod stats;
pub(super) mod tap;
pub(super) mod thread_placement;
pub(super) mod upstream;
