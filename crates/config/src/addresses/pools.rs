//! Addresses of the gossip pools.
use proconsul_discover::Entry;
use proconsul_discover::sockaddr::expand;
use proconsul_server::Config;

use super::{AUTO_CONFIG_SERVERS, Expansion};
use crate::{
    error::{PlacedProblem, Warning},
    gossip::Gossip,
    tls::Placed,
};

impl Expansion<'_> {
    /// Sets the addresses that the pools are bound to, tell others and join.
    pub(super) fn pools(&mut self, server: &Config, primary_datacenter: &str, gossip: &mut Gossip) {
        let advertised = server.advertise.lan;
        for (pool, bind, advertise, join) in [
            (&mut gossip.lan, "serf_lan", advertised, "retry_join"),
            (&mut gossip.wan, "serf_wan", server.advertise.wan.or(advertised), "retry_join_wan"),
        ] {
            pool.bind = self.ip(bind).unwrap_or(server.bind_addr);
            // Members call the server port at the advertised gossip address, so it cannot be the address of `serf_lan`.
            let bound_elsewhere = pool.bind != server.bind_addr;
            pool.advertise = advertise.or_else(|| bound_elsewhere.then_some(server.bind_addr));
            let addresses = self.members(join);
            pool.retry_join.addresses = addresses;
        }
        self.gateways(["", &server.datacenter].contains(&primary_datacenter), gossip);
    }

    /// Sets the gateways by which the primary datacenter is reached.
    fn gateways(&mut self, is_primary: bool, gossip: &mut Gossip) {
        let addresses = self.members("primary_gateways");
        let first = self.lists.get("primary_gateways").and_then(|gateways| gateways.first());
        if let Some(Placed { place, key, .. }) = first.filter(|_| is_primary) {
            let text =
                "is for the other datacenters, and this is the primary one: set primary_datacenter, or remove it";
            self.problems.push(PlacedProblem::new(place, key, text.to_owned()));
        }
        gossip.gateways.config.primary_gateways = addresses;
    }

    /// Expands the members to join, which may be host names. Entries with `exec=` or `provider=` stay as they are, because
    /// they are resolved at each attempt. A faulty cloud auto-join entry is only a warning, because Consul starts with it.
    pub(super) fn members(&mut self, key: &str) -> Vec<String> {
        let (mut members, takes_commands) = (Vec::new(), key.starts_with("retry_join") || key == AUTO_CONFIG_SERVERS);
        for placed in self.lists.get(key).into_iter().flatten() {
            let problem = |text| PlacedProblem::new(&placed.place, &placed.key, text);
            // This comes first, as the arguments of a discovery tool may have `provider=` too.
            if let Some(command) = placed.value.trim_start().strip_prefix("exec=") {
                if takes_commands && !command.trim().is_empty() {
                    members.push(format!("exec={command}"));
                } else {
                    let text =
                        "has an exec= entry, which needs a command, and works in retry_join and retry_join_wan only";
                    self.warnings.push(Warning::not_in_effect(problem(text.to_owned())));
                }
                continue;
            }
            if Entry::is_meant(&placed.value) {
                if let Err(fault) = Entry::parse(&placed.value) {
                    // The entry may have credentials, so it is not shown.
                    let unusable = problem(format!("has a cloud auto-join entry that supplies no addresses: {fault}"));
                    self.warnings.push(Warning::not_in_effect(unusable));
                }
                members.push(placed.value.clone());
                continue;
            }
            match expand(&placed.value, self.machine) {
                Ok(text) => members.extend(text.split_whitespace().map(str::to_owned)),
                Err(error) => self.problems.push(problem(format!("has {:?}: {error}", placed.value))),
            }
        }
        members
    }
}
