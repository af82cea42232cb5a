//! `Throttle`: passes at most one item of a key in some time, or the last one of a burst.
//!
//! ```text
//! items                  a b c . . . d
//! every: 4               a . . . . . d
//! every: 4, last: true   a . . . c . . . d
//! quiet: 2               . . . . c . . . d
//! ```

use kailash_core::{
    Error, Kind, Result, Value,
    node::{Body, BuildContext, NodeType, Setup, Spec, StateSetting},
    ports, value,
};
use serde::{Deserialize, Serialize};

use crate::keyed::{self, Emitted, Event, Key, KeyedLogic, Micros, OldItems, Seconds, keyed_config};

keyed_config! {
    /// Thins out the items of each key. Those that it holds back are dropped.
    pub(super) struct Throttle {
        /// The least time between two items of a key. The first passes at once.
        #[serde(default)]
        every: Option<Seconds>,
        /// With `every`, whether the last item that was held back passes when the time is over.
        #[serde(default)]
        last: bool,
        /// Instead of `every`, to debounce: the time without a further item after which the last one passes.
        #[serde(default)]
        quiet: Option<Seconds>,
        /// With `time`, how long a sensor may hold its items back, as while it is offline. Until a key has sent nothing for
        /// this long, only its own items end its pause.
        #[serde(default)]
        idle: Option<Seconds>,
    }
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        PASSED: new(Kind::List, "The items that pass, unchanged.").streaming(),
    }
}

impl NodeType for Throttle {
    fn spec() -> Spec {
        Spec::new("Throttle", "stream", "Passes one item of a key in some time, or debounces a burst.")
            .ports(In)
            .ports(Out)
            .state(keyed::state_spec(["every", "last", "quiet"].map(StateSetting::Converted)))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.keyed_settings()?.with_idle(self.idle)?.warn(setup);
        self.logic().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(self.keyed_settings()?.with_idle(self.idle)?.body(self.logic()?, Out::LEN))
    }
}

impl Throttle {
    fn logic(&self) -> Result<ThrottleLogic> {
        match (self.every, self.quiet) {
            (Some(every), None) => {
                Ok(ThrottleLogic::Every { interval: every.positive("every")?, keeps_last: self.last })
            }
            (None, Some(quiet)) if !self.last => quiet.positive("quiet").map(ThrottleLogic::Quiet),
            _ => {
                Err(Error::invalid("throttle.mode", "set either `every`, with or without `last`, or `quiet`"))
            }
        }
    }
}

#[derive(Clone, Copy)]
enum ThrottleLogic {
    Every { interval: Micros, keeps_last: bool },
    Quiet(Micros),
}

/// A key whose items are held back.
#[derive(Serialize, Deserialize)]
struct Pause {
    until: Micros,
    /// The item that passes then, if any. An option could not hold null.
    held: Vec<Value>,
}

impl KeyedLogic for ThrottleLogic {
    type State = Pause;

    const OLD_ITEMS: OldItems = OldItems::Ignored;

    fn settings(&self) -> Value {
        "throttle".into()
    }

    fn needs_time(&self) -> bool {
        true
    }

    fn state_bytes(&self, pause: &Pause) -> u64 {
        pause.held.iter().map(keyed::value_bytes).sum()
    }

    fn on_item(&self, slot: &mut Option<Pause>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        if matches!(self, Self::Quiet(_) | Self::Every { keeps_last: true, .. }) {
            out.check_replacement(slot.as_ref().and_then(|pause| pause.held.first()), &event.item.value)?;
        }

        // A restart postpones timers, but not the end of a pause.
        while slot.as_ref().is_some_and(|pause| pause.until <= event.time) {
            self.on_timer(slot, event.key, event.time, out);
        }

        // The items of other keys may have ended a pause that is not over by the clock of this one.
        if slot.is_none() && event.time < event.watermark {
            *slot = Some(Pause { until: event.watermark, held: Vec::new() });
        }

        let held = vec![event.item.value.clone()];
        match (*self, slot.as_mut()) {
            (Self::Quiet(quiet), _) => *slot = Some(Pause { until: event.time + quiet, held }),
            (Self::Every { keeps_last: true, .. }, Some(pause)) => pause.held = held,
            (Self::Every { .. }, Some(_)) => {}
            (Self::Every { interval, .. }, None) => {
                out.push(Out::PASSED, event.item.clone());
                *slot = Some(Pause { until: event.time + interval, held: Vec::new() });
            }
        }
        Ok(())
    }

    fn due(&self, pause: &Pause) -> Option<Micros> {
        Some(pause.until)
    }

    fn on_timer(&self, slot: &mut Option<Pause>, key: &Key, _: Micros, out: &mut Emitted) {
        let Some(pause) = slot.take() else { return };
        if let (Self::Every { interval, .. }, false) = (self, pause.held.is_empty()) {
            *slot = Some(Pause { until: pause.until + interval, held: Vec::new() });
        }
        self.on_end(pause, key, out);
    }

    fn on_end(&self, pause: Pause, _: &Key, out: &mut Emitted) {
        pause.held.into_iter().for_each(|item| out.push(Out::PASSED, item));
    }

    /// Only the last item of a key is held back.
    fn merge(&self, newer: &mut Pause, older: Pause) -> bool {
        if newer.held.is_empty() {
            newer.held = older.held;
        }
        true
    }

    fn describe(&self, pause: &Pause, out: &Emitted) -> Value {
        value!({"until": (out.time(pause.until)), "held": (pause.held.first().cloned())})
    }

    fn encode(&self, pause: &Pause) -> Result<Value> {
        keyed::encode(pause)
    }

    fn decode(&self, stored: &Value) -> Option<Pause> {
        keyed::decode(stored)
    }
}
