//! Peerings and the server port.
use serde_json::json;

use super::{Setting, agent::Agent, user::User};

pub(super) fn peerings_show_their_lag_and_imports(user: &mut User<'_>, Setting { server, .. }: &Setting) {
    let other = Agent::alone("far", &["--datacenter", "east"]);
    user.click("Peers");
    user.see("No peerings yet");
    other.await_response("/v1/connect/ca/roots", "RootCert");
    let instance = json!({"Node": "shelf", "Address": "192.0.2.2", "Service": {"ID": "stock-1", "Service": "stock"}});
    other.call("PUT /v1/catalog/register", &instance);
    let token = other.call("POST /v1/peering/token", &json!({"PeerName": "home"}))["PeeringToken"].clone();
    let exported = json!([{"Name": "stock", "Consumers": [{"Peer": "home"}]}]);
    other.call("PUT /v1/config", &json!({"Kind": "exported-services", "Name": "default", "Services": exported}));
    server.call("POST /v1/peering/establish", &json!({"PeerName": "partner", "PeeringToken": token}));
    user.see("partner active");
    user.see("Lag none Unacknowledged 0");
    user.click("stock");
    user.see("stock-1 passing shelf");
    assert_eq!(user.address(), "/ui/:partner/dc1/services/stock");
}

pub(super) fn the_port_shows_its_calls(user: &mut User<'_>, setting: &Setting) {
    user.click("RPC");
    if setting.client.is_some() {
        return user.see("This agent is a client");
    }
    // The client agent that has failed made these calls and connections.
    user.see("Catalog.Register");
    user.page.until("[...document.querySelectorAll('#routes tbody tr')].some((row) => row.cells[4].innerText !== '0')");
    user.see("one in dc1");
}
