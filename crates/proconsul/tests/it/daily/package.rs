//! The maintainer scripts and the entry point in `dist`, with stand-ins for the programs that change a system.
use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use tempfile::TempDir;

use crate::support::{code, err, out};

const DIST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../dist");

/// Shell functions that stand in for programs. Most only print their call.
const STAND_INS: &str = r#"
for name in systemctl groupadd useradd install chown; do eval "$name() { echo $name \"\$@\"; }"; done
getent() { [ -n "${HAS_USER:-}" ]; }
id() { case $* in -u) echo 0 ;; '-u consul') echo 99999 ;; *) echo 1000 ;; esac; }
ip() { [ "$6" != eth0 ] || printf '2: eth0    inet 10.0.0.%s/24 brd 10.0.0.255\n' 7 8; }
"#;

/// Returns a root directory with programs that print their call. A shell writes them, since a file that this process has open for
/// writing cannot be run.
fn root() -> TempDir {
    let root = tempfile::tempdir().unwrap();
    let script = r#"mkdir bin data config; for name in consul setpriv; do
        printf '#!/bin/sh\n[ "$1" != help ] || exec test "$2" = members\necho %s "$@"\n' $name > bin/$name; chmod +x bin/$name; done"#;
    assert!(Command::new("sh").args(["-c", script]).current_dir(&root).status().unwrap().success());
    root
}

/// Runs a script of `dist`, and returns its output, or its error if it fails.
fn run(root: &Path, variables: &[(&str, &str)], line: &str) -> Result<String, String> {
    let (script, arguments) = line.split_once(' ').unwrap();
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("{STAND_INS}. \"$0\"")).arg(Path::new(DIST).join(script)).args(arguments.split(' '));
    shell.env_clear().env("PATH", format!("{}/bin:{}", root.display(), std::env::var("PATH").unwrap()));
    shell.envs([("DPKG_ROOT", "."), ("CONSUL_DATA_DIR", "data"), ("CONSUL_CONFIG_DIR", "config")]);
    let output = shell.envs(variables.iter().copied()).current_dir(root).output().unwrap();
    if code(&output) == Some(0) { Ok(out(&output)) } else { Err(err(&output)) }
}

#[test]
fn an_upgrade_restarts_the_service_and_a_removal_stops_and_disables_it() {
    let root = root();
    let first = run(root.path(), &[], "debian/postinst configure").unwrap();
    let programs: Vec<_> = first.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(programs, ["groupadd", "useradd", "install", "install"], "systemd is not running");
    for directory in ["run/systemd/system", "etc/consul.d", "opt/consul"] {
        fs::create_dir_all(root.path().join(directory)).unwrap();
    }
    for (line, expected) in [
        ("postinst configure", "systemctl daemon-reload\n"),
        ("prerm upgrade 2", ""),
        ("postrm upgrade 2", ""),
        ("postinst configure 1", "systemctl daemon-reload\nsystemctl try-restart proconsul.service\n"),
        ("prerm remove", "systemctl --no-reload disable proconsul.service\nsystemctl stop proconsul.service\n"),
        ("postrm remove", "systemctl daemon-reload\n"),
        ("postrm purge", "systemctl daemon-reload\n"),
    ] {
        assert_eq!(run(root.path(), &[("HAS_USER", "1")], &format!("debian/{line}")).unwrap(), expected, "{line}");
    }
}

#[test]
fn the_unit_starts_after_consul_has_stopped_and_waits_for_an_import() {
    let unit = fs::read_to_string(Path::new(DIST).join("proconsul.service")).unwrap();
    for line in ["Conflicts=consul.service", "After=consul.service", "TimeoutStartSec=infinity"] {
        assert!(unit.lines().any(|found| found == line), "{line}");
    }
}

#[test]
fn the_entry_point_takes_the_variables_of_consuls_image() {
    let root = root();
    let enter = |variables: &[(&str, &str)], line| run(root.path(), variables, &format!("docker-entrypoint.sh {line}"));
    let as_given = ("CONSUL_DISABLE_PERM_MGMT", "");
    let addresses = [
        as_given,
        ("CONSUL_BIND", "-bind 10.0.0.1"),
        ("CONSUL_BIND_INTERFACE", "none"),
        ("CONSUL_CLIENT_INTERFACE", "eth0"),
    ];
    let agent = "consul agent -data-dir=data -config-dir=config -bind 10.0.0.1 -client=10.0.0.7 -server\n";
    assert_eq!(enter(&addresses, "agent -server").unwrap(), agent);
    assert!(enter(&[as_given, ("CONSUL_BIND_INTERFACE", "none")], "agent").unwrap_err().contains("'none'"));
    assert_eq!(enter(&[], "echo a").unwrap(), "a\n");

    let members = "chown 99999:1000 data\nchown 99999:1000 config\nsetpriv --reuid 99999 --regid 1000 --clear-groups consul members\n";
    assert_eq!(enter(&[], "members").unwrap(), members);
    let more = [
        ("CONSUL_UID", "7"),
        ("CONSUL_GID", "8"),
        ("CONSUL_ALLOW_PRIVILEGED_PORTS", ""),
        ("CONSUL_LOCAL_CONFIG", "{}"),
    ];
    let capable = "--reuid 7 --regid 8 --clear-groups --inh-caps +net_bind_service --ambient-caps +net_bind_service consul agent\n";
    assert!(enter(&more, "consul agent").unwrap().ends_with(capable));
    assert_eq!(fs::read_to_string(root.path().join("config/local.json")).unwrap(), "{}\n");
}

#[test]
fn the_entry_point_shows_the_local_configuration_only_to_the_group_of_consul() {
    let root = root();
    let file = root.path().join("config/local.json");
    for is_left_from_an_earlier_start in [false, true] {
        if is_left_from_an_earlier_start {
            fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        }
        let calls = run(root.path(), &[("CONSUL_LOCAL_CONFIG", "{}")], "docker-entrypoint.sh agent").unwrap();
        assert!(calls.starts_with("chown :1000 config/local.json\n"), "{calls}");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
    }
}
