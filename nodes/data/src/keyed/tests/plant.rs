//! A simulated plant, which knows when each reading was really taken, and the troubles that befall its readings.

use kailash_core::{Value, value};

use crate::keyed::testing::NOW;

/// The seconds for which the plant runs, and those between two readings of a sensor.
pub(super) const DURATION: i64 = 600;
const PERIOD: usize = 5;

const SENSORS: usize = 4;

/// Each sensor is hot once in so many seconds, either briefly or for long.
const CYCLE: i64 = 120;

/// The number of seconds that lies between a brief and a long heat, and between a period and a pause.
pub(super) const LIMIT: i64 = 45;

pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn roll(&mut self, range: std::ops::Range<i64>) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        range.start + (self.0 >> 33).cast_signed() % (range.end - range.start)
    }
}

/// All times are seconds since the start of the plant.
#[derive(Clone)]
pub(super) struct PlantReading {
    pub(super) sensor: usize,
    pub(super) taken: i64,
    pub(super) stated: i64,
    pub(super) arrives: i64,
    pub(super) source: usize,
    is_hot: bool,
    /// Whether its time alone is wrong, so that no window is the right one.
    pub(super) is_stray: bool,
}

impl PlantReading {
    pub(super) fn item(&self) -> Value {
        value!({
            "k": (self.sensor), "t": (NOW + self.stated), "hot": (self.is_hot), "cycle": (self.taken / CYCLE),
            "kg": (i64::from(!self.is_stray))
        })
    }
}

/// How the readings reach a node.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Delivery {
    Live,
    /// A flow reads them from a file, a day later.
    File,
    Run,
}

pub(super) struct Plant {
    /// In the order of their arrival.
    pub(super) readings: Vec<PlantReading>,
    /// The sensor and the cycle of each long heat.
    pub(super) long_heats: Vec<(usize, i64)>,
    pub(super) delivery: Delivery,
    /// When the broker cannot be reached.
    pub(super) outage: std::ops::Range<i64>,
    pub(super) restarts: Vec<i64>,
    /// When the machine's clock is set, and by how much.
    pub(super) machine_step: (i64, i64),
}

impl Plant {
    /// The sensors that fall silent: one pauses, and one dies.
    pub(super) const SILENT: [usize; 2] = [2, 3];

    pub(super) fn new(dice: &mut Dice) -> Self {
        let mut readings = Vec::new();
        let mut long_heats = Vec::new();
        for sensor in 0..SENSORS {
            let phase = dice.roll(0..5);
            for cycle in 0..DURATION / CYCLE {
                let is_silent = (sensor == 2 && cycle == 1) || (sensor == 3 && cycle >= 3);
                if is_silent {
                    continue;
                }

                let start = dice.roll(10..30);
                let length = if dice.roll(0..2) == 0 { 30 } else { 70 };
                if length > LIMIT {
                    long_heats.push((sensor, cycle));
                }
                for second in (phase..CYCLE).step_by(PERIOD) {
                    let taken = cycle * CYCLE + second;
                    let is_hot = (start..start + length).contains(&second);
                    readings.push(PlantReading {
                        sensor,
                        taken,
                        stated: taken,
                        arrives: taken,
                        source: 0,
                        is_hot,
                        is_stray: false,
                    });
                }
            }
        }
        Self {
            readings,
            long_heats,
            delivery: Delivery::Live,
            outage: 0..0,
            restarts: Vec::new(),
            machine_step: (0, 0),
        }
    }

    fn of_sensor(&mut self, sensor: usize) -> impl Iterator<Item = &mut PlantReading> {
        self.readings.iter_mut().filter(move |reading| reading.sensor == sensor)
    }

    /// Lets the clock of `sensor` be off by `offset` in these `seconds`.
    fn skew(&mut self, sensor: usize, seconds: std::ops::Range<i64>, offset: i64) {
        for reading in self.of_sensor(sensor).filter(|reading| seconds.contains(&reading.taken)) {
            reading.stated += offset;
        }
    }

    fn stray(&mut self, sensor: usize, after: i64, offset: i64) {
        let reading = self.of_sensor(sensor).find(|reading| reading.taken >= after).unwrap();
        reading.stated += offset;
        reading.is_stray = true;
    }

    /// Lets `sensor` keep its readings of these `seconds`, and send them at the end.
    fn queue(&mut self, sensor: usize, seconds: std::ops::Range<i64>) {
        for reading in self.of_sensor(sensor).filter(|reading| seconds.contains(&reading.taken)) {
            reading.arrives = seconds.end;
        }
    }

    fn upload_every(&mut self, sensor: usize, interval: i64) {
        for reading in self.of_sensor(sensor) {
            reading.arrives += interval - reading.taken % interval;
        }
    }

    fn cut_off(&mut self, dice: &mut Dice, longest_reconnection: i64) {
        let start = dice.roll(100..300);
        self.outage = start..start + dice.roll(60..150);
        for sensor in 0..SENSORS {
            let delay = if sensor == 0 { 0 } else { dice.roll(0..longest_reconnection + 1) };
            self.queue(sensor, start..self.outage.end + delay);
        }
    }

    fn skew_a_little(&mut self, dice: &mut Dice) {
        for sensor in 0..SENSORS {
            self.skew(sensor, ALWAYS, dice.roll(-4..5));
        }
    }

    fn skew_far(&mut self, dice: &mut Dice) {
        self.skew(0, ALWAYS, dice.roll(60..7200));
        self.skew(3, ALWAYS, -dice.roll(60..7200));
    }

    fn sort_by_sensor(&mut self) {
        for reading in &mut self.readings {
            reading.arrives = reading.sensor.try_into().unwrap();
        }
    }
}

const ALWAYS: std::ops::Range<i64> = 0..DURATION;

pub(super) type Trouble = fn(&mut Plant, &mut Dice);

pub(super) const TROUBLES: [(&str, Delivery, Trouble); 22] = [
    ("none", Delivery::Live, |_, _| {}),
    ("clocks a few seconds off", Delivery::Live, Plant::skew_a_little),
    ("clocks far off", Delivery::Live, Plant::skew_far),
    ("a clock is set forward", Delivery::Live, |plant, dice| {
        plant.skew(0, dice.roll(100..400)..DURATION, dice.roll(30..4000));
    }),
    ("a clock is set back", Delivery::Live, |plant, dice| {
        plant.skew(0, dice.roll(100..400)..DURATION, -dice.roll(30..200));
    }),
    ("two clocks are set right", Delivery::Live, |plant, dice| {
        plant.skew(0, 0..dice.roll(100..400), -dice.roll(30..4000));
        plant.skew(1, 0..dice.roll(100..400), dice.roll(30..100));
    }),
    ("a clock starts in 1970", Delivery::Live, |plant, dice| plant.skew(1, 0..dice.roll(5..60), -NOW)),
    ("single wrong times", Delivery::Live, |plant, dice| {
        for offset in [40, 600, 7200, -600, -NOW] {
            plant.stray(usize::from(offset % 3 == 0), dice.roll(30..500), offset);
        }
    }),
    ("the machine's clock is set", Delivery::Live, |plant, dice| {
        plant.machine_step = (dice.roll(0..300), dice.roll(-4000..4000));
    }),
    ("uploads every few seconds", Delivery::Live, |plant, dice| {
        plant.upload_every(0, dice.roll(6..13));
        plant.upload_every(1, dice.roll(6..13));
    }),
    ("all upload every 20 to 30 s", Delivery::Live, |plant, dice| {
        for sensor in 0..SENSORS {
            plant.upload_every(sensor, dice.roll(20..31));
        }
    }),
    ("an outage", Delivery::Live, |plant, dice| plant.cut_off(dice, 0)),
    ("an outage, and slow reconnections", Delivery::Live, |plant, dice| plant.cut_off(dice, 10)),
    ("one sensor is offline", Delivery::Live, |plant, dice| {
        let start = dice.roll(100..300);
        plant.queue(0, start..start + dice.roll(60..150));
    }),
    ("restarts", Delivery::Live, |plant, dice| {
        plant.skew_a_little(dice);
        plant.restarts = (0..8).map(|_| dice.roll(ALWAYS)).collect();
    }),
    ("merged sources", Delivery::Live, |plant, dice| {
        let delay = dice.roll(2..12);
        for reading in plant.readings.iter_mut().filter(|reading| reading.sensor % 2 == 1) {
            reading.source = 1;
            reading.arrives += delay;
        }
    }),
    ("a file with clocks a few seconds off", Delivery::File, Plant::skew_a_little),
    ("a file with clocks far off", Delivery::File, Plant::skew_far),
    ("a file with a wrong time", Delivery::File, |plant, dice| plant.stray(0, dice.roll(400..500), 7200)),
    ("a file sorted by key", Delivery::File, |plant, _| plant.sort_by_sensor()),
    ("a run sorted by key", Delivery::Run, |plant, _| plant.sort_by_sensor()),
    ("a run with a wrong time", Delivery::Run, |plant, dice| plant.stray(0, dice.roll(400..500), 7200)),
];
