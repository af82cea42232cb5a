//! Dead letters: tasks that were put aside because they cost too many workers.
//!
//! Their driver was told so, and its run has gone on without them or failed. One that is tried again does what it does, but
//! what it gives reaches nobody, unless its driver has not heard yet that it was put aside.

use kailash_core::{
    Error, Map, Result, UnitId, Value,
    exec::{Priority, Timestamp},
    value,
};
use redis::Value as Reply;
use serde::{Deserialize, Serialize};

use super::Fleet;
use crate::{
    distributed::{
        broker::{Blobs, Broker, Entry, entries, refusal},
        format::{decode_stored, encode_for},
        wire::{Recipe, Task, call_name, encode, marks_name},
    },
    journal::{Payload, StoredError},
};

/// How many are kept at about most.
const MOST: usize = 10_000;

/// Puts a task back, marked as one that may begin if it must not be done twice. Gives whether the letter was there.
///
/// KEYS: letters, queue, marks. ARGV: id, task, the call if it must not be done twice or nothing, how long marks stay in s.
const RETRY: &str = r"
local there = redis.call('XDEL', KEYS[1], ARGV[1])
if there == 1 then
  local entry = redis.call('XADD', KEYS[2], '*', 't', ARGV[2])
  if ARGV[3] ~= '' then
    redis.call('HSET', KEYS[3], ARGV[3], entry)
    redis.call('EXPIRE', KEYS[3], ARGV[4])
  end
end
return there
";
/// How long the mark of a task stays that is tried again, in s: as long as its large inputs.
const MARKED: u64 = 86_400;

/// A task that is put aside, as it is kept.
#[derive(Serialize, Deserialize)]
pub(in super::super) struct Letter {
    /// The stream of its queue.
    pub(in super::super) queue: String,
    /// The encoded task.
    pub(in super::super) task: Vec<u8>,
    /// How many workers had it.
    pub(in super::super) workers: u64,
    /// What its driver is told.
    pub(in super::super) error: StoredError,
}

impl Letter {
    /// Puts it to the others, with the large inputs of its `task`: the driver lets go of them.
    pub(in super::super) async fn bury(&self, blobs: &Blobs, task: &Task) -> Result<()> {
        let mut bury = redis::pipe();
        for input in task.inputs.iter().flatten() {
            if let Payload::Blob(blob) = input {
                blobs.hold_in(&mut bury, &holder(task), blob);
            }
        }
        bury.cmd("XADD").arg(letters(&blobs.0)).arg("MAXLEN").arg("~").arg(MOST);
        bury.arg("*").arg("t").arg(encode(self)?);
        blobs.0.ask(&bury).await?.iter().find_map(refusal).map_or(Ok(()), Err)
    }
}

/// Who holds the large inputs of a task that was put aside.
fn holder(task: &Task) -> String {
    format!("letter/{}", call_name(&task.reply_to, task.call))
}

fn letters(broker: &Broker) -> String {
    broker.key("dead", "letters")
}

/// A task that was put aside. Of one that cannot be read nothing is known but `id`, `at`, and as the `error` why not.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DeadLetter {
    /// What it is called here.
    pub id: String,
    /// Its queue.
    pub queue: String,
    /// How urgent it was.
    pub priority: Priority,
    /// Its run.
    pub run: String,
    /// The node within the run.
    pub unit: String,
    /// The node's type.
    pub node_type: String,
    /// Which attempt of the node it was.
    pub attempt: u32,
    /// How many workers had it.
    pub workers: u64,
    /// When it was put aside.
    pub at: Timestamp,
    /// Why.
    pub error: String,
}

impl Fleet {
    /// Tasks that were put aside, the oldest first: those after `after`, as many as are read at once.
    ///
    /// # Errors
    /// A broker that cannot be reached or refuses.
    pub async fn dead_letters(&self, after: Option<&str>) -> Result<Vec<DeadLetter>> {
        /// A letter may hold a quarter of a MiB.
        const PAGE: usize = 100;
        let from = after.map_or_else(|| "-".to_owned(), |after| format!("({after}"));
        let kept = self.letters(&from, "+", PAGE).await?;
        Ok(kept
            .iter()
            .map(|entry| self.told(entry).unwrap_or_else(|error| unreadable(entry, &error)))
            .collect())
    }

    /// How many tasks were put aside and are there still.
    ///
    /// # Errors
    /// As [`Fleet::dead_letters`].
    pub async fn dead_letter_count(&self) -> Result<u64> {
        let mut count = redis::pipe();
        count.cmd("XLEN").arg(letters(&self.0));
        let told = self.0.ask(&count).await?.pop().unwrap_or(Reply::Nil);
        match (refusal(&told), told) {
            (Some(refused), _) => Err(refused),
            (None, Reply::Int(count)) => Ok(u64::try_from(count).unwrap_or(0)),
            (None, _) => Ok(0),
        }
    }

    /// The task that was put aside as `id`, with its config and inputs as far as those do not lie apart.
    ///
    /// # Errors
    /// Kind `Missing`, code `letter.missing`; as [`Fleet::dead_letters`].
    pub async fn dead_letter(&self, id: &str) -> Result<(DeadLetter, Value)> {
        let entry = self.letter(id).await?;
        let task: Task = decode_stored(&decode_stored::<Letter>(&entry.body)?.task)?;
        let recipe: Recipe = decode_stored(&task.recipe)?;
        let given = recipe.inputs.iter().zip(task.inputs);
        let given = given.filter_map(|(name, input)| Some((name.clone(), input?.into_inline()?)));
        let inputs: Map = given.collect();
        Ok((self.told(&entry)?, value!({"config": (recipe.config), "inputs": (inputs)})))
    }

    /// Puts a task back into its queue. Inputs over 256 KiB are there for a day after it was put aside.
    ///
    /// # Errors
    /// As [`Fleet::dead_letter`].
    pub async fn retry(&self, id: &str) -> Result<()> {
        let letter: Letter = decode_stored(&self.letter(id).await?.body)?;
        let mut task = Task::decode(&letter.task)?;
        // Its driver may be gone, and the marks with it.
        task.reply_to = self.0.key("retried", id).into();
        let once = if task.once { task.call.to_string() } else { String::new() };
        let mut retry = redis::pipe();
        retry.cmd("EVAL").arg(RETRY).arg(3).arg(letters(&self.0)).arg(&letter.queue);
        retry
            .arg(marks_name(&task.reply_to))
            .arg(id)
            .arg(encode_for(task.format, &task)?)
            .arg(once)
            .arg(MARKED);
        self.was_there(&retry, id).await
    }

    /// Forgets a task that was put aside.
    ///
    /// # Errors
    /// As [`Fleet::dead_letter`].
    pub async fn forget(&self, id: &str) -> Result<()> {
        let letter = self.letter(id).await?;
        let mut forget = redis::pipe();
        // Large inputs of one that cannot be read are gone after a day.
        if let Ok(task) =
            decode_stored::<Letter>(&letter.body).and_then(|letter| decode_stored::<Task>(&letter.task))
        {
            Blobs(self.0.clone()).release_in(&mut forget, &holder(&task));
        }
        forget.cmd("XDEL").arg(letters(&self.0)).arg(id);
        self.was_there(&forget, id).await
    }

    async fn was_there(&self, command: &redis::Pipeline, id: &str) -> Result<()> {
        match self.0.ask(command).await?.pop() {
            Some(Reply::Int(1)) => Ok(()),
            Some(refused @ Reply::ServerError(_)) => Err(refusal(&refused).unwrap_or_else(|| missing(id))),
            _ => Err(missing(id)),
        }
    }

    async fn letter(&self, id: &str) -> Result<Entry> {
        if !id.bytes().all(|sign| sign.is_ascii_digit() || sign == b'-') {
            return Err(missing(id));
        }
        self.letters(id, id, 1).await?.pop().ok_or_else(|| missing(id))
    }

    async fn letters(&self, from: &str, to: &str, most: usize) -> Result<Vec<Entry>> {
        let mut read = redis::pipe();
        read.cmd("XRANGE").arg(letters(&self.0)).arg(from).arg(to).arg("COUNT").arg(most);
        let told = self.0.ask(&read).await?.pop().unwrap_or(Reply::Nil);
        refusal(&told).map_or_else(|| Ok(entries(told)), Err)
    }

    fn told(&self, entry: &Entry) -> Result<DeadLetter> {
        let letter: Letter = decode_stored(&entry.body)?;
        let task: Task = decode_stored(&letter.task)?;
        let recipe: Recipe = decode_stored(&task.recipe)?;
        let (queue, priority) = self.0.queue_of(&letter.queue);
        Ok(DeadLetter {
            id: entry.id.clone(),
            queue: queue.to_owned(),
            priority,
            run: task.run.to_string(),
            unit: UnitId { run: task.run, path: task.unit }.to_string(),
            node_type: recipe.type_name.to_string(),
            attempt: task.attempt,
            workers: letter.workers,
            at: put_aside(entry),
            error: Error::from(letter.error).to_string(),
        })
    }
}

/// When a letter was put to the others.
fn put_aside(entry: &Entry) -> Timestamp {
    let at = entry.id.split('-').next().and_then(|millis| millis.parse().ok());
    Timestamp::from_unix_millis(at.unwrap_or(0))
}

/// What is told of a letter that another release has written: it can be dropped at least.
fn unreadable(entry: &Entry, error: &Error) -> DeadLetter {
    DeadLetter {
        id: entry.id.clone(),
        queue: String::new(),
        priority: Priority::default(),
        run: String::new(),
        unit: String::new(),
        node_type: String::new(),
        attempt: 0,
        workers: 0,
        at: put_aside(entry),
        error: error.to_string(),
    }
}

fn missing(id: &str) -> Error {
    Error::missing("letter.missing", format!("no task `{id}` is put aside"))
        .with_hint("`kailash dlq list` tells which are")
}
