//! Locks that are lost, and contenders.
use super::Shell;

#[test]
fn contenders_never_exceed_the_limit() {
    let shell = Shell::plain();
    for (limit, slots) in [(1, "a"), (2, "a b")] {
        let job = format!(
            "for slot in {slots}; do mkdir $slot 2>/dev/null && sleep 0.1 && rmdir $slot && echo ok && break; done"
        );
        let script = format!("for _ in 1 2 3 4 5; do proconsul lock -n {limit} jobs/{limit} '{job}' & done; wait");
        assert_eq!(shell.prints(&script), "ok\n".repeat(5), "limit {limit}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_lost_lock_ends_the_program_and_what_it_started() {
    let shell = Shell::plain();
    for (name, limit, inner) in [("willing", 1, ""), ("stubborn", 2, "trap \"\" TERM;")] {
        let script = format!(
            r#"echo '{inner} echo $$ > {name}.pid; exec sleep 600' > inner.sh
            proconsul lock -verbose -n {limit} {name} 'sh inner.sh; echo survived' > log &
            eventually 'test -s {name}.pid'
            proconsul kv delete -recurse {name}/ > /dev/null; wait $!
            eventually '! grep -q "(sleep) [RS]" /proc/$(cat {name}.pid)/stat' && cat log
            grep -qs "(sleep) [RS]" /proc/$(cat {name}.pid)/stat && kill -9 $(cat {name}.pid) && echo survived; true"#
        );
        let log = shell.prints(&script);
        assert!(log.contains("Lock lost, killing child") && !log.contains("survived"), "{log}");
        assert_eq!(log.contains("Killing child pid"), name == "stubborn", "{log}");
    }
}

#[test]
fn a_lost_lock_is_an_error_even_if_the_program_succeeds() {
    let shell = Shell::plain();
    let destroy = "proconsul rpc call Session.Apply --server $RPC --data \"$(destruction)\"";
    let destruction = r#"destruction() {
        id=$(proconsul kv get -recurse -detailed $1/ | sed -n 's/^Session  *\([0-9a-f].*\)/\1/p')
        echo "{\"Op\": \"destroy\", \"Session\": {\"ID\": \"$id\"}}"
    }"#;
    for (name, flags) in [("a", ""), ("b", "-child-exit-code"), ("c", "-n 2")] {
        let program =
            format!("trap '' TERM; {destruction}; {}", destroy.replace("destruction", &format!("destruction {name}")));
        std::fs::write(shell.folder.path().join("program"), program).unwrap();
        shell.fails(&format!("proconsul lock {flags} {name} exec sh program"), 1, "Lock lost");
    }
}

#[test]
fn a_program_that_a_signal_ends_has_failed_unless_it_exits_with_0() {
    let shell = Shell::plain();
    for (flags, program, expected) in [
        ("-child-exit-code", "touch started; exec sleep 60", "2\n"),
        ("-child-exit-code", "trap \"exit 0\" TERM; touch started; sleep 60 & wait", "0\n"),
        ("", "touch started; exec sleep 60", "0\n"),
    ] {
        let script = format!(
            "rm -f started; proconsul lock {flags} job '{program}' & eventually 'test -e started'; kill $!; wait $!; echo $?"
        );
        assert_eq!(shell.prints(&script), expected, "{flags} {program}");
    }
}

#[test]
fn the_program_is_ended_when_the_agent_is_gone() {
    let shell = Shell::plain();
    let script = format!("proconsul lock -monitor-retry 1 a 'kill -9 {}; exec sleep 600'", shell.agent.id());
    shell.fails(&script, 1, "signal: terminated\nLock release failed");
}

/// Runs a program that has a child, an orphan and a process in a session of its own, then runs `kill`, and expects all to end.
#[cfg(target_os = "linux")]
fn assert_all_end_after(shell: &Shell, name: &str, kill: &str) {
    let script = format!(
        r#"rm -f pids; echo 'echo $$ >> pids; exec sleep 60' > inner.sh
        setsid proconsul lock {name} 'echo $PPID > parent; echo $$ > shell; (sh inner.sh &); setsid sh inner.sh & sh inner.sh; :' > log 2>&1 &
        eventually 'test $(wc -l < pids) = 3'
        running() {{ for pid in $(cat pids shell); do grep -qs ") [RS]" /proc/$pid/stat && echo $pid; done; }}
        running | wc -l; {kill}
        eventually 'test -z "$(running)"'
        running | wc -l; kill -9 $(running) 2> /dev/null; true"#
    );
    assert_eq!(shell.prints(&script), "4\n0\n", "{kill}");
}

#[test]
#[cfg(target_os = "linux")]
fn the_program_and_what_it_started_end_however_lock_dies() {
    let shell = Shell::plain();
    let kills =
        ["kill -KILL $!", "kill -HUP $!", "kill -KILL -$!", "kill -KILL $(cat parent)", "kill -KILL $(cat shell)"];
    for (number, kill) in kills.iter().enumerate() {
        assert_all_end_after(&shell, &format!("job{number}"), kill);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn the_program_ends_when_lock_and_its_supervisor_are_killed_together() {
    let script = r#"proconsul lock a 'echo $PPID > parent; echo $$ > pid; exec sleep 60' > log 2>&1 &
        eventually 'test -s pid'; kill -STOP $! $(cat parent); kill -KILL $! $(cat parent)
        eventually '! grep -q ") [RS]" /proc/$(cat pid)/stat'
        grep -qs ") [RS]" /proc/$(cat pid)/stat && kill -9 $(cat pid) && echo survived; true"#;
    assert_eq!(Shell::plain().prints(script), "");
}
