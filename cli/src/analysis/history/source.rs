//! Reads a history from a host, or from a folder.

use std::{collections::VecDeque, ops::Range, path::Path, sync::Arc};

use anyhow::Result;
use kailash_core::{
    Error, Text,
    calendar::Calendar,
    exec::{SystemClock, Timestamp},
};
use kailash_edge::plant::{
    NamePattern,
    history::{Answer, History, HistorySettings, Interval, Listing, Micros, Point},
};

use crate::{
    client::remote::{HostClient, HostOptions},
    terminal::{refusal::Refusal, term::sanitize, warning::warn},
};

/// The samples that all series together have in memory, and the bounds of one page.
const BUFFERED_SAMPLES: usize = 1_000_000;
const PAGE_SIZES: (usize, usize) = (100, 50_000);

/// A query by intervals.
pub(super) struct IntervalQuery {
    pub(super) times: Range<Micros>,
    pub(super) calendar: Calendar,
    /// The parameters from which a host makes that calendar.
    pub(super) every: String,
    pub(super) timezone: Option<String>,
}

pub(super) enum HistorySource {
    Host(HostClient),
    Folder(History),
}

impl HistorySource {
    pub(super) fn open(folder: Option<&Path>, host: &HostOptions) -> Result<Self, Refusal> {
        let Some(folder) = folder else { return Ok(Self::Host(host.client()?)) };

        // Every history has this file. Opening any other folder would leave one in it.
        if !folder.join("lock").is_file() {
            let error = Error::missing("history.folder", format!("`{}` holds no history", folder.display()));
            return Err(error
                .with_hint("name `kailash-history` beside the document, or `history` in a data folder")
                .into());
        }
        let clock = Arc::new(SystemClock::default());
        Ok(Self::Folder(History::new(folder.to_owned(), HistorySettings::default(), clock)))
    }

    pub(super) async fn list(&self, pattern: &str) -> Result<Listing, Refusal> {
        match self {
            Self::Host(client) => Ok(client.get_json("history", &[("name", pattern.to_owned())]).await?),
            Self::Folder(history) => Ok(history.list(&NamePattern::parse(pattern)?)?),
        }
    }

    pub(super) async fn intervals(&self, name: &str, intervals: &IntervalQuery) -> Result<Vec<Interval>> {
        let IntervalQuery { times, calendar, every, timezone } = intervals;
        let answer: Answer<Interval> = match self {
            Self::Host(client) => {
                let mut query = query(name, times, ("every", every.clone())).to_vec();
                query.extend(timezone.clone().map(|zone| ("timezone", zone)));
                client.get_json("history/points", &query).await.map_err(Refusal::from)?
            }
            Self::Folder(history) => {
                history.intervals(name, times.clone(), calendar).map_err(Refusal::from)?
            }
        };

        for caveat in answer.caveats() {
            warn(&sanitize(&caveat))?;
        }
        Ok(answer.points)
    }

    async fn samples(
        &self,
        name: &str,
        times: Range<Micros>,
        limit: usize,
    ) -> Result<Answer<Point>, Refusal> {
        match self {
            Self::Host(client) => Ok(client
                .get_json("history/points", &query(name, &times, ("limit", limit.to_string())))
                .await?),
            Self::Folder(history) => Ok(history.samples(name, times, limit)?),
        }
    }
}

fn query(name: &str, times: &Range<Micros>, further: (&'static str, String)) -> [(&'static str, String); 4] {
    let text = |time| Timestamp::from_unix_micros(time).to_string();
    [("name", name.to_owned()), ("from", text(times.start)), ("to", text(times.end)), further]
}

/// Reads the samples of one series page by page.
pub(super) struct SampleCursor {
    pub(super) name: Text,
    /// The times that no page has covered yet.
    unread: Option<Range<Micros>>,
    page: VecDeque<Point>,
    page_size: usize,
    warned: Vec<String>,
}

impl SampleCursor {
    /// Creates one of `count` cursors.
    pub(super) fn new(name: Text, times: Range<Micros>, count: usize) -> Self {
        let page_size = (BUFFERED_SAMPLES / count).clamp(PAGE_SIZES.0, PAGE_SIZES.1);
        Self { name, unread: Some(times), page: VecDeque::new(), page_size, warned: Vec::new() }
    }

    /// Returns the time of the next sample, which [`SampleCursor::take`] then has.
    pub(super) async fn next_time(&mut self, source: &HistorySource) -> Result<Option<Timestamp>> {
        if let Some(times) = self.unread.take_if(|_| self.page.is_empty()) {
            let answer = source.samples(&self.name, times.clone(), self.page_size).await?;
            for caveat in answer.caveats() {
                if !self.warned.contains(&caveat) {
                    warn(&sanitize(&caveat))?;
                    self.warned.push(caveat);
                }
            }

            self.unread = answer.next.map(|next| next.unix_micros()..times.end);
            self.page = answer.points.into();
        }
        Ok(self.page.front().map(|point| point.time))
    }

    pub(super) fn take(&mut self) -> Option<Point> {
        self.page.pop_front()
    }
}
