//! What the three types have in common: from inputs to outputs, and operations that the host repeats by itself.

use kailash_core::{
    ErrorKind, Map, Result, Text,
    node::{Body, BuildContext, Ports, Setup},
};
use kailash_edge::resources::{Allocation, Routine};

use super::given::Given;
use crate::{
    edge::{
        told::{Told, done, failed, outputs, time},
        unread_failure,
    },
    operation,
    sdk::OutputForm,
};

/// Carries an operation out. Blocks for as long as it computes.
pub(super) type Work = fn(&Allocation, &Given) -> Result<Told>;

/// Refuses a config whose operation is none of those that are `known`.
pub(super) fn check(setup: &Setup<'_>, known: &'static str) -> Result<()> {
    operation::check_configured(setup, |name| check_operation(name, known))
}

fn check_operation(name: &str, known: &str) -> Result<()> {
    operation::check("resources.operation", name, known)
}

/// The body of a node with these ports, which carries out the operations that are `known`.
pub(super) fn body(
    ports: Ports,
    form: OutputForm,
    cx: &BuildContext<'_>,
    known: &'static str,
    work: Work,
) -> Result<Body> {
    let allocation = cx.services.require::<Allocation>("allocation")?.clone();
    Ok(Body::future(move |inputs, cx| {
        let (allocation, ports) = (allocation.clone(), ports.clone());
        async move {
            let given = Given::read(&ports, form, inputs)?;
            check_operation(&given.operation, known)?;
            let told = if given.operation.starts_with("record_") {
                work(&allocation, &given)
            } else {
                // Thousands of resources take a while.
                cx.blocking(move || work(&allocation, &given)).await
            };
            unread_failure::outcome(&ports, outputs(&ports, settled(told)?), &cx)
        }
    }))
}

/// What is told of an outcome. What cannot be done now is no reason to end a run: no room for another resource, nothing
/// known about this one.
fn settled(told: Result<Told>) -> Result<Told> {
    match told {
        Ok(told) => Ok(done(told)),
        Err(error)
            if matches!(error.kind(), ErrorKind::Limit | ErrorKind::Missing | ErrorKind::Unavailable) =>
        {
            Ok(failed(&error))
        }
        Err(error) => Err(error),
    }
}

/// Has the host do `work` with these inputs now and then every `interval`, which is the name of an input.
pub(super) fn start(
    allocation: &Allocation,
    given: &Given,
    routine: Routine,
    interval: &str,
    work: Work,
) -> Result<()> {
    let every = given.interval(interval)?;
    // Inputs that are wrong would be refused later each time, and nobody would hear of it.
    settled(work(allocation, given))?;
    let given = given.clone();
    allocation.start_routine(routine, every, move |allocation| {
        let mut told = settled(work(allocation, &given)).unwrap_or_else(|error| failed(&error));
        told.push(("timestamp", time(allocation.now())));
        told.into_iter().map(|(name, value)| (Text::from(name), value)).collect::<Map>().into()
    })
}

/// Ends what the host does by itself, and tells what came out last.
pub(super) fn stop(allocation: &Allocation, routine: Routine, active: &'static str) -> Told {
    let latest = allocation.stop_routine(routine).map(|latest| ("latest", latest));
    latest.into_iter().chain([(active, false.into())]).collect()
}

/// The sum of some values, 0 of none: `Iterator::sum` would give -0.
pub(super) fn total(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(0.0, |sum, value| sum + value)
}

/// The mean of some values, 0 of none.
pub(super) fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len().max(1);
    total(values) / count as f64
}
