//! What child programs inherit, and the signals that a command survives.
use std::fs;

use serde_json::json;

use super::Shell;

/// Prints the setting for transparent huge pages and the ignored signals, without those around 32, which glibc uses itself.
const SETTINGS: &str = "grep -e THP_enabled -e SigIgn /proc/self/status | cut -c 1-14,18-";

/// Returns the line of the huge pages, and the mask of the ignored signals.
fn parse(settings: &str) -> (String, u64) {
    let (huge_pages, mask) = settings.split_once("SigIgn:").unwrap_or_else(|| panic!("{settings}"));
    (huge_pages.to_owned(), u64::from_str_radix(mask.trim(), 16).unwrap())
}

#[test]
fn every_child_program_has_the_callers_setting_for_huge_pages_and_ignores_no_further_signal() {
    let shell = Shell::new(|folder| {
        let record = |name: &str| {
            json!(["sh", "-c", format!("{SETTINGS} > {0}.new; mv {0}.new {0}", folder.join(name).display())])
        };
        json!({"enable_local_script_checks": true, "check": {"name": "a", "args": record("check"), "interval": "1s"},
            "watches": [{"type": "nodes", "args": record("watch")}]})
    });
    let (huge_pages, ignored) = parse(&shell.prints(SETTINGS));
    let agent = fs::read_to_string(format!("/proc/{}/status", shell.agent.id())).unwrap();
    assert!(agent.contains("THP_enabled:\t0"), "{agent}");
    shell.prints(&format!("printf '#!/bin/sh\\n{SETTINGS}\\n' > bin/envoy; chmod +x bin/envoy"));
    shell.prints("proconsul services register -name gate -kind mesh-gateway -port 1");
    for script in [
        "eventually 'test -e check'; cat check".to_owned(),
        "eventually 'test -e watch'; cat watch".to_owned(),
        format!("proconsul lock a '{SETTINGS}'"),
        format!("proconsul watch -type nodes '{SETTINGS}; exit 1' || true"),
        "proconsul connect envoy -gateway mesh -grpc-addr $CONSUL_HTTP_ADDR -ignore-envoy-compatibility".to_owned(),
    ] {
        // A caller in the background ignores SIGINT. A parent that handles the signal gives its child the default again.
        let found = parse(&shell.prints(&script));
        assert_eq!((&found.0, found.1 & !ignored), (&huge_pages, 0), "{script}");
    }
}

#[test]
fn lock_and_watch_survive_the_signals_that_go_discards() {
    let shell = Shell::plain();
    let signals = "for signal in USR1 USR2 ALRM 40; do kill -$signal $PPID; done";
    shell.prints(&format!("proconsul lock a '{signals}'"));
    shell.fails(&format!("proconsul watch -type nodes '{signals}; exit 3'"), 1, "exit status 3");
}
