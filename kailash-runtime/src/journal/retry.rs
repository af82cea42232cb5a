//! What a retry takes over from the run that it repeats.
//!
//! ```text
//! failed run ──replay──> each result, with the fingerprint of its node and inputs ──> first record of the new run
//! a unit is ready:   same fingerprint: reuse   other fingerprint: run, or fail if that repeats a side effect
//! ```
//! The new run holds its own copy, so it can resume and be retried after the earlier run was deleted.

use std::collections::{BTreeSet, HashMap, HashSet};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, Text, UnitId, Value, Workflow,
    node::{Effect, Outputs},
};
use serde::{Deserialize, Serialize};

use super::{
    JournaledRun, RecordedResult, Replayer, StoredError, UnitPath, journaled_run::set_failed_member,
    replay::RecordedUnit,
};
use crate::{
    plan::UnitWork,
    schedule::{Fingerprint, RETRY_CHANGED, ReadyUnit, Schedule},
};

/// How a run is retried.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RetryOptions {
    /// Whether nodes without side effects run again although they have completed.
    pub from_start: bool,
    /// The nodes that run again even if that repeats a side effect, each with the nodes inside it.
    pub repeat: Vec<Text>,
}

impl RetryOptions {
    fn repeats(&self, unit: &str) -> bool {
        let is_within = |rest: &str| rest.is_empty() || rest.starts_with(['/', '#', '[']);
        self.repeat.iter().any(|name| unit.strip_prefix(name.as_str()).is_some_and(is_within))
    }

    /// Refuses a name that `workflow` lacks: after a typo, the retry would skip what the user meant to repeat.
    fn check_names(&self, workflow: &Workflow) -> Result<()> {
        let outermost = |name: &Text| name.split(['/', '#', '[']).next().unwrap_or_default().to_owned();
        let is_known =
            |name: &&Text| workflow.position(name).or(workflow.position(&outermost(name))).is_some();
        match self.repeat.iter().find(|name| !is_known(name)) {
            Some(name) => Err(Error::invalid("retry.node", format!("the workflow has no node `{name}`"))
                .at("repeat")
                .with_hint("name a node of the version that the retry runs")),
            None => Ok(()),
        }
    }
}

/// The results that a retry may reuse; see [`Replayer::carry_over`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CarriedResults(HashMap<UnitPath, CarriedResult>);

/// The result of one unit in an earlier run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CarriedResult {
    /// The name under which users can ask to repeat the unit.
    name: Text,
    /// `None` if the inputs are unknown.
    fingerprint: Option<Fingerprint>,
    outputs: Result<Vec<Option<Value>>, StoredError>,
    member: Option<Text>,
    /// Whether it stands for side effects, so that the unit must not run again.
    is_final: bool,
}

impl CarriedResults {
    /// Removes the result of `unit`, and then those of its `members`, which may have been in other units.
    pub(crate) fn remove(
        &mut self,
        unit: &UnitPath,
        members: impl FnOnce() -> Vec<Text>,
    ) -> Vec<CarriedResult> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let paths = std::iter::once(unit.clone()).chain(member_paths(unit, members()));
        paths.filter_map(|path| self.0.remove(&path)).collect()
    }
}

/// Returns the paths that the `members` of `unit` would have as units of their own.
fn member_paths(unit: &UnitPath, members: Vec<Text>) -> impl Iterator<Item = UnitPath> {
    members.into_iter().map(move |member| {
        let mut path = unit.clone();
        set_failed_member(&mut path, Some(member));
        path
    })
}

impl CarriedResult {
    fn new(name: Text, fingerprint: Option<Fingerprint>, recorded: &RecordedResult, is_final: bool) -> Self {
        let outputs = recorded.outputs.as_ref().map(|outputs| outputs.clone().into_iter().collect());
        let outputs = outputs.map_err(StoredError::from);
        Self { name, fingerprint, outputs, member: recorded.member.clone(), is_final }
    }

    /// Returns the result for a unit that is ready, or `None` if it runs.
    ///
    /// # Errors
    /// Code `retry.changed`, if the unit has changed and must not run again.
    pub(crate) fn reuse(self, fingerprint: Fingerprint, effect: Effect) -> Result<Option<RecordedResult>> {
        if self.fingerprint == Some(fingerprint) {
            let outputs = self.outputs.map(Outputs::from_iter).map_err(Error::from);
            return Ok(Some(RecordedResult { member: self.member, ..RecordedResult::new(outputs) }));
        }
        let (name, reason) = match self.outputs {
            Ok(_) if self.is_final && effect == Effect::Effectful => {
                (&*self.name, "its side effect has happened")
            }
            Err(_) if self.is_final => (
                self.name.split('/').next().unwrap_or_default(),
                "side effects have followed from its failure",
            ),
            _ => return Ok(None),
        };
        let message = format!("the node has other inputs or settings than in the earlier run, and {reason}");
        Err(Error::new(ErrorKind::Conflict, RETRY_CHANGED, message)
            .with_retry(Retry::Never)
            .with_hint(format!("to run it again nevertheless, retry this run with `--repeat {name}`")))
    }
}

impl Replayer {
    /// Returns what a retry of `past` on the workflow `next` takes over, for [`StartOptions`](crate::StartOptions).
    ///
    /// # Errors
    /// Code `retry.in_doubt` if a side effect may or may not have happened, and `options` does not repeat it; code
    /// `retry.node` for an unknown node in `options`.
    pub fn carry_over(
        &self,
        mut past: JournaledRun,
        next: &Workflow,
        options: &RetryOptions,
    ) -> Result<CarriedResults> {
        options.check_names(next)?;
        let run = past.run();
        let inherited = past.take_carried();
        let mut collector = ResultCollector { run, results: HashMap::new(), in_doubt: HashMap::new() };
        let (_, unreached) = self.replay(past, &mut |schedule, ready, path, recorded| {
            collector.add(schedule, ready, path, recorded);
        })?;
        let ResultCollector { mut results, mut in_doubt, .. } = collector;
        for (path, recorded) in unreached.into_effects() {
            let name = unit_name(run, path.clone());
            match recorded {
                Some(recorded) if recorded.outputs.is_ok() => {
                    results.insert(path, CarriedResult::new(name, None, &recorded, true));
                }
                _ => drop(in_doubt.entry(path).or_insert(name)),
            }
        }
        results.extend(inherited.0.into_iter().filter(|(_, result)| result.is_final));
        pin_handled_failures(&mut results);

        let is_open = |(path, name): &(UnitPath, Text)| {
            !results.contains_key(path)
                && !options.repeats(name)
                && path.first().is_some_and(|step| next.position(&step.node).is_some())
        };
        let open: BTreeSet<Text> = in_doubt.into_iter().filter(is_open).map(|(_, name)| name).collect();
        if !open.is_empty() {
            return Err(in_doubt_error(run, &open));
        }
        results
            .retain(|_, result| !options.repeats(&result.name) && (result.is_final || !options.from_start));
        Ok(CarriedResults(results))
    }
}

/// Sorts the units of a replayed run by what a retry may do with them.
struct ResultCollector {
    run: RunId,
    results: HashMap<UnitPath, CarriedResult>,
    /// The units that may have had a side effect although they have no result, with their names.
    in_doubt: HashMap<UnitPath, Text>,
}

impl ResultCollector {
    fn add(&mut self, schedule: &Schedule, ready: &ReadyUnit, path: &UnitPath, recorded: &RecordedUnit<'_>) {
        let planned = schedule.planned(ready);
        let has_effect = planned.effect == Effect::Effectful;
        let effects: Vec<(UnitPath, Text)> = member_paths(path, schedule.effectful_members(ready))
            .map(|member| (member.clone(), unit_name(self.run, member)))
            .collect();
        let name =
            effects.first().map_or_else(|| unit_name(self.run, path.clone()), |(_, name)| name.clone());
        let is_final = match recorded.result.map(|result| &result.outputs) {
            Some(Ok(_)) => has_effect,
            // The unit has not run.
            Some(Err(error)) if error.code() == RETRY_CHANGED => return,
            Some(Err(error)) => {
                // A pipeline that fails has had the effects of its earlier items.
                let is_partial = matches!(planned.work, UnitWork::Pipeline(_));
                let may_have_happened = has_effect && (is_partial || leaves_doubt(error));
                if !schedule.handles_failure(ready.unit) {
                    self.in_doubt.extend(effects.into_iter().filter(|_| may_have_happened));
                    return;
                }
                may_have_happened
            }
            None => {
                self.in_doubt.extend(effects.into_iter().filter(|_| has_effect && recorded.has_started));
                return;
            }
        };
        // A stream has the path of its first node, which the next version may rename or replace.
        for (member, name) in effects.into_iter().filter(|(member, _)| is_final && member != path) {
            let happened = RecordedResult::new(Ok(Outputs::default()));
            self.results.insert(member, CarriedResult::new(name, None, &happened, true));
        }
        let carry = |result| CarriedResult::new(name, Some(schedule.fingerprint(ready)), result, is_final);
        self.results.extend(recorded.result.map(|result| (path.clone(), carry(result))));
    }
}

/// Keeps the handled failures inside a node that has had side effects, and drops the others, so that they run again.
/// A saga whose steps were compensated would otherwise go on as if they still held.
fn pin_handled_failures(results: &mut HashMap<UnitPath, CarriedResult>) {
    let outermost = |path: &UnitPath| path.first().map(|step| step.node.clone());
    let effects = results.iter().filter(|(_, result)| result.is_final);
    let with_effects: HashSet<_> = effects.map(|(path, _)| outermost(path)).collect();
    results.retain(|path, result| {
        result.is_final |= result.outputs.is_err() && with_effects.contains(&outermost(path));
        result.is_final || result.outputs.is_ok()
    });
}

/// Returns whether a node that failed with `error` may still have had its side effect.
pub(crate) fn leaves_doubt(error: &Error) -> bool {
    /// The codes for a reply that has arrived and cannot be read.
    const UNREADABLE_REPLIES: [&str; 3] = ["http.json", "sql.type", "sql.value"];
    let code = error.code();
    match error.kind() {
        ErrorKind::Timeout | ErrorKind::Cancelled => true,
        _ if code.ends_with(".connect") || code.ends_with(".tls") => false,
        // These kinds pass with time, so a node forbids their retry when the request may have been executed.
        ErrorKind::Unavailable | ErrorKind::Limit if error.retry() == Retry::Never => true,
        _ => code.ends_with(".in_doubt") || UNREADABLE_REPLIES.contains(&code),
    }
}

fn unit_name(run: RunId, path: UnitPath) -> Text {
    UnitId { run, path }.to_string().into()
}

fn in_doubt_error(run: RunId, units: &BTreeSet<Text>) -> Error {
    const MAX_NAMED: usize = 10;
    let named: Vec<&str> = units.iter().take(MAX_NAMED).map(Text::as_str).collect();
    let more = if units.len() > MAX_NAMED {
        format!(" and {} more", units.len() - MAX_NAMED)
    } else {
        String::new()
    };
    let message =
        format!("in run {run}, the side effect of `{}`{more} may have happened", named.join("`, `"));
    Error::new(ErrorKind::Conflict, "retry.in_doubt", message).with_retry(Retry::Never).with_hint(format!(
        "check the system that it writes to; `--repeat {}` runs it again",
        named.join(" --repeat ")
    ))
}
