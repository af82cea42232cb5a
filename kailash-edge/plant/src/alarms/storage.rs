//! Keeps the alarm list in a log. Each event has its whole alarm, so the last record of an alarm is its state.

use std::{collections::BTreeMap, path::PathBuf};

use bytes::Bytes;
use kailash_core::{
    Error, FormatVersion, Result,
    log::{Folder, LogSettings, SegmentLog},
};
use kailash_insights::monitor::journal::rename_damaged;
use serde::{Deserialize, Serialize};

use super::{
    alarm::{Alarm, AlarmEvent},
    list::{AlarmList, Change, MAX_EVENTS, Source},
};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);

#[derive(Serialize, Deserialize)]
struct Record {
    format: FormatVersion,
    source: Source,
    /// A record has either an event, or an alarm that is repeated so that older records can be deleted.
    event: Option<AlarmEvent>,
    alarm: Option<Alarm>,
}

pub(super) struct AlarmLog {
    folder: PathBuf,
    /// `None` before the first event, and after a write that has failed.
    log: Option<SegmentLog>,
    /// Where the alarms were last repeated, and the number of events since then.
    round_start: u64,
    events_in_round: usize,
}

impl AlarmLog {
    /// Reads the log in `folder`, if there is one, into `list`. Returns it with the damage that it has. Blocks.
    pub(super) fn open(folder: PathBuf, list: &mut AlarmList) -> Result<(Self, Option<Error>)> {
        let mut storage = Self { folder, log: None, round_start: 0, events_in_round: 0 };
        if !storage.folder.exists() {
            return Ok((storage, None));
        }

        let log = match storage.open_log() {
            Ok(log) => log,
            Err(error) if error.code() == "log.damaged" => {
                rename_damaged(&storage.folder)?;
                return Ok((storage, Some(error)));
            }
            Err(error) => return Err(error),
        };

        let mut damage = None;
        let mut alarms = BTreeMap::new();
        let mut events: Vec<AlarmEvent> = Vec::new();
        storage.round_start = log.first();
        for index in log.first()..log.next() {
            match read_record(&log, index) {
                // A caller that is dropped during its write leaves the same events to the next one.
                Ok(Record { event: Some(event), .. })
                    if events.last().is_some_and(|last| event.number <= last.number) => {}
                Ok(Record { source, event: Some(event), .. }) => {
                    storage.events_in_round += 1;
                    alarms.insert(event.alarm.id, (event.alarm.clone(), source));
                    events.push(event);
                }
                Ok(Record { source, alarm: Some(alarm), .. }) => {
                    if std::mem::take(&mut storage.events_in_round) > 0 {
                        storage.round_start = index;
                    }
                    alarms.insert(alarm.id, (alarm, source));
                }
                Ok(_) => {}
                Err(error) if error.code() == "format.newer" => return Err(error),
                Err(error) => damage = Some(error),
            }
        }

        *list = AlarmList::restored(alarms.into_values(), events);
        storage.log = Some(log);
        Ok((storage, damage))
    }

    /// Returns whether [`AlarmLog::write`] should get all listed alarms, so that it can delete old records.
    pub(super) fn wants_all_alarms(&self) -> bool {
        self.events_in_round >= MAX_EVENTS
    }

    /// Makes `changes` durable, followed by `all_alarms` as they are after those.
    pub(super) async fn write(
        &mut self,
        changes: &[Change],
        all_alarms: Option<Vec<(Alarm, Source)>>,
    ) -> Result<()> {
        // A log that has failed stays broken until it is opened again, so it is kept only after a success.
        let log = match self.log.take() {
            Some(log) => log,
            None => self.open_log()?,
        };

        let mut records = Vec::new();
        for (event, source) in changes {
            records.push(encode(source, Some(event.clone()), None)?);
        }
        log.append(records)?.await?;
        self.events_in_round += changes.len();

        if let Some(alarms) = all_alarms {
            let records = alarms.into_iter().map(|(alarm, source)| encode(&source, None, Some(alarm)));
            let records = records.collect::<Result<Vec<_>>>()?;
            let round_start = log.next();
            if !records.is_empty() {
                log.append(records)?.await?;
            }
            log.purge(self.round_start)?.await?;
            self.round_start = round_start;
            self.events_in_round = 0;
        }
        self.log = Some(log);
        Ok(())
    }

    fn open_log(&self) -> Result<SegmentLog> {
        SegmentLog::open(
            Folder::open(&self.folder)?,
            LogSettings { segment_bytes: 1 << 20, ..LogSettings::default() },
        )
    }
}

fn encode(source: &Source, event: Option<AlarmEvent>, alarm: Option<Alarm>) -> Result<Bytes> {
    let record = Record { format: FORMAT, source: source.clone(), event, alarm };
    let bytes = rmp_serde::to_vec_named(&record);
    Ok(bytes.map_err(|error| Error::internal(format!("cannot encode an alarm: {error}")))?.into())
}

fn read_record(log: &SegmentLog, index: u64) -> Result<Record> {
    #[derive(Deserialize)]
    struct Versioned {
        format: FormatVersion,
    }

    let bytes = log.read(index)?.unwrap_or_default();
    let unreadable = |error| Error::invalid("log.damaged", format!("record {index} of the alarms: {error}"));
    let Versioned { format } = rmp_serde::from_slice(&bytes).map_err(unreadable)?;
    FORMAT.check(format)?;
    rmp_serde::from_slice(&bytes).map_err(unreadable)
}
