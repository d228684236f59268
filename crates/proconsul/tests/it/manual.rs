//! The commands in the manual work.
//!
//! Every `proconsul` command on every page, in a code block or in a sentence, must pass the argument parser. The code blocks of the
//! README and of the guides are also run, in their order, against servers of the test's own.
mod markdown; // code blocks and code spans of a page
mod parser; // checks each command against the argument parser
mod shell; // splits a code block into commands and words
mod terminal; // runs commands as a reader does, on ports that the operating system picks

use terminal::Terminal;

/// Programs in the guides that are not run, with the reason. Any other program that is not on the terminal's `PATH` fails the test.
const NOT_RUN: &[(&str, &str)] = &[
    ("cargo", "it would build the workspace again"),
    ("consul", "Consul's binary is no prerequisite of the tests"),
    ("curl", "it is no prerequisite of the tests"),
    ("dig", "it is no prerequisite of the tests"),
    ("grpcurl", "it is no prerequisite of the tests"),
    ("jq", "it is no prerequisite of the tests"),
];

/// A page whose code blocks are run. Commands are named by a part of their text, and each such part must occur.
struct Guide {
    page: &'static str,
    /// Flags of the server that the page assumes, if it calls one before it starts one.
    server: &'static [&'static str],
    /// Files that the reader edits by hand, each with its content when a command reads it as `@FILE`.
    edits: &'static [(&'static str, &'static str)],
    /// Commands that the page shows as failing. Every other command must succeed.
    fails: &'static [&'static str],
    /// Commands, each with a part of its output. Each must be run, so a block cannot drop out of the test unnoticed.
    prints: &'static [(&'static str, &'static str)],
}

const GUIDE: Guide = Guide { page: "", server: &["--dev"], edits: &[], fails: &[], prints: &[] };

impl Guide {
    /// Runs the page, and returns the terminal with the page's last server.
    fn follow(&self) -> Terminal {
        let mut terminal = Terminal::new(self.server);
        self.follow_in(&mut terminal);
        terminal
    }

    fn follow_in(&self, terminal: &mut Terminal) {
        let Self { page, edits, fails, prints, .. } = self;
        let mut outputs = Vec::new();
        for block in markdown::Page::read(page).blocks {
            let commands = shell::commands(&block.script);
            if let Some(word) = commands.iter().find_map(|command| terminal.placeholder_in(command)) {
                println!("{page}:{}: only parsed, as the reader has to replace {word:?}", block.line);
                continue;
            }
            for (name, content) in &block.files {
                terminal.write(name, content);
            }
            let mut streams = Vec::new();
            for command in &commands {
                let text = &command.text;
                for (name, content) in edits.iter().filter(|(name, _)| text.contains(&format!("@{name}"))) {
                    terminal.write(name, content);
                }
                if let Some((program, reason)) = NOT_RUN.iter().find(|(program, _)| command.runs(program)) {
                    println!("{page}:{}: {program} is not run, as {reason}: {text}", block.line);
                } else if terminal::is_endless(command) {
                    streams.push((text, terminal.stream(command)));
                } else {
                    let (succeeded, output) = terminal.run(command);
                    let should_succeed = !fails.iter().any(|part| text.contains(part));
                    assert_eq!(succeeded, should_succeed, "{page}:{}: {text}\n{output}", block.line);
                    outputs.push((text.clone(), output));
                }
            }
            for (text, stream) in streams {
                let awaited = prints.iter().find(|(part, _)| text.contains(part)).map_or("", |(_, output)| output);
                outputs.push((text.clone(), stream.until(awaited)));
            }
        }
        for (part, expected) in prints.iter().copied().chain(fails.iter().map(|part| (*part, ""))) {
            let printed: Vec<_> = outputs.iter().filter(|(text, _)| text.contains(part)).collect();
            let is_there = printed.iter().any(|(_, output)| output.contains(expected));
            assert!(is_there, "{page}: no command with {part:?} was run and printed {expected:?}: {printed:#?}");
        }
    }
}

#[test]
fn the_tour_of_the_readme_works() {
    let prints = &[
        ("--watch", "aG8="),
        ("rpc list", "Health.ServiceNodes"),
        ("call Catalog.Register", ""),
        ("WatchServers", "127.0.0.1"),
        ("proconsul members", "alive"),
        ("list-peers", "leader"),
        ("explain chain", "web-v2"),
        ("proconsul validate", "Configuration is valid!\n"),
        ("Status.Leader --tls", "127.0.0.1:"),
    ];
    let mut terminal = Guide { page: "README.md", prints, ..GUIDE }.follow();

    // The last server requires mTLS, and the commands that inspect it still work.
    for command in shell::commands("proconsul conns\nproconsul top\nproconsul routes") {
        let (succeeded, output) = terminal.run(&command);
        assert!(succeeded && !output.is_empty(), "{}: {output}", command.text);
    }
    let (succeeded, output) = terminal.run(&shell::commands("proconsul rpc call Status.Leader")[0]);
    assert!(!succeeded, "a call without TLS got {output}");
}

/// The README's watch with its own requests, as the blocking query that `--watch` repeats.
#[test]
fn the_readmes_key_is_written_a_query_parks_and_wakes() {
    let blocks = markdown::Page::read("README.md").blocks;
    let calls = blocks.iter().flat_map(|block| shell::commands(&block.script)).flat_map(|command| command.programs);
    let calls: Vec<_> = calls.filter(|words| words.get(3).is_some_and(|method| method.starts_with("KVS."))).collect();
    let [write, watch, change] = &calls[..] else { panic!("three calls: {calls:?}") };
    assert_eq!([&write[3], &watch[3], &change[3]], ["KVS.Apply", "KVS.Get", "KVS.Apply"]);

    let server = crate::support::Running::dev();
    server.reply(&write[3], &write[5]);
    let seen = server.reply(&watch[3], &watch[5]);
    let mut waiting = server.park(seen["Entries"][0]["Key"].as_str().unwrap(), seen["Index"].as_u64().unwrap());
    server.put("other", "eA=="); // a write beside it wakes nobody
    assert!(waiting.try_wait().unwrap().is_none(), "it waits");
    server.reply(&change[3], &change[5]);
    let woken: serde_json::Value = serde_json::from_slice(&waiting.wait_with_output().unwrap().stdout).unwrap();
    let changed: serde_json::Value = serde_json::from_str(&change[5]).unwrap();
    assert_eq!(woken["Entries"][0]["Value"], changed["DirEnt"]["Value"]);
}

#[test]
fn the_guides_to_acls_work() {
    let prints = &[(r#""Key":"other""#, "Permission denied"), ("acl explain", "app")];
    Guide { page: "docs/acl.md", fails: &[r#""Key":"other""#], prints, ..GUIDE }.follow();
}

#[test]
fn the_guides_to_clusters_and_backups_work() {
    let server = &["--data-dir", "data"];
    Guide { page: "docs/operator.md", prints: &[("server --data-dir", "")], ..GUIDE }.follow();
    Guide { page: "docs/autopilot.md", server, prints: &[("list-peers", "leader")], ..GUIDE }.follow();
    Guide { page: "docs/rpc/snapshot.md", prints: &[("snapshot restore", ""), ("--restore", "")], ..GUIDE }.follow();
    Guide { page: "docs/compatibility.md", prints: &[("--restore", "")], ..GUIDE }.follow();
}

#[test]
fn the_guides_to_the_service_mesh_work() {
    Guide { page: "docs/config-entries.md", prints: &[("config list", "web")], ..GUIDE }.follow();
    let (fails, prints) = (&["intention check api"], &[("intention check api", "Denied")]);
    Guide { page: "docs/intentions.md", fails, prints, ..GUIDE }.follow();
    Guide { page: "docs/connect-ca.md", prints: &[("set-config", "")], ..GUIDE }.follow();
}

#[test]
fn the_guide_to_peering_works() {
    let mut terminal = Terminal::new(GUIDE.server);
    terminal.add_cluster("east.example:8300");
    terminal.add_cluster("west.example:8300");
    Guide { page: "docs/peering.md", prints: &[("peering establish", "east")], ..GUIDE }.follow_in(&mut terminal);
}

#[test]
fn the_guides_to_calls_work() {
    let edits = &[("entry.json", r#"{"Op": "upsert", "Entry": {"Kind": "service-defaults", "Name": "web"}}"#)];
    Guide { page: "docs/rpc/call.md", edits, prints: &[("-d @entry.json", ""), ("--reflect", "SERVING")], ..GUIDE }
        .follow();
    Guide { page: "docs/prepared-queries.md", prints: &[("PreparedQuery.Execute", "consul")], ..GUIDE }.follow();
    Guide { page: "docs/rpc/port.md", prints: &[("tls cert create", ".pem")], ..GUIDE }.follow();
}

#[test]
fn the_guide_to_your_own_rpc_system_quotes_its_example() {
    let unindented = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let example = unindented(&markdown::text("crates/router/examples/own_rpc_system.rs"));
    let guide = markdown::text("docs/own-rpc-system.md");
    let excerpts: Vec<_> =
        guide.split("```rust,ignore\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    assert!(!excerpts.is_empty());
    for excerpt in excerpts {
        assert!(example.contains(&unindented(excerpt)), "the example no longer has:\n{excerpt}");
    }
}
