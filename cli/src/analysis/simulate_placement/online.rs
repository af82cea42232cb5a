//! Online mode of `kailash simulate-placement`: prints the host of each pod before reading the next.

use std::io::{BufRead, Read, Write, stdin};

use anyhow::{Context, Result, anyhow, bail, ensure};
use kailash_core::workflow::AllocationPolicy;
use kailash_edge::placement::ResourcePool;

use super::records::{self, SimulatedHosts};
use crate::terminal::term::{one_line, out};

const MAX_LINE_BYTES: usize = 4096;

/// Answers the pods on stdin until it ends. An invalid line ends the command, because every later decision would
/// rest on a different pool than the caller's.
pub(super) fn decide(policy: AllocationPolicy) -> Result<()> {
    let mut session = PlacementSession { policy, hosts: SimulatedHosts::default(), pool: None, pods: 0 };
    let mut input = stdin().lock();
    let mut out = out();
    let mut line = String::new();
    for number in 1_u64.. {
        let at_line = || format!("line {number}");
        line.clear();
        if input.by_ref().take(MAX_LINE_BYTES as u64 + 1).read_line(&mut line).with_context(at_line)? == 0 {
            break;
        }
        if let Some(response) = session.respond(&line).with_context(at_line)? {
            writeln!(out, "{response}")?;
            out.flush()?;
        }
    }
    Ok(())
}

struct PlacementSession {
    policy: AllocationPolicy,
    hosts: SimulatedHosts,
    /// Present after the line `GO`.
    pool: Option<ResourcePool>,
    pods: usize,
}

impl PlacementSession {
    /// Applies a line, and returns the response if it is a pod.
    fn respond(&mut self, line: &str) -> Result<Option<String>> {
        ensure!(line.len() <= MAX_LINE_BYTES, "it is longer than {MAX_LINE_BYTES} bytes (a fixed limit)");
        let fields: Vec<_> = line.split(',').map(str::trim).collect();
        match (fields.as_slice(), &mut self.pool) {
            ([""], _) => {}
            (&["N", name, cpu, memory, gpus, model], None) => {
                self.hosts.add(name, numbers([cpu, memory, gpus])?, model)?;
            }
            (["GO"], None) => self.pool = Some(ResourcePool::new(&self.hosts.profiles)),
            (&["P", _, cpu, memory, gpus, share, models], Some(pool)) => {
                let mut rules = records::pod(self.pods, numbers([cpu, memory, gpus, share])?, models)?;
                rules.policy = Some(self.policy);
                self.pods += 1;
                let response = pool.allocate(&self.pods.to_string().into(), &rules)?.map(|allocation| {
                    let gpus: Vec<_> = allocation.gpus.iter().map(u32::to_string).collect();
                    format!("{},{}", allocation.host, gpus.join("-"))
                });
                return Ok(Some(response.unwrap_or_else(|| "-".to_owned())));
            }
            (_, None) => {
                bail!("`{}` is neither N,NAME,CPU_MILLI,MEMORY_MIB,GPUS,MODEL nor GO", excerpt(line))
            }
            (_, Some(_)) => {
                bail!("`{}` is not P,NUMBER,CPU_MILLI,MEMORY_MIB,NUM_GPU,GPU_MILLI,GPU_SPEC", excerpt(line))
            }
        }
        Ok(None)
    }
}

/// Parses fields. An empty one is `None`.
fn numbers<const N: usize>(fields: [&str; N]) -> Result<[Option<f64>; N]> {
    let mut numbers = [None; N];
    for (number, field) in numbers.iter_mut().zip(fields).filter(|(_, field)| !field.is_empty()) {
        *number = Some(field.parse().map_err(|_| anyhow!("`{}` is not a number", excerpt(field)))?);
    }
    Ok(numbers)
}

fn excerpt(text: &str) -> String {
    one_line(text.trim(), 80)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn responses(lines: &str) -> Result<Vec<String>> {
        let policy = AllocationPolicy::default();
        let mut session = PlacementSession { policy, hosts: SimulatedHosts::default(), pool: None, pods: 0 };
        lines.split(' ').filter_map(|line| session.respond(line).transpose()).collect()
    }

    #[test]
    fn each_pod_gets_one_response() {
        let lines =
            "N,a,4000,100,2,T4 GO\r\n  P,0,1000,1,0,0,A10 P,1,1000,1,1,500,A10 P,2,1000,1,2,1000,A10|T4";
        assert_eq!(responses(lines).unwrap(), ["a,", "-", "a,0-1"]);
    }

    #[test]
    fn invalid_line_is_refused_with_the_reason() {
        for (lines, expected) in [
            ("P,0,1,1,0,0,", "nor GO"),
            ("GO N,a,1,1,0,", "is not P,NUMBER"),
            ("GO P,0,1,1", "is not P,NUMBER"),
            ("N,a,1,1,0, N,a,1,1,0,", "host `a` is listed twice"),
            ("N,a,many,1,0,", "`many` is not a number"),
            ("N,a,NaN,1,0,", "cpu_milli must be a whole number"),
            ("N,a,1,1,5000,", "gpu must be a whole number from 0 to 1024, not 5000"),
            ("GO P,0,1,1,1,0,", "gpu_milli is 0"),
            ("x".repeat(5000).as_str(), "longer than 4096 bytes (a fixed limit)"),
        ] {
            let message = responses(lines).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
