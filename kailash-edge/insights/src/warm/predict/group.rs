//! Habits of those who use an edge: its users, the places they are at, its types of workload.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::habit::{Chance, Habit, Window};

/// How many habits are known of all edges together; the one not used for longest gives way.
const HABITS: usize = 2048;

/// By edge, and there by the name of who or what uses it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Groups(BTreeMap<Box<str>, BTreeMap<Box<str>, Habit>>);

impl Groups {
    /// Notes that `member` used `edge`.
    pub(super) fn used(&mut self, edge: &str, member: &str, at: i64) {
        if let Some(habit) = self.0.get_mut(edge).and_then(|members| members.get_mut(member)) {
            habit.used(at);
            return;
        }
        if self.0.values().map(BTreeMap::len).sum::<usize>() >= HABITS {
            self.forget_oldest();
        }
        self.0.entry(edge.into()).or_default().entry(member.into()).or_default().used(at);
    }

    /// Forgets who used `edge`.
    pub(super) fn forget(&mut self, edge: &str) {
        self.0.remove(edge);
    }

    /// The chance that `member` uses `edge`; without a name, that any of them does. With why.
    pub(super) fn chance(
        &self,
        kind: &str,
        edge: &str,
        member: Option<&str>,
        window: Window,
    ) -> Option<(Chance, String)> {
        let members = self.0.get(edge)?;
        if let Some(member) = member {
            let chance = members.get(member)?.chance(window)?;
            return Some((chance, format!("{kind} {member}: {chance}")));
        }
        let chances = members.iter().filter_map(|(name, habit)| Some((&**name, habit.chance(window)?)));
        let (mut none, mut likeliest) = (1.0, None::<(&str, Chance)>);
        for (name, chance) in chances {
            none *= 1.0 - chance.probability;
            if likeliest.is_none_or(|(_, other)| other.probability < chance.probability) {
                likeliest = Some((name, chance));
            }
        }
        let (name, mut chance) = likeliest?;
        chance.probability = 1.0 - none;
        Some((chance, format!("likeliest {kind} {name}: {chance}")))
    }

    fn forget_oldest(&mut self) {
        let all = self.0.iter().flat_map(|(edge, members)| members.iter().map(move |known| (edge, known)));
        let oldest = all.min_by_key(|(_, (_, habit))| habit.last());
        let Some((edge, member)) = oldest.map(|(edge, (member, _))| (edge.clone(), member.clone())) else {
            return;
        };
        if let Some(members) = self.0.get_mut(&edge) {
            members.remove(&member);
            if members.is_empty() {
                self.0.remove(&edge);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_users_takes_bounded_memory_and_the_newest_stay() {
        let mut groups = Groups::default();
        for user in 0..3000_i64 {
            groups.used("west", &user.to_string(), user * 1_000_000);
        }
        let known = &groups.0["west"];
        assert_eq!(known.len(), HABITS);
        assert!(known.contains_key("2999") && !known.contains_key("0"));
    }
}
