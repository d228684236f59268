//! What the binary must still accept (`docs/compatibility.md`): the commands, flags, configuration keys and routes of the last release,
//! and the stored data of every release. `tests/released` has the lists and the data.
mod agents; // whole data directories of servers and client agents

use std::{collections::HashMap, fs, path::PathBuf, process::Command};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Running, code, err, out, run};

/// Folders of `tests/released`.
const RELEASES: &[&str] =
    &["0.1.0", "0.1.1", "0.1.2", "0.1.3", "0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.1.8", "0.1.9", "0.2.0"];

/// The releases that have the HTTP API and client agents.
const AGENT_RELEASES: &[&str] = RELEASES.split_at(2).1;

/// The releases that save the usage of tokens and the status of checks, and that import Consul's data.
const IMPORTING_RELEASES: &[&str] = RELEASES.split_at(3).1;

/// Archives in `tests/released/data`, one for each format of the data directory.
const DATA_DIRECTORIES: &[&str] = &["format-1.tar.gz"];

/// Keys that hold objects by a name of the user's choice.
const LABELLED: &[&str] = &["audit.sink", "limits.token_limits.token", "service.tagged_addresses"];

fn released(folder: &str, file: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/released").join(folder).join(file)
}

/// Returns the lines of a list.
fn lines(file: &str) -> Vec<String> {
    let lines = Vec::from_iter(fs::read_to_string(released(".", file)).expect("a list").lines().map(str::to_owned));
    assert!(lines.len() > 50, "{file} is cut off");
    lines
}

/// Each line is a command with one of its flags. With `--help` behind it, the command line is read and nothing runs.
#[test]
fn every_released_command_and_flag_is_taken() {
    let mut helps = HashMap::new();
    for line in lines("commands.txt") {
        // The parser writes the help, so a flag that it lists is taken. Only hidden aliases need a process each.
        let (command, flag) = line.rsplit_once(' ').unwrap_or(("", &line));
        let ask: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
        let help = helps.entry(command.to_owned()).or_insert_with(|| out(&run(&ask)));
        let mut options = help.lines().filter(|row| row.starts_with("  -") || row.starts_with("      -"));
        if options.any(|row| row.trim_start().split([' ', ',', '[']).next() == Some(flag)) {
            continue;
        }
        let words: Vec<&str> = line.split(' ').chain(["--help"]).collect();
        let output = run(&words);
        let text = err(&output);
        // A flag that wants a value finds none, which is no refusal of the flag.
        let is_taken = code(&output) == Some(0) || text.contains("a value is required for");
        assert!(is_taken, "{line}: {text}");
    }
}

/// Each line is a method, a path, and its query parameters.
#[test]
fn every_released_http_route_is_served_with_its_parameters() {
    // A client does not see the names between braces.
    let fixed_parts = |path: &str| path.split(['{', '}']).step_by(2).collect::<Vec<_>>().join("*");
    for line in lines("routes.txt") {
        let words: Vec<_> = line.split(' ').collect();
        let route = proconsul_http::routes()
            .find(|route| route.verb.as_str() == words[0] && fixed_parts(route.path) == fixed_parts(words[1]));
        let params = route.unwrap_or_else(|| panic!("{line} is gone")).query_params();
        for name in &words[2..] {
            assert!(params.iter().any(|param| param.name == *name), "{line} has lost {name}");
        }
    }
}

/// A value that fits the type that `docs/configuration.md` names.
fn sample(kind: &str) -> Value {
    match kind {
        "bool" => json!(false),
        "int" | "uint" => json!(1),
        "number" => json!(0.5),
        "text" => json!(""),
        "duration" => json!("10s"),
        "list of text" => json!([]),
        "map of text" | "block" => json!({}),
        "blocks" => json!([]),
        "any" => Value::Null,
        other => panic!("no sample of {other}"),
    }
}

/// Sets `path` in nested objects. A block that is a list of objects takes a single object, too.
fn set(file: &mut Value, path: &str, value: Value) {
    let labelled = LABELLED.iter().find_map(|key| Some((*key, path.strip_prefix(key)?.strip_prefix('.')?)));
    let path = labelled.map_or_else(|| path.to_owned(), |(key, below)| format!("{key}.label.{below}"));
    let mut place = file;
    for name in path.split('.') {
        if !place.is_object() {
            *place = json!({});
        }
        place = &mut place[name];
    }
    if !place.is_object() {
        *place = value;
    }
}

#[test]
fn every_released_configuration_key_is_taken_with_its_type() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("all.json");
    let mut all = json!({});
    for line in lines("configuration.txt") {
        let (key, kind) = line.split_once(' ').expect("a key and its type");
        set(&mut all, key, sample(kind));
    }
    fs::write(&file, all.to_string()).expect("written");
    let output = run(&["validate", "--json", &file.display().to_string()]);
    let told: Value = serde_json::from_str(&out(&output)).expect("JSON");
    let problems = told["problems"].as_array().expect("a list");
    let refused: Vec<&Value> = problems
        .iter()
        .filter(|problem| {
            let text = problem["text"].as_str().unwrap_or_default();
            text.contains("is not a key") || text.contains("it must be")
        })
        .collect();
    assert!(refused.is_empty(), "{refused:#?}");
}

#[test]
fn every_released_snapshot_opens_whole() {
    for release in RELEASES {
        let file = released(release, "state.snap").display().to_string();
        let server = Running::dev_with(&["--restore", &file]);
        let key = server.reply("KVS.Get", r#"{"Key":"released/key"}"#);
        assert_eq!(key["Entries"][0]["Value"], "cmVsZWFzZWQ=", "{release}: {key}");
        let nodes = server.reply("Catalog.ServiceNodes", r#"{"ServiceName":"web"}"#);
        assert_eq!(nodes["ServiceNodes"][0]["ServicePort"], 8080, "{release}: {nodes}");
        let entry = server.reply("KVS.ListKeys", r#"{"Prefix":"released/"}"#);
        assert_eq!(entry["Keys"].as_array().map(Vec::len), Some(2), "{release}: {entry}");
    }
}

#[test]
fn every_released_data_directory_opens_whole_and_takes_writes() {
    for archive in DATA_DIRECTORIES {
        let data = TempDir::new().expect("a folder");
        let unpacked = Command::new("tar").arg("-xzf").arg(released("data", archive)).current_dir(&data).status();
        assert!(unpacked.expect("tar(1) is there").success());
        let id = fs::read_to_string(data.path().join("node-id")).expect("an id");
        // Twice, so that files of that version are read beside those of this one.
        for keys in [2, 3] {
            let server = Running::keeping(data.path());
            assert_eq!(server.announced["cluster"]["id"], id.trim(), "{archive}");
            let reply = server.reply("KVS.List", r#"{"Key":"released/"}"#);
            let values: Vec<_> =
                reply["Entries"].as_array().into_iter().flatten().map(|entry| &entry["Value"]).collect();
            assert_eq!(values, vec!["cmVsZWFzZWQ="; keys], "{archive}: {reply}");
            let nodes = server.reply("Catalog.ServiceNodes", r#"{"ServiceName":"web"}"#);
            assert_eq!(nodes["ServiceNodes"][0]["ServicePort"], 8080, "{archive}: {nodes}");
            server.put("released/later", "cmVsZWFzZWQ=");
        }
    }
}
