//! Metrics and traces of a running server.
use std::{
    io::{Read, Write},
    net::TcpStream,
};

use crate::support::{Running, err, run};

fn ping(server: &Running) {
    let done = run(&["rpc", "call", "Status.Ping", "--server", &server.address.to_string()]);
    assert!(done.status.success(), "{}", err(&done));
}

#[test]
fn sigusr1_prints_the_metrics_and_the_server_goes_on() {
    let server = Running::dev_with(&["--log-level", "info"]);
    for times in 1..=2 {
        ping(&server);
        server.signal("USR1");
        let head = server.logged("metrics since the start, ");
        let count = head.split_whitespace().find_map(|word| word.parse().ok()).expect("how many series");
        let dump: Vec<String> = (0..count).map(|_| server.logged("")).collect();
        assert!(dump.contains(&format!("counter    rpc.request {times}")), "{dump:#?}");
        let call = dump.iter().find(|line| line.contains(r#"method="Status.Ping""#)).expect("the call's series");
        assert!(
            call.starts_with("histogram  rpc.server.call{errored=\"false\",") && call.contains(" ms; <="),
            "{call}"
        );
    }
}

#[test]
fn a_trace_shows_a_call_in_its_stream_in_its_connection() {
    let server = Running::dev_with(&["--log-level", "info,proconsul_server=debug,proconsul_netrpc=trace"]);
    ping(&server);
    let line = server.logged(": answered");
    let spans = r#" route="rpc_multi"}:stream{id=1}:call{method="Status.Ping" seq=1}: "#;
    assert!(line.contains("conn{peer=127.0.0.1:") && line.contains(spans), "{line}");
}

#[test]
fn a_connection_that_breaks_rules_is_logged_once_a_minute() {
    let server = Running::dev_with(&["--log-level", "info"]);
    for _ in 0..5 {
        let mut io = TcpStream::connect(server.address).expect("a connection");
        io.write_all(b"\x04no frame of yamux begins so").expect("written");
        // Closed, or reset as the server has not read all of it.
        let _ended = io.read_to_end(&mut Vec::new());
    }
    // The server stops once every connection has ended, so its log is complete.
    server.signal("TERM");
    let text = server.rest_of_log();
    let said: Vec<&str> = text.lines().filter(|line| line.contains("yamux_violation")).collect();
    assert_eq!(said.len(), 1, "{text}");
    assert!(said[0].contains(" WARN ") && said[0].contains("not yamux: frame of protocol version 110"), "{}", said[0]);
}
