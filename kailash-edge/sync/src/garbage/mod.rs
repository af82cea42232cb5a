//! Garbage collection: replicas forget tombstones, and the shares that a [counter](crate::counter) no longer needs.
//!
//! One version vector, the [`Floor`], stands in for all forgotten cells. Each replica keeps two invariants:
//!
//! - It has merged all writes in its floor.
//! - It forgets a cell only if no read depends on it, and all its dots are in the floor.
//!
//! So a write that is in the floor, and of which its cell has no trace, was deleted. The optimized OR-set rests on the
//! same fact (A. Bieniusa et al., "An optimized conflict-free replicated set", 2012). Three rules follow:
//!
//! 1. Such a version is ignored when a peer sends it, so nothing that was deleted returns.
//! 2. A peer that has merged the floor has the effect of each forgotten tombstone. Any other peer gets a [`copy`] of
//!    all cells, and then deletes its versions that are in the floor and not in the copy. Writes that the sender lacks
//!    are outside the floor, and stay.
//! 3. The last batch of a round brings the sender's floor with its writes, in one record. That keeps the first
//!    invariant, and a replica that passes on those writes applies rule 2 in turn.
//!
//! None of this depends on clocks or on a list of replicas, so it holds for absent, restored and unknown ones too.
//! The [`policy`] waits for the peers for two other reasons: to spare them the copy, and because a write that arrives
//! after a concurrent tombstone is forgotten wins without a conflict.
//!
//! An earlier release would pass on the writes without the floor. A replica that shares a floor with peers therefore
//! stores and sends a [format](crate::codec::COLLECTED_FORMAT) that such a release refuses.

mod copy;
mod floor;
mod policy;

pub(crate) use self::{
    copy::{CopyPart, CopyProgress},
    floor::Floor,
    policy::Contact,
};
