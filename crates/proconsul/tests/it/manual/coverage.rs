//! Checks that every page with runnable commands is followed, or is listed here with a reason.
use std::path::Path;

use super::{guides::FOLLOWED, markdown, shell, terminal::Terminal, tools};

/// Pages that are not followed although a command in one of their blocks looks runnable, each with the reason.
const NOT_FOLLOWED: &[(&str, &str)] = &[
    ("CONTRIBUTING.md", "it starts the server of the README, and builds the workspace"),
    ("docs/run/agents.md", "its agent joins another host, and uses /opt/consul and /etc/consul.d"),
    ("docs/develop/benchmarks.md", "it builds and runs benchmarks"),
    ("docs/develop/replicated.md", "it runs its own program, as the tests of `tests/queue` do"),
    ("crates/rpc/guide/replicated.md", "it is a link to that page"),
    ("docs/develop/tutorial.md", "it builds a package; the step `tutorial` of CI follows it"),
    ("docs/envoy.md", "it needs Envoy; the test xds::envoy::guide runs its commands"),
    ("docs/ignored-keys.md", "it reads /etc/consul.d"),
    ("docs/replace-consul.md", "it migrates a running Consul cluster on other hosts"),
    ("docs/debug/decode.md", "it captures packets, which needs root"),
    ("docs/debug/doctor.md", "it names other hosts and /etc/consul.d; the tour has its first command"),
    ("docs/debug/incidents.md", "it names several hosts; the tests of incidents run its commands"),
    ("docs/debug/troubleshoot.md", "it needs Envoy; the test xds::envoy::guide runs the same command"),
    ("docs/rpc/grpc.md", "it needs grpcurl"),
    ("docs/run/running.md", "it writes to /opt, /var/lib and /usr/bin"),
    ("tests/echo/README.md", "it builds and runs benchmarks"),
    ("tests/faults/README.md", "it needs a release build and root"),
];

#[test]
fn every_page_with_runnable_commands_is_followed_or_listed_with_a_reason() {
    let terminal = Terminal::new(&[]);
    let is_runnable = |block: &markdown::Block| {
        shell::commands(&block.script)
            .iter()
            .any(|command| terminal.placeholder_in(command).is_none() && tools::reason_not_to_run(command).is_none())
    };
    let is_followed = |page: &Path| FOLLOWED.iter().copied().flatten().any(|guide| page == Path::new(guide.page));
    let mut pages = markdown::pages(Path::new(""));
    pages.retain(|page| !is_followed(page) && markdown::Page::read(page).blocks.iter().any(is_runnable));

    for page in &pages {
        let is_listed = NOT_FOLLOWED.iter().any(|(listed, _)| page == Path::new(listed));
        assert!(
            is_listed,
            "{} has commands that no test runs: add it to guides.rs, or to NOT_FOLLOWED",
            page.display()
        );
    }
    for (listed, reason) in NOT_FOLLOWED {
        assert!(pages.iter().any(|page| page == Path::new(listed)), "remove {listed} from NOT_FOLLOWED");
        println!("{listed}: only parsed, as {reason}");
    }
}
