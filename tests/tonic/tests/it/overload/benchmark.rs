//! Open uploads into storage that pauses, beside tonic. `docs/develop/reference.md` has the command and the figures.
//!
//! Each server is a process of its own, so that its peak memory can be read from `/proc`. It is this test again, with [`SERVER_KEY`] set.
#![cfg(target_os = "linux")]
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]
use std::{
    env, fs,
    io::{BufRead, BufReader, Write, stdin},
    process::{Command, Stdio},
    time::Instant,
};

use futures_util::future::join_all;
use tokio::{
    runtime::Runtime,
    sync::watch,
    time::{sleep, timeout},
};

use super::*;

/// Messages of 64 KiB that each upload sends when the pause has begun: 1 MiB.
const MESSAGES: usize = 16;
const LIMIT: usize = 128 * MIB;
const STACKS: [Stack; 3] = [Stack::Tonic, Stack::OurServer, Stack::ServiceTrait];
/// Has the place in [`STACKS`] of the server that this process is.
const SERVER_KEY: &str = "OVERLOAD_SERVER";

/// Returns `OVERLOAD_UPLOADS`, a multiple of 10. The benchmark's 1,000 need 3 GB of memory and 4,000 descriptors, so the default is small.
fn uploads_at_once() -> usize {
    env::var("OVERLOAD_UPLOADS").map_or(20, |count| count.parse().expect("OVERLOAD_UPLOADS is a number"))
}

#[test]
fn open_uploads_into_storage_that_pauses() {
    let runtime = Runtime::new().unwrap();
    if let Ok(place) = env::var(SERVER_KEY) {
        return serve(STACKS[place.parse::<usize>().unwrap()], &runtime);
    }
    println!(
        "\n| server | connections | failed calls | peak memory, MiB | formula, MiB | small call in the pause, median ms |"
    );
    for connections in [10, uploads_at_once()] {
        (0..STACKS.len()).for_each(|place| measure(place, connections, &runtime));
    }
}

/// Prints its address, and then a line when all uploads are open. The first line of its input ends the pause, and the input's end the server.
fn serve(stack: Stack, runtime: &Runtime) {
    let (paused, storage) = (watch::Sender::new(0), watch::Sender::new(false));
    let (_server, address) = runtime.block_on(stack.serve(storing(&paused, &storage), Some(LIMIT)));
    println!("\n> {address}");
    drop(runtime.block_on(paused.subscribe().wait_for(|count| *count == uploads_at_once())));
    println!("> open");
    stdin().lines().for_each(|_| _ = storage.send_replace(true));
}

fn measure(place: usize, connections: usize, runtime: &Runtime) {
    let stack = STACKS[place];
    let mut server = Command::new(env::current_exe().unwrap())
        .args(["--nocapture", "open_uploads_into_storage_that_pauses"])
        .env(SERVER_KEY, place.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let mut reports = lines.filter_map(|line| Some(line.ok()?.strip_prefix("> ")?.to_owned()));
    let (address, is_due) = (reports.next().unwrap(), watch::Sender::new(false));
    let uploads = runtime.block_on(async {
        let mut uploads = Vec::new();
        for _ in 0..connections {
            let stub = stack.connect(&address).await;
            uploads.extend(
                (0..uploads_at_once() / connections)
                    .map(|_| tokio::spawn(upload_batch(stub.clone(), MESSAGES, is_due.subscribe()))),
            );
            // The listener's backlog is short.
            sleep(SECOND / 500).await;
        }
        uploads
    });
    assert_eq!(reports.next().unwrap(), "open");
    let (process, mut latencies) = (server.id(), Vec::new());
    let at_rest = memory(process, "VmRSS:");
    is_due.send_replace(true);
    runtime.block_on(async {
        let bystander = stack.connect(&address).await;
        for _ in 0..uploads_at_once() / 10 {
            sleep(SECOND / 5).await;
            let began = Instant::now();
            reply(bystander.clone().call(Kind::Unary, vec![text(100)])).await.unwrap();
            latencies.push(began.elapsed());
        }
    });
    latencies.sort_unstable();
    writeln!(server.stdin.as_ref().unwrap()).unwrap();
    let replies = runtime.block_on(async { timeout(300 * SECOND, join_all(uploads)).await }).expect("the uploads end");
    let failed =
        replies.into_iter().filter(|reply| reply.as_ref().ok() != Some(&Ok((MESSAGES + 1).to_string()))).count();
    let peak = memory(process, "VmHWM:") - at_rest;
    assert!(server.wait().unwrap().success());

    // Each handler that runs also has a message.
    let formula = bound(stack, LIMIT, connections, uploads_at_once() / connections) + uploads_at_once() * 64 * KIB;
    let shown = if stack == Stack::Tonic { String::new() } else { (formula / MIB).to_string() };
    let median = latencies[latencies.len() / 2].as_secs_f64() * 1000.0;
    println!("| {stack:?} | {connections} | {failed} | {} | {shown} | {median:.1} |", peak / MIB);
    assert!(stack == Stack::Tonic || failed == 0 && peak <= formula);
}

/// Returns a figure of a process's memory, in bytes.
fn memory(process: u32, key: &str) -> usize {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix(key)?.strip_suffix("kB")).unwrap();
    kib.trim().parse::<usize>().unwrap() * KIB
}
