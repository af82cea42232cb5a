//! The price table: a dated file that the user supplies. The code contains no prices.

use std::{collections::BTreeSet, fs, path::Path};

use jiff::civil::Date;
use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

/// The maximum number of rows in a table.
const MAX_ROWS: usize = 20_000;

/// Machine prices, with their source and date.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PriceTable {
    /// The version of the table.
    pub version: String,
    /// The date of the prices, as `YYYY-MM-DD`.
    pub date: String,
    /// The source of the prices.
    pub source: String,
    /// One row per machine.
    pub prices: Vec<Price>,
}

/// The hourly prices of a machine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Price {
    /// The provider.
    pub provider: Provider,
    /// The region, as the provider names it.
    pub region: String,
    /// The machine type, as the provider names it.
    pub instance_type: String,
    /// The number of cores.
    pub cpu: f64,
    /// The memory, in GiB.
    pub memory: f64,
    /// The price without any commitment.
    pub on_demand: f64,
    /// The price of a preemptible (spot) machine.
    pub spot: Option<f64>,
    /// The probability that a spot machine is interrupted within a month, from 0 to 1.
    pub interruption: Option<f64>,
    /// The price with a commitment, billed for every hour of its term.
    pub reserved: Option<f64>,
    /// The term of the commitment, in months.
    #[serde(default = "default_commitment")]
    pub commitment: u32,
    /// A three-letter code such as `USD`. Defaults to the currency of the other rows, or to `USD` if no row has one.
    #[serde(default = "default_currency")]
    pub currency: String,
}

/// Returns whether `name` has the form of a currency code, such as `USD`.
pub(super) fn is_currency(name: &str) -> bool {
    name.len() == 3 && name.bytes().all(|letter| letter.is_ascii_uppercase())
}

pub(super) fn default_currency() -> String {
    "USD".to_owned()
}

/// The currencies that a table declares, before defaults apply.
#[derive(Deserialize)]
struct DeclaredCurrencies {
    prices: Vec<DeclaredCurrency>,
}

#[derive(Deserialize)]
struct DeclaredCurrency {
    currency: Option<String>,
}

fn default_commitment() -> u32 {
    12
}

/// The provider of a machine.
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
    /// Self-owned hardware.
    EdgeLocal,
}

/// The reason why a price table was rejected.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum PriceError {
    /// The text is not TOML, or a field is missing or unknown.
    #[error("cannot parse the price table: {0}")]
    Syntax(String),
    /// The version, date or source is missing or invalid.
    #[error("the price table needs a valid `{0}`")]
    Header(&'static str),
    /// A row is invalid.
    #[error("row {row} of the price table has an invalid `{field}`")]
    Row {
        /// The number of the row, starting at 1.
        row: usize,
        /// The invalid field.
        field: &'static str,
    },
    /// The table has too many rows.
    #[error("the price table has more than {MAX_ROWS} rows (a fixed limit)")]
    TooLong,
}

impl PriceTable {
    /// Loads the table at `path`, or the [example](Self::example) if `path` is `None`. Blocks.
    ///
    /// # Errors
    /// The file cannot be read; code `resources.prices` if it is not a valid table.
    pub fn open(path: Option<&Path>) -> Result<Self> {
        let Some(path) = path else { return Ok(Self::from_toml(Self::example())?) };
        let text = fs::read_to_string(path).map_err(|error| Error::io(path, error))?;
        Self::from_toml(&text).map_err(|error| Error::from(error).at(path.display().to_string()))
    }

    /// Parses a table from TOML.
    ///
    /// # Errors
    /// A [`PriceError`] that names the problem and its location.
    pub fn from_toml(text: &str) -> Result<Self, PriceError> {
        let syntax = |error: toml::de::Error| PriceError::Syntax(error.to_string());
        let mut table: Self = toml::from_str(text).map_err(syntax)?;
        table.fill_in_currencies(&toml::from_str(text).map_err(syntax)?)?;
        let header = [
            ("version", !table.version.trim().is_empty()),
            ("date", table.date.parse::<Date>().is_ok()),
            ("source", !table.source.trim().is_empty()),
        ];
        if let Some((field, _)) = header.into_iter().find(|(_, valid)| !valid) {
            return Err(PriceError::Header(field));
        }
        if table.prices.len() > MAX_ROWS {
            return Err(PriceError::TooLong);
        }
        let mut seen = BTreeSet::new();
        for (index, price) in table.prices.iter().enumerate() {
            let new = seen.insert((price.provider, &price.region, &price.instance_type));
            if let Some(field) = price.invalid_field().or((!new).then_some("instance_type")) {
                return Err(PriceError::Row { row: index + 1, field });
            }
        }
        Ok(table)
    }

    /// Assigns the currency of the other rows to each row that has none.
    fn fill_in_currencies(&mut self, declared: &DeclaredCurrencies) -> Result<(), PriceError> {
        let currencies: BTreeSet<&String> = declared.prices.iter().flat_map(|row| &row.currency).collect();
        for (index, (price, row)) in self.prices.iter_mut().zip(&declared.prices).enumerate() {
            match (&row.currency, currencies.first()) {
                (None, Some(only)) if currencies.len() == 1 => price.currency.clone_from(only),
                (None, Some(_)) => return Err(PriceError::Row { row: index + 1, field: "currency" }),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the built-in example table. It prices self-owned hardware, based on assumptions that it lists.
    #[must_use]
    pub fn example() -> &'static str {
        include_str!("example-prices.toml")
    }

    /// Returns the row of a machine.
    #[must_use]
    pub fn find(&self, provider: Provider, region: &str, instance_type: &str) -> Option<&Price> {
        let same = |price: &&Price| {
            price.provider == provider && price.region == region && price.instance_type == instance_type
        };
        self.prices.iter().find(same)
    }
}

impl Price {
    fn invalid_field(&self) -> Option<&'static str> {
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
        checks.into_iter().find(|(_, valid)| !valid).map(|(field, _)| field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn example_table_is_valid_and_marked_as_an_example() {
        let table = PriceTable::from_toml(PriceTable::example()).unwrap();
        assert!(PriceTable::example().starts_with("# AN EXAMPLE TO REPLACE"));
        let board = table.find(Provider::EdgeLocal, "on-premises", "single-board-4").unwrap();
        assert!((board.on_demand - (100.0 / (5.0 * 8760.0) + 0.007 * 0.30)).abs() < 1e-5);
    }

    #[test]
    fn invalid_table_is_rejected_with_row_and_field() {
        let example = PriceTable::example();
        let error_with =
            |from: &str, to: &str| PriceTable::from_toml(&example.replacen(from, to, 1)).unwrap_err();
        assert_eq!(error_with("2026-12-01", "yesterday"), PriceError::Header("date"));
        assert_eq!(error_with("cpu = 4", "cpu = nan"), PriceError::Row { row: 1, field: "cpu" });
        assert_eq!(
            error_with("mini-pc-8\"\n", "single-board-4\"\n"),
            PriceError::Row { row: 2, field: "instance_type" }
        );
        assert!(matches!(error_with("cpu = 4", "cpus = 4"), PriceError::Syntax(_)));
    }

    #[test]
    fn missing_currency_defaults_to_the_other_rows_or_usd() {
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
