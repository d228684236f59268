//! `--only acl`: the same calls with ACLs off and on, and many tokens whose common policy changes.

use anyhow::Result;
use serde_json::Value;

use super::samples::median;
use super::table::{Rows, number};
use super::{Bench, Side, generate};
use crate::interop::MANAGEMENT;
use crate::interop::servers::{Ports, Server};

/// Value of `--only` that selects this bench.
pub(super) const NAME: &str = "acl";

/// Number of tokens; there is a policy for every ten.
const TOKENS: u32 = 100_000;

const CPU: &str = "server_cpu_us_per_op";

const CALLS: &[(&str, &[&str])] = &[
    ("kv-get 1x1", &["-scenario", "kv-get"]),
    ("kv-get 1x64", &["-scenario", "kv-get", "-inflight", "64"]),
    ("health, 100 instances: nothing changed", &["-scenario", "health", "-inflight", "4"]),
    ("health, 100 instances: made anew", &["-scenario", "health", "-inflight", "4", "-anew"]),
];

impl Bench<'_> {
    /// Runs the bench, and returns its tables.
    pub(super) fn acl(&self) -> Result<String> {
        let mut calls = Rows::new(&["load", "server", "CPU µs, ACLs off", "with a token", "ratio"]);
        let mut tokens =
            Rows::new(&["server", "tokens", "bytes a token", "first answer, ms", "CPU µs of each token's next call"]);
        let consul = self.options.consul.as_ref().map(|_| (Side::Against, "Consul"));
        for (side, name) in [(Side::Ours, "proconsul")].into_iter().chain(consul) {
            for (title, args) in CALLS {
                let figures = self.off_and_on(side, args)?.map(number);
                calls.push([(*title).to_owned(), name.to_owned()].into_iter().chain(figures).collect());
            }
            let count = self.options.units.unwrap_or(if self.options.quick { TOKENS / 10 } else { TOKENS }).to_string();
            let line = self.load(&self.server(side, true)?, true, &["-scenario", "tokens", "-n", &count])?;
            let figures = ["rss_bytes_per_unit", "first_ms", CPU].map(|key| number(line[key].as_f64()));
            tokens.push([name.to_owned(), count].into_iter().chain(figures).collect());
        }
        Ok(format!("{calls}\n{tokens}"))
    }

    /// Medians of a call's CPU with ACLs off and on, and of the ratios of the rounds.
    fn off_and_on(&self, side: Side, args: &[&str]) -> Result<[Option<f64>; 3]> {
        let (open, guarded) = (self.server(side, false)?, self.server(side, true)?);
        let mut rounds = Vec::new();
        for _ in 0..self.options.rounds {
            let (off, on) = (self.load(&open, false, args)?, self.load(&guarded, true, args)?);
            rounds.extend(off[CPU].as_f64().zip(on[CPU].as_f64()).map(|(off, on)| [off, on, on / off]));
        }
        Ok([0, 1, 2].map(|column| median(rounds.iter().map(|round| round[column]).collect())))
    }

    fn server(&self, side: Side, acls: bool) -> Result<Server> {
        let block = format!(
            r#"acl {{ enabled = {acls} default_policy = "deny" tokens {{ initial_management = "{MANAGEMENT}" }} }}"#
        );
        match self.options.consul.as_ref().filter(|_| side == Side::Against) {
            Some(consul) => Server::start_consul(consul, &["-hcl", &block]),
            None => Server::start_proconsul_with(&self.ours, Ports::default(), &["--hcl", &block]),
        }
    }

    fn load(&self, server: &Server, acls: bool, args: &[&str]) -> Result<Value> {
        let args = [args, &["-management", if acls { MANAGEMENT } else { "" }]].concat();
        generate(&self.peers.load, self.options, server.addr(), server.pid(), &args)
    }
}
