use clap::{CommandFactory, error::ErrorKind};

use super::*;
use crate::cli::Cli;

const HTTP: &str = "ca-file= ca-path= client-cert= client-key= http-addr= tls-server-name= token= token-file=";

fn words(line: &str) -> Vec<OsString> {
    format!("proconsul {line}").split(' ').map(OsString::from).collect()
}

fn parsed(line: &str) -> String {
    format!("{:?}", Cli::from_words(words(line)).unwrap_or_else(|error| panic!("{line}: {error}")))
}

#[test]
fn every_flag_of_consuls_commands_is_known_and_takes_a_value_if_consuls_does() {
    let (root, mut wrong) = (Cli::command(), Vec::new());
    for row in include_str!("consul_flags.txt").lines().filter(|row| !row.starts_with('#')) {
        let (path, flags) = row.split_once(": ").unwrap();
        let command = path.split(' ').fold(&root, |command, name| command.find_subcommand(name).expect(path));
        let rest = Vec::new().into_iter().peekable();
        let line = Line { command, parents: vec![], path: path.into(), rest, words: vec![], has_spare_word: false };
        assert!(line.is_consuls(), "{path}");
        for flag in flags.replace("HTTP", HTTP).split(' ') {
            let needs_value = |found: &Arg| {
                found.get_action().takes_values() && found.get_num_args().is_none_or(|count| count.min_values() > 0)
            };
            let fits = |found: &Arg| match flag.ends_with('=') {
                true => found.get_action().takes_values() && !found.is_require_equals_set(),
                false => !needs_value(found),
            };
            if !line.find(flag.trim_end_matches('=')).is_some_and(fits) {
                wrong.push(format!("{path} -{flag}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn what_consul_accepts_means_the_same_as_its_plain_form() {
    for (given, meant) in [
        ("operator raft list-peers -datacenter=a -datacenter b", "operator raft list-peers --dc b"),
        ("members -wan -wan -status=a -status=b -token=a -token=b", "members --wan --status b --token b"),
        ("members -wan -wan=false", "members"),
        ("members list -wan -unknown", "members --wan"),
        ("members -- -wan", "members"),
        ("keyring -list -install= -use=", "keyring --list"),
        ("info now", "info"),
        ("keygen 32", "keygen"),
        ("acl policy read -id= -name a -token-file= -ca-file= -client-cert=", "acl policy read --name a"),
        ("config list -kind mesh -datacenter=a -datacenter= -http-addr=", "config list --kind mesh"),
        ("acl policy create -name -a", "acl policy create --name=-a"),
        (
            "operator autopilot set-config -cleanup-dead-servers false",
            "operator autopilot set-config --cleanup-dead-servers=false",
        ),
        ("resource read a.b.c d -stale", "resource read --stale a.b.c d"),
        ("exec -node web uptime -p", "exec"),
    ] {
        assert_eq!(parsed(given), parsed(meant), "{given}");
    }
    assert_ne!(parsed("acl policy update -id a -description="), parsed("acl policy update -id a"));
    assert_ne!(parsed("kv get -separator="), parsed("kv get"));
    for line in [
        "acl token list -ca-file a -ca-path b -client-cert c",
        "snapshot inspect -kvdepth 3 -kvfilter a a.snap",
        "config write -modify-index 0 a.hcl",
    ] {
        parsed(line);
    }
}

#[test]
fn an_unknown_flag_is_an_error_that_has_its_whole_name_and_not_its_value() {
    for (line, name) in [
        ("-http-addr=secret kv put a 1", "-http-addr"),
        ("-token=secret members", "-token"),
        ("kv -http-addr=secret put a 1", "-http-addr"),
        ("acl token -http-addr secret list", "-http-addr"),
        ("members -hots=secret", "-hots"),
        ("agent -http=secret", "-http"),
        ("routes -huge", "-huge"),
        ("-verbose members", "-verbose"),
        ("rpc call KVS.Get -datacentre=secret", "-datacentre"),
    ] {
        let error = Cli::from_words(words(line)).expect_err(line);
        let text = error.to_string();
        assert_eq!(error.kind(), ErrorKind::UnknownArgument, "{line}: {text}");
        assert!(text.contains(&format!("{name}'")) && !text.contains("secret"), "{line}: {text}");
    }
}

#[test]
fn a_word_that_consul_rejects_is_rejected() {
    for line in
        ["agent -dev true", "leave web-1", "catalog nodes web", "operator usage instances a", "routes a", "-v kv get a"]
    {
        assert!(Cli::from_words(words(line)).is_err_and(|error| error.use_stderr()), "{line}");
    }
}

#[test]
fn flags_end_at_the_first_argument_and_a_value_may_look_like_a_flag() {
    for (given, meant) in [
        ("kv put -flags 1 a -5", "kv put --flags=1 -- a -5"),
        ("kv put a -", "kv put -- a -"),
        ("kv import -", "kv import -- -"),
        ("-json kv get -recurse -- -a", "--json kv get --recurse -- -a"),
        ("kv get -stale -stale=false -keys=1 -h", "kv get --keys -h"),
        ("lock -verbose -n 2 -try 1s a ls -verbose -json", "lock --verbose --n=2 --try=1s -- a ls -verbose -json"),
        ("lock -verbose a ls -h", "lock --verbose --help"),
        ("lock -- a ls -h", "lock -- a ls -h"),
        ("lock -shell a b", "lock --shell -- a b"),
        ("lock -shell=false a -- b", "lock --shell=false -- a -- b"),
        ("maint -enable -reason -disable", "maint --enable --reason=-disable"),
    ] {
        assert_eq!(crate::cli::arguments(words(given)), words(meant), "{given}");
    }
}
