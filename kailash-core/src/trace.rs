//! W3C Trace Context: the `traceparent` header and the spans of incoming requests.

use std::fmt;

use crate::ErrorKind;

/// The remote parent span of local work: a trace id and a span id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    /// The 16-byte trace id. Never zero.
    pub trace: u128,
    /// The 8-byte span id. Never zero.
    pub span: u64,
    /// Whether the caller records the trace.
    pub sampled: bool,
}

impl TraceParent {
    /// Parses a `traceparent` header: `00-<32 hex>-<16 hex>-<2 hex>`. Later versions may append fields. Returns `None`
    /// for an invalid header, which the specification requires to be ignored.
    #[must_use]
    pub fn parse(header: &str) -> Option<Self> {
        let mut parts = header.trim().split('-');
        let mut hex = |length: usize| {
            let part = parts.next()?;
            let digits = part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            (digits && part.len() == length).then(|| u128::from_str_radix(part, 16).ok())?
        };
        let version = hex(2)?;
        let trace = hex(32)?;
        let span = hex(16)?;
        let flags = hex(2)?;
        let span = u64::try_from(span).ok()?;
        let is_complete = version != 0 || parts.next().is_none();
        (version != 0xff && is_complete && trace != 0 && span != 0).then_some(Self {
            trace,
            span,
            sampled: flags & 1 == 1,
        })
    }
}

impl fmt::Display for TraceParent {
    /// Formats the value of a `traceparent` header.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.trace, self.span, u8::from(self.sampled))
    }
}

/// The local span that handles a remote request. Dropping it before it ends means that the caller stopped waiting for
/// the response.
pub trait ResponseSpan: Send + Sync {
    /// Returns the id of this span, the parent of any request that is sent to produce the response.
    fn name(&self) -> TraceParent;

    /// Ends the span with the outcome of the response and, on failure, the error kind and code.
    fn end(self: Box<Self>, outcome: &'static str, failure: Option<(ErrorKind, &str)>);
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    #[test]
    fn header_contains_trace_span_and_sampled_flag() {
        let header = format!("00-{TRACE}-00f067aa0ba902b7-01");
        let parent = TraceParent::parse(&header).unwrap();
        assert_eq!(parent.to_string(), header);
        assert_eq!(
            format!("{:032x} {:016x}", parent.trace, parent.span),
            format!("{TRACE} 00f067aa0ba902b7")
        );
        assert!(parent.sampled);
        assert!(!TraceParent::parse(&format!("00-{TRACE}-00f067aa0ba902b7-00")).unwrap().sampled);
    }

    #[test]
    fn only_later_versions_may_have_extra_fields() {
        assert!(TraceParent::parse(&format!("01-{TRACE}-00f067aa0ba902b7-01-more")).is_some());
        assert_eq!(TraceParent::parse(&format!("00-{TRACE}-00f067aa0ba902b7-01-more")), None);
        assert_eq!(TraceParent::parse(&format!("ff-{TRACE}-00f067aa0ba902b7-01")), None);
    }

    #[test]
    fn invalid_header_parses_to_none() {
        let zeros = "0".repeat(32);
        for header in [
            "",
            "00",
            "00-1-2-3",
            &format!("00-{zeros}-00f067aa0ba902b7-01"),
            &format!("00-{TRACE}-0000000000000000-01"),
            &format!("00-{}-00f067aa0ba902b7-01", TRACE.to_uppercase()),
            &format!("00-{TRACE}-00f067aa0ba902b7-0"),
            &format!("00-+{}-00f067aa0ba902b7-01", &TRACE[1..]),
            "00-äöüäöüäöüäöüäöüä-00f067aa0ba902b7-01",
        ] {
            assert_eq!(TraceParent::parse(header), None, "{header}");
        }
    }
}
