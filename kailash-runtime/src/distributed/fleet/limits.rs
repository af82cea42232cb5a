//! Rate limits of queues, which apply to all workers of a queue together.

use std::{fmt, str::FromStr};

use kailash_core::{Error, Result, exec::check_queue};
use serde::{Serialize, Serializer};

use super::{Fleet, worker_info::LIMITS};
use crate::distributed::broker::server_error;

/// How much earlier than evenly spaced a task may be fetched, in µs. The tasks that fall into this window form one
/// burst.
const BURST_TOLERANCE_US: u32 = 100_000;
/// The highest count per unit of time.
const MAX_RATE: u32 = 1_000_000;

/// The number of tasks that may start per unit of time: `10/s`, `100/min` or `5/h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    count: u32,
    unit: RateUnit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RateUnit {
    Second,
    Minute,
    Hour,
}

impl RateUnit {
    const ALL: [Self; 3] = [Self::Second, Self::Minute, Self::Hour];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Second => "s",
            Self::Minute => "min",
            Self::Hour => "h",
        }
    }

    const fn micros(self) -> f64 {
        match self {
            Self::Second => 1e6,
            Self::Minute => 60e6,
            Self::Hour => 3600e6,
        }
    }
}

impl RateLimit {
    /// Returns the interval per task, in µs.
    fn step(self) -> f64 {
        self.unit.micros() / f64::from(self.count)
    }
}

impl FromStr for RateLimit {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let (count, unit) = text.split_once('/')?;
            let count = count.parse().ok().filter(|count| (1..=MAX_RATE).contains(count))?;
            let unit = RateUnit::ALL.into_iter().find(|candidate| candidate.as_str() == unit)?;
            Some(Self { count, unit })
        };
        parse().ok_or_else(|| {
            let message = format!(
                "`{text}` is not a rate: write 10/s, 100/min or 5/h, with a count of up to {MAX_RATE}"
            );
            Error::invalid("queue.rate", message)
        })
    }
}

impl fmt::Display for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.count, self.unit.as_str())
    }
}

impl Serialize for RateLimit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Fleet {
    /// Sets or removes the rate limit of a queue, which applies to all its workers together.
    ///
    /// Idle workers apply the change within two seconds. Tasks above the limit stay in the queue.
    ///
    /// # Errors
    /// Kind `Invalid`, code `queue.name`. Also fails if the broker is unreachable or rejects a command.
    pub async fn limit(&self, queue: &str, limit: Option<RateLimit>) -> Result<()> {
        check_queue(queue.strip_prefix('@').unwrap_or(queue))?;
        let key = self.0.limit_key(queue);
        let limited = self.0.key("known", LIMITS);
        let mut set = redis::pipe();
        match limit {
            Some(limit) => {
                set.cmd("SADD").arg(limited).arg(queue);
                set.cmd("HSET").arg(key).arg("rate").arg(limit.to_string());
                set.arg("step").arg(limit.step()).arg("slack").arg(BURST_TOLERANCE_US).arg("due").arg(0);
            }
            None => {
                set.cmd("DEL").arg(key).cmd("SREM").arg(limited).arg(queue);
            }
        }
        self.0.query(&set).await?.iter().find_map(server_error).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_round_trips_and_malformed_text_is_rejected() {
        for (text, step) in [("10/s", 1e5), ("100/min", 6e5), ("5/h", 7.2e8), ("1000000/s", 1.0)] {
            let limit: RateLimit = text.parse().unwrap();
            assert_eq!((limit.to_string().as_str(), limit.step()), (text, step));
        }
        for text in ["", "10", "10/", "0/s", "-1/s", "1.5/s", "10/d", "10 /s", "1000001/s", "none"] {
            assert_eq!(text.parse::<RateLimit>().unwrap_err().code(), "queue.rate", "{text}");
        }
    }
}
