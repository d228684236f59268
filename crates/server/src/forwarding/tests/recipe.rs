//! A method that is added by "Adding a method" of `docs/rpc/netrpc.md`: structures, row, handler.
use proconsul_msgpack::Wire;
use proconsul_services::{Access, Authorizer, Authorizers, Caller, Rights, call};
use proconsul_state::{Entry, Outcome, WatchSet};
use proconsul_structs::{METHOD_COUNT, RpcInfo, Token};
use proconsul_types::{AnsweredBy, MethodRow, Operation};

use super::*;

// 1. Structures.
#[derive(Wire, Clone, Debug, Default)]
struct TouchRequest {
    datacenter: GoStr,
    key: GoStr,
    token: Token,
}

impl RpcInfo for TouchRequest {
    fn datacenter(&self) -> &GoStr {
        &self.datacenter
    }

    fn token(&self) -> Option<&Token> {
        Some(&self.token)
    }
}

// 2. The row, as `write(…)` of the method table makes it, and its marker type.
enum Touch {}

impl Method for Touch {
    type Request = TouchRequest;
    type Reply = bool;
    const INDEX: u16 = METHOD_COUNT as u16;
    const ROW: &'static MethodRow = &MethodRow {
        operation: Operation::Write,
        answered_by: AnsweredBy::Leader,
        forwarded_as: Some(Operation::Write),
        carries_token: true,
        ..MethodRow::bare("KVS.Touch")
    };
}

// 3. The handler. It says nothing about forwarding or tokens.
fn register(methods: &mut Methods) {
    methods.add::<Touch>(call::write(prepare, |outcome| Ok(!matches!(outcome, Outcome::Error(_)))));
}

fn prepare(caller: Caller<'_>, request: TouchRequest) -> Result<Entry, call::Refused<bool>> {
    caller.rights.demand(Access::KeyWrite(&request.key)).map_err(Err)?;
    let dir_ent = DirEntry { key: request.key, ..DirEntry::default() };
    Ok(Entry::Kvs(Box::new(KvsRequest { op: KvOp::Set, dir_ent, ..KvsRequest::default() })))
}

/// The token `writer` may do everything, the anonymous token nothing, and no other token exists.
struct OneToken;

struct Allows(bool);

impl Authorizer for Allows {
    fn allows(&self, _: Access<'_>) -> bool {
        self.0
    }

    fn accessor(&self) -> Option<GoStr> {
        None
    }
}

impl Authorizers for OneToken {
    fn of(&self, token: Option<&Token>) -> Result<Rights, Fault> {
        match token.filter(|token| !token.is_anonymous()) {
            Some(token) if *token != Token::new("writer") => Err(WireText::ACL_NOT_FOUND.into()),
            known => Ok(Rights::new(Arc::new(Allows(known.is_some())))),
        }
    }
}

fn start(leads: bool) -> Server {
    server_with(leads, LEADER, |context| context.with_authorizers(Arc::new(OneToken)), register)
}

fn touch(datacenter: &'static str, token: &'static str) -> TouchRequest {
    TouchRequest { datacenter: datacenter.into(), key: "a".into(), token: Token::new(token) }
}

fn has_key(server: &Server) -> bool {
    let state = server.forward.methods.services().context.store.snapshot();
    state.kv_get(&"a".into(), &mut WatchSet::off()).unwrap().entry.is_some()
}

#[tokio::test]
async fn a_new_method_is_forwarded_as_its_row_says() {
    let (mut follower, mut leader) = (start(false), start(true));
    follower.call::<Touch>(&touch("", "writer")).await.unwrap();
    assert_eq!(follower.called(), [to(LEADER, "KVS.Touch")]);
    leader.call::<Touch>(&touch("dc2", "writer")).await.unwrap();
    assert_eq!(leader.called(), [to("dc2", "KVS.Touch")]);
    assert!(!has_key(&follower) && !has_key(&leader));
}

#[tokio::test]
async fn a_new_method_needs_its_token() {
    let mut leader = start(true);
    assert_eq!(leader.call::<Touch>(&touch("", "guessed")).await, Err("ACL not found".to_owned()));
    let denied = leader.call::<Touch>(&touch("", "")).await.unwrap_err();
    assert!(denied.starts_with("Permission denied: anonymous token lacks permission 'key:write'"), "{denied}");
    assert!(!has_key(&leader));
    leader.call::<Touch>(&touch("", "writer")).await.unwrap();
    assert!(has_key(&leader));
    assert_eq!(leader.called(), []);
}
