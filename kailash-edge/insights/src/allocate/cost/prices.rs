//! The price table: a dated file that the user replaces. No price stands in the code.

use std::{collections::BTreeSet, fs, path::Path};

use jiff::civil::Date;
use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

/// The most rows a table may have.
const ROW_LIMIT: usize = 20_000;

/// Prices of machines, with where they come from and since when they hold.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PriceTable {
    /// Names this edition of the table.
    pub version: String,
    /// The day the prices were taken, `YYYY-MM-DD`.
    pub date: String,
    /// Where they come from.
    pub source: String,
    /// One row for each machine.
    pub prices: Vec<Price>,
}

/// What a machine costs, by the hour.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Price {
    /// Who offers it.
    pub provider: Provider,
    /// Where, as the provider calls it.
    pub region: String,
    /// The machine's type, as the provider calls it.
    pub instance_type: String,
    /// Cores.
    pub cpu: f64,
    /// Memory in GiB.
    pub memory: f64,
    /// The price without any commitment.
    pub on_demand: f64,
    /// The price of a machine that can be taken away.
    pub spot: Option<f64>,
    /// The chance that a spot machine is taken away within a month, from 0 to 1.
    pub interruption: Option<f64>,
    /// The price with a commitment, to be paid for every hour of it.
    pub reserved: Option<f64>,
    /// The commitment in months.
    #[serde(default = "a_year")]
    pub commitment: u32,
    /// Three letters, such as `USD`. A row without them has those of the other rows, or `USD` if no row has any.
    #[serde(default = "default_currency")]
    pub currency: String,
}

/// Whether `name` is one of a currency, such as `USD`.
pub(super) fn is_currency(name: &str) -> bool {
    name.len() == 3 && name.bytes().all(|letter| letter.is_ascii_uppercase())
}

pub(super) fn default_currency() -> String {
    "USD".to_owned()
}

/// The currencies as a table states them.
#[derive(Deserialize)]
struct StatedCurrencies {
    prices: Vec<StatedCurrency>,
}

#[derive(Deserialize)]
struct StatedCurrency {
    currency: Option<String>,
}

fn a_year() -> u32 {
    12
}

/// Who runs the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Provider {
    /// Amazon Web Services.
    Aws,
    /// Google Cloud.
    Gcp,
    /// Microsoft Azure.
    Azure,
    /// Alibaba Cloud.
    Alibaba,
    /// Hardware of one's own.
    EdgeLocal,
}

/// Why a table was refused.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum PriceError {
    /// It is not TOML, or a field is missing or unknown.
    #[error("the price table can't be read: {0}")]
    Syntax(String),
    /// Version, date or source is missing or makes no sense.
    #[error("the price table needs a sensible `{0}`")]
    Header(&'static str),
    /// A row does not make sense.
    #[error("row {row} of the price table has a bad `{field}`")]
    Row {
        /// Which row, the first being 1.
        row: usize,
        /// Which field.
        field: &'static str,
    },
    /// It has too many rows.
    #[error("the price table has more than {ROW_LIMIT} rows")]
    TooLong,
}

impl PriceTable {
    /// The table at `path`, or the [example](Self::example). Blocks.
    ///
    /// # Errors
    /// A file that cannot be read; code `resources.prices` for what is no table.
    pub fn open(path: Option<&Path>) -> Result<Self> {
        let Some(path) = path else { return Ok(Self::from_toml(Self::example())?) };
        let text = fs::read_to_string(path).map_err(|error| Error::io(path, error))?;
        Self::from_toml(&text).map_err(|error| Error::from(error).at(path.display().to_string()))
    }

    /// Reads a table from TOML.
    ///
    /// # Errors
    /// [`PriceError`] says what is wrong and where.
    pub fn from_toml(text: &str) -> Result<Self, PriceError> {
        let syntax = |error: toml::de::Error| PriceError::Syntax(error.to_string());
        let mut table: Self = toml::from_str(text).map_err(syntax)?;
        table.fill_in_currencies(&toml::from_str(text).map_err(syntax)?)?;
        let header = [
            ("version", !table.version.trim().is_empty()),
            ("date", table.date.parse::<Date>().is_ok()),
            ("source", !table.source.trim().is_empty()),
        ];
        if let Some((field, _)) = header.into_iter().find(|(_, fits)| !fits) {
            return Err(PriceError::Header(field));
        }
        if table.prices.len() > ROW_LIMIT {
            return Err(PriceError::TooLong);
        }
        let mut known = BTreeSet::new();
        for (place, price) in table.prices.iter().enumerate() {
            let new = known.insert((price.provider, &price.region, &price.instance_type));
            if let Some(field) = price.problem().or((!new).then_some("instance_type")) {
                return Err(PriceError::Row { row: place + 1, field });
            }
        }
        Ok(table)
    }

    /// Gives the rows without a currency the one that the others have.
    fn fill_in_currencies(&mut self, stated: &StatedCurrencies) -> Result<(), PriceError> {
        let currencies: BTreeSet<&String> = stated.prices.iter().flat_map(|row| &row.currency).collect();
        for (place, (price, row)) in self.prices.iter_mut().zip(&stated.prices).enumerate() {
            match (&row.currency, currencies.first()) {
                (None, Some(only)) if currencies.len() == 1 => price.currency.clone_from(only),
                (None, Some(_)) => return Err(PriceError::Row { row: place + 1, field: "currency" }),
                _ => {}
            }
        }
        Ok(())
    }

    /// The example that comes with the program: hardware of one's own, computed from assumptions that it states.
    #[must_use]
    pub fn example() -> &'static str {
        include_str!("example-prices.toml")
    }

    /// The row of a machine.
    #[must_use]
    pub fn find(&self, provider: Provider, region: &str, instance_type: &str) -> Option<&Price> {
        let same = |price: &&Price| {
            price.provider == provider && price.region == region && price.instance_type == instance_type
        };
        self.prices.iter().find(same)
    }
}

impl Price {
    fn problem(&self) -> Option<&'static str> {
        let amount = |value: f64| value > 0.0 && value < 1e9;
        let checks = [
            ("cpu", amount(self.cpu)),
            ("memory", amount(self.memory)),
            ("on_demand", amount(self.on_demand)),
            ("spot", self.spot.is_none_or(amount)),
            ("interruption", self.interruption.is_none_or(|chance| (0.0..=1.0).contains(&chance))),
            ("reserved", self.reserved.is_none_or(amount)),
            ("commitment", (1..=120).contains(&self.commitment)),
            ("currency", is_currency(&self.currency)),
        ];
        checks.into_iter().find(|(_, fits)| !fits).map(|(field, _)| field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_sound_and_says_what_it_is() {
        let table = PriceTable::from_toml(PriceTable::example()).unwrap();
        assert!(PriceTable::example().starts_with("# AN EXAMPLE TO REPLACE"));
        let board = table.find(Provider::EdgeLocal, "on-premises", "single-board-4").unwrap();
        assert!((board.on_demand - (100.0 / (5.0 * 8760.0) + 0.007 * 0.30)).abs() < 1e-5);
    }

    #[test]
    fn a_bad_table_is_refused_with_the_place() {
        let example = PriceTable::example();
        let refused =
            |from: &str, to: &str| PriceTable::from_toml(&example.replacen(from, to, 1)).unwrap_err();
        assert_eq!(refused("2026-12-01", "yesterday"), PriceError::Header("date"));
        assert_eq!(refused("cpu = 4", "cpu = nan"), PriceError::Row { row: 1, field: "cpu" });
        assert_eq!(
            refused("mini-pc-8\"\n", "single-board-4\"\n"),
            PriceError::Row { row: 2, field: "instance_type" }
        );
        assert!(matches!(refused("cpu = 4", "cpus = 4"), PriceError::Syntax(_)));
    }

    #[test]
    fn a_row_without_a_currency_has_that_of_the_others_or_dollars() {
        let currencies = |lines: &[&str]| {
            let row = |(n, line)| {
                format!(
                    "[[prices]]\nprovider = 'aws'\nregion = 'r'\ninstance_type = 't{n}'\ncpu = 1\nmemory = 1\non_demand = 1\n{line}\n"
                )
            };
            let rows: String = lines.iter().enumerate().map(row).collect();
            let table =
                PriceTable::from_toml(&format!("version = '1'\ndate = '2027-01-04'\nsource = 's'\n{rows}"));
            table.map(|table| table.prices.into_iter().map(|price| price.currency).collect::<Vec<_>>())
        };
        assert_eq!(currencies(&["", ""]).unwrap(), ["USD", "USD"]);
        assert_eq!(currencies(&["", "currency = 'CHF'"]).unwrap(), ["CHF", "CHF"]);
        let ambiguous = currencies(&["currency = 'EUR'", "currency = 'CHF'", ""]);
        assert_eq!(ambiguous, Err(PriceError::Row { row: 3, field: "currency" }));
    }
}
