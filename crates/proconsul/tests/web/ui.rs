//! The web UI. Every page is used with ACLs off and with a default policy of `deny`, on a server and on a client agent.
mod access; // login, tokens, policies, roles and refusals
mod agent; // agents under test, and their HTTP API
mod catalog; // the overview, services and nodes
mod clusters; // datacenters, peerings and a lost leader
mod current; // open pages follow every change
mod doubts; // health that is hidden, late or of an unusual status
mod edits; // keys and intentions
mod explanations; // denied connections, refusals, mistakes and look-alike names
mod frame; // navigation, layout, hostile text, long lists and outages
mod logins; // several tabs, expired tokens and missing permissions
mod lossless; // edits change nothing else, and survive other writers and lost replies
mod user; // what a user sees and does
mod wire; // peerings and the server port

use self::{
    agent::{Agent, DENY, MANAGEMENT},
    user::User,
};
use crate::browser::Browser;

/// A datacenter, and the agent whose UI is tested.
struct Setting {
    server: Agent,
    client: Option<Agent>,
    has_acls: bool,
}

impl Setting {
    fn agent(&self) -> &Agent {
        self.client.as_ref().unwrap_or(&self.server)
    }
}

fn use_every_page(has_acls: bool, is_client: bool) {
    let mut browser = Browser::start();
    let acl = if has_acls { DENY } else { "acl { enabled = false }" };
    let server = Agent::server("one", &["--bootstrap", "--hcl", acl]);
    server.await_response("/v1/catalog/nodes", "\"one\"");
    let join = |name| {
        let client = Agent::client(name, &["--retry-join", &server.gossip, "--hcl", acl]);
        client.await_response(&format!("/v1/health/node/{name}"), "passing");
        client
    };
    let client = is_client.then(|| join("two"));
    let doomed = join("doomed");
    let setting = &Setting { server, client, has_acls };
    setting.agent().await_response("/v1/agent/members", "doomed");
    // Gossip notices the loss while the other pages are used.
    drop(doomed);
    catalog::register(&setting.server);

    let user = &mut User::open(&mut browser, setting.agent(), "");
    if has_acls {
        access::nothing_is_visible_without_a_token(user, setting);
        user.log_in(MANAGEMENT);
    }
    catalog::services_show_their_health_map_routing_and_proxies(user, setting);
    edits::keys_are_edited_with_check_and_set(user, setting);
    edits::binary_values_and_flags_survive(user, setting);
    edits::intentions_are_edited_and_checked(user, setting);
    wire::peerings_show_their_lag_and_imports(user, setting);
    wire::the_port_shows_its_calls(user, setting);
    catalog::nodes_show_their_locks_and_why_they_failed(user, setting);
    catalog::the_overview_shows_servers_and_failures(user);
    if has_acls {
        access::records_are_made_and_a_refusal_names_the_permission(user, setting);
    } else {
        user.click("Access");
        user.see("ACLs are off");
    }
    user.check_requests_and_errors();
}

#[test]
#[ignore = "needs Chromium"]
fn every_page_works_on_a_server() {
    use_every_page(false, false);
}

#[test]
#[ignore = "needs Chromium"]
fn every_page_works_on_a_server_with_acls() {
    use_every_page(true, false);
}

#[test]
#[ignore = "needs Chromium"]
fn every_page_works_on_a_client() {
    use_every_page(false, true);
}

#[test]
#[ignore = "needs Chromium"]
fn every_page_works_on_a_client_with_acls() {
    use_every_page(true, true);
}
