//! Single rounds of replication from a scripted primary datacenter, in the order that a test chooses.
use proconsul_netrpc::{Answer, Call, HandlerFuture, Reply};
use proconsul_state::{Record, Store};
use proconsul_structs::{Token, acl::*, query::QueryMeta};

use super::*;
use crate::{Appended, Entrance, Features, Log, stub};

const POLICY: &str = "aaaaaaaa-0000-4000-8000-000000000001";
const ROLE: &str = "aaaaaaaa-0000-4000-8000-000000000002";
/// Index of every table of the primary datacenter.
const INDEX: u64 = 40;

struct AppliedAtOnce(Arc<Store>);

impl Log for AppliedAtOnce {
    fn append(&self, entry: Entry) -> Appended {
        Appended::Done(Ok(self.0.apply(self.0.snapshot().index + 1, &entry).outcome))
    }
}

/// Responds with a policy, a role with that policy, and three tokens: one without links, one with the policy, one with the role.
fn primary(call: Call<'_>) -> HandlerFuture {
    let link = |id: &str| Some(vec![AclLink { id: id.into(), name: "any".into() }]);
    let policy = AclPolicy { id: POLICY.into(), name: "p".into(), ..AclPolicy::default() };
    let role = AclRole { id: ROLE.into(), name: "r".into(), policies: link(POLICY), ..AclRole::default() };
    let tokens = [(1, None, None), (2, link(POLICY), None), (3, None, link(ROLE))].map(|(number, policies, roles)| {
        let id = format!("bbbbbbbb-0000-4000-8000-{number:012}");
        AclToken { secret_id: Token::new(id.as_str()), accessor_id: id.into(), policies, roles, ..AclToken::default() }
    });
    let query_meta = QueryMeta { index: INDEX, ..QueryMeta::default() };
    HandlerFuture::ready(Ok(Answer::Now(match call.info.method.name {
        "ACL.PolicyList" => {
            let policies = Some(vec![AclPolicyListStub::from(&policy).into()]);
            Reply::value(AclPolicyListResponse { policies, query_meta })
        }
        "ACL.PolicyBatchRead" => {
            Reply::value(AclPolicyBatchResponse { policies: Some(vec![policy.into()]), query_meta })
        }
        "ACL.RoleList" | "ACL.RoleBatchRead" => {
            Reply::value(AclRoleBatchResponse { roles: Some(vec![role.into()]), query_meta })
        }
        "ACL.TokenList" => {
            let tokens = Some(tokens.iter().map(|token| AclTokenListStub::from(token).into()).collect());
            Reply::value(AclTokenListResponse { tokens, query_meta })
        }
        _ => {
            let tokens = Some(tokens.map(Shared::from).into());
            Reply::value(AclTokenBatchResponse { tokens, query_meta, ..Default::default() })
        }
    })))
}

fn secondary() -> (Arc<Services>, Arc<Entrance>) {
    let mut context = stub::context();
    context.log = Arc::new(AppliedAtOnce(Arc::clone(&context.store)));
    let services = Services::new(context, Features { primary_datacenter: "dc0".into(), ..Features::default() });
    let entrance: Arc<Entrance> = Arc::new(primary);
    services.calls.connect(&entrance);
    (services, entrance)
}

/// Runs a round, and returns the index that it has reached with the number of stored records.
async fn replicated<R: Replicated + Record>(services: &Services) -> (u64, usize) {
    let reached = round::<R>(services, 0).await.unwrap();
    (reached, services.context.store.snapshot().records::<R>(&mut WatchSet::off()).1.len())
}

#[tokio::test(start_paused = true)]
async fn no_record_is_stored_ahead_of_its_roles_and_policies() {
    let (services, _entrance) = secondary();
    assert_eq!(replicated::<AclToken>(&services).await, (0, 1));
    assert_eq!(replicated::<AclRole>(&services).await, (0, 0));
    assert_eq!(replicated::<AclPolicy>(&services).await, (INDEX, 1));
    assert_eq!(replicated::<AclToken>(&services).await, (0, 2));
    assert_eq!(replicated::<AclRole>(&services).await, (INDEX, 1));
    assert_eq!(replicated::<AclToken>(&services).await, (INDEX, 3));
}

#[tokio::test(start_paused = true)]
async fn concurrent_rounds_wait_for_each_other() {
    let (services, _entrance) = secondary();
    let rounds = tokio::join!(
        replicated::<AclToken>(&services),
        replicated::<AclRole>(&services),
        replicated::<AclPolicy>(&services)
    );
    assert_eq!(rounds, ((INDEX, 3), (INDEX, 1), (INDEX, 1)));
}
