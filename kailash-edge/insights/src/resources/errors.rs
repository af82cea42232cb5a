//! Converts the errors of the analyzer, scaler and cost optimizer to Kailash errors with a kind, code and hint.

use std::error::Error as StdError;

use kailash_core::{Error, ErrorKind};

use super::{
    InvalidKey,
    analysis::AnalysisError,
    cost::{CostError, PriceError},
    scaling::ScalingError,
};

const AMOUNT_HINT: &str = "use a finite number that is not negative";
const FULL_HINT: &str = "record fewer resources on this host; only a program can raise `resource_limit`";
const CLOCK_HINT: &str =
    "the clock of the host was set back; records are accepted again after a few more attempts";

fn to_error(
    error: impl StdError + Send + Sync + 'static,
    (kind, code, hint): (ErrorKind, &'static str, &'static str),
) -> Error {
    Error::new(kind, code, error.to_string()).with_source(error).with_hint(hint)
}

impl From<InvalidKey> for Error {
    fn from(error: InvalidKey) -> Self {
        let field = error.field;
        to_error(error, (ErrorKind::Invalid, "resources.key", "use a short, non-empty name")).at(field)
    }
}

impl From<AnalysisError> for Error {
    fn from(error: AnalysisError) -> Self {
        let details = match &error {
            AnalysisError::Amount { .. } => (ErrorKind::Invalid, "resources.amount", AMOUNT_HINT),
            AnalysisError::Nothing => {
                (ErrorKind::Invalid, "resources.amount", "set `total` to the capacity of the resource")
            }
            AnalysisError::Astray => (ErrorKind::Unavailable, "resources.time", CLOCK_HINT),
            AnalysisError::Full { .. } => (ErrorKind::Limit, "resources.full", FULL_HINT),
            AnalysisError::Settings { .. } => (
                ErrorKind::Invalid,
                "resources.settings",
                "`history_window` must be at least 240 seconds, `anomaly_threshold` above 0, and `pattern_confidence_threshold` from 0 to 1",
            ),
            AnalysisError::Damaged { .. } => {
                (ErrorKind::Invalid, "resources.damaged", "discard the saved state")
            }
        };
        to_error(error, details)
    }
}

impl From<ScalingError> for Error {
    fn from(error: ScalingError) -> Self {
        let details = match &error {
            ScalingError::Amount { .. } => (ErrorKind::Invalid, "resources.amount", AMOUNT_HINT),
            ScalingError::Astray => (ErrorKind::Unavailable, "resources.time", CLOCK_HINT),
            ScalingError::Full { .. } => (ErrorKind::Limit, "resources.full", FULL_HINT),
            ScalingError::Unknown { .. } | ScalingError::Stale { .. } => {
                (ErrorKind::Missing, "resources.unknown", "record its usage first")
            }
            ScalingError::NoDecision { .. } => (
                ErrorKind::Missing,
                "resources.decision",
                "only the last eight decisions of a resource can be evaluated, each once",
            ),
            ScalingError::Settings { .. } => (
                ErrorKind::Invalid,
                "resources.settings",
                "thresholds must be above 0 and at most 1, and `scale_down_threshold` must be below `scale_up_threshold`",
            ),
            ScalingError::Damaged { .. } => {
                (ErrorKind::Invalid, "resources.damaged", "discard the saved state")
            }
        };
        to_error(error, details)
    }
}

impl From<CostError> for Error {
    fn from(error: CostError) -> Self {
        let details = match &error {
            CostError::Amount { .. } => (ErrorKind::Invalid, "resources.amount", AMOUNT_HINT),
            CostError::Name => {
                (ErrorKind::Invalid, "resources.machine", "use the names from the price table")
            }
            CostError::Currency { .. } => (
                ErrorKind::Invalid,
                "resources.currency",
                "convert the costs first: amounts in different currencies cannot be summed",
            ),
            CostError::Late => (ErrorKind::Unavailable, "resources.time", "raise `cost_history_days`"),
            CostError::Full { .. } => (ErrorKind::Limit, "resources.full", FULL_HINT),
            CostError::Unknown { .. } => (
                ErrorKind::Missing,
                "resources.optimization",
                "run `optimize_costs` first, and use an id from its result",
            ),
            CostError::Settings { .. } => (
                ErrorKind::Invalid,
                "resources.settings",
                "use 1 to 3660 days, a threshold between 0 and 1, and a currency code of three capital letters",
            ),
            CostError::Damaged { .. } => (ErrorKind::Invalid, "resources.damaged", "discard the saved state"),
        };
        to_error(error, details)
    }
}

impl From<PriceError> for Error {
    fn from(error: PriceError) -> Self {
        let hint = "the manual has an example table, on its page about capacity";
        to_error(error, (ErrorKind::Invalid, "resources.prices", hint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_kind_distinguishes_invalid_limit_and_missing() {
        assert_eq!(Error::from(AnalysisError::Nothing).kind(), ErrorKind::Invalid);
        assert_eq!(Error::from(ScalingError::Full { limit: 1 }).kind(), ErrorKind::Limit);
        let unknown = Error::from(CostError::Unknown { optimization_id: 7 });
        assert_eq!((unknown.kind(), unknown.code()), (ErrorKind::Missing, "resources.optimization"));
        assert!(unknown.hint().is_some() && unknown.message().contains('7'), "{unknown}");
    }
}
