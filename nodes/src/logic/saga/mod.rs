//! Sagas: sequences of steps that are compensated in reverse order when a later step fails.

mod action;
mod action_gate;
mod attempt;
mod commit;
mod coordinator;
mod draft;
mod origin;
mod outcome;
mod pick;
mod step;
mod unwind;

pub use coordinator::SagaCoordinator;

#[cfg(test)]
mod tests;
