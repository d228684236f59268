//! A state machine that lists its commands. Its snapshot has one on each line.
use std::{any::Any, io, sync::Arc};

use parking_lot::Mutex;
use proconsul_raft::{Entry, Image, Output, StateMachine};

/// Command that the machine cannot apply.
pub(crate) const UNKNOWN: &str = "FutureRequestType";

/// Command after which the machine panics when it is asked for an image.
pub(crate) const PANICS: &str = "panics";

/// Command at which `apply` panics.
pub(crate) const PANICS_IN_APPLY: &str = "panics in apply";

/// Command for which `apply` returns no output.
pub(crate) const NO_OUTPUT: &str = "no output";

/// Command for which `apply` returns two outputs.
pub(crate) const TWO_OUTPUTS: &str = "two outputs";

#[derive(Default)]
pub(crate) struct Machine(pub(crate) Mutex<Vec<String>>);

struct Lines(String);

impl StateMachine for Machine {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        for entry in entries.iter().filter(|entry| entry.kind == Entry::COMMAND) {
            if entry.data == UNKNOWN {
                return Err(format!("{UNKNOWN} at index {}", entry.index));
            }
            assert!(entry.data != PANICS_IN_APPLY, "a bug in apply");
            self.0.lock().push(String::from_utf8(entry.data.to_vec()).unwrap());
        }
        let with_output = entries.iter().filter(|entry| entry.data != NO_OUTPUT);
        let with_second = entries.iter().filter(|entry| entry.data == TWO_OUTPUTS);
        Ok(with_output.chain(with_second).map(|_| Box::new(()) as Output).collect())
    }

    fn image(&self) -> Arc<dyn Image> {
        assert!(!self.0.lock().iter().any(|command| command == PANICS), "a bug in the state machine");
        Arc::new(Lines(self.0.lock().join("\n")))
    }

    fn read(&self, from: &mut dyn io::Read) -> io::Result<Arc<dyn Image>> {
        Ok(Arc::new(Lines(io::read_to_string(from)?)))
    }

    fn replace(&self, _: u64, image: Arc<dyn Image>) {
        let Lines(text) = (&*image as &dyn Any).downcast_ref().unwrap();
        *self.0.lock() = text.lines().map(str::to_owned).collect();
    }
}

impl Image for Lines {
    fn write(&self, to: &mut dyn io::Write) -> io::Result<()> {
        to.write_all(self.0.as_bytes())
    }
}
