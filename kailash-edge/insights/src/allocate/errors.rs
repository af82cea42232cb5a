//! What analyzer, scaler and cost optimizer refuse, as errors with a kind, a code and a hint.

use std::error::Error as StdError;

use kailash_core::{Error, ErrorKind};

use super::{
    InvalidKey,
    analysis::AnalysisError,
    cost::{CostError, PriceError},
    scaling::ScalingError,
};

const AMOUNT: &str = "give a finite number that is not negative";
const FULL: &str = "record fewer resources on this host";
const CLOCK: &str = "the clock of the host was set; after some more records they count again";

fn refused(
    error: impl StdError + Send + Sync + 'static,
    (kind, code, hint): (ErrorKind, &'static str, &'static str),
) -> Error {
    Error::new(kind, code, error.to_string()).with_source(error).with_hint(hint)
}

impl From<InvalidKey> for Error {
    fn from(error: InvalidKey) -> Self {
        let field = error.field;
        refused(error, (ErrorKind::Invalid, "resources.key", "give a short name")).at(field)
    }
}

impl From<AnalysisError> for Error {
    fn from(error: AnalysisError) -> Self {
        let told = match &error {
            AnalysisError::Amount { .. } => (ErrorKind::Invalid, "resources.amount", AMOUNT),
            AnalysisError::Nothing => {
                (ErrorKind::Invalid, "resources.amount", "give how much there is altogether")
            }
            AnalysisError::Astray => (ErrorKind::Unavailable, "resources.time", CLOCK),
            AnalysisError::Full { .. } => (ErrorKind::Limit, "resources.full", FULL),
            AnalysisError::Settings { .. } => (
                ErrorKind::Invalid,
                "resources.settings",
                "the window has 240 seconds at least, the threshold of anomalies is above 0, that of patterns from 0 to 1",
            ),
            AnalysisError::Damaged { .. } => (ErrorKind::Invalid, "resources.damaged", "begin anew"),
        };
        refused(error, told)
    }
}

impl From<ScalingError> for Error {
    fn from(error: ScalingError) -> Self {
        let told = match &error {
            ScalingError::Amount { .. } => (ErrorKind::Invalid, "resources.amount", AMOUNT),
            ScalingError::Astray => (ErrorKind::Unavailable, "resources.time", CLOCK),
            ScalingError::Full { .. } => (ErrorKind::Limit, "resources.full", FULL),
            ScalingError::Unknown { .. } | ScalingError::Stale { .. } => {
                (ErrorKind::Missing, "resources.unknown", "record its usage first")
            }
            ScalingError::NoDecision { .. } => (
                ErrorKind::Missing,
                "resources.decision",
                "of each resource the last eight can be evaluated, once",
            ),
            ScalingError::Settings { .. } => (
                ErrorKind::Invalid,
                "resources.settings",
                "thresholds are above 0 and at most 1, and that for less is below that for more",
            ),
            ScalingError::Damaged { .. } => (ErrorKind::Invalid, "resources.damaged", "begin anew"),
        };
        refused(error, told)
    }
}

impl From<CostError> for Error {
    fn from(error: CostError) -> Self {
        let told = match &error {
            CostError::Amount { .. } => (ErrorKind::Invalid, "resources.amount", AMOUNT),
            CostError::Name => (ErrorKind::Invalid, "resources.machine", "name it as the price table does"),
            CostError::Currency { .. } => (
                ErrorKind::Invalid,
                "resources.currency",
                "convert the costs: sums over several would mean nothing",
            ),
            CostError::Late => (ErrorKind::Unavailable, "resources.time", "raise `cost_history_days`"),
            CostError::Full { .. } => (ErrorKind::Limit, "resources.full", FULL),
            CostError::Unknown { .. } => (
                ErrorKind::Missing,
                "resources.optimization",
                "ask for optimizations first, and take the id of one",
            ),
            CostError::Settings { .. } => (
                ErrorKind::Invalid,
                "resources.settings",
                "1 to 3660 days, a threshold between 0 and 1, a currency of three capital letters",
            ),
            CostError::Damaged { .. } => (ErrorKind::Invalid, "resources.damaged", "begin anew"),
        };
        refused(error, told)
    }
}

impl From<PriceError> for Error {
    fn from(error: PriceError) -> Self {
        let hint = "the guide on resource allocation shows a table";
        refused(error, (ErrorKind::Invalid, "resources.prices", hint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_whether_another_request_helps() {
        assert_eq!(Error::from(AnalysisError::Nothing).kind(), ErrorKind::Invalid);
        assert_eq!(Error::from(ScalingError::Full { limit: 1 }).kind(), ErrorKind::Limit);
        let unknown = Error::from(CostError::Unknown { optimization_id: 7 });
        assert_eq!((unknown.kind(), unknown.code()), (ErrorKind::Missing, "resources.optimization"));
        assert!(unknown.hint().is_some() && unknown.message().contains('7'), "{unknown}");
    }
}
