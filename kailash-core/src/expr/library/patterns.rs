//! Regular expressions, charged for each byte that a search reads.

use std::{cell::RefCell, collections::BTreeMap, error::Error as StdError};

use minijinja::{Error, Value, value::Kwargs};
use regex_automata::{
    Anchored, Input, Match, PatternID, Span,
    hybrid::dfa::{self, DFA},
    nfa::thompson::{
        NFA, State,
        backtrack::{self, BoundedBacktracker},
        pikevm::{self, PikeVM},
    },
    util::{captures::Captures, iter::Searcher},
};

use super::{Arguments, bad_value, bind, defined};
use crate::expr::{
    budget,
    guard::{self, check_text_len, to_bounded_string},
};

const MAX_PATTERN_BYTES: usize = 1024;
/// The maximum size of each of the automaton and the table of its groups.
const MAX_COMPILED_BYTES: usize = 4 << 20;
/// The size of the states that the lazy DFA keeps, beyond its minimum.
const DFA_CACHE_BYTES: usize = 64 << 10;
/// The size of the backtracker's table, which has a bit for each state of the automaton and each byte of a text.
const BACKTRACK_TABLE_BYTES: usize = 32 << 10;
/// The size of the patterns above which a thread forgets them.
const MAX_CACHED_BYTES: usize = 8 << 20;
/// The work of parsing, which Unicode classes dominate.
const STEPS_PER_PATTERN_BYTE: usize = 1000;

thread_local! {
    static PATTERNS: RefCell<BTreeMap<String, CompiledPattern>> = const { RefCell::new(BTreeMap::new()) };
}

/// The backtracker and the Pike VM find the groups, but cannot be interrupted. The DFA runs first, to learn how far they
/// will read.
struct CompiledPattern {
    backtracker: BoundedBacktracker,
    backtracker_cache: backtrack::Cache,
    vm: PikeVM,
    vm_cache: pikevm::Cache,
    dfa: DFA,
    dfa_cache: dfa::Cache,
    steps_per_byte: usize,
    bytes: usize,
}

impl CompiledPattern {
    fn new(source: &str) -> Result<Self, Box<dyn StdError>> {
        let nfa = NFA::compiler()
            .configure(NFA::config().nfa_size_limit(Some(MAX_COMPILED_BYTES)))
            .build(source)?;
        let slots = nfa.group_info().slot_len();
        let table_bytes = 2 * nfa.states().len() * slots * size_of::<usize>();
        if table_bytes > MAX_COMPILED_BYTES {
            return Err("it has too many groups for its size".into());
        }
        let config = DFA::config().unicode_word_boundary(true);
        let capacity = config.get_minimum_cache_capacity(&nfa)? + DFA_CACHE_BYTES;
        let dfa = DFA::builder().configure(config.cache_capacity(capacity)).build_from_nfa(nfa.clone())?;
        let threads = nfa.states().iter().filter(|state| !is_inside_character(state)).count();
        let bytes = nfa.memory_usage() + table_bytes + capacity + BACKTRACK_TABLE_BYTES;
        let backtracker = BoundedBacktracker::builder()
            .configure(BoundedBacktracker::config().visited_capacity(BACKTRACK_TABLE_BYTES))
            .build_from_nfa(nfa.clone())?;
        let vm = PikeVM::new_from_nfa(nfa)?;
        Ok(Self {
            backtracker_cache: backtracker.create_cache(),
            backtracker,
            vm_cache: vm.create_cache(),
            vm,
            dfa_cache: dfa.create_cache(),
            dfa,
            steps_per_byte: threads * (1 + slots / 32),
            bytes,
        })
    }

    /// Charges the search for the next match. Where the DFA cannot follow, the whole rest counts.
    fn charge(&mut self, input: &Input<'_>) -> Result<(), Error> {
        let mut state = self.dfa.start_state_forward(&mut self.dfa_cache, input).ok();
        let mut rest = input.haystack().get(input.start()..).unwrap_or_default().iter();
        while let Some(current) = state.filter(|state| !state.is_quit()) {
            budget::spend(self.steps_per_byte)?;
            let Some(byte) = rest.next().filter(|_| !current.is_dead()) else { return Ok(()) };
            state = self.dfa.next_state(&mut self.dfa_cache, current, *byte).ok();
        }
        budget::spend(rest.len().saturating_mul(self.steps_per_byte))
    }

    /// Finds the next match and its `groups`, after [`Self::charge`] has paid for it.
    fn find(&mut self, input: &Input<'_>, groups: &mut Captures) -> Option<Match> {
        let input = match self.dfa.try_search_fwd(&mut self.dfa_cache, input) {
            Ok(end) => input.clone().range(input.start()..end?.offset()),
            // The DFA cannot tell the boundary of a word beside a letter that is not ASCII.
            Err(_) => input.clone(),
        };

        // The backtracker is quicker, but refuses a text that is too long for its table.
        if self.backtracker.try_search(&mut self.backtracker_cache, &input, groups).is_err() {
            self.vm.search(&mut self.vm_cache, &input, groups);
        }
        groups.get_match()
    }

    /// Calls `visit` for the first `limit` matches, and returns their number.
    fn search(&mut self, input: Input<'_>, limit: usize, visit: MatchVisitor<'_>) -> Result<usize, Error> {
        let mut groups = self.vm.create_captures();
        let mut searcher = Searcher::new(input);
        for count in 0..limit {
            // An exceeded budget is sticky, so it is enough to stop.
            let found = searcher
                .advance(|input| Ok(self.charge(input).ok().and_then(|()| self.find(input, &mut groups))));
            let Some(found) = found else { return Ok(count) };
            visit(found.span(), &groups)?;
        }
        Ok(limit)
    }
}

type MatchVisitor<'v> = &'v mut dyn FnMut(Span, &Captures) -> Result<(), Error>;

/// Whether `state` reads a continuation byte. A Unicode class has hundreds of these, of which one is active at a time.
fn is_inside_character(state: &State) -> bool {
    let first = match state {
        State::ByteRange { trans } => Some(trans),
        State::Sparse(sparse) => sparse.transitions.first(),
        _ => None,
    };
    first.is_some_and(|transition| (0x80..0xC0).contains(&transition.start))
}

/// Searches for the pattern in the argument `find`.
fn search(options: &Kwargs, input: Input<'_>, limit: usize, visit: MatchVisitor<'_>) -> Result<usize, Error> {
    let written: &str = options.get("find")?;
    let invalid = |cause: &str| bad_value(&written.into(), &format!("is not a supported pattern: {cause}"));
    if written.len() > MAX_PATTERN_BYTES {
        return Err(invalid(&format!("it has more than {MAX_PATTERN_BYTES} bytes (a fixed limit)")));
    }
    let flags = if options.get::<Option<bool>>("ignorecase")? == Some(true) { "(?i)" } else { "" };
    // The literal `'\b'` arrives as a backspace.
    let source = format!("{flags}{}", written.replace('\x08', r"\b"));
    PATTERNS.with_borrow_mut(|patterns| {
        if let Some(pattern) = patterns.get_mut(&source) {
            return pattern.search(input, limit, visit);
        }
        budget::spend(source.len() * STEPS_PER_PATTERN_BYTE)?;
        let pattern = CompiledPattern::new(&source).map_err(|error| {
            let report = error.source().unwrap_or(&*error).to_string();
            invalid(report.lines().last().unwrap_or_default().trim_start_matches("error: "))
        })?;
        budget::spend(pattern.bytes / 4)?;
        if patterns.values().map(|cached| cached.bytes).sum::<usize>() > MAX_CACHED_BYTES {
            patterns.clear();
        }
        patterns.entry(source).or_insert(pattern).search(input, limit, visit)
    })
}

fn subject(value: &Value) -> Result<String, Error> {
    value.as_str().map_or_else(|| to_bounded_string(defined(value)?), |text| Ok(text.to_owned()))
}

fn has_match(value: &Value, arguments: Arguments, anchored: Anchored) -> Result<bool, Error> {
    let options = bind(&["find", "ignorecase"], arguments)?;
    Ok(search(&options, Input::new(&subject(value)?).anchored(anchored), 1, &mut |_, _| Ok(()))? > 0)
}

pub(in crate::expr) fn matches_start(value: &Value, arguments: Arguments) -> Result<bool, Error> {
    has_match(value, arguments, Anchored::Yes)
}

pub(in crate::expr) fn matches_anywhere(value: &Value, arguments: Arguments) -> Result<bool, Error> {
    has_match(value, arguments, Anchored::No)
}

/// Copies a part of the subject for a list.
fn piece(text: &str) -> Result<Value, Error> {
    budget::scratch(2 * size_of::<Value>() + text.len())?;
    guard::admit(text.into())
}

/// Returns each match, its only group, or the list of its groups, as Python does.
fn find(value: &Value, options: &Kwargs, limit: usize) -> Result<Vec<Value>, Error> {
    let text = subject(value)?;
    let mut found = Vec::new();
    search(options, Input::new(&text), limit, &mut |_, groups| {
        let group = |index| piece(groups.get_group(index).map_or("", |span| &text[span.range()]));
        found.push(match groups.group_len() {
            count @ (1 | 2) => group(count - 1)?,
            count => guard::list((1..count).map(group).collect::<Result<_, _>>()?)?,
        });
        Ok(())
    })?;
    Ok(found)
}

pub(in crate::expr) fn findall(value: &Value, arguments: Arguments) -> Result<Vec<Value>, Error> {
    find(value, &bind(&["find", "ignorecase"], arguments)?, usize::MAX)
}

pub(in crate::expr) fn findall_index(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["find", "index", "ignorecase"], arguments)?;
    let index = options.get::<Option<usize>>("index")?.unwrap_or(0);
    let found = find(value, &options, index.saturating_add(1))?.into_iter().nth(index);
    found.ok_or_else(|| {
        bad_value(value, &format!("has no match at index {index}: test it with `is search(..)`"))
    })
}

pub(in crate::expr) fn split(value: &Value, arguments: Arguments) -> Result<Vec<Value>, Error> {
    let options = bind(&["find", "ignorecase"], arguments)?;
    let text = subject(value)?;
    let mut parts = Vec::new();
    let mut end = 0;
    search(&options, Input::new(&text), usize::MAX, &mut |span, _| {
        parts.push(piece(&text[end..span.start])?);
        end = span.end;
        Ok(())
    })?;
    parts.push(piece(&text[end..])?);
    Ok(parts)
}

pub(in crate::expr) fn replace(value: &Value, arguments: Arguments) -> Result<String, Error> {
    let options = bind(&["find", "replace", "ignorecase"], arguments)?;
    let replacement = options.get::<Option<&str>>("replace")?.unwrap_or_default();
    let text = subject(value)?;
    let mut replaced = String::new();
    let mut end = 0;
    search(&options, Input::new(&text), usize::MAX, &mut |span, groups| {
        replaced.push_str(&text[end..span.start]);
        end = span.end;
        expand(replacement, &text, groups, &mut replaced)
    })?;
    Ok(replaced + &text[end..])
}

/// Appends `replacement` to `out`, with the groups of a match in `text` for `\1` and `\g<name>`.
fn expand(replacement: &str, text: &str, groups: &Captures, out: &mut String) -> Result<(), Error> {
    budget::spend(replacement.len())?;
    let group = |index: Option<usize>| match index.filter(|index| *index < groups.group_len()) {
        Some(index) => Ok(groups.get_group(index).map_or("", |span| &text[span.range()])),
        None => Err(bad_value(&replacement.into(), "names a group that the pattern lacks")),
    };
    let mut rest = replacement;
    while let Some(first) = rest.chars().next() {
        let (part, length) = match rest.as_bytes() {
            // The literal `'\1'` arrives as a control character.
            [code @ 1..=7, ..] => (group(Some(usize::from(*code)))?, 1),
            [b'\\', digit @ b'0'..=b'9', ..] => (group(Some(usize::from(digit - b'0')))?, 2),
            [b'\\', b'g', b'<', ..] => {
                let (name, _) = rest[3..].split_once('>').unwrap_or_default();
                let index = name.parse().ok().or_else(|| groups.group_info().to_index(PatternID::ZERO, name));
                (group(index)?, name.len() + 4)
            }
            [b'\\', b'\\', ..] => ("\\", 2),
            [b'\\', b'n', ..] => ("\n", 2),
            [b'\\', b't', ..] => ("\t", 2),
            _ => (&rest[..first.len_utf8()], first.len_utf8()),
        };
        check_text_len(out.len() + part.len())?;
        out.push_str(part);
        rest = &rest[length..];
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_and_groups_are_those_of_the_pike_vm() {
        // With a Unicode class, this is too long for the backtracker.
        let long = format!("x {} = 12 é", "word".repeat(200));
        let sources = [
            r"^([^ ]+) ([A-Z]+)",
            r"(\w+) = (\d+)",
            r"(a|ab)(c|bcd)?",
            r"(a*?)(b)?",
            r"(\b\w)(\w*)\b",
            r"(?m)(.)$",
            r"(?-u:\B)",
            r"(é*)",
        ];
        for source in sources {
            let mut pattern = CompiledPattern::new(source).unwrap();
            for text in ["", "12:00 INFO a = 1", "abcd aab\nab", "aé éb €€ b = 2", &long] {
                // A search continues after an empty match at the next byte, which may be inside a character.
                for start in 0..=text.len().min(20) {
                    let input = Input::new(text).range(start..);
                    let mut expected = pattern.vm.create_captures();
                    pattern.vm.search(&mut pattern.vm_cache, &input, &mut expected);

                    let mut groups = pattern.vm.create_captures();
                    let found = pattern.find(&input, &mut groups);

                    assert_eq!(found, expected.get_match(), "{source} in {text:.40} from {start}");
                    assert!(groups.iter().eq(expected.iter()), "{source} in {text:.40} from {start}");
                }
            }
        }
    }
}
