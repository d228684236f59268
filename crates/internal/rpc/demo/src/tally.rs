//! Counts the calls that each server has served, and prints them as bars.
use std::{
    io::{IsTerminal, stdout},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use proconsul_rpc::CallError;

use crate::NAMES;

/// Width of the bar of a server that has served all calls of an output line.
const BAR_COLUMNS: usize = 18;
/// The ANSI colour code of each server.
const COLOURS: [u8; NAMES.len()] = [32, 33, 34];

#[derive(Default)]
pub(crate) struct Tally {
    /// Number of calls that each server has served since the last line of output.
    recent: [AtomicUsize; NAMES.len()],
    ended: AtomicUsize,
    failed: AtomicUsize,
}

pub(crate) fn print_heading() {
    let columns = NAMES.map(|name| format!("server {name:<width$}", width = BAR_COLUMNS - 2));
    println!("{:16}{}failed", "calls a second", columns.concat());
}

impl Tally {
    /// Counts a call, whose reply is the name of its server.
    pub(crate) fn count(&self, result: Result<String, CallError>) {
        self.ended.fetch_add(1, Relaxed);
        match result.map(|reply| NAMES.iter().position(|name| *name == reply)) {
            Ok(Some(server)) => _ = self.recent[server].fetch_add(1, Relaxed),
            failure => {
                self.failed.fetch_add(1, Relaxed);
                eprintln!("a call has failed: {failure:?}");
            }
        }
    }

    /// Prints one line with a bar for each server, showing how many calls it has served since the previous line. Returns those counts.
    pub(crate) fn print_line(&self, event: &str) -> [usize; NAMES.len()] {
        let served = self.recent.each_ref().map(|calls| calls.swap(0, Relaxed));
        let all = served.iter().sum::<usize>().max(1);
        let bars = served.iter().zip(COLOURS).map(|(calls, colour)| {
            let bar = format!("{calls:>3} {:BAR_COLUMNS$} ", "█".repeat((calls * BAR_COLUMNS).div_ceil(all)));
            if stdout().is_terminal() { format!("\x1b[{colour}m{bar}\x1b[0m") } else { bar }
        });
        println!("{event:16}{}{}", bars.collect::<String>(), self.failed.load(Relaxed));
        served
    }

    /// Prints the result, and returns the number of failed calls.
    pub(crate) fn print_total(&self) -> usize {
        let failed = self.failed.load(Relaxed);
        println!("{failed} of {} calls failed", self.ended.load(Relaxed));
        failed
    }
}
