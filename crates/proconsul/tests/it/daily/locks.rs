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
fn the_program_is_ended_when_the_agent_is_gone() {
    let shell = Shell::plain();
    let script = format!("proconsul lock -monitor-retry 1 a 'kill -9 {}; exec sleep 600'", shell.agent.id());
    shell.fails(&script, 1, "signal: terminated\nLock release failed");
}
