//! Paired measurement: every round runs each candidate once, and results are medians over rounds.

use std::{collections::BTreeMap, time::Instant};

use rustix::time::{ClockId, clock_gettime};

fn cpu_ns() -> f64 {
    let now = clock_gettime(ClockId::ProcessCPUTime);
    now.tv_sec as f64 * 1e9 + now.tv_nsec as f64
}

/// Describes the machine for the report.
pub(crate) fn machine() -> String {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cpu = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or(": unknown");
    format!("machine: {cores} cores,{}", model.trim_start_matches(['\t', ':']))
}

/// Returns whether a single candidate runs under an instruction counter.
pub(crate) fn is_counting() -> bool {
    InstructionCounting::from_args().is_some()
}

/// The per-node times of one candidate in one round.
#[derive(Clone, Copy, Default)]
pub(crate) struct NodeTiming {
    pub(crate) cpu_ns: f64,
    pub(crate) wall_ns: f64,
}

/// All rounds of one comparison.
pub(crate) struct Comparison {
    title: String,
    nodes: f64,
    order: Vec<String>,
    samples: BTreeMap<String, Vec<NodeTiming>>,
    counting: Option<InstructionCounting>,
}

/// The candidate to run under an instruction counter, and its number of rounds.
#[derive(Clone)]
pub(crate) struct InstructionCounting {
    pub(crate) name: String,
    pub(crate) rounds: usize,
}

impl InstructionCounting {
    /// Parses `--only NAME --rounds N` from the command line.
    pub(crate) fn from_args() -> Option<Self> {
        let after = |option: &str| std::env::args().skip_while(|arg| arg != option).nth(1);
        let name = after("--only")?;
        Some(Self { name, rounds: after("--rounds").and_then(|rounds| rounds.parse().ok()).unwrap_or(1) })
    }
}

impl Comparison {
    /// Creates a comparison whose times are divided by `nodes`.
    pub(crate) fn new(title: &str, nodes: usize) -> Self {
        Self {
            title: title.to_owned(),
            nodes: nodes as f64,
            order: Vec::new(),
            samples: BTreeMap::new(),
            counting: InstructionCounting::from_args(),
        }
    }

    /// Runs `count` rounds after one warm-up round.
    pub(crate) fn run(&mut self, count: usize, mut round: impl FnMut(&mut Self)) {
        let counting = self.counting.as_ref().map(|counting| counting.rounds);
        if counting.is_none() {
            round(self);
            self.samples.clear();
        }
        for _ in 0..counting.unwrap_or(count) {
            round(self);
        }
    }

    /// Measures a candidate once.
    pub(crate) fn measure(&mut self, name: &str, work: impl FnOnce()) {
        if let Some(counting) = &self.counting {
            // Skip the clocks too: valgrind does not support the vDSO.
            if counting.name == name {
                work();
            }
            return;
        }
        let cpu = cpu_ns();
        let wall = Instant::now();
        work();
        let wall_ns = wall.elapsed().as_nanos() as f64 / self.nodes;
        let timing = NodeTiming { cpu_ns: (cpu_ns() - cpu) / self.nodes, wall_ns };
        if !self.order.iter().any(|existing| existing == name) {
            self.order.push(name.to_owned());
        }
        self.samples.entry(name.to_owned()).or_default().push(timing);
    }

    /// Reports the CPU time of each candidate, as one row.
    pub(crate) fn report_cpu(&self) {
        for name in &self.order {
            kailash_benches::report(&self.title, &[(name, self.median(name).cpu_ns)]);
        }
    }

    /// Returns the medians of a candidate.
    pub(crate) fn median(&self, name: &str) -> NodeTiming {
        let samples = &self.samples[name];
        NodeTiming {
            cpu_ns: median(samples.iter().map(|m| m.cpu_ns)),
            wall_ns: median(samples.iter().map(|m| m.wall_ns)),
        }
    }

    fn ratio(&self, name: &str, base: &str, metric: impl Fn(&NodeTiming) -> f64) -> f64 {
        median(self.samples[name].iter().zip(&self.samples[base]).map(|(a, b)| metric(a) / metric(b)))
    }
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Prints a table of medians, with ratios to `base`.
pub(crate) fn report(rounds: &Comparison, base: &str) {
    println!("\n{}", rounds.title);
    println!(
        "  {:<30} {:>12} {:>12} {:>9} {:>9} {:>12}",
        "", "CPU ns/node", "wall ns/node", "CPU x", "wall x", "CPU added ns"
    );
    for name in &rounds.order {
        let m = rounds.median(name);
        let cpu = rounds.ratio(name, base, |m| m.cpu_ns);
        let wall = rounds.ratio(name, base, |m| m.wall_ns);
        let added =
            median(rounds.samples[name].iter().zip(&rounds.samples[base]).map(|(a, b)| a.cpu_ns - b.cpu_ns));
        println!("  {name:<30} {:>12.1} {:>12.1} {cpu:>9.2} {wall:>9.3} {added:>12.1}", m.cpu_ns, m.wall_ns);
    }
}
