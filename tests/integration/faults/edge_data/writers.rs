//! Clients that write to all hosts at once, and the checks of what was acknowledged against what is stored.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use serde_json::{Value as Json, json};
use tokio::{task::JoinHandle, time::sleep};

use super::scenario::{HOSTS, entry_path};
use crate::http_client;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const STEP_INTERVAL: Duration = Duration::from_millis(20);

/// The number of steps whose elements go into one set.
const STEPS_PER_SET: u64 = 100;

/// What a client writes to each host in each step.
#[derive(Clone, Copy, Debug)]
pub(super) enum WritePattern {
    /// Adds 1 to the only counter.
    Additions,
    /// Inserts an element that no other write has.
    Insertions,
    /// Puts a key that no other write has.
    OwnKeys,
    /// Puts the same key on all hosts, each with another value.
    SharedKeys,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum WriteResult {
    Acknowledged {
        version: u64,
    },
    /// No connection was made, so the write had no effect.
    NotSent,
    /// It failed on the way, and may have been stored.
    InDoubt,
}

#[derive(Debug)]
struct AttemptedWrite {
    host: usize,
    key: String,
    /// The value or the element, which names the write.
    name: String,
    result: WriteResult,
}

/// The writes that one host has acknowledged, and those that found it down.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HostProgress {
    pub(super) acknowledged: usize,
    pub(super) not_sent: usize,
}

/// A client that writes to one collection.
pub(super) struct CollectionWriter {
    pattern: WritePattern,
    progress: Arc<Mutex<[HostProgress; 3]>>,
    is_stopped: Arc<AtomicBool>,
    task: JoinHandle<Vec<AttemptedWrite>>,
}

impl CollectionWriter {
    pub(super) fn start(urls: Vec<String>, collection: &'static str, pattern: WritePattern) -> Self {
        let progress = Arc::new(Mutex::new([HostProgress::default(); 3]));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let shared_progress = Arc::clone(&progress);
        let stop = Arc::clone(&is_stopped);
        let task = tokio::spawn(async move {
            let http = http_client::with_timeout(REQUEST_TIMEOUT);
            let mut history = Vec::new();
            let mut step = 0;
            while !stop.load(Ordering::SeqCst) {
                let writes = HOSTS.map(|host| pattern.write(&http, &urls[host], collection, host, step));
                for write in join_all(writes).await {
                    let progress = &mut shared_progress.lock().unwrap()[write.host];
                    progress.acknowledged += usize::from(write.is_acknowledged());
                    progress.not_sent += usize::from(write.result == WriteResult::NotSent);
                    history.push(write);
                }
                step += 1;
                sleep(STEP_INTERVAL).await;
            }
            history
        });
        Self { pattern, progress, is_stopped, task }
    }

    pub(super) fn progress(&self) -> [HostProgress; 3] {
        *self.progress.lock().unwrap()
    }

    /// Finishes the current step, and returns the writes that may have reached a host.
    pub(super) async fn stop(self) -> WriteHistory {
        self.is_stopped.store(true, Ordering::SeqCst);
        let mut writes = self.task.await.unwrap();
        writes.retain(|write| write.result != WriteResult::NotSent);
        WriteHistory { pattern: self.pattern, writes }
    }
}

impl WritePattern {
    async fn write(
        self,
        http: &reqwest::Client,
        url: &str,
        collection: &str,
        host: usize,
        step: u64,
    ) -> AttemptedWrite {
        let name = format!("{step}-{host}");
        let (key, change) = match self {
            Self::Additions => ("total".to_owned(), Some(json!({ "add": 1 }))),
            Self::Insertions => ((step / STEPS_PER_SET).to_string(), Some(json!({ "insert": [name] }))),
            Self::OwnKeys => (name.clone(), None),
            Self::SharedKeys => (step.to_string(), None),
        };
        let url = format!("{url}{}", entry_path(&format!("{collection}/{key}")));
        let request = match change {
            Some(change) => http.patch(url).json(&change),
            None => http.put(url).json(&name),
        };
        let result = match request.send().await {
            Err(error) if error.is_connect() => WriteResult::NotSent,
            Ok(response) if response.status().is_success() => match response.json::<Json>().await {
                Ok(body) => WriteResult::Acknowledged { version: body["version"].as_u64().unwrap() },
                Err(_) => WriteResult::InDoubt,
            },
            _ => WriteResult::InDoubt,
        };
        AttemptedWrite { host, key, name, result }
    }
}

impl AttemptedWrite {
    fn is_acknowledged(&self) -> bool {
        matches!(self.result, WriteResult::Acknowledged { .. })
    }

    /// Returns whether this write can have seen `earlier`, and so have replaced it.
    fn may_replace(&self, earlier: &Self) -> bool {
        match (self.result, earlier.result) {
            (WriteResult::Acknowledged { version }, WriteResult::Acknowledged { version: seen }) => {
                version > seen
            }
            _ => true,
        }
    }
}

/// The writes of one client that were acknowledged or are in doubt.
pub(super) struct WriteHistory {
    pattern: WritePattern,
    writes: Vec<AttemptedWrite>,
}

impl WriteHistory {
    /// Checks that a collection has each acknowledged write, and nothing that was not attempted. Returns a summary.
    pub(super) fn check(&self, values: &Json, conflicts: &BTreeMap<String, Json>) -> String {
        let attempted = self.writes.len();
        let acknowledged = self.writes.iter().filter(|write| write.is_acknowledged()).count();
        if let WritePattern::Additions = self.pattern {
            let total = usize::try_from(values["total"].as_u64().unwrap()).unwrap();
            let bounds = acknowledged..=attempted;
            assert!(bounds.contains(&total), "the counter is {total}, outside {bounds:?}");
        } else {
            let mut by_key: BTreeMap<&str, Vec<&AttemptedWrite>> = BTreeMap::new();
            self.writes.iter().for_each(|write| by_key.entry(&write.key).or_default().push(write));
            for key in values.as_object().unwrap().keys() {
                assert!(by_key.contains_key(key.as_str()), "no client wrote the key `{key}`");
            }
            for (key, writes) in by_key {
                self.check_entry(&writes, &stored_names(&values[key], conflicts.get(key)));
            }
        }
        let in_doubt = attempted - acknowledged;
        let conflicts = conflicts.len();
        format!("{acknowledged} acknowledged writes, {in_doubt} in doubt, {conflicts} conflicts")
    }

    fn check_entry(&self, writes: &[&AttemptedWrite], stored: &HashSet<&str>) {
        let (kept, missing): (Vec<&AttemptedWrite>, Vec<&AttemptedWrite>) =
            writes.iter().partition(|write| stored.contains(write.name.as_str()));
        assert_eq!(kept.len(), stored.len(), "only {writes:?} were attempted, and {stored:?} are stored");
        for write in missing.into_iter().filter(|write| write.is_acknowledged()) {
            let is_replaced = matches!(self.pattern, WritePattern::SharedKeys)
                && kept.iter().any(|later| later.may_replace(write));
            assert!(is_replaced, "{write:?} is lost; the entry has {kept:?}");
        }
    }
}

/// Returns the names of the writes in the value of an entry and in its conflict.
fn stored_names<'j>(value: &'j Json, conflict: Option<&'j Json>) -> HashSet<&'j str> {
    let elements = value.as_array().into_iter().flatten();
    let versions = conflict.into_iter().flat_map(|conflict| conflict["versions"].as_array().unwrap());
    let rivals = versions.map(|version| &version["value"]);
    elements.chain(rivals).chain([value]).filter_map(Json::as_str).collect()
}
