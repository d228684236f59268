//! Holds `failures.md` to the classification.
use std::{fmt::Write, io, sync::Arc};

use proconsul_mux::driver::dial::{Cause as DialCause, DialError, Step};

use super::*;
use crate::{
    HOLD, Outgoing, Policy,
    policy::*,
    request::{RpcRequest, Target},
    router::CALL_BACKOFF,
};

fn failures() -> Vec<(&'static str, Cause)> {
    let dial = |cause| Cause::Dial(Arc::new(DialError { server: "a".into(), step: Step::Connect, cause }));
    let answered = |text: &str| Cause::from(WireText::other(text.to_owned()));
    let grpc = |code| Cause::Grpc(Fact::Answered, tonic::Status::new(code, ""));
    let of_proxy = crate::cause::origin::of_possible_proxy(tonic::Status::unavailable(""));
    vec![
        ("no server is listed", Cause::NoRoute(NoRoute::NoServer)),
        ("a dial is refused", dial(DialCause::Io(io::ErrorKind::ConnectionRefused.into()))),
        ("a dial times out", dial(DialCause::TimedOut(HOLD))),
        ("the connection has closed before the request", Cause::Open(OpenError::Over)),
        ("the connection is full", Cause::Open(OpenError::TooManyStreams(1))),
        ("the connection is lost", Cause::ClosedByPeer),
        ("the server ignores pings for long", Cause::Frozen(HOLD)),
        ("the call times out", Cause::TimedOut(HOLD)),
        ("the server is cut off from its leader", Cause::CutOff),
        ("the server marks a refusal", Cause::Refused(WireText::other("rpc: refused: overloaded"))),
        (
            "a handler returns `NotLeader`",
            Cause::Refused(WireText::other("rpc: refused: the server is not the leader")),
        ),
        ("a handler's error", answered("no such order")),
        ("a denial", Cause::from(WireText::PERMISSION_DENIED)),
        ("no cluster leader", Cause::from(WireText::NO_LEADER)),
        ("the leader is not tracked", Cause::from(WireText::LEADER_NOT_TRACKED)),
        ("a leadership transfer", answered("raft apply failed: leadership transfer in progress")),
        ("no longer the leader", answered("raft apply failed: node is not the leader")),
        ("a server's rate limit", Cause::from(WireText::RATE_LIMITED)),
        ("the leader's rate limit", Cause::from(WireText::RATE_LIMITED_AT_LEADER)),
        ("the server cannot connect onwards", Cause::from(WireText::error_getting_client("no route to host"))),
        ("the server's own connection is lost", answered("rpc error making call: EOF")),
        ("the datacenter is down", Cause::from(WireText::DATACENTER_NOT_AVAILABLE)),
        ("gRPC's `UNAVAILABLE`", grpc(tonic::Code::Unavailable)),
        ("the same from a possible proxy", Cause::Grpc(Fact::Answered, of_proxy)),
        ("gRPC's `RESOURCE_EXHAUSTED`", grpc(tonic::Code::ResourceExhausted)),
    ]
}

#[test]
fn the_table_shows_each_failure_as_each_caller_classifies_it() {
    let channel = service_config::ServiceConfig::method_of_agent("/hashicorp.consul.dns.DNSService/Query").policy;
    let callers = [
        ("service", Policy::SERVICE),
        ("program", Policy::CONSUL),
        ("named", Policy::CONSUL_NAMED),
        ("agent", Policy::CONSUL_AGENT),
        ("server", Policy::CONSUL_SERVER),
        ("follower", Policy::CONSUL_LEADER),
        ("channel", channel),
    ];
    let mut table = String::new();
    for (mut failure, cause) in failures() {
        let mut rows: Vec<(Vec<&str>, String)> = Vec::new();
        // A gRPC channel never gets an error of net/rpc.
        let is_netrpc = matches!(cause, Cause::Answered(_) | Cause::Refused(_));
        for (name, policy) in callers.iter().filter(|(name, _)| *name != "channel" || !is_netrpc) {
            let read = Outgoing { repeatable: true, ..Outgoing::default() };
            let read = RpcRequest::new(Target::Datacenter("dc1"), read, Default::default());
            let Classification { fact, remedy, server, .. } =
                CallPlan::new(policy, &read, HOLD, CALL_BACKOFF, None).classify(&cause);
            let server =
                if matches!(cause, Cause::NoRoute(_)) { "there is none".into() } else { format!("{server:?}") };
            let cells = format!("{} | {remedy:?} | {server}", if fact.may_have_run() { "yes" } else { "no" });
            match rows.iter_mut().find(|(_, known)| *known == cells) {
                Some((names, _)) => names.push(name),
                None => rows.push((vec![name], cells)),
            }
        }
        for (names, cells) in rows {
            writeln!(table, "| {} | {} | {cells} |", std::mem::take(&mut failure), names.join(", ")).unwrap();
        }
    }
    assert!(
        include_str!("../failures.md").replace('\r', "").ends_with(&table),
        "failures.md should end with:\n{table}"
    );
}
