//! Counters: each session adds to a *share* of its own, and a deletion copies the shares that it has seen as *resets*.
//!
//! A [`Tally`] is the sum of the additions on one stretch of a replica's line. Only that replica makes garbage of them:
//!
//! - It *folds* the shares of its earlier sessions into the last one. A tally hides those within its stretch, so the
//!   value is the same whichever of them a replica still has, and a late reset subtracts just what it has seen.
//! - It *retires* deleted shares, oldest first. A later addition starts a new stretch, outside of all earlier resets.
//!
//! This is exact if folded sessions have ended, and stretches never overlap in part. So neither step passes a fork of
//! the line, and both wait until every peer has the shares. A replica that knows of its restore starts a new line.
//! Any other learns of its fork in those rounds, unless no peer has the writes that it has lost.

use std::collections::HashMap;

use bytes::Buf;
use smallvec::SmallVec;

use crate::{
    Dot, SessionId,
    cell::{Cell, Field, Version},
    entry::Cells,
    lineage::Lineage,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    #[default]
    Open,
    Folded,
    Retired,
}

/// The additions up to one write of a session. The order of the fields makes the later tally the greater one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tally {
    pub(crate) stage: Stage,
    /// The counter of that write's dot.
    pub(crate) counter: u64,
    pub(crate) sum: i64,
    /// The first write that counts. Without one, the tally is open and starts with its session.
    pub(crate) since: Option<Dot>,
}

impl Tally {
    pub(crate) fn encode(self) -> Box<[u8]> {
        let mut bytes = [self.counter.to_le_bytes(), self.sum.to_le_bytes()].concat();
        if let Some(since) = self.since {
            bytes.push(self.stage as u8);
            bytes.extend([since.session.0, since.counter].into_iter().flat_map(u64::to_le_bytes));
        }
        bytes.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut tally = Self {
            counter: bytes.try_get_u64_le().ok()?,
            sum: bytes.try_get_i64_le().ok()?,
            ..Self::default()
        };
        if let Ok(stage) = bytes.try_get_u8() {
            tally.stage = *[Stage::Open, Stage::Folded, Stage::Retired].get(usize::from(stage))?;
            let session = SessionId(bytes.try_get_u64_le().ok()?);
            tally.since = Some(Dot { session, counter: bytes.try_get_u64_le().ok()? });
        }
        Some(tally)
    }

    /// Returns the latest tally in `cell`.
    pub(crate) fn of(cell: &Cell) -> Option<Self> {
        cell.current().filter_map(|version| Self::decode(version.value.as_deref()?)).max()
    }
}

/// A share or a reset.
#[derive(Clone, Copy)]
pub(crate) struct Stretch<'c> {
    pub(crate) session: SessionId,
    pub(crate) tally: Tally,
    cell: &'c Cell,
}

impl Stretch<'_> {
    fn start(&self) -> Dot {
        self.tally.since.unwrap_or(Dot { session: self.session, counter: 1 })
    }

    fn end(&self) -> Dot {
        Dot { session: self.session, counter: self.tally.counter }
    }

    /// Returns whether `other` ends after the start of this stretch, in one of its sessions.
    fn includes(&self, other: &Self, lineage: &Lineage) -> bool {
        lineage.leads_to(self.start(), other.end())
            && lineage.leads_to(Dot { session: other.session, counter: 1 }, self.end())
    }
}

/// The shares or the resets of a counter.
#[derive(Default)]
struct Stretches<'c> {
    /// In the order of their sessions' ids.
    all: SmallVec<[Stretch<'c>; 4]>,
    /// Those that span several sessions.
    folds: Vec<Stretch<'c>>,
}

impl<'c> Stretches<'c> {
    fn get(&self, session: SessionId) -> Option<&Stretch<'c>> {
        self.all.get(self.all.binary_search_by_key(&session, |stretch| stretch.session).ok()?)
    }

    fn hide(&self, inner: &Stretch<'_>, lineage: &Lineage) -> bool {
        self.folds.iter().any(|fold| fold.session != inner.session && fold.includes(inner, lineage))
    }
}

/// New tallies that leave the value of a counter as it is.
#[derive(Default)]
pub(crate) struct FoldPlan {
    pub(crate) tallies: Vec<(Field, Option<Tally>)>,
    /// The number of cells that become garbage.
    pub(crate) freed: usize,
}

/// The cells of one counter.
pub(crate) struct Counter<'c> {
    shares: Stretches<'c>,
    resets: Stretches<'c>,
    lineage: &'c Lineage,
}

impl<'c> Counter<'c> {
    pub(crate) fn of<'a: 'c>(cells: &Cells<'a>, lineage: &'c Lineage) -> Self {
        let mut counter = Self { shares: Stretches::default(), resets: Stretches::default(), lineage };
        for (field, cell) in cells {
            let (stretches, session) = match field {
                Field::Share(session) => (&mut counter.shares, *session),
                Field::Reset(session) => (&mut counter.resets, *session),
                _ => continue,
            };
            let stretch = Tally::of(cell).map(|tally| Stretch { session, tally, cell });
            stretches.all.extend(stretch);
            stretches.folds.extend(stretch.filter(|stretch| stretch.start().session != session));
        }
        counter
    }

    /// Returns the value, or `None` if all additions were deleted.
    pub(crate) fn total(&self) -> Option<i128> {
        self.shares.all.iter().filter_map(|share| self.amount(share)).reduce(|sum, amount| sum + amount)
    }

    pub(crate) fn live_shares(&self) -> impl Iterator<Item = &Stretch<'c>> {
        self.shares.all.iter().filter(|share| self.amount(share).is_some())
    }

    pub(crate) fn is_live(&self, session: SessionId) -> bool {
        self.shares.get(session).is_some_and(|share| self.amount(share).is_some())
    }

    fn is_in_use(&self, share: &Stretch<'c>) -> bool {
        share.tally.stage != Stage::Retired && !self.shares.hide(share, self.lineage)
    }

    /// Returns what `share` adds, or `None` if all of it was deleted or counts in another.
    fn amount(&self, share: &Stretch<'c>) -> Option<i128> {
        let own = self.resets.get(share.session);
        let is_reset =
            own.is_some_and(|reset| reset.tally >= share.tally) || self.resets.hide(share, self.lineage);
        if is_reset || !self.is_in_use(share) {
            return None;
        }
        let resets = match share.tally.stage {
            Stage::Folded => &self.resets.all,
            _ => own.map(std::slice::from_ref).unwrap_or_default(),
        };
        let resets = resets
            .iter()
            .filter(|reset| share.includes(reset, self.lineage) && !self.resets.hide(reset, self.lineage));
        let amount =
            resets.fold(i128::from(share.tally.sum), |rest, reset| rest - i128::from(reset.tally.sum));
        (amount != 0 || own.is_none_or(|reset| reset.tally.counter < share.tally.counter)).then_some(amount)
    }

    /// Returns whether the cell `field` can never affect the value again.
    pub(crate) fn is_obsolete(&self, field: &Field) -> bool {
        match *field {
            Field::Share(session) => self.shares.get(session).is_some_and(|share| !self.is_in_use(share)),
            Field::Reset(session) => self.resets.get(session).is_some_and(|reset| {
                let mut shares = self.shares.get(session).into_iter().chain(&self.shares.folds);
                self.resets.hide(reset, self.lineage)
                    || !shares.any(|share| share.includes(reset, self.lineage) && self.is_in_use(share))
            }),
            _ => false,
        }
    }

    /// Retires and folds the shares on `line`, which gives each session's last write and its distance from the tip.
    pub(crate) fn plan_folds(
        &self,
        line: &HashMap<SessionId, (usize, Dot)>,
        current: SessionId,
        is_everywhere: impl Fn(&Version) -> bool,
    ) -> FoldPlan {
        let mut own: Vec<_> =
            self.shares.all.iter().filter_map(|share| Some((*line.get(&share.session)?, share))).collect();
        own.sort_by_key(|(place, _)| std::cmp::Reverse(*place));
        let mut settled = own
            .into_iter()
            .filter(|(_, share)| self.is_in_use(share))
            .take_while(|((_, last), share)| share.end() <= *last && share.cell.current().all(&is_everywhere))
            .map(|(_, share)| share)
            .peekable();
        let mut plan = FoldPlan::default();
        while let Some(share) = settled.next_if(|share| self.amount(share).is_none()) {
            let tally = Tally { stage: Stage::Retired, since: Some(share.start()), ..share.tally };
            plan.tallies.push((Field::Share(share.session), Some(tally)));
            plan.freed += 2;
        }
        let ended: Vec<_> = settled.filter(|share| share.session != current).collect();
        let sum = ended.iter().try_fold(0_i64, |sum, share| sum.checked_add(share.tally.sum));
        if let ([first, .., last], Some(sum)) = (&ended[..], sum) {
            let tally = Tally { stage: Stage::Folded, since: Some(first.start()), sum, ..last.tally };
            plan.tallies.push((Field::Share(last.session), Some(tally)));
            plan.freed += ended.len() - 1;
        }
        plan
    }

    /// Moves the value into the latest share, and deletes the other cells. Earlier releases can read the result, but
    /// it is right only where no write can be concurrent.
    pub(crate) fn plan_sum(&self) -> FoldPlan {
        let Ok(sum) = i64::try_from(self.total().unwrap_or(0)) else { return FoldPlan::default() };
        let latest =
            self.live_shares().max_by_key(|share| share.cell.current().map(|version| version.stamp).max());
        let shares = self.shares.all.iter().map(|share| {
            let is_latest = latest.is_some_and(|latest| latest.session == share.session);
            (Field::Share(share.session), is_latest.then_some(Tally { sum, ..share.tally }))
        });
        let resets = self.resets.all.iter().map(|reset| (Field::Reset(reset.session), None));
        let tallies: Vec<_> = shares.chain(resets).collect();
        match tallies.len() - usize::from(latest.is_some()) {
            0 => FoldPlan::default(),
            freed => FoldPlan { tallies, freed },
        }
    }
}
