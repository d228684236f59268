//! Setters for the keys of a server without `--dev`, its defaults, and the rules that its final values must follow.
//!
//! Source: Consul 1.21.4, `agent/config/builder.go` and `default.go`.
use std::{collections::BTreeMap, fs, path::Path, process::Command, time::Duration};

use proconsul_server::{Bootstrap, ClusterConfig, MixedRole, PortAt};
use proconsul_structs::{GoDuration, operator::AutopilotConfig};

use super::{
    duration::{self, DurationError},
    error::{Place, PlacedProblem, Warning},
    settings::{Note, Settings, int, is_datacenter, text},
    tls::Placed,
    tree::Value,
};

/// Largest `performance.raft_multiplier`.
const MULTIPLIER_MAX: u32 = 10;

/// Smallest `server_rejoin_age_max`. A server records only once an hour that it runs.
const REJOIN_AGE_MIN: Duration = Duration::from_secs(6 * 3600);

/// Purpose for which a configuration is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// `server --dev`: keys of a cluster have no effect.
    #[default]
    Dev,
    /// `server` without `--dev`.
    Clustered,
    /// `validate`: the files may be a part of a configuration, for either mode and for another machine.
    Validate,
}

/// Configuration of a server with a data directory.
#[derive(Debug)]
#[non_exhaustive]
pub struct Clustered {
    /// Data directory, bootstrapping, Raft and autopilot.
    pub config: ClusterConfig,
    /// The server bootstraps a cluster of one only because no key configures bootstrapping or joining.
    pub alone_by_default: bool,
}

/// Configuration of a cluster while it is being loaded.
pub(super) struct Cluster {
    pub(super) mode: Mode,
    config: ClusterConfig,
    bootstrap: Option<Placed<bool>>,
    expect: Option<Placed<u32>>,
    /// Values with which Consul does not start either, by key. A later valid value takes the entry away.
    invalid: BTreeMap<String, PlacedProblem>,
    /// Values that only `--dev` starts with, in the same way.
    dev_only: BTreeMap<String, PlacedProblem>,
}

impl Default for Cluster {
    fn default() -> Self {
        let (invalid, dev_only) = Default::default();
        Self { mode: Mode::Dev, config: defaults(), bootstrap: None, expect: None, invalid, dev_only }
    }
}

fn defaults() -> ClusterConfig {
    ClusterConfig::new("")
}

impl Settings {
    /// Sets the mode and its defaults, before any file is read.
    pub(super) fn enter(&mut self, mode: Mode) {
        self.cluster.mode = mode;
        if mode == Mode::Dev && self.is_agent {
            self.enter_agent_dev();
        }
        if mode == Mode::Clustered {
            self.server.grpc = PortAt::Off;
            if let Some(name) = host_name() {
                self.server.node_name = name;
            }
        }
    }

    /// Sets the default of `bind_addr`, once all files are read. A server that was told of no others stays on the loopback: every
    /// machine has one, and it keeps strangers out.
    pub(super) fn default_bind(&mut self) {
        if self.cluster.mode == Mode::Clustered && (!self.is_alone_by_default() || self.addresses.advertise()) {
            self.addresses.bind_everywhere_by_default();
        }
    }

    /// Checks the final values, and returns the configuration of a server without `--dev`.
    pub(super) fn clustered(
        &self,
        problems: &mut Vec<PlacedProblem>,
        warnings: &mut Vec<Warning>,
    ) -> Option<Clustered> {
        problems.extend(self.cluster.invalid.values().cloned());
        if self.is_client() {
            problems.extend(self.cluster.dev_only.values().cloned());
            return None;
        }
        if self.cluster.mode == Mode::Dev {
            return None;
        }
        problems.extend(self.cluster.contradiction());
        warnings.extend(self.cluster.even_bootstrap_expect().map(Warning::from));
        if self.cluster.mode == Mode::Validate {
            return None;
        }
        problems.extend(self.cluster.dev_only.values().cloned());
        let Some(data_dir) = &self.admin.data_dir else {
            let place = Place { file: Path::new("the configuration").into(), line: 0 };
            let text =
                "cannot be empty: give --data-dir DIR, where the server keeps its data, or --dev, which keeps nothing";
            problems.push(PlacedProblem::new(&place, "data_dir", text.to_owned()));
            return None;
        };
        let alone_by_default = self.is_alone_by_default();
        let mut config = self.cluster.config.clone();
        config.data_dir.clone_from(data_dir);
        config.bootstrap = if alone_by_default { Bootstrap::Alone } else { self.cluster.bootstrap() };
        Some(Clustered { config, alone_by_default })
    }

    /// True if no key hints at other servers. With any such hint, a cluster of one could be a second cluster in the datacenter.
    fn is_alone_by_default(&self) -> bool {
        let Cluster { bootstrap, expect, config, .. } = &self.cluster;
        bootstrap.is_none() && expect.is_none() && !config.read_replica && !self.is_server && !self.addresses.join()
    }

    /// Records the reason why only `--dev` starts with the value that is being set; `None`: there is none.
    pub(super) fn dev_only(&mut self, reason: Option<&str>) {
        record(&mut self.cluster.dev_only, &self.place, &self.key, reason.map(str::to_owned));
    }

    /// Records the reason why no node starts with the value that is being set; `None`: there is none.
    pub(super) fn invalid(&mut self, reason: Option<String>) {
        record(&mut self.cluster.invalid, &self.place, &self.key, reason);
    }

    fn placed<T>(&self, value: T) -> Placed<T> {
        Placed { value, place: self.place.clone(), key: self.key.clone() }
    }

    /// The configuration, for a key that is being set. With `--dev`, the key gets a warning.
    fn cluster_config(&mut self) -> &mut ClusterConfig {
        self.note_in_dev();
        &mut self.cluster.config
    }

    fn note_in_dev(&mut self) {
        if self.cluster.mode == Mode::Dev {
            self.note("has no effect with --dev".to_owned());
        }
    }

    /// Reads a number that must not be negative.
    fn count(&mut self, value: &Value) -> Result<u64, String> {
        let number = int(value)?;
        self.invalid((number < 0).then(|| negative(number)));
        Ok(number.unsigned_abs())
    }

    /// Reads a time that must not be negative.
    pub(super) fn time(&mut self, value: &Value) -> Result<Duration, String> {
        let time = duration::parse(text(value));
        if let Err(error @ DurationError::Go(_)) = time {
            return Err(error.to_string());
        }
        self.invalid(time.err().map(|error| error.to_string()));
        Ok(time.unwrap_or_default())
    }
}

impl Cluster {
    /// Tells whether `bootstrap` is true, and whether `bootstrap_expect` is above zero.
    pub(super) fn bootstrap_keys(&self) -> (bool, bool) {
        (self.bootstrap.as_ref().is_some_and(|key| key.value), self.expect.as_ref().is_some_and(|key| key.value > 0))
    }

    fn bootstrap(&self) -> Bootstrap {
        match self.expect.as_ref().map_or(0, |expect| expect.value) {
            0 if self.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.value) => Bootstrap::Alone,
            0 => Bootstrap::Join,
            1 => Bootstrap::Alone,
            servers => Bootstrap::Expect(servers),
        }
    }

    fn contradiction(&self) -> Option<PlacedProblem> {
        let bootstrap = self.bootstrap.as_ref().filter(|bootstrap| bootstrap.value);
        let no_vote = "bootstraps a cluster of one, whose server must vote: remove it, or read_replica";
        match (self.bootstrap(), bootstrap) {
            (Bootstrap::Expect(_), Some(key)) => Some(problem(
                key,
                "is true: 'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive. Remove one",
            )),
            (Bootstrap::Alone, Some(key)) if self.config.read_replica => Some(problem(key, no_vote)),
            (Bootstrap::Alone, None) if self.config.read_replica => Some(problem(self.expect.as_ref()?, no_vote)),
            _ => None,
        }
    }

    fn even_bootstrap_expect(&self) -> Option<PlacedProblem> {
        let expect = self.expect.as_ref().filter(|expect| expect.value > 0 && expect.value.is_multiple_of(2))?;
        let servers = expect.value;
        Some(problem(
            expect,
            &format!("is {servers}, which tolerates no more failures than {}: use 3 or 5", servers - 1),
        ))
    }
}

fn problem<T>(at: &Placed<T>, text: &str) -> PlacedProblem {
    PlacedProblem::new(&at.place, &at.key, text.to_owned())
}

fn record(all: &mut BTreeMap<String, PlacedProblem>, place: &Place, key: &str, reason: Option<String>) {
    match reason {
        Some(reason) => all.insert(key.to_ascii_lowercase(), PlacedProblem::new(place, key, reason)),
        None => all.remove(&key.to_ascii_lowercase()),
    };
}

fn negative(number: i64) -> String {
    format!("cannot be {number}. Must be greater than or equal to zero")
}

/// Name of this machine, from the kernel's file on Linux and from uname(1) elsewhere.
pub(super) fn host_name() -> Option<String> {
    let uname = |_| Command::new("uname").arg("-n").output().map(|output| output.stdout);
    let name = String::from_utf8(fs::read("/proc/sys/kernel/hostname").or_else(uname).ok()?).ok()?;
    Some(name.trim().to_owned()).filter(|name| !name.is_empty())
}

pub(super) fn bootstrap(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.note_in_dev();
    to.cluster.bootstrap = Some(to.placed(value.is_on()));
    Ok(())
}

pub(super) fn bootstrap_expect(to: &mut Settings, value: &Value) -> Result<(), String> {
    let servers = match int(value)? {
        number @ ..0 => return Err(negative(number)),
        number => u32::try_from(number).map_err(|_| format!("is {number}, which is too many to count here"))?,
    };
    if to.cluster.mode == Mode::Dev && servers > 0 {
        let text = "is NOT IN EFFECT: this server waits for no others: with --dev it is a cluster of one";
        to.notes.push(Note { text: text.to_owned(), harmful: true });
    } else {
        to.note_in_dev();
    }
    to.gossip.bootstrap_expect = if servers == 1 { 0 } else { servers };
    to.cluster.expect = Some(to.placed(servers));
    Ok(())
}

pub(super) fn log_backend(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.cluster_config().consul_uses_boltdb = text(value) == "boltdb";
    Ok(())
}

pub(super) fn mixed_role(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.cluster_config().mixed_role = match text(value) {
        "non-voter" => MixedRole::NonVoter,
        "voter" => MixedRole::Voter,
        "leader" => MixedRole::Leader,
        other => return Err(format!("is {other:?}: use one of non-voter, voter, leader")),
    };
    Ok(())
}

pub(super) fn primary_datacenter(to: &mut Settings, value: &Value) -> Result<(), String> {
    let name = text(value).to_lowercase();
    let is_valid = name.is_empty() || is_datacenter(&name);
    to.invalid((!is_valid).then(|| format!("is {name:?}: a datacenter's name has letters, digits, - and _")));
    to.features.primary_datacenter = name;
    Ok(())
}

pub(super) fn raft_multiplier(to: &mut Settings, value: &Value) -> Result<(), String> {
    let number = int(value)?;
    let factor = u32::try_from(number).ok().filter(|factor| (1..=MULTIPLIER_MAX).contains(factor));
    to.invalid(factor.is_none().then(|| format!("cannot be {number}. Must be between 1 and {MULTIPLIER_MAX}")));
    to.cluster_config().raft_multiplier = factor.unwrap_or(MULTIPLIER_MAX);
    Ok(())
}

pub(super) fn raft_protocol(to: &mut Settings, value: &Value) -> Result<(), String> {
    let version = int(value)?;
    to.invalid((version != 3).then(|| format!("version {version} is not supported: write 3, or leave it out")));
    to.note_in_dev();
    Ok(())
}

pub(super) fn store_check_interval(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.cluster_config().store_check_interval = to.time(value)?;
    Ok(())
}

pub(super) fn rejoin_age_max(to: &mut Settings, value: &Value) -> Result<(), String> {
    let age = to.time(value)?;
    to.invalid((age < REJOIN_AGE_MIN).then(|| format!("is {:?}: it cannot be less than 6h", text(value))));
    to.cluster_config().rejoin_age_max = age;
    Ok(())
}

/// Setter of a switch.
pub(super) fn switch(
    to: &mut Settings,
    value: &Value,
    field: fn(&mut ClusterConfig) -> &mut bool,
) -> Result<(), String> {
    *field(to.cluster_config()) = value.is_on();
    Ok(())
}

/// Setter of a number of entries. 0 means the default, as in Consul.
pub(super) fn entries(
    to: &mut Settings,
    value: &Value,
    field: fn(&mut ClusterConfig) -> &mut u64,
) -> Result<(), String> {
    let number = to.count(value)?;
    *field(to.cluster_config()) = if number == 0 { *field(&mut defaults()) } else { number };
    Ok(())
}

/// Setter of a time. 0 means the default, as in Consul.
pub(super) fn time(
    to: &mut Settings,
    value: &Value,
    field: fn(&mut ClusterConfig) -> &mut Duration,
) -> Result<(), String> {
    let time = to.time(value)?;
    *field(to.cluster_config()) = if time.is_zero() { *field(&mut defaults()) } else { time };
    Ok(())
}

/// Setter of a number of the `autopilot` block.
pub(super) fn autopilot_count(
    to: &mut Settings,
    value: &Value,
    field: fn(&mut AutopilotConfig) -> &mut u64,
) -> Result<(), String> {
    *field(&mut to.cluster_config().autopilot) = to.count(value)?;
    Ok(())
}

/// Setter of a time of the `autopilot` block.
pub(super) fn autopilot_time(
    to: &mut Settings,
    value: &Value,
    field: fn(&mut AutopilotConfig) -> &mut GoDuration,
) -> Result<(), String> {
    *field(&mut to.cluster_config().autopilot) = to.time(value)?.into();
    Ok(())
}
