//! Setters for the node's own services, checks and watches, and the defaults and rules of the command `agent`.
use std::{path::Path, time::Duration};

use proconsul_msgpack::GoStr;
use proconsul_server::PortAt;

use super::{
    Mode,
    cluster::host_name,
    definitions,
    error::{Place, PlacedProblem, Warning},
    settings::{Settings, int},
    tree::Value,
};

/// Gossip and probe interval, and probe timeout, of `agent -dev`.
const DEV_GOSSIP_TIME: Duration = Duration::from_millis(100);

/// Consul's words in the error of a sidecar whose proxy settings are invalid.
const INVALID_SIDECAR: &str = "Failed Validation:";

/// Definitions in the value of `service`, `services`, `check`, `checks` or `watches`.
fn each(value: &Value) -> Vec<&Value> {
    match value {
        Value::List(items) | Value::Blocks(items) => items.iter().map(|item| &item.value).collect(),
        one => vec![one],
    }
}

pub(super) fn services(to: &mut Settings, value: &Value) -> Result<(), String> {
    let services: Result<Vec<_>, _> = each(value).into_iter().map(definitions::service).collect();
    to.agent.services.extend(services?);
    Ok(())
}

pub(super) fn checks(to: &mut Settings, value: &Value) -> Result<(), String> {
    let checks: Result<Vec<_>, _> = each(value).into_iter().map(definitions::check).collect();
    to.agent.checks.extend(checks?);
    Ok(())
}

pub(super) fn watches(to: &mut Settings, value: &Value) -> Result<(), String> {
    let watches: Result<Vec<_>, _> = each(value).into_iter().map(definitions::watch).collect();
    to.watches.extend(watches?);
    Ok(())
}

pub(super) fn local_script_checks(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.local_script_checks = Some(value.is_on());
    Ok(())
}

pub(super) fn check_output_max_size(to: &mut Settings, value: &Value) -> Result<(), String> {
    let bytes = int(value)?;
    to.agent.check_output_max_size = usize::try_from(bytes)
        .ok()
        .filter(|bytes| *bytes > 0)
        .ok_or_else(|| format!("is {bytes}, and must be positive: to drop all output, set discard_check_output"))?;
    Ok(())
}

/// End of a range of ports that the agent assigns.
#[derive(Clone, Copy)]
pub(super) enum RangeEnd {
    SidecarMin,
    SidecarMax,
    ExposeMin,
    ExposeMax,
}

/// Setter of one end of a range of ports. Zero and negative numbers turn the range off, as in Consul.
pub(super) fn port_range(to: &mut Settings, value: &Value, end: RangeEnd) -> Result<(), String> {
    let port = match int(value)? {
        ..=0 => -1,
        port @ ..=65535 => port,
        port => return Err(format!("is {port}: a port is between 1 and 65535")),
    };
    let range = match end {
        RangeEnd::SidecarMin | RangeEnd::SidecarMax => &mut to.agent.sidecar_ports,
        RangeEnd::ExposeMin | RangeEnd::ExposeMax => &mut to.agent.expose_ports,
    };
    *range = match end {
        RangeEnd::SidecarMin | RangeEnd::ExposeMin => port..=*range.end(),
        RangeEnd::SidecarMax | RangeEnd::ExposeMax => *range.start()..=port,
    };
    Ok(())
}

impl Settings {
    /// Sets the defaults of `consul agent -dev` that differ from the defaults of `server --dev`, before any file is read.
    pub(super) fn enter_agent_dev(&mut self) {
        self.is_server = true;
        self.log_level = "debug".to_owned();
        self.http.enable_debug = true;
        if let Some(name) = host_name() {
            self.server.node_name = name;
        }
        for pool in [&mut self.gossip.lan, &mut self.gossip.wan] {
            (pool.gossip_interval, pool.probe_interval) = (DEV_GOSSIP_TIME, DEV_GOSSIP_TIME);
            (pool.probe_timeout, pool.suspicion_mult) = (DEV_GOSSIP_TIME, 3);
        }
    }

    /// Applies the rules of the command `agent` to the final values.
    pub(super) fn finish_agent_command(&mut self) {
        if !self.has_ephemeral_ports() {
            // For Consul, 0 turns a port off in a flag too.
            for port in [&mut self.server.grpc, &mut self.server.grpc_tls, &mut self.gossip.wan.port] {
                if *port == PortAt::At(0) {
                    *port = PortAt::Off;
                }
            }
        }
    }

    /// Removes the sidecars whose proxy settings are invalid, and returns their faults. Consul starts with such a sidecar and registers
    /// its service; only the servers reject the sidecar.
    fn remove_invalid_sidecars(&mut self) -> Vec<String> {
        let mut faults = Vec::new();
        for service in &mut self.agent.services {
            if service.connect.as_ref().is_none_or(|connect| connect.sidecar_service.is_none()) {
                continue;
            }
            let mut alone = proconsul_agent::Settings::default();
            alone.services.push(service.clone());
            if let Some(fault) = alone.definition_errors().into_iter().find(|error| error.contains(INVALID_SIDECAR)) {
                faults.push(fault);
                service.connect.iter_mut().for_each(|connect| connect.sidecar_service = None);
            }
        }
        faults
    }

    /// Returns the errors of definitions with which the node does not start, whatever else its configuration and its data may have.
    fn fatal_definition_errors(&self) -> Vec<String> {
        let mut agent = self.agent.clone();
        // For `validate`, another file or a flag may allow scripts, and another file may have the service of a check.
        let is_partial = self.cluster.mode == Mode::Validate;
        agent.enable_local_script_checks |= is_partial;
        // So may the data directory, if the service was registered through the HTTP API.
        let saved = agent.data_dir.as_ref().and_then(|directory| directory.join("services").read_dir().ok());
        if is_partial || saved.is_some_and(|mut files| files.next().is_some()) {
            agent.checks.iter_mut().for_each(|check| check.service_id = GoStr::EMPTY);
        }
        agent.definition_errors()
    }

    /// Copies the values that the agent shares with the server, and checks those that depend on several keys.
    pub(super) fn finish_agent(&mut self, problems: &mut Vec<PlacedProblem>, warnings: &mut Vec<Warning>) {
        let data_dir = self.admin.data_dir.clone().filter(|_| self.cluster.mode != Mode::Dev || self.is_client());
        let agent = &mut self.agent;
        agent.enable_local_script_checks = self.local_script_checks.unwrap_or(agent.enable_script_checks);
        agent.data_dir = data_dir;
        agent.locality.clone_from(&self.features.locality);
        for (name, range) in [("sidecar", &self.agent.sidecar_ports), ("expose", &self.agent.expose_ports)] {
            if range.end() < range.start() {
                let text = format!(
                    "makes ports.{name}_max_port smaller than ports.{name}_min_port; 0 for both turns the range off"
                );
                problems.extend(
                    self.last_set(&format!("ports.{name}_")).map(|(place, key)| PlacedProblem::new(place, key, text)),
                );
            }
        }
        let place = Place { file: Path::new("the configuration").into(), line: 0 };
        let left_out = |fault| PlacedProblem::new(&place, "a sidecar_service", format!("is left out: {fault}"));
        warnings.extend(self.remove_invalid_sidecars().into_iter().map(left_out).map(Warning::not_in_effect));
        let fatal = self.fatal_definition_errors();
        for error in self.agent.definition_errors() {
            let problem = PlacedProblem::new(&place, "a definition", format!("cannot be registered: {error}"));
            if fatal.contains(&error) {
                problems.push(problem);
            } else {
                warnings.push(Warning::not_in_effect(problem));
            }
        }
        let is_open = !self.features.acl.enabled && self.http.allow_write_from.is_empty();
        if let Some((place, key)) =
            self.last_set("enable_script_checks").filter(|_| self.agent.enable_script_checks && is_open)
        {
            let text = "lets every client of the HTTP API run commands on this machine: turn on ACLs, set \
                        http_config.allow_write_http_from, or use enable_local_script_checks instead";
            warnings.push(Warning { harmful: true, ..PlacedProblem::new(place, key, text.to_owned()).into() });
        }
    }
}
