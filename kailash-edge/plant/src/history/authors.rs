//! Which nodes have the unsealed samples of a series in their states.
//!
//! After a crash, nodes add their samples again in the order of their starts. So two of them must never keep different
//! samples for one time, and a node has the history sealed before it replaces a sample that another one keeps.

use std::collections::{HashMap, HashSet};

use super::sample::{Micros, Sample};

/// The number of a recorder in this process.
pub(super) type Author = u64;

#[derive(Default)]
pub(super) enum Authors {
    #[default]
    None,
    One(Author),
    /// The last sample of each time with its author, who is `None` if several have written this same sample.
    Several(Box<SharedSamples>),
}

#[derive(Default)]
pub(super) struct SharedSamples(HashMap<Micros, (Option<Author>, Sample)>);

impl Authors {
    /// Takes note that `author` is about to add to the `unsealed` samples, which come in the order of their writes.
    pub(super) fn admit<'s>(&mut self, author: Author, unsealed: impl Iterator<Item = &'s Sample>) {
        match *self {
            Self::None => *self = Self::One(author),
            Self::One(first) if first != author => {
                let by_time = unsealed.map(|sample| (sample.time, (Some(first), sample.clone())));
                *self = Self::Several(Box::new(SharedSamples(by_time.collect())));
            }
            _ => {}
        }
    }

    /// Returns whether `sample` of an admitted `author` differs from one that another author keeps for its time.
    pub(super) fn contradicts(&self, author: Author, sample: &Sample) -> bool {
        let Self::Several(shared) = self else { return false };
        shared.0.get(&sample.time).is_some_and(|(keeper, kept)| *keeper != Some(author) && kept != sample)
    }

    /// Takes note of a `sample` of an admitted `author`.
    pub(super) fn add(&mut self, author: Author, sample: &Sample) {
        let Self::Several(shared) = self else { return };

        let (keeper, kept) = shared.0.entry(sample.time).or_insert_with(|| (Some(author), sample.clone()));
        if *keeper != Some(author) {
            *keeper = None;
        }
        *kept = sample.clone();
    }

    /// Forgets all samples but the `recent` ones, which have come during a seal.
    pub(super) fn keep_only(&mut self, recent: &[Sample]) {
        if recent.is_empty() {
            *self = Self::None;
        } else if let Self::Several(shared) = self {
            let times: HashSet<Micros> = recent.iter().map(|sample| sample.time).collect();
            shared.0.retain(|time, _| times.contains(time));
        }
    }
}
