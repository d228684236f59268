//! Gossip commands: `proconsul members`, `servers`, `join`, `leave`, `force-leave`, `keygen`, `keyring`, `event` and `rtt`. Their flags and
//! output are the same as for Consul's commands with the same names; Consul has no `servers`.
mod answer; // formats responses as text
mod arguments; // command lines, and the requests that they stand for
mod http; // the same requests over the HTTP API
mod keyring; // keygen and keyring
mod members; // table of members
mod request; // requests to the admin listener or the HTTP API, and their failures
mod servers; // table of servers that calls are forwarded to

use anyhow::Result;
use proconsul_admin::view::{GossipAnswer, GossipRequest};

use self::arguments::JoinArguments;
use crate::print;

pub(crate) use self::{
    arguments::Command,
    request::{AdminAccess, Failure, wait},
};

pub(crate) fn run(command: &Command, json: bool) -> Result<()> {
    match command {
        Command::Members(arguments) => members::run(arguments, json),
        Command::Servers(arguments) => servers::run(arguments, json),
        Command::Join(arguments) => join(arguments, json),
        Command::Leave(access) => ask(access, &GossipRequest::Leave, json),
        Command::ForceLeave(arguments) => ask(&arguments.access, &arguments.request(), json),
        Command::Keygen => keyring::generate(json),
        Command::Keyring(arguments) => keyring::run(arguments, json),
        Command::Event(arguments) => ask(&arguments.access, &arguments.request(), json),
        Command::Rtt(arguments) => ask(&arguments.access, &arguments.request()?, json),
    }
}

/// Sends a request, and prints the answer.
fn ask(access: &AdminAccess, request: &GossipRequest, json: bool) -> Result<()> {
    let is_wan = matches!(request, GossipRequest::Rtt { wan: true, .. });
    print(&access.ask(request)?, is_wan, json)
}

fn print(answer: &GossipAnswer, is_wan: bool, json: bool) -> Result<()> {
    if json {
        print::value(&serde_json::to_value(answer)?, true);
    } else if let Some(text) = answer::text(answer, is_wan) {
        print::line(&text);
    }
    Ok(())
}

/// Joins by each address in turn; one that answers is enough.
fn join(arguments: &JoinArguments, json: bool) -> Result<()> {
    let mut nodes = 0;
    for address in &arguments.addresses {
        match arguments.access.ask(&arguments.request(address)) {
            Ok(GossipAnswer::Joined { nodes: more }) => nodes += more,
            Ok(_) => {}
            Err(error) if error.downcast_ref().is_some_and(Failure::is_not_done) => {
                eprintln!("Error joining address '{address}': {error}");
            }
            Err(error) => return Err(error),
        }
    }
    if nodes == 0 {
        return Err(Failure::NotDone("failed to join any nodes".to_owned()).into());
    }
    print(&GossipAnswer::Joined { nodes }, arguments.wan, json)
}

#[cfg(test)]
mod tests;
