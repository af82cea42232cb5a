//! Makes the names of columns unique.

use std::collections::{HashMap, HashSet};

use kailash_core::Text;

/// Appends a number to each name that an earlier column has. No column loses its name to a numbered one.
pub fn number_repeats(columns: &mut [Text]) {
    let names: HashSet<Text> = columns.iter().cloned().collect();
    if names.len() == columns.len() {
        return;
    }
    let mut counts = HashMap::new();
    for column in columns {
        let name = column.clone();
        let count = counts.entry(name.clone()).or_insert(0_usize);
        if *count == 0 {
            *count = 1;
            continue;
        }
        while names.contains(&*column) {
            *count += 1;
            *column = format!("{name}_{count}").into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_get_the_next_free_number() {
        let mut columns = ["a", "a", "a_2", "a"].map(Text::from);
        number_repeats(&mut columns);
        assert_eq!(columns, ["a", "a_3", "a_2", "a_4"].map(Text::from));
    }
}
