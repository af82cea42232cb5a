//! Scores `Changes` on simulated meters whose true consumption is known.
//!
//! Each meter runs for a while, has one kind of fault, and runs on. No rule gets all of them right: a new meter that
//! starts at 900 looks like a restart after which 900 were counted.

use kailash_core::{Value, value};

use crate::keyed::testing::DrivenStage;

const METERS_PER_FAULT: usize = 60;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    Wrap,
    Restart,
    /// It restarts every few readings.
    Batches,
    Replacement,
    Outage,
    Jitter,
    Zeros,
    FailureCode,
    Spike,
    Low,
    /// It repeats one wrong reading.
    Stuck,
    /// It gives different wrong readings in a row.
    Several,
    WrongAfterRestart,
}

const FAULTS_OF_ALL: [Fault; 9] = [
    Fault::None,
    Fault::Outage,
    Fault::Jitter,
    Fault::Zeros,
    Fault::FailureCode,
    Fault::Spike,
    Fault::Low,
    Fault::Stuck,
    Fault::Several,
];
/// A meter that wraps cannot tell these from a wrap.
const RESTARTS: [Fault; 4] = [Fault::Restart, Fault::Batches, Fault::Replacement, Fault::WrongAfterRestart];
const FAILURE_CODES: [i64; 3] = [-1, 65_535, 4_294_967_295];

/// Knuth's linear congruential generator. The score must not change with the version of a library.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: i64) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        i64::try_from(self.0 >> 33).unwrap() % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.below(choices.len().try_into().unwrap())).unwrap()]
    }
}

#[derive(Clone, Copy)]
enum Load {
    Steady,
    Varying,
    Bursts,
}

struct Sample {
    reading: i64,
    is_right: bool,
    /// The true consumption since the first sample.
    consumed: i64,
}

struct SimulatedMeter<'d> {
    dice: &'d mut Dice,
    wraps_at: Option<i64>,
    load: Load,
    usual_step: i64,
    shown: i64,
    consumed: i64,
    samples: Vec<Sample>,
}

impl SimulatedMeter<'_> {
    fn samples(dice: &mut Dice, fault: Fault, wraps_at: Option<i64>) -> Vec<Sample> {
        let usual_step = dice.pick(&[1, 5, 40, 300]);
        let load = dice.pick(&[Load::Steady, Load::Varying, Load::Bursts]);
        let mut shown = dice.pick(&[0, 100, 13_423, 5_000_000]) + dice.below(100);
        let before = dice.below(20);
        if let Some(range) = wraps_at {
            shown = if fault == Fault::Wrap { range - usual_step * (before + 1) } else { shown % range };
        }

        let samples = vec![Sample { reading: shown, is_right: true, consumed: 0 }];
        let mut meter = SimulatedMeter { dice, wraps_at, load, usual_step, shown, consumed: 0, samples };
        meter.read_right(before);
        meter.suffer(fault);
        meter.read_right(20);
        meter.samples
    }

    fn consume(&mut self) {
        let step = match self.load {
            Load::Steady => self.usual_step + self.dice.below(self.usual_step / 4 + 1),
            Load::Varying => self.dice.below(2 * self.usual_step + 1),
            Load::Bursts if self.dice.below(4) == 0 => 1 + self.dice.below(8 * self.usual_step),
            Load::Bursts => 0,
        };
        self.consumed += step;
        self.shown = (self.shown + step) % self.wraps_at.unwrap_or(i64::MAX);
    }

    fn read_right(&mut self, times: i64) {
        for _ in 0..times {
            self.consume();
            self.samples.push(Sample { reading: self.shown, is_right: true, consumed: self.consumed });
        }
    }

    fn read_wrong(&mut self, reading: i64, times: i64) {
        for _ in 0..times {
            self.consume();
            self.samples.push(Sample { reading, is_right: false, consumed: self.consumed });
        }
    }

    /// Returns a wrong reading of the kind `fault`, or of any kind.
    fn wrong_reading(&mut self, fault: Fault) -> i64 {
        let shown = self.shown;
        let choices = match fault {
            Fault::Spike => {
                let some_steps = self.usual_step * (2 + self.dice.below(30));
                vec![shown + some_steps, shown * 10 + 10, shown + 32_768, shown + shown / 20 + 1]
            }
            Fault::Low => vec![shown / 10, self.dice.below(shown + 1), self.dice.below(10)],
            Fault::Zeros => return 0,
            Fault::FailureCode => FAILURE_CODES.to_vec(),
            _ => {
                let kind = self.dice.pick(&[Fault::Spike, Fault::Low, Fault::Zeros, Fault::FailureCode]);
                return self.wrong_reading(kind);
            }
        };
        self.dice.pick(&choices)
    }

    fn read_wrong_as(&mut self, fault: Fault, times: i64) {
        let reading = self.wrong_reading(fault);
        self.read_wrong(reading, times);
    }

    fn suffer(&mut self, fault: Fault) {
        let times = 1 + self.dice.below(3);
        match fault {
            Fault::None | Fault::Wrap => {}
            Fault::Restart => self.shown = 0,
            Fault::Batches => {
                for _ in 0..3 {
                    self.shown = 0;
                    let readings = 3 + self.dice.below(10);
                    self.read_right(readings);
                }
            }
            Fault::Replacement => {
                let starts = [0, self.dice.below(50), self.dice.below(20_000)];
                self.shown = self.dice.pick(&starts);
            }
            Fault::Outage => {
                for _ in 0..self.dice.pick(&[5, 30, 150]) {
                    self.consume();
                }
            }
            Fault::Jitter => {
                for _ in 0..times {
                    self.read_wrong((self.shown - 1).max(0), 1);
                    self.read_right(2);
                }
            }
            Fault::Zeros | Fault::FailureCode => self.read_wrong_as(fault, times),
            Fault::Spike | Fault::Low => self.read_wrong_as(fault, 1),
            Fault::Stuck => self.read_wrong_as(fault, times + 1),
            Fault::Several => {
                for _ in 0..=times {
                    self.read_wrong_as(fault, 1);
                }
            }
            Fault::WrongAfterRestart => {
                self.shown = 0;
                self.read_right(times - 1);
                self.read_wrong_as(fault, 1);
            }
        }
    }
}

#[derive(Debug, Default, PartialEq)]
struct Score {
    /// The meters whose differences do not add up to their consumption.
    wrong_totals: usize,
    /// The differences that have booked something which was not consumed, even if later ones make up for it.
    wrong_differences: usize,
    /// The right readings that were left out, so that their consumption counts later.
    left_out: usize,
}

impl Score {
    /// Adds a meter with its `samples`, and the difference that each has got.
    fn add(&mut self, samples: &[Sample], differences: &[Option<i64>]) {
        let mut booked = 0;
        let mut excess = 0;
        for (sample, difference) in samples.iter().zip(differences) {
            let Some(difference) = difference else {
                self.left_out += usize::from(sample.is_right);
                continue;
            };
            booked += difference;
            self.wrong_differences += usize::from(booked - sample.consumed > excess);
            excess = (booked - sample.consumed).max(0);
        }
        self.wrong_totals += usize::from(booked != samples.last().unwrap().consumed);
    }
}

/// Returns the difference that a counter with default settings emits for each of `samples`.
async fn differences(samples: &[Sample], wraps_at: Option<i64>) -> Vec<Option<i64>> {
    let config = value!({"value": "reading", "counter": true, "wraps_at": wraps_at, "all": true});
    let item = |(index, sample): (usize, &Sample)| value!({"index": index, "reading": (sample.reading)});
    let items: Vec<Value> = samples.iter().enumerate().map(item).collect();

    let mut driven = DrivenStage::start("Changes", &config).await;
    driven.process(0, &items).await;

    let mut differences = vec![None; samples.len()];
    for (_, item) in driven.finish().await.items {
        let index = usize::try_from(item["index"].as_u64().unwrap()).unwrap();
        differences[index] = Some(item["difference"].as_i64().unwrap_or(0));
    }
    differences
}

#[tokio::test]
async fn simulated_meters_keep_their_score() {
    let mut dice = Dice(1);
    let mut score = Score::default();
    for (wraps_at, own_faults) in [(None, &RESTARTS[..]), (Some(65_536), &[Fault::Wrap])] {
        for fault in FAULTS_OF_ALL.iter().chain(own_faults) {
            let before = score.wrong_totals;
            for _ in 0..METERS_PER_FAULT {
                let samples = SimulatedMeter::samples(&mut dice, *fault, wraps_at);
                score.add(&samples, &differences(&samples, wraps_at).await);
            }
            println!("{fault:?}, wraps at {wraps_at:?}: {} wrong totals", score.wrong_totals - before);
        }
    }

    assert_eq!(score, Score { wrong_totals: 175, wrong_differences: 321, left_out: 260 });
}
