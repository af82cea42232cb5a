//! Property tests with histories generated from the model, unchanged or with one wrong response.

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::testing::linearizability::{Outcome, model::apply};

/// A request, how long it is in flight before and after it takes effect, and whether its outcome is unknown.
type GeneratedStep = (MapRequest, u64, u64, bool);

fn any_request() -> impl Strategy<Value = MapRequest> {
    let expect = prop_oneof![Just(Expect::Any), (1..4u64).prop_map(Expect::Version), Just(Expect::Absent)];
    let value = || (0..5u64).prop_map(Value::from);
    prop_oneof![
        3 => Just(MapRequest::Get),
        3 => (value(), expect.clone()).prop_map(|(value, expect)| MapRequest::Put { value, expect }),
        2 => value().prop_map(|value| MapRequest::Append { value }),
        1 => expect.prop_map(|expect| MapRequest::Delete { expect }),
    ]
}

fn steps() -> impl Strategy<Value = Vec<GeneratedStep>> {
    vec((any_request(), 0..60u64, 0..60u64, prop::bool::weighted(0.1)), 1..60)
}

/// Applies one step every ten time units, and returns the history.
fn execute(steps: &[GeneratedStep]) -> History {
    let mut history = History::default();
    let mut state = None;
    for (number, (request, before, after, unknown)) in (0..).zip(steps) {
        let moment = 100 + number * 10;
        let (next, response) = apply(&state, request);
        state = next;
        let index = history.call(number, "k", request.clone(), moment - before);
        if !unknown {
            history.complete(index, response, moment + after);
        }
    }
    history
}

proptest! {
    #[test]
    fn generated_history_is_linearizable(steps in steps()) {
        prop_assert!(check(&execute(&steps), DEFAULT_MAX_STEPS).is_linearizable());
    }

    #[test]
    fn recording_order_is_irrelevant(steps in steps(), shift in 0..60usize) {
        let mut history = execute(&steps);
        let shift = shift % history.operations.len();
        history.operations.rotate_left(shift);
        prop_assert!(check(&history, DEFAULT_MAX_STEPS).is_linearizable());
    }

    #[test]
    fn read_of_an_unwritten_value_is_a_violation(steps in steps(), at in 0..60usize, version in 1..9u64) {
        let mut history = execute(&steps);
        let moment = 105 + 10 * (at % steps.len()) as u64;
        let index = history.call(99, "k", MapRequest::Get, moment);
        history.complete(index, found(version, 77), moment + 1);
        prop_assert!(matches!(check(&history, DEFAULT_MAX_STEPS), Verdict::Violation(_)));
    }

    #[test]
    fn read_of_an_overwritten_value_is_a_violation(steps in steps()) {
        let steps: Vec<GeneratedStep> = steps.into_iter().map(|(request, before, ..)| (request, before.min(9), 0, false)).collect();
        let mut history = execute(&steps);
        let index = history.call(99, "k", append(8), 10_000);
        let last = steps.iter().fold(None, |state, (request, ..)| apply(&state, request).0);
        let (after, response) = apply(&last, &append(8));
        history.complete(index, response, 10_001);
        let index = history.call(99, "k", MapRequest::Get, 10_002);
        history.complete(index, MapResponse::Found(after.clone()), 10_003);
        prop_assert!(check(&history, DEFAULT_MAX_STEPS).is_linearizable());
        if after != last {
            history.operations[index].outcome = Outcome::Answered { at: 10_003, response: MapResponse::Found(last) };
            prop_assert!(matches!(check(&history, DEFAULT_MAX_STEPS), Verdict::Violation(_)));
        }
    }

    #[test]
    fn changed_response_in_a_sequential_history_is_a_violation(steps in steps(), at in 0..60usize) {
        let steps: Vec<GeneratedStep> = steps.into_iter().map(|(request, ..)| (request, 4, 4, false)).collect();
        let mut history = execute(&steps);
        let at = at % steps.len();
        let response = match history.operations[at].response().unwrap() {
            MapResponse::Found(Some(entry)) => found(entry.version + 1, entry.value.clone()),
            MapResponse::Found(None) => found(1, 0),
            MapResponse::Written { version, length } => MapResponse::Written { version: version + 1, length: *length },
            MapResponse::Deleted { existed } => MapResponse::Deleted { existed: !existed },
            MapResponse::Refused => written(1),
        };
        history.complete(at, response, 104 + 10 * at as u64);
        let Verdict::Violation(violation) = check(&history, DEFAULT_MAX_STEPS) else { panic!("response {at} is wrong") };
        prop_assert_eq!(violation.unplaced, history.operations[at].clone());
    }
}
