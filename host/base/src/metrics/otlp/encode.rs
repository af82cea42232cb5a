//! Encodes OpenMetrics families as OTLP protobuf (`opentelemetry/proto/metrics/v1/metrics.proto`).
//!
//! Metrics keep their names from `/metrics`. See "Prometheus and OpenMetrics Compatibility" in the OpenTelemetry
//! specification.

use opentelemetry::KeyValue;
use opentelemetry_proto::tonic::{
    Attributes,
    collector::metrics::v1::ExportMetricsServiceRequest,
    common::v1::KeyValue as Attribute,
    metrics::v1::{
        AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint,
        ResourceMetrics, ScopeMetrics, Sum, metric::Data, number_data_point::Value,
    },
    resource::v1::Resource,
};
use prost::Message;

use super::parse::{Family, Sample, parse_families};

/// Sums and counts accumulate from the start of the host.
const CUMULATIVE: i32 = AggregationTemporality::Cumulative as i32;

/// The start of counting and the time of collection, in nanoseconds since the Unix epoch.
#[derive(Clone, Copy)]
struct CollectionPeriod {
    start: u64,
    now: u64,
}

/// Encodes the export request for the metrics in `text`, which `resource` counted from `start` until `now`. Both times
/// are in microseconds since the Unix epoch.
pub(super) fn encode(text: &str, resource: &opentelemetry_sdk::Resource, start: i64, now: i64) -> Vec<u8> {
    let nanos = |micros: i64| u64::try_from(micros).unwrap_or_default().saturating_mul(1000);
    let period = CollectionPeriod { start: nanos(start), now: nanos(now) };
    let attributes = resource.iter().map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
    let resource = Resource { attributes: Attributes::from(attributes).0, ..Resource::default() };
    // Prometheus rejects the whole request if one metric has no points (Prometheus issue 19338).
    let families = parse_families(text).into_iter().filter(|family| !family.samples.is_empty());
    let metrics = families.map(|family| metric(&family, period)).collect();
    let resource_metrics = ResourceMetrics {
        resource: Some(resource),
        scope_metrics: vec![ScopeMetrics { metrics, ..ScopeMetrics::default() }],
        ..ResourceMetrics::default()
    };
    ExportMetricsServiceRequest { resource_metrics: vec![resource_metrics] }.encode_to_vec()
}

fn metric(family: &Family<'_>, period: CollectionPeriod) -> Metric {
    let aggregation_temporality = CUMULATIVE;
    let data = match family.kind {
        "counter" => Data::Sum(Sum {
            data_points: number_points(family, period),
            aggregation_temporality,
            is_monotonic: true,
        }),
        "histogram" => Data::Histogram(Histogram {
            data_points: histogram_points(family, period),
            aggregation_temporality,
        }),
        _ => Data::Gauge(Gauge { data_points: number_points(family, period) }),
    };
    let suffix = if family.kind == "counter" { "_total" } else { "" };
    let unit = if family.unit == "seconds" { "s" } else { family.unit };
    Metric {
        name: format!("{}{suffix}", family.name),
        description: family.help.clone(),
        unit: unit.to_owned(),
        data: Some(data),
        ..Metric::default()
    }
}

/// Returns one point for each sample.
fn number_points(family: &Family<'_>, period: CollectionPeriod) -> Vec<NumberDataPoint> {
    let point = |sample: &Sample<'_>| NumberDataPoint {
        attributes: attributes(sample),
        start_time_unix_nano: period.start,
        time_unix_nano: period.now,
        value: parse_number(sample.value),
        ..NumberDataPoint::default()
    };
    family.samples.iter().map(point).collect()
}

fn parse_number(text: &str) -> Option<Value> {
    let integer = text.parse::<i64>().map(Value::AsInt);
    integer.ok().or_else(|| text.parse::<f64>().map(Value::AsDouble).ok())
}

/// Returns one point for each series, whose samples start with its sum. The last bucket has no bound.
fn histogram_points(family: &Family<'_>, period: CollectionPeriod) -> Vec<HistogramDataPoint> {
    let mut points: Vec<HistogramDataPoint> = Vec::new();
    for sample in &family.samples {
        match (sample.suffix, points.last_mut()) {
            ("_sum", _) => points.push(HistogramDataPoint {
                attributes: attributes(sample),
                start_time_unix_nano: period.start,
                time_unix_nano: period.now,
                sum: sample.value.parse().ok(),
                ..HistogramDataPoint::default()
            }),
            ("_count", Some(point)) => point.count = sample.value.parse().unwrap_or_default(),
            ("_bucket", Some(point)) => {
                // Bucket samples are cumulative.
                let previous: u64 = point.bucket_counts.iter().sum();
                let cumulative = sample.value.parse::<u64>().unwrap_or_default();
                point.bucket_counts.push(cumulative.saturating_sub(previous));
                let bound = sample.labels.iter().find(|(name, _)| *name == "le");
                let bound = bound.and_then(|(_, bound)| bound.parse::<f64>().ok());
                point.explicit_bounds.extend(bound.filter(|bound| bound.is_finite()));
            }
            _ => {}
        }
    }
    points
}

fn attributes(sample: &Sample<'_>) -> Vec<Attribute> {
    let labels = sample.labels.iter();
    Attributes::from(labels.map(|(name, value)| KeyValue::new((*name).to_owned(), value.clone()))).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_without_points_is_omitted() {
        let text = "# HELP idle Nothing\n# TYPE idle gauge\n\
                    # HELP parts Parts\\nmade\n# TYPE parts counter\nparts_total 3\n# EOF\n";
        let resource = opentelemetry_sdk::Resource::builder_empty().build();
        let sent = encode(text, &resource, 1, 2);
        let sent = ExportMetricsServiceRequest::decode(sent.as_slice()).unwrap();
        let metrics = &sent.resource_metrics[0].scope_metrics[0].metrics;
        let decoded: Vec<_> = metrics.iter().map(|metric| (&*metric.name, &*metric.description)).collect();
        assert_eq!(decoded, [("parts_total", "Parts\nmade")]);
    }
}
