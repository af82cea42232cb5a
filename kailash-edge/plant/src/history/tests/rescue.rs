//! The samples that a crash has left only in the state of a node.

use super::*;

/// Returns the state of the node, which has one unsealed sample, and the history after the crash.
fn crashed() -> (Fixture, StageState, History) {
    let mut fixture = Fixture::new(HistorySettings::default());
    fixture.record("a", [(10 * DAY, Some(1.0))]);
    fixture.running = None;

    let state = std::mem::take(&mut fixture.state);
    let history = History::new(fixture.folder.path().to_owned(), fixture.settings, fixture.clock.clone());
    (fixture, state, history)
}

#[test]
fn rescued_samples_stay_without_their_node() {
    let (mut fixture, state, history) = crashed();

    let rescued = history.rescue(|flows| {
        assert_eq!(Vec::from_iter(flows), ["ovens"]);
        [Ok(vec![state])]
    });
    rescued.unwrap();
    drop(history);
    fixture.restart();

    let answer = fixture.history().samples("a", 0..11 * DAY, 9).unwrap();
    assert_eq!(answer.points.len(), 1);
    assert_eq!(answer.damage.len(), 0);
}

#[test]
fn state_of_a_node_of_another_history_is_ignored() {
    let (_fixture, _, history) = crashed();
    let (_other, foreign_state, _) = crashed();

    history.rescue(|_| [Ok(vec![foreign_state])]).unwrap();

    assert_eq!(history.samples("a", 0..11 * DAY, 9).unwrap_err().code(), "history.unknown");
}

#[test]
fn samples_that_cannot_be_rescued_are_still_reported() {
    let (_fixture, mut state, history) = crashed();
    state.set(format!("{BATCH_PREFIX}0"), Value::bytes(vec![99]));

    assert_eq!(history.rescue(|_| [Ok(vec![state])]).unwrap_err().code(), "flow.state");

    assert_eq!(history.list(&NamePattern::parse("*").unwrap()).unwrap().damage.len(), 1);
}
