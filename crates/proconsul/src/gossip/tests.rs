use std::process::ExitCode;

use clap::Parser;
use proconsul_admin::{Address, Admin, Listen, Page, Source, Token, view::*};
use tokio::runtime::Runtime;

use super::*;
use crate::cli::{self, Cli};

/// A server whose gossip joins by the address `good` alone, and whose keyring fails.
struct Gossiping;

impl Source for Gossiping {
    async fn conns(&self, _: usize) -> Vec<ConnView> {
        Vec::new()
    }
    fn conns_total(&self) -> u64 {
        0
    }
    async fn streams(&self, _: usize) -> Vec<StreamView> {
        Vec::new()
    }
    async fn slow(&self) -> Vec<SlowView> {
        Vec::new()
    }
    async fn closed(&self) -> Vec<ClosedView> {
        Vec::new()
    }
    async fn routes(&self) -> Vec<RouteView> {
        Vec::new()
    }
    async fn methods(&self) -> Vec<MethodView> {
        Vec::new()
    }
    async fn kill(&self, _: u64) -> bool {
        false
    }
    async fn members(&self, wan: bool) -> Result<Vec<MemberView>, String> {
        if wan { Err("there is no such pool".into()) } else { Ok(vec![MemberView::default()]) }
    }
    async fn gossip(&self, request: GossipRequest) -> Result<GossipAnswer, String> {
        match request {
            GossipRequest::Join { addresses, .. } if addresses == ["good"] => Ok(GossipAnswer::Joined { nodes: 1 }),
            GossipRequest::Keyring { .. } => {
                let pool =
                    KeyringView { wan: true, error: "1/2 nodes reported failure".into(), ..KeyringView::default() };
                Ok(GossipAnswer::Keyring { pools: vec![pool] })
            }
            _ => Err("nobody is there".into()),
        }
    }
    fn metrics_text(&self) -> String {
        String::new()
    }
    fn healthy(&self) -> Health {
        Health::default()
    }
    fn server(&self) -> ServerView {
        ServerView::default()
    }
}

/// Runs a command line, and returns its exit code and error; `None`: it succeeded.
fn failure(line: &str) -> Option<(ExitCode, String)> {
    let cli = Cli::parse_from(cli::arguments(line.split(' ').map(Into::into)));
    let cli::Command::Gossip(command) = cli.into_command() else { panic!("{line}") };
    let error = run(&command, false).err()?;
    let code = error.downcast_ref().map_or(1, Failure::exit_code);
    Some((code.into(), format!("{error:#}")))
}

#[test]
fn a_command_fails_with_the_reason_and_its_exit_code() {
    let runtime = Runtime::new().expect("a runtime");
    let token = Token::random();
    let admin = runtime.block_on(Admin::bind(Listen::Loopback(0), token.clone())).expect("a listener");
    let Address::Tcp(address) = admin.address().clone() else { panic!("it is on a port") };
    let serving = runtime.spawn(admin.serve(Gossiping, Page::new(""), std::future::pending()));
    for (line, expected) in [
        ("members", None),
        ("members --status failed", Some((1, "no member matches"))),
        ("members --wan", Some((3, "there is no such pool"))),
        ("join --token TOKEN good", None),
        ("join --token TOKEN bad good", None),
        ("join --token TOKEN bad worse", Some((3, "failed to join any nodes"))),
        ("join --token wrong good", Some((3, "PROCONSUL_ADMIN_TOKEN"))),
        ("leave --token TOKEN", Some((3, "nobody is there"))),
        ("keyring --list --token TOKEN", Some((3, "WAN: 1/2 nodes reported failure"))),
        ("keygen", None),
    ] {
        let line = format!("proconsul {}", line.replace("TOKEN", token.reveal()));
        let line = if line.ends_with("keygen") { line } else { format!("{line} --admin {address}") };
        match (failure(&line), expected) {
            (None, None) => {}
            (Some((code, text)), Some((number, part))) => {
                assert!(code == ExitCode::from(number) && text.contains(part), "{line}: {code:?} {text}");
            }
            (found, _) => panic!("{line}: {found:?}"),
        }
    }
    serving.abort();
    drop(runtime);
    let (code, text) = failure(&format!("proconsul members --admin {address}")).expect("nobody listens any more");
    assert!(code == ExitCode::from(4) && text.contains("--admin"), "{text}");
}
