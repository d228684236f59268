//! The three stories of docs/debug/incidents.md, with the page's commands.
mod audit; // what a caller cannot keep out of the audit log
mod audit_property; // every change by any method or route has its event
mod calls; // calls on the server port, and the events of a host
mod collector; // an OTLP receiver
mod faults; // bad input, and failing collectors, disks and servers
mod site; // two servers and a client agent
mod token_limits; // a limit costs only the limited token
mod unused_tokens; // a token that is listed as unused can be deleted

use std::{
    fs,
    process::Stdio,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use serde_json::{Value, json};

use self::{
    collector::{Collector, Span, now_nanos},
    site::{MANAGEMENT, Site},
};
use crate::{
    manual::{commands_of, text_of},
    support::{err, http::request, out, until},
};

const PAGE: &str = "docs/debug/incidents.md";

/// The IDs that the page's commands have.
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const ACCESSOR: &str = "6f1c2a9e-58d4-4b7a-9c3e-0d2b7e41a5f8";

const SECRET: &str = "0b1d6c52-7e0f-4a83-b2c9-3f5a8d9e6c17";

fn page_commands() -> [String; 10] {
    commands_of(PAGE).try_into().expect("each command of the page belongs to a story")
}

/// Returns the page's `audit` block.
fn audit_block() -> String {
    text_of(PAGE).split("```hcl\n").nth(1).unwrap().split("```").next().unwrap().to_owned()
}

#[test]
#[ignore = "needs curl"]
fn a_slow_write_is_one_trace_through_agent_follower_and_leader_that_shows_the_slow_hop() {
    let [call, curl, ..] = page_commands();
    let collector = Collector::start();
    // Without a token, the agent's own calls would be denied, and each denial would move it to the other server.
    let hcl = format!("{}\nacl {{ tokens {{ agent = \"{MANAGEMENT}\" }} }}", audit_block());
    let site = Site::start(&hcl, &collector.variables());
    site.create_token(ACCESSOR, SECRET);
    let (follower, leader) = site.with_a_follower_in_the_path(&collector);

    leader.process.signal("STOP");
    let write = site.agent.shell(&curl, MANAGEMENT).stdout(Stdio::piped()).spawn().unwrap();
    until("the follower has the write", || follower.audit_log(), |log| log.contains("set app/slow"));
    let held = now_nanos();
    leader.process.signal("CONT");
    assert_eq!(out(&write.wait_with_output().unwrap()), "true");

    // The commit's ancestors lead back to the caller's span.
    let ancestry = |spans: &[Span]| {
        let commit = spans.iter().find(|span| span.name == "raft commit");
        std::iter::successors(commit, |child| spans.iter().find(|span| span.id == child.parent)).cloned().collect()
    };
    let is_whole = |chain: &Vec<Span>| chain.last().is_some_and(|root| root.parent == "00f067aa0ba902b7");
    let chain = until("the whole trace", || ancestry(&collector.trace(TRACE)), is_whole);
    let served: Vec<_> = chain.iter().filter(|span| span.is_server).collect();
    let nodes: Vec<_> = served.iter().map(|span| span.node.as_str()).collect();
    assert_eq!(nodes, [leader.name, follower.name, site.agent.name]);
    assert!(served[1].start <= held && served[1].end >= held, "the follower has waited: {chain:#?}");
    assert!(served[0].start >= held, "the leader has not seen the wait: {chain:#?}");
    for name in ["choose server", "resolve token", "apply"] {
        until(name, || collector.trace(TRACE), |spans| spans.iter().any(|span| span.name == name));
    }
    let exported = collector.text();
    assert!(!exported.contains(MANAGEMENT) && !exported.contains("app/slow"), "{exported}");

    let call = call.replace("10.0.0.2:8300", follower.listening("rpc"));
    let traced = follower.shell(&call, MANAGEMENT).output().unwrap();
    let hops = err(&traced);
    let has = |node: &str, span: &str| hops.lines().any(|line| line.trim().starts_with(node) && line.contains(span));
    assert!(traced.status.success(), "{hops}");
    assert!(has(follower.name, "call leader") && has(leader.name, "raft commit"), "{hops}");

    let plain = follower.shell(&call, SECRET).output().unwrap();
    assert_eq!(
        (plain.status.success(), err(&plain).lines().last()),
        (true, Some("No hops: --trace needs a token with operator:read."))
    );
}

#[test]
fn the_audit_log_names_the_token_that_has_deleted_keys() {
    let [_, _, delete, on_agent, on_server, ..] = page_commands();
    let site = Site::start(&audit_block(), &[]);
    site.create_token(ACCESSOR, SECRET);
    let put = site.agent.send("PUT", &format!("kv/app/a?token={SECRET}"), &[], "a private value");
    assert_eq!(put.status, 200);
    assert!(site.agent.shell(&delete, SECRET).output().unwrap().status.success());

    for (node, grep, kind, status) in
        [(&site.agent, on_agent, "HTTPEvent", "200"), (site.leader(), on_server, "RPCEvent", "OK")]
    {
        let found = until(&grep, || out(&node.shell(&grep, "").output().unwrap()), |found| found.lines().count() == 2);
        let events: Vec<Value> = found.lines().map(|line| line.parse::<Value>().unwrap()["payload"].take()).collect();
        for (event, stage) in events.iter().zip(["OperationStart", "OperationComplete"]) {
            let seen = [&event["type"], &event["stage"], &event["auth"]["accessor_id"], &event["auth"]["description"]];
            assert_eq!(seen, [kind, stage, ACCESSOR, "deploy job"]);
        }
        assert_eq!(events[1]["response"], json!({"status": status}));
    }
    for node in site.servers.iter().chain([&site.agent]) {
        let log = node.audit_log();
        assert!([MANAGEMENT, SECRET, "private"].iter().all(|secret| !log.contains(secret)), "{log}");
    }
}

/// Ends a flood, also if the test panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
#[ignore = "needs time"]
fn top_names_a_flooding_token_and_a_reload_limits_only_that_token() {
    const READS_MAX: usize = 20_000;
    let [.., top, write_limits, reload, usage, unused] = page_commands();
    let site = Site::start("", &[]);
    site.create_token(ACCESSOR, SECRET);
    let agent = site.agent.listening("http").parse().unwrap();
    let read =
        |token: &str| request(agent, "GET", "/v1/kv/app/a", &[&format!("X-Consul-Token: {token}")], b"").unwrap();
    let is_stopped = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopOnDrop(&is_stopped);
        scope.spawn(|| (0..READS_MAX).take_while(|_| !is_stopped.load(Relaxed)).for_each(|_| drop(read(SECRET))));
        for server in &site.servers {
            let first_token = || {
                let text = out(&server.shell(&top, "").output().unwrap());
                text.split("\nTokens\n")
                    .nth(1)
                    .and_then(|table| table.lines().nth(1))
                    .unwrap_or(&text)
                    .trim()
                    .to_owned()
            };
            until("top names the token", first_token, |row| row.starts_with(ACCESSOR) && row.ends_with("deploy job"));
        }
        for server in &site.servers {
            for command in [&write_limits, &reload] {
                let output = server.shell(command, MANAGEMENT).output().unwrap();
                assert!(output.status.success(), "{command}: {}", err(&output));
            }
        }
        let call = format!(
            r#"proconsul rpc call KVS.Get -d '{{"Key": "app/a"}}' --server {}"#,
            site.leader().listening("rpc")
        );
        let direct = || err(&site.agent.shell(&call, SECRET).output().unwrap());
        until("a refusal", direct, |error| {
            error.contains("rate limit exceeded, try again later or against a different server")
        });
        assert!((0..50).all(|_| read(MANAGEMENT).status == 404), "another token is not limited");
    });

    let report = out(&site.agent.shell(&usage, MANAGEMENT).output().unwrap());
    let row: Vec<_> = report.lines().find(|row| row.contains(ACCESSOR)).expect(&report).split_whitespace().collect();
    let [reads, limited] = [row[3], row[6]].map(|count| count.parse::<u64>().unwrap());
    assert!(limited > 0 && reads > limited && report.contains("Counted by 2 of 2 servers"), "{report}");

    let unused = site.agent.shell(&unused, MANAGEMENT).output().unwrap();
    assert!(!out(&unused).contains(ACCESSOR) && err(&unused).contains("counts only since"), "{unused:?}");

    for server in &site.servers {
        fs::remove_file(server.path("consul.d/limits.hcl")).unwrap();
        assert!(server.shell(&reload, MANAGEMENT).output().unwrap().status.success());
    }
    assert!((0..50).all(|_| read(SECRET).status == 404), "the limit is lifted");
}
