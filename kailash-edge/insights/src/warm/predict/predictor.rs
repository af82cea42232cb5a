//! The predictor: learns from uses, says which edges are used next, and learns from what came of that.

use std::collections::BTreeMap;

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{
    Prediction, Question, Score, Strategy, Usage,
    calibration::Calibration,
    group::Groups,
    habit::{Chance, DAY, Habit, Window},
    place::Places,
    trust::{MIXED, Trust},
};

/// How many edges are known; the one not used for longest gives way.
pub const EDGES: usize = 1024;
/// The longest name, in bytes.
const NAME_LIMIT: usize = 128;
/// How many resources of an edge are known.
const RESOURCES: usize = 16;
/// The largest amount of a resource.
const AMOUNT_LIMIT: f64 = 1e30;
/// How much the newest use counts in the mean of what an edge takes.
const NEWEST: f64 = 0.2;

const HYBRID: usize = Strategy::Hybrid as usize;

/// What each strategy says of an edge, the hybrid one last.
type Said = [Option<f64>; MIXED + 1];

/// A prediction that nothing has come of yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Open {
    from: i64,
    until: i64,
    said: Said,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Edge {
    habit: Habit,
    resources: BTreeMap<Box<str>, f64>,
    open: Option<Open>,
}

/// Knows when edges are used, by whom, from where and for what.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Predictor {
    edges: BTreeMap<Box<str>, Edge>,
    users: Groups,
    workloads: Groups,
    places: Places,
    by_place: Groups,
    trust: Trust,
    calibrations: [Calibration; MIXED + 1],
    scores: [Score; MIXED + 1],
    patterns: u64,
}

impl Predictor {
    /// Notes a use at `at`, in microseconds since the epoch. Returns how many uses were noted so far.
    ///
    /// # Errors
    /// Kind `Invalid`, code `warming.name`, for a name that is empty or too long; code `warming.amount` for a resource that has
    /// no amount.
    pub fn record(&mut self, usage: &Usage<'_>, at: i64) -> Result<u64> {
        let Usage { edge_node, user_id, location, workload_type, resource_usage } = *usage;
        check_name("edge_node", edge_node)?;
        check_name("workload_type", workload_type)?;
        user_id.map_or(Ok(()), |user| check_name("user_id", user))?;
        for (name, amount) in resource_usage {
            check_name("resource_usage", name)?;
            if !(0.0..=AMOUNT_LIMIT).contains(amount) {
                let message = format!("{amount} is no amount of `{name}`");
                let error = Error::invalid("warming.amount", message).at("resource_usage");
                return Err(error.with_hint("give a finite number that is not negative"));
            }
        }
        if !self.edges.contains_key(edge_node) && self.edges.len() >= EDGES {
            self.forget_oldest();
        }
        self.settle(edge_node, at);
        let open = self.edges.get(edge_node).and_then(|edge| edge.open.as_ref());
        // What had begun before the prediction is no merit of it.
        if open.is_some_and(|open| open.from <= at) {
            self.evaluate(edge_node, true);
        }
        let edge = self.edges.entry(edge_node.into()).or_default();
        edge.habit.used(at);
        for (name, amount) in resource_usage {
            if let Some(mean) = edge.resources.get_mut(*name) {
                *mean += NEWEST * (amount - *mean);
            } else if edge.resources.len() < RESOURCES {
                edge.resources.insert((*name).into(), *amount);
            }
        }
        self.workloads.used(edge_node, workload_type, at);
        if let Some(user) = user_id {
            self.users.used(edge_node, user, at);
        }
        if let Some(place) = location {
            let place = self.places.used(place, at);
            self.by_place.used(edge_node, &place, at);
        }
        self.patterns = self.patterns.saturating_add(1);
        Ok(self.patterns)
    }

    /// The edges that are used after `now` and within the horizon with a probability of `least` or more, the likeliest first
    /// and `most` of them. What comes of it is learnt from, unless it is asked for one user, place or workload: a use by anybody
    /// says nothing about theirs.
    pub fn predict(&mut self, question: &Question<'_>, now: i64, least: f64, most: usize) -> Vec<Prediction> {
        let horizon = question.horizon.clamp(1, DAY);
        let window = Window { now, horizon, history: question.history.max(0) };
        let general =
            question.user_id.is_none() && question.location.is_none() && question.workload_type.is_none();
        let names: Vec<Box<str>> = self.edges.keys().cloned().collect();
        let mut likely = Vec::new();
        for name in names {
            self.settle(&name, now);
            let Some((prediction, said)) = self.judge(&name, question, window) else { continue };
            if general && let Some(edge) = self.edges.get_mut(&name) {
                // One at a time: those of the next moments would all come true or fail with it.
                edge.open.get_or_insert(Open { from: now, until: now.saturating_add(horizon), said });
            }
            if prediction.confidence >= least {
                likely.push(prediction);
            }
        }
        likely.sort_by(|one, other| other.confidence.total_cmp(&one.confidence));
        likely.truncate(most);
        likely
    }

    /// Learns whether an edge was used that a prediction was about, unless that is known already. Returns the confidence that
    /// all strategies together had.
    pub fn evaluate(&mut self, edge_node: &str, used: bool) -> Option<f64> {
        let Open { said, .. } = self.edges.get_mut(edge_node)?.open.take()?;
        let mixed = said[HYBRID].map(|said| self.calibrations[HYBRID].of(said));
        for ((said, calibration), score) in said.iter().zip(&mut self.calibrations).zip(&mut self.scores) {
            if let Some(said) = *said {
                score.note(calibration.of(said), used);
                calibration.learn(said, used);
            }
        }
        self.trust.learn(&apart(&said), used);
        mixed
    }

    /// How good each strategy was, with the weight that it has among those that are mixed.
    #[must_use]
    pub fn scores(&self) -> Vec<(Strategy, Score, Option<f64>)> {
        let weights = self.trust.weights(&[Some(0.5); MIXED]);
        let all = Strategy::ALL.into_iter().zip(self.scores).enumerate();
        all.map(|(index, (strategy, score))| (strategy, score, weights.get(index).copied())).collect()
    }

    /// How many uses were noted, and how many edges are known.
    #[must_use]
    pub fn size(&self) -> (u64, usize) {
        (self.patterns, self.edges.len())
    }

    /// Whether what was read back is something that this could have written.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let sound = |edge: &Edge| edge.resources.values().all(|amount| (0.0..=AMOUNT_LIMIT).contains(amount));
        self.edges.len() <= EDGES
            && self.edges.values().all(sound)
            && self.trust.is_sound()
            && self.calibrations.iter().all(Calibration::is_sound)
    }

    /// An edge whose time is over by `now` was not used.
    fn settle(&mut self, edge_node: &str, now: i64) {
        let open = self.edges.get(edge_node).and_then(|edge| edge.open.as_ref());
        if open.is_some_and(|open| open.until < now) {
            self.evaluate(edge_node, false);
        }
    }

    fn judge(&self, name: &str, question: &Question<'_>, window: Window) -> Option<(Prediction, Said)> {
        let edge = self.edges.get(name)?;
        let near = question.location.map(|place| self.places.near(place));
        let chances: [Option<(Chance, String)>; MIXED] = [
            edge.habit.chance(window).map(|chance| (chance, chance.to_string())),
            match near {
                Some(None) => None,
                place => self.by_place.chance("place", name, place.flatten(), window),
            },
            self.users.chance("user", name, question.user_id, window),
            self.workloads.chance("workload", name, question.workload_type, window),
        ];
        let alone = chances.each_ref().map(|chance| chance.as_ref().map(|(chance, _)| chance.probability));
        let mut said = [None; MIXED + 1];
        said[..MIXED].copy_from_slice(&alone);
        said[HYBRID] = self.trust.mix(&alone);
        let strategy = question.strategy;
        let confidence = self.calibrations[strategy as usize].of(said[strategy as usize]?);
        let weights = self.trust.weights(&alone);
        let leading = match strategy {
            Strategy::Hybrid => {
                (0..MIXED).rev().max_by(|one, other| weights[*one].total_cmp(&weights[*other]))?
            }
            alone => alone as usize,
        };
        let (chance, why) = chances[leading].as_ref()?;
        let mut reasoning = String::new();
        if strategy == Strategy::Hybrid {
            for ((strategy, said), weight) in Strategy::ALL.iter().zip(alone).zip(weights) {
                if let Some(said) = said {
                    reasoning += &format!("{} {said:.2} (weight {weight:.2}), ", strategy.name());
                }
            }
        }
        reasoning.push_str(why);
        let prediction = Prediction {
            edge_node: name.into(),
            confidence,
            predicted_time: chance.expected,
            resources_needed: edge.resources.clone(),
            strategy,
            reasoning,
        };
        Some((prediction, said))
    }

    fn forget_oldest(&mut self) {
        let oldest = self.edges.iter().min_by_key(|(_, edge)| edge.habit.last());
        let Some(name) = oldest.map(|(name, _)| name.clone()) else { return };
        self.edges.remove(&name);
        for groups in [&mut self.users, &mut self.workloads, &mut self.by_place] {
            groups.forget(&name);
        }
    }
}

/// What was said by those that are mixed.
fn apart(said: &Said) -> [Option<f64>; MIXED] {
    std::array::from_fn(|index| said[index])
}

fn check_name(field: &'static str, name: &str) -> Result<()> {
    if (1..=NAME_LIMIT).contains(&name.len()) {
        return Ok(());
    }
    let message = format!("`{field}` must have 1 to {NAME_LIMIT} bytes, and has {}", name.len());
    Err(Error::invalid("warming.name", message).at(field).with_hint("give a short name"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000_000;
    const NINE: i64 = 20_000 * DAY + 540 * MINUTE;

    const ADA: Usage<'_> = Usage {
        edge_node: "report",
        user_id: Some("ada"),
        location: None,
        workload_type: "general",
        resource_usage: &[("memory", 2.0)],
    };

    const SOON: Question<'_> = Question {
        strategy: Strategy::Hybrid,
        user_id: None,
        location: None,
        workload_type: None,
        horizon: 5 * MINUTE,
        history: 7 * DAY,
    };

    /// Asked each day shortly before nine, at which `used` says whether somebody comes: the confidences.
    fn days(predictor: &mut Predictor, days: std::ops::Range<i64>, used: bool) -> Vec<f64> {
        let day = |day: i64| {
            let nine = NINE + day * DAY;
            let found = predictor.predict(&SOON, nine - 2 * MINUTE, 0.0, 10);
            if used {
                predictor.record(&ADA, nine).unwrap();
            }
            found.first().map_or(0.0, |prediction| prediction.confidence)
        };
        days.map(day).collect()
    }

    #[test]
    fn a_daily_rhythm_is_predicted_and_a_broken_one_loses_confidence() {
        let mut predictor = Predictor::default();
        let kept = days(&mut predictor, 0..10, true);
        assert!(kept[9] > 0.7, "{kept:?}");
        let found = predictor.predict(&SOON, NINE + 10 * DAY - 2 * MINUTE, 0.7, 10);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].predicted_time, NINE + 10 * DAY);
        assert_eq!(found[0].resources_needed["memory"], 2.0);
        assert!(found[0].reasoning.contains("days before"), "{}", found[0].reasoning);
        let broken = days(&mut predictor, 11..17, false);
        assert!(broken[5] < 0.4 && broken[5] < broken[0], "{broken:?}");
        assert!(predictor.is_sound());
    }

    #[test]
    fn each_strategy_answers_only_what_it_knows() {
        let mut predictor = Predictor::default();
        days(&mut predictor, 0..5, true);
        let now = NINE + 5 * DAY - 2 * MINUTE;
        let mut found = |question: Question<'_>| predictor.predict(&question, now, 0.0, 10).len();
        assert_eq!(found(Question { strategy: Strategy::UserBehavior, user_id: Some("ada"), ..SOON }), 1);
        assert_eq!(found(Question { strategy: Strategy::UserBehavior, user_id: Some("bob"), ..SOON }), 0);
        assert_eq!(found(Question { strategy: Strategy::Workload, workload_type: Some("video"), ..SOON }), 0);
        assert_eq!(found(Question { strategy: Strategy::Geographic, ..SOON }), 0);
    }

    #[test]
    fn an_outcome_counts_once() {
        let mut predictor = Predictor::default();
        predictor.record(&ADA, NINE).unwrap();
        assert_eq!(predictor.evaluate("report", true), None, "nothing was predicted");
        predictor.predict(&Question { user_id: Some("ada"), ..SOON }, NINE + MINUTE, 0.0, 10);
        assert_eq!(predictor.evaluate("report", true), None, "anybody's use is not hers");
        predictor.predict(&SOON, NINE + MINUTE, 0.0, 10);
        assert!(predictor.evaluate("report", false).is_some());
        predictor.record(&ADA, NINE + 2 * MINUTE).unwrap();
        assert_eq!(predictor.scores()[HYBRID].1.evaluated, 1);
    }

    #[test]
    fn bad_uses_are_refused_and_a_flood_of_edges_is_bounded() {
        let mut predictor = Predictor::default();
        let long = "x".repeat(129);
        let wrong = [
            Usage { edge_node: "", ..ADA },
            Usage { user_id: Some(&long), ..ADA },
            Usage { resource_usage: &[("cpu", f64::NAN)], ..ADA },
            Usage { resource_usage: &[("cpu", f64::INFINITY)], ..ADA },
        ];
        for usage in wrong {
            assert!(predictor.record(&usage, NINE).is_err(), "{usage:?}");
        }
        for edge in 0..1100_i64 {
            predictor.record(&Usage { edge_node: &edge.to_string(), ..ADA }, NINE + edge).unwrap();
        }
        assert_eq!(predictor.size(), (1100, EDGES));
        assert!(!predictor.edges.contains_key("0") && predictor.edges.contains_key("1099"));
    }
}
