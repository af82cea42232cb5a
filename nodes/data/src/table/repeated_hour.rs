//! Tells the two passes of the hour at the end of summer time apart, by the order of the rows.
//!
//! ```text
//! 01:30 │ 02:00 02:30 │ 02:00 02:30 │ 03:00
//!       │ earlier     │ later       │
//! ```

use std::{cmp::Ordering, ops::Range};

use jiff::{SignedDuration, civil::DateTime};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One of the two passes of the hour that repeats when the clocks go back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RepeatedHour {
    /// The first pass, in summer time.
    Earlier,
    /// The second pass, in standard time.
    Later,
}

/// The passes of the lines whose order is conclusive. Takes the local times of a column in file order.
#[derive(Clone, Debug, Default)]
pub(super) struct HourPasses {
    passes: Vec<(Range<u64>, RepeatedHour)>,
    /// The last time outside the repeated hour.
    before: Option<DateTime>,
    /// The number of consecutive rows with that time, such as one for each sensor.
    rows_per_time: u64,
    open: Option<HourRows>,
}

/// Consecutive rows in the repeated hour.
#[derive(Clone, Debug)]
struct HourRows {
    lines: Range<u64>,
    count: u64,
    first: DateTime,
    last: DateTime,
    rises: TimeSteps,
    falls: TimeSteps,
    /// The line on which the second pass starts if the rows are hourly.
    hourly_turn: u64,
}

/// The steps between rows in one direction.
#[derive(Clone, Copy, Debug, Default)]
struct TimeSteps {
    count: u64,
    last_line: u64,
}

impl HourPasses {
    pub(super) fn add(&mut self, line: u64, time: DateTime, is_repeated: bool) {
        if !is_repeated {
            self.close(Some(time));
            self.rows_per_time = if self.before == Some(time) { self.rows_per_time + 1 } else { 1 };
            self.before = Some(time);
            return;
        }
        let rows = self.open.get_or_insert(HourRows {
            lines: line..line + 1,
            count: 0,
            first: time,
            last: time,
            rises: TimeSteps::default(),
            falls: TimeSteps::default(),
            hourly_turn: line,
        });
        if time != rows.last {
            let steps = if time > rows.last { &mut rows.rises } else { &mut rows.falls };
            *steps = TimeSteps { count: steps.count + 1, last_line: line };
        }
        if rows.count == self.rows_per_time.max(1) {
            rows.hourly_turn = line;
        }
        rows.lines.end = line + 1;
        rows.count += 1;
        rows.last = time;
    }

    /// Assigns the open rows. `after` is the time of the next row, or `None` at the end of the file.
    pub(super) fn close(&mut self, after: Option<DateTime>) {
        let Some(rows) = self.open.take() else { return };
        let entry = self.before.map(|before| rows.first.cmp(&before));
        let exit = after.map(|after| after.cmp(&rows.last));
        let direction = match (entry, exit) {
            (Some(entry), Some(exit)) if entry != exit => Ordering::Equal,
            _ => entry.or(exit).unwrap_or(rows.rises.count.cmp(&rows.falls.count)),
        };
        let (backward, [first, second]) = match direction {
            Ordering::Greater => (rows.falls, [RepeatedHour::Earlier, RepeatedHour::Later]),
            Ordering::Less => (rows.rises, [RepeatedHour::Later, RepeatedHour::Earlier]),
            Ordering::Equal => return,
        };
        let is_near =
            |before: DateTime| rows.first.duration_since(before).abs() < SignedDuration::from_secs(3600);
        let turn = match backward.count {
            1 => backward.last_line,
            0 if rows.first == rows.last && rows.count == 2 * self.rows_per_time.max(1) => rows.hourly_turn,
            // The file ends within the first pass.
            0 if after.is_none() && self.before.is_some_and(is_near) => rows.lines.end,
            _ => return,
        };
        self.passes.extend([(rows.lines.start..turn, first), (turn..rows.lines.end, second)]);
    }

    pub(super) fn of_line(&self, line: u64) -> Option<RepeatedHour> {
        let (lines, pass) = self.passes.get(self.passes.partition_point(|(lines, _)| lines.end <= line))?;
        lines.contains(&line).then_some(*pass)
    }
}
