//! `proconsul snapshot`: inspects, saves and restores files of Consul's and of ours.
use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Refusing, Running, code, err, out, run, run_dev};

const RICH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/snapshots/rich.snap");
const OTHER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released/0.1.1/state.snap");

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

#[test]
fn a_file_of_consuls_is_shown_as_consul_shows_it() {
    let output = run(&["snapshot", "inspect", RICH]);
    assert_eq!(code(&output), Some(0), "{}", err(&output));
    let text = out(&output);
    let begin = " ID           2-103-1795363072553\n Size         35378\n Index        103\n Term         2\n Version      1\n\n Type";
    assert!(text.starts_with(begin), "{text}");
    assert!(text.contains("\n Register                    24         15.5KB\n"), "{text}");
    assert!(text.ends_with(" Total                                  34.5KB\n"), "{text}");

    let by_key = run(&["snapshot", "inspect", "-kvdetails", "-kvdepth", "2", "-kvfilter", "app/1/", "--json", RICH]);
    let shown = parsed(&out(&by_key));
    assert_eq!(shown["Meta"]["Index"], 103);
    assert_eq!(shown["TotalSize"], 35378, "every byte is some record's");
    let keys = shown["StatsKV"].as_array().expect("asked for");
    assert_eq!(keys.len(), 1, "{keys:?}");
    assert_eq!((&keys[0]["Name"], &keys[0]["Count"]), (&"app/1".into(), &7.into()));

    let indented = out(&run(&["snapshot", "inspect", "-format=json", RICH]));
    assert!(indented.starts_with("{\n   \"Meta\": {\n      \"ID\""), "{indented}");
    assert_eq!(parsed(&indented)["StatsKV"], Value::Null);
}

#[test]
fn what_is_restored_is_saved_again() {
    let folder = TempDir::new().expect("a folder");
    let (saved, again) = (folder.path().join("saved.snap"), folder.path().join("again.snap"));
    let server = Running::dev_with(&["--restore", RICH]);
    let address = server.address.to_string();
    save(&address, &saved);
    let mode = fs::metadata(&saved).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "it has secrets in it");
    let inspected = |file: &Path| parsed(&out(&run(&["snapshot", "inspect", "--json", &file.display().to_string()])));
    // Its prepared query has two fields that Consul 1.21.4 does not have, which are kept too.
    assert_eq!(inspected(&saved)["Stats"], inspected(Path::new(RICH))["Stats"]);

    // The agent of a server that was not started on a snapshot would add its node.
    let other = Running::dev_with(&["--restore", OTHER]);
    let address = other.address.to_string();
    let output = run(&["snapshot", "restore", "--server", &address, &saved.display().to_string()]);
    assert_eq!((code(&output), &*out(&output)), (Some(0), "Restored snapshot\n"), "{}", err(&output));
    save(&address, &again);
    assert_eq!(inspected(&again)["Stats"], inspected(&saved)["Stats"]);
}

fn save(server: &str, file: &Path) {
    let output = run(&["snapshot", "save", "--server", server, &file.display().to_string()]);
    assert_eq!(code(&output), Some(0), "{}", err(&output));
    assert!(out(&output).starts_with("Saved and verified snapshot to index "), "{}", out(&output));
    assert!(!file.with_extension("snap.unverified").exists());
}

#[test]
fn what_fails_says_why_and_leaves_nothing() {
    let folder = TempDir::new().expect("a folder");
    let file = folder.path().join("s.snap");
    let name = file.display().to_string();
    let server = Running::dev();
    let address = server.address.to_string();
    let refused = run(&["snapshot", "save", "--server", &address, "--dc", "elsewhere", &name]);
    assert_eq!(code(&refused), Some(3));
    assert!(err(&refused).contains("No path to datacenter (--dc"), "{}", err(&refused));
    let refusing = Refusing::new();
    let silent = run(&["snapshot", "save", "--server", &refusing.address, &name]);
    assert_eq!(code(&silent), Some(4), "{}", err(&silent));
    assert_eq!(fs::read_dir(folder.path()).expect("it is there").count(), 0);

    let mut bytes = fs::read(RICH).expect("it is in the repository");
    bytes[4000] ^= 1;
    fs::write(&file, &bytes).expect("written");
    for command in [&["snapshot", "restore", "--server", &address, &name][..], &["snapshot", "inspect", &name]] {
        let broken = run(command);
        assert_eq!(code(&broken), Some(1), "{}", err(&broken));
        assert!(err(&broken).contains("s.snap"), "{}", err(&broken));
    }
    let never = run_dev(&["--restore", &name]);
    assert_eq!(code(&never), Some(1), "{}", out(&never));
    assert!(err(&never).contains("cannot be restored"), "{}", err(&never));
}

#[test]
fn every_record_is_decoded_with_its_content() {
    let decoded = run(&["snapshot", "decode", RICH]);
    assert_eq!(code(&decoded), Some(0), "{}", err(&decoded));
    let lines: Vec<Value> = out(&decoded).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((lines.len(), lines[0]["Type"].as_str()), (148, Some("SnapshotHeader")));
    for (kind, field, expected) in [
        ("KVS", "/Key", "app/0/key10"),
        ("KVS", "/Value", "dmFsdWUtMTA="),
        ("Session", "/Name", "del"),
        ("Tombstone", "/Key", "app/1/key1"),
        ("PreparedQuery", "/Name", "near-web"),
        ("ServiceVirtualIP", "/IP", "0.0.0.2"),
        ("ConfigEntry", "/Entry/Kind", "api-gateway"),
    ] {
        let has_it =
            |line: &Value| line["Type"] == kind && line["Data"].pointer(field).is_some_and(|found| found == expected);
        assert!(lines.iter().any(has_it), "{kind} {field}");
    }

    let folder = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", script, crate::support::BINARY, RICH]).current_dir(&folder).output().unwrap()
    };
    for script in [r#"cat "$1" | "$0" snapshot decode /dev/stdin"#, r#"tar xzf "$1" && "$0" snapshot decode state.bin"#]
    {
        assert_eq!(out(&shell(script)), out(&decoded), "{script}");
    }
    let cut = shell(r#"head -c 8900 "$1" > cut.snap; "$0" snapshot decode cut.snap"#);
    assert_eq!((code(&cut), out(&cut).as_str()), (Some(1), ""), "nothing of a damaged archive is printed");
}
