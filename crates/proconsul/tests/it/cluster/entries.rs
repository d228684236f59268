//! `proconsul config` and `proconsul intention`. Expected outputs are those of Consul's commands.
use std::fs;

use serde_json::{Value, json};

use super::servers::Node;
use crate::support::{code, err, out};

const SPLITTER: &str = r#"
kind = "service-splitter"
name = "web"
splits { weight = 33.333, service = "canary" }
splits { weight = 66.67 }
splits { weight = 0, service = "old" }
"#;

fn assert_ends(node: &Node, line: &str, exit_code: i32, words: &str) {
    let output = node.run(line);
    let text = out(&output) + &err(&output);
    assert!(code(&output) == Some(exit_code) && text.contains(words), "{line}: {output:?}");
}

#[test]
fn entries_are_bootstrapped_written_read_and_deleted() {
    let mut node = Node::new(1);
    node.config["config_entries"] = json!({"bootstrap": [{"kind": "proxy-defaults", "config": {"protocol": "http"}}]});
    node.start();
    let first = node.says("config read -kind proxy-defaults -name global");
    assert!(
        first.starts_with(
            "{\n    \"Kind\": \"proxy-defaults\",\n    \"Name\": \"global\",\n    \"TransparentProxy\": {},"
        )
    );

    let path = node.data().with_file_name("web.hcl");
    let file = path.display();
    fs::write(&path, SPLITTER).expect("written");
    assert_eq!(node.says(&format!("config write -cas {file}")), "Config entry written: service-splitter/web\n");
    assert_eq!(node.says("config list -kind service-splitter"), "web\n");
    let printed = node.says("config read -kind service-splitter -name web");
    let splits = json!([{"Weight": 33.33, "Service": "canary"}, {"Weight": 66.67}, {"Weight": 0, "Service": "old"}]);
    assert_eq!(serde_json::from_str::<Value>(&printed).expect("JSON")["Splits"], splits);

    fs::write(&path, printed.replace("canary", "next")).expect("written");
    assert_ends(&node, &format!("config write -cas -modify-index 1 {file}"), 1, "Config entry not updated");
    assert_ends(&node, "config delete -kind proxy-defaults -name global", 3, "does not permit advanced routing");
    assert_eq!(node.says(&format!("config delete -filename {file}")), "Config entry deleted: service-splitter/web\n");
    assert_ends(&node, "config read -kind service-splitter -name web", 1, "Config entry not found");
    assert_ends(&node, "config list -kind splitter", 2, "the kinds are");
}

#[test]
fn intentions_are_created_checked_and_deleted() {
    let mut node = Node::new(1);
    node.config["default_intention_policy"] = json!("deny");
    node.start();
    assert_eq!(node.says("intention match db"), "");
    assert_ends(&node, "intention check web db", 1, "Denied\n");
    assert_eq!(node.says("intention create -meta team=a default/web db"), "Created: web => db (allow)\n");
    assert_eq!(node.says("intention check web db"), "Allowed\n");
    assert!(node.says("intention get web db").contains("\nMeta[team]:   a\nCreated At:   "));
    assert_ends(&node, "intention create web db", 3, "more than once");
    assert_eq!(node.says("intention create -replace -deny web db"), "");
    assert_eq!(node.says("intention match -source web"), "web => db (deny)\n");
    let table = node.says("intention list");
    let (id, rest) = table.lines().nth(1).and_then(|row| row.split_once("  ")).expect("a row");
    assert_eq!(rest, "web     deny    db           9");
    assert_eq!(node.says(&format!("intention delete {id}")), "Intention deleted.\n");
    assert_ends(&node, "intention get web db", 1, "Intention not found with source");
    assert_ends(&node, "intention list", 2, "There are no intentions.");
}
