//! `proconsul peering`, and the keys that belong to it.
use std::process::Output;

use serde_json::{Value, json};

use super::servers::until;
use crate::support::{Running, code, err, out, run};

fn dev(hcl: &str) -> Running {
    Running::dev_with(&["--grpc-tls-port=0", "--hcl", hcl])
}

fn command(server: &Running, line: &str) -> Output {
    run(&format!("{line} --server {}", server.address).split(' ').collect::<Vec<_>>())
}

fn says(server: &Running, line: &str) -> String {
    let output = command(server, line);
    assert_eq!(code(&output), Some(0), "{line}: {}", err(&output));
    out(&output)
}

#[test]
#[ignore = "needs time"]
fn a_peering_is_made_shown_resynced_and_deleted() {
    let (east, west) = (dev(r#"locality { region = "r" }"#), dev("peering { enabled = true }"));
    let token = says(&east, "peering generate-token -name west -meta a=b");
    assert_eq!(code(&command(&east, "peering resync -name west")), Some(1));
    let established = says(&west, &format!("peering establish -name east -peering-token {}", token.trim()));
    assert_eq!(established, "Successfully established peering connection with east\n");
    east.reply("Catalog.Register", r#"{"Node": "n", "Address": "127.0.0.1", "Service": {"Service": "web"}}"#);
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": [{"Name": "web", "Consumers": [{"Peer": "west"}]}]});
    east.reply("ConfigEntry.Apply", &json!({"Op": "upsert", "Entry": entry}).to_string());
    let nodes = || west.reply("Catalog.ListNodes", r#"{"PeerName": "east"}"#)["Nodes"][0]["Node"].clone();
    until("the import", nodes, |node| node == "n");
    assert_eq!(
        says(&east, "peering list"),
        "Name  State   Imported Svcs  Exported Svcs  Meta\nwest  ACTIVE  0              1              a=b\n"
    );
    assert_eq!(says(&east, "peering exported-services -name west"), "web\n");
    until("acknowledgements", || says(&east, "peering read -name west"), |it| it.contains("\nUnacknowledged:    0\n"));
    let read: Value = serde_json::from_str(&says(&west, "peering read -name east -format json")).expect("JSON");
    assert_eq!(read["Remote"], json!({"Partition": "", "Datacenter": "dc1", "Locality": {"Region": "r", "Zone": ""}}));

    // Only resources are acknowledged, so a later acknowledgement means that they were sent again.
    let last_ack = || {
        let read: Value = serde_json::from_str(&says(&east, "peering read -name west -format json")).expect("JSON");
        Some(read["Progress"]["LastAck"].clone()).filter(|at| at.is_string() && read["Progress"]["Unacknowledged"] == 0)
    };
    for (server, peer) in [(&west, "east"), (&east, "west")] {
        let before = until("an idle stream", last_ack, Option::is_some);
        says(server, &format!("peering resync -name {peer}"));
        until("the resync", last_ack, |at| at.is_some() && *at != before);
        assert_eq!(nodes(), "n");
    }
    says(&east, "peering delete -name west");
    until("the removal", || says(&east, "peering list"), |it| it == "There are no peering connections.\n");
    assert!(err(&command(&east, "peering read -name west")).contains("No peering with name west found."));
}

#[test]
fn calls_are_refused_while_peering_is_off() {
    let refused = command(&dev("peering { enabled = false }"), "peering list");
    assert!(code(&refused) == Some(3) && err(&refused).contains("peering must be enabled"), "{}", err(&refused));
}

#[test]
fn a_resync_needs_the_right_to_write() {
    let server = dev(r#"acl { enabled = true, default_policy = "deny", tokens { initial_management = "m" } }"#);
    says(&server, "peering generate-token -name a -token m");
    let reader = server.reply(
        "ACL.TokenSet",
        r#"{"Token": "m", "Create": true, "ACLToken": {"Policies": [{"Name": "builtin/global-read-only"}]}}"#,
    );
    let flags = format!("-name a -token {}", reader["SecretID"].as_str().expect("a secret"));
    says(&server, &format!("peering read {flags}"));
    assert!(err(&command(&server, &format!("peering resync {flags}"))).contains("lacks permission 'peering:write'"));
}
