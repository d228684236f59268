//! A server that has no descriptor left waits for one, quietly, and goes on when it has.
use std::{
    fs,
    io::Write,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use proconsul_testkit::report_time;

use crate::support::{
    BINARY, DEV, Running, http,
    raw::{dial, read, request},
};

/// Limit on the server's descriptors.
const DESCRIPTORS: usize = 64;

/// Number of connections.
const CONNECTIONS: usize = 300;

/// Time for which the server is observed.
const WATCHED: Duration = Duration::from_secs(2);

/// Shortest pause of the server after it has failed to accept a connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(5);

/// A server of this configuration that may have no more than [`DESCRIPTORS`].
fn with_few_descriptors(configuration: &str) -> Running {
    let folder = tempfile::tempdir().expect("a folder");
    let config = folder.path().join("limits.hcl");
    fs::write(&config, configuration).expect("a file");
    let mut command = Command::new("sh");
    let script = format!("ulimit -n {DESCRIPTORS} && exec \"$@\"");
    command.args(["-c", &script, "sh", BINARY]);
    Running::of(command.args(DEV).arg("--config-file").arg(&config))
}

#[test]
fn running_out_of_descriptors_is_sat_out() {
    // Without the limit for each address, which would apply first.
    let server = with_few_descriptors("limits { rpc_max_conns_per_client = 0 }\n");
    let flooded = Instant::now();
    let ping = request("Status.Ping", &[]);
    let mut clients: Vec<_> = (0..CONNECTIONS)
        .map(|_| {
            // The kernel accepts it and keeps the bytes, whatever the server does.
            dial(server.address, &[&[0], &ping[..]].concat())
        })
        .collect();
    let answer = b"\x83\xa5Error\xa0\xa3Seq\x01\xadServiceMethod\xabStatus.Ping\x80".len();
    assert_eq!(read(&mut clients[0], answer).len(), answer, "the first have found a place");
    server.logged("failed to accept RPC conn");

    let before = cpu(server.id());
    let start = Instant::now();
    while start.elapsed() < WATCHED {
        clients[0].write_all(&ping).expect("those who have a place are served");
        assert_eq!(read(&mut clients[0], answer).len(), answer, "those who have a place are served");
        thread::sleep(Duration::from_millis(50));
    }
    report_time("the server's work", cpu(server.id()) - before, WATCHED / 5);
    assert!(server.log_lines().len() <= 5, "it says so once a minute");

    // Half go, and the others are served.
    let rest = clients.split_off(CONNECTIONS / 2);
    drop(clients);
    let mut served = 0;
    for mut tcp in rest {
        served += usize::from(read(&mut tcp, answer).len() == answer);
    }
    assert_eq!(served, CONNECTIONS - CONNECTIONS / 2, "all who waited were served once there was room");
    server.reply("Status.Ping", "{}");
    assert_paused_after_each_failure(&server, flooded);
}

/// Time limit of a handshake, and so the time for which a stalled client holds a descriptor.
const HANDSHAKE: Duration = Duration::from_secs(1);

#[test]
fn handshakes_that_stand_still_give_their_descriptors_back() {
    let server =
        with_few_descriptors("limits {\n  rpc_max_conns_per_client = 0\n  rpc_handshake_timeout = \"1s\"\n}\n");
    // TLS without a client certificate, and the begin of a ClientHello. None of these clients ever closes.
    let half = b"\x07\x16\x03\x01\x00\xf0\x01\x00\x00\xec\x03\x03";
    let (start, before) = (Instant::now(), cpu(server.id()));
    let mut clients: Vec<_> = (0..CONNECTIONS).map(|_| dial(server.address, half)).collect();
    server.logged("failed to accept RPC conn");
    // As many as there are descriptors for are accepted, and closed after the time limit.
    for tcp in &mut clients {
        assert!(read(tcp, 1).is_empty(), "nothing is said to who stands still");
    }
    let (took, spent) = (start.elapsed(), cpu(server.id()) - before);
    assert!(
        took >= HANDSHAKE * (CONNECTIONS / DESCRIPTORS) as u32,
        "they held descriptors, so it was in turns: {took:?}"
    );
    report_time("the server's work", spent, took / 5);
    let lines = server.log_lines();
    assert!(lines.len() <= 5, "it says so once a minute: {lines:#?}");
    server.reply("Status.Ping", "{}");
    assert_paused_after_each_failure(&server, start);
}

/// A server that spins fails to accept far more often than its pauses allow. A slow machine only lowers the count.
fn assert_paused_after_each_failure(server: &Running, since: Instant) {
    let admin = server.admin().parse().expect("an address");
    let metrics = http::request(admin, "GET", "/metrics", &[], b"").expect("a response");
    let text = metrics.text();
    let count = text.lines().find_map(|line| line.strip_prefix("consul_rpc_accept_failed "));
    let failures: u32 = count.expect("failures are counted").parse().expect("a number");
    let time = since.elapsed();
    assert!(failures > 0 && ACCEPT_PAUSE * (failures - 1) <= time, "{failures} failed accepts in {time:?}");
}

/// The CPU time that a process has used, by the kernel's count of hundredths of a second.
fn cpu(id: u32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{id}/stat")).expect("the process is there");
    let after_name = stat.rsplit_once(')').expect("the name is in brackets").1;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let ticks = |at: usize| fields[at].parse::<u64>().expect("a number");
    Duration::from_millis(10 * (ticks(11) + ticks(12)))
}
