//! Programs that a node starts.
use std::{fs, os::unix::fs::PermissionsExt, process::Command, time::Instant};

use serde_json::{Value, json};

use crate::support::{BINARY, DEV, PROMPTLY, Running, back_off, http};

#[test]
fn children_get_the_original_file_limit_and_fail_as_without_it() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [("record", "ulimit -n > $1"), ("orphan", "#!/no/such/shell\n")] {
        fs::write(folder.path().join(name), text).unwrap();
        fs::set_permissions(folder.path().join(name), fs::Permissions::from_mode(0o700)).unwrap();
    }
    let cases = [
        (json!(["sh", "-c", "echo $0; ulimit -n; exit 1"]), "warning", "sh\n200\n"),
        (json!(["no-such-program"]), "critical", r#"exec: "no-such-program": executable file not found in $PATH"#),
        (json!(["./orphan"]), "critical", "fork/exec ./orphan: no such file or directory"),
        (json!(["./record"]), "critical", "fork/exec ./record: exec format error"),
        (json!(["./node.json"]), "critical", "fork/exec ./node.json: permission denied"),
    ];
    let checks = cases.each_ref().map(|(args, ..)| json!({"name": args[0], "args": args, "interval": "1s"}));
    let config = json!({
        "enable_local_script_checks": true, "checks": checks, "retry_join": ["exec=sh record join"],
        "watches": [{"type": "nodes", "args": ["sh", "record", "watch"]}],
    });
    fs::write(folder.path().join("node.json"), config.to_string()).unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", r#"ulimit -Sn 200 && exec "$0" "$@""#, BINARY]).args(DEV);
    let node = Running::of(command.arg("--config-file=node.json").current_dir(&folder));
    let address = node.announced["listening"]["http"].as_str().unwrap().parse().unwrap();

    let start = Instant::now();
    loop {
        let response = http::request(address, "GET", "/v1/agent/checks", &[], b"").unwrap();
        let checks: Value = serde_json::from_slice(&response.body).unwrap();
        let checks_agree = cases.iter().all(|(args, status, output)| {
            let check = &checks[args[0].as_str().unwrap()];
            check["Status"] == *status && check["Output"] == *output
        });
        let limits = ["join", "watch"].map(|name| fs::read_to_string(folder.path().join(name)).unwrap_or_default());
        if checks_agree && limits == ["200\n"; 2] {
            return;
        }
        assert!(start.elapsed() < PROMPTLY, "{limits:?} {checks}");
        back_off(start);
    }
}
