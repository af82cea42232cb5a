//! Percentiles and the tables that show them.

/// Returns the percentile at `share` by the nearest rank. With fewer than 100 samples, p99 is the maximum.
pub(crate) fn percentile(samples: &[f64], share: f64) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    let rank = (share * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

pub(crate) fn print_heading(title: &str) {
    println!("\n{title}\n{:66}{:>10}{:>10}{:>9}", "", "p50", "p99", "samples");
}

pub(crate) fn print_row(name: &str, samples: &[f64]) {
    let [p50, p99] = [0.5, 0.99].map(|share| percentile(samples, share));
    println!("  {name:64}{p50:>10.2}{p99:>10.2}{:>9}", samples.len());
}
