//! The image's entry point with the real binary, as Consul's Helm chart and the Job of `docs/run/kubernetes.md` call it.
use std::{env, fs, os::unix::fs::symlink, path::Path, process::Command};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{PROMPTLY, Running, code, err, out};

const ENTRY_POINT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../dist/docker-entrypoint.sh");
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/run/kubernetes.md");

#[test]
#[ignore = "needs tini, namespaces"]
fn orphans_are_reaped_when_the_chart_replaces_the_entry_point() {
    let as_process_1 = |flags: &str| {
        let mut command = Command::new("unshare");
        command.args([flags, "--mount-proc", "--kill-child"]);
        command
    };
    let works = |flags: &&str| as_process_1(flags).args(["tini", "true"]).output().is_ok_and(|it| it.status.success());
    let flags = ["-pf", "-rpf"].into_iter().find(works).expect("tini runs in a PID namespace of unshare(1)");
    // Like the agent, timeout(1) waits only for its own child. An orphan stays in /proc until process 1 reaps it.
    let script = r#"orphan=$(sh -c 'sleep 60 >/dev/null & echo $!'); kill $orphan; while [ -e /proc/$orphan ]; do sleep 0.05; done"#;
    let limit = PROMPTLY.as_secs().to_string();
    let output = as_process_1(flags).args([ENTRY_POINT, "timeout", &limit, "sh", "-c", script]).output().unwrap();
    assert_eq!(code(&output), Some(0), "the orphan is still a zombie: {}", err(&output));
}

/// Returns the command of the manual's Job, with `volume` in place of its mount and the program `consul` in `programs`.
fn rollback_job(programs: &Path, volume: &Path) -> Command {
    let page = fs::read_to_string(PAGE).unwrap();
    let job: Value =
        serde_json::from_str(page.split("```").find_map(|part| part.strip_prefix("json")).unwrap()).unwrap();
    let container = &job["spec"]["template"]["spec"]["containers"][0];
    let mount = container["volumeMounts"][0]["mountPath"].as_str().unwrap();
    let mut command = Command::new(ENTRY_POINT);
    for argument in container["args"].as_array().unwrap() {
        command.arg(argument.as_str().unwrap().replace(mount, volume.to_str().unwrap()));
    }
    command.env_clear().env("PATH", format!("{}:{}", programs.display(), env::var("PATH").unwrap()));
    // The Job does not run as root, but this test may.
    command.env("CONSUL_DISABLE_PERM_MGMT", "true");
    command
}

#[test]
fn the_rollback_job_hands_the_volume_of_a_stopped_server_to_consul() {
    let programs = TempDir::new().unwrap();
    symlink(env!("CARGO_BIN_EXE_proconsul"), programs.path().join("consul")).unwrap();
    let volume = TempDir::new().unwrap();
    let mut job = rollback_job(programs.path(), volume.path());

    let mut server = Running::keeping(volume.path());
    server.put("kept", "a2VwdA==");
    let too_early = job.output().unwrap();
    assert!(code(&too_early) == Some(1) && err(&too_early).contains("in use"), "{}", err(&too_early));
    server.signal("TERM");
    server.ended(PROMPTLY);

    for run in ["first", "repeated"] {
        let output = job.output().unwrap();
        assert_eq!(code(&output), Some(0), "{run}: {}{}", out(&output), err(&output));
        assert!(volume.path().join("raft/raft.db").exists() && !volume.path().join("mdb").exists(), "{run}");
    }
    let imported = Running::keeping(volume.path()).reply("KVS.Get", r#"{"Key":"kept"}"#);
    assert_eq!(imported["Entries"][0]["Value"], "a2VwdA==");
}
