//! `proconsul acl token` and `proconsul acl bootstrap`.
mod arguments; // the command lines
mod usage; // acl token usage

use anyhow::{Context, Result};
use proconsul_msgpack::GoStr;
use proconsul_state::acl::{ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET};
use proconsul_structs::{
    List, Shared, Token,
    acl::{
        AclInitialTokenBootstrapRequest, AclToken, AclTokenDeleteRequest, AclTokenGetRequest, AclTokenIdType,
        AclTokenListRequest, AclTokenListStub, AclTokenSetRequest, ExpandedTokenInfo,
    },
    methods::acl::{BootstrapTokens, TokenClone, TokenDelete, TokenList, TokenRead, TokenSet},
};
use serde_json::Value;

pub(crate) use self::arguments::{Bootstrap, Command};
use self::arguments::{Create, Fields, One, Read, Update};
use super::{
    expanded,
    flags::{Common, assign},
    grants::{add_links, add_services},
    ids,
    json::ApiJson,
    policy, role,
    text_output::{TextOutput, go_time},
};
use crate::{input::file_or_stdin, operator::Output};

pub(super) async fn bootstrap(Bootstrap { file, common }: &Bootstrap) -> Result<Output> {
    let bootstrap_secret = Token::new(file.as_deref().map(file_or_stdin).transpose()?.unwrap_or_default().trim());
    let (datacenter, query_options) = common.read();
    let request = AclInitialTokenBootstrapRequest { bootstrap_secret, datacenter, query_options };
    output(common, &common.remote.call::<BootstrapTokens>(&request).await?)
}

pub(super) async fn run(command: &Command) -> Result<Output> {
    match command {
        Command::Create(arguments) => create(arguments).await,
        Command::Clone { description, one: One { accessor_id, common } } => {
            let mut token = AclToken { accessor_id: whole_id(common, accessor_id).await?, ..AclToken::default() };
            assign(&mut token.description, description);
            output(common, &common.remote.call::<TokenClone>(&set_request(common, token, true)).await?)
        }
        Command::Read(arguments) => show(arguments).await,
        Command::Update(arguments) => update(arguments).await,
        Command::Delete(One { accessor_id, common }) => {
            let (token_id, (datacenter, write_request)) = (whole_id(common, accessor_id).await?, common.write());
            let request = AclTokenDeleteRequest { token_id, datacenter, write_request };
            common.remote.call::<TokenDelete>(&request).await?;
            Ok(common.deleted("Token", &request.token_id))
        }
        Command::List(common) => common.all(&list(common).await?, describe),
        Command::Usage(arguments) => usage::run(arguments).await,
    }
}

async fn create(flags @ Create { common, .. }: &Create) -> Result<Output> {
    let mut token =
        AclToken { local: flags.local, templated_policies: flags.templated.policies()?, ..AclToken::default() };
    assign(&mut token.accessor_id, &flags.accessor);
    assign(&mut token.secret_id, &flags.secret);
    assign(&mut token.expiration_ttl, &flags.expires_ttl);
    fill(common, &mut token, &flags.fields).await?;
    output(common, &common.remote.call::<TokenSet>(&set_request(common, token, true)).await?)
}

async fn update(flags @ Update { one: One { accessor_id, common }, .. }: &Update) -> Result<Output> {
    let (old, _) = read(common, Some(accessor_id), false).await?;
    let mut token = without_replaced(old.clone(), flags);
    fill(common, &mut token, &flags.fields).await?;
    let policy_id = async |id: &GoStr| policy::whole_id(common, id).await;
    add_links(&mut token.policies, &flags.append_policy_name, &flags.append_policy_id, policy_id).await?;
    let role_id = async |id: &GoStr| role::whole_id(common, id).await;
    add_links(&mut token.roles, &flags.append_role_name, &flags.append_role_id, role_id).await?;
    add_services(&mut token.service_identities, &flags.append_service_identity);
    token.node_identities.get_or_insert_default().extend_from_slice(&flags.append_node_identity);
    flags.templated.apply(&mut token.templated_policies)?;
    let new = common.remote.call::<TokenSet>(&set_request(common, token, false)).await?;
    warn_of_loss("service", &old.service_identities, &new.service_identities);
    warn_of_loss("node", &old.node_identities, &new.node_identities);
    output(common, &new)
}

/// Empties the lists that an update replaces. As in Consul, the lists of identities are replaced even if no flag names one.
fn without_replaced(mut token: AclToken, flags: &Update) -> AclToken {
    let Fields { grants, role_id, role_name, .. } = &flags.fields;
    token.policies.take_if(|_| !flags.merge_policies && grants.policy_id.len() + grants.policy_name.len() > 0);
    token.roles.take_if(|_| !flags.merge_roles && role_id.len() + role_name.len() > 0);
    token.service_identities.take_if(|_| !flags.merge_service_identities && flags.append_service_identity.is_empty());
    token.node_identities.take_if(|_| !flags.merge_node_identities && flags.append_node_identity.is_empty());
    token
}

fn warn_of_loss<T>(kind: &str, before: &List<T>, after: &List<T>) {
    if before.as_ref().is_some_and(|identities| !identities.is_empty()) && after.as_ref().is_none_or(Vec::is_empty) {
        eprintln!(
            "Warning: the token has lost its {kind} identities. An update with --merge-{kind}-identities keeps them."
        );
    }
}

async fn fill(common: &Common, token: &mut AclToken, fields: &Fields) -> Result<()> {
    assign(&mut token.description, &fields.description);
    fields.grants.add(common, &mut token.policies, &mut token.service_identities, &mut token.node_identities).await?;
    add_links(&mut token.roles, &fields.role_name, &fields.role_id, async |id| role::whole_id(common, id).await).await
}

fn set_request(common: &Common, acl_token: AclToken, create: bool) -> AclTokenSetRequest {
    let (datacenter, write_request) = common.write();
    AclTokenSetRequest { acl_token, create, datacenter, write_request }
}

async fn show(Read { accessor_id, own, expanded, common }: &Read) -> Result<Output> {
    let accessor_id = accessor_id.clone().unwrap_or_default();
    let (token, more) = read(common, (!own).then_some(&accessor_id), *expanded).await?;
    if !expanded {
        return output(common, &token);
    }
    let parts = [more.api_json()?, token.api_json()?];
    Ok(common.output(parts.iter().filter_map(Value::as_object).flat_map(Clone::clone).collect(), |out| {
        head(out, &(&token).into());
        expanded::describe(out, &token, &more);
    }))
}

/// Reads a token by its accessor id, or else the caller's own.
async fn read(common: &Common, accessor: Option<&GoStr>, expanded: bool) -> Result<(AclToken, ExpandedTokenInfo)> {
    let (datacenter, query_options) = common.read();
    let (token_id, token_id_type) = match accessor {
        Some(start) => (Token::new(whole_id(common, start).await?), AclTokenIdType::Accessor),
        None if query_options.token.is_anonymous() => (Token::new(ANONYMOUS_SECRET), AclTokenIdType::Secret),
        None => (query_options.token.clone(), AclTokenIdType::Secret),
    };
    let request = AclTokenGetRequest { token_id, token_id_type, expanded, datacenter, query_options };
    let reply = common.remote.call::<TokenRead>(&request).await?;
    Ok((reply.token.as_deref().cloned().context("Token not found")?, reply.expanded))
}

async fn whole_id(common: &Common, start: &GoStr) -> Result<GoStr> {
    if start == ANONYMOUS_SECRET {
        return Ok(ANONYMOUS_ACCESSOR.into());
    }
    ids::complete("token", start, || list(common), |token| &token.accessor_id).await
}

async fn list(common: &Common) -> Result<List<Shared<AclTokenListStub>>> {
    let (datacenter, query_options) = common.read();
    let request = AclTokenListRequest {
        include_local: true,
        include_global: true,
        datacenter,
        query_options,
        ..Default::default()
    };
    Ok(common.remote.call::<TokenList>(&request).await?.tokens)
}

fn output(common: &Common, token: &AclToken) -> Result<Output> {
    common.one(&token.into(), describe)
}

fn describe(out: &mut TextOutput, token: &AclTokenListStub) {
    out.gap();
    head(out, token);
    out.links("Policies", &token.policies);
    out.links("Roles", &token.roles);
    out.identities(&token.service_identities, &token.node_identities, &token.templated_policies);
}

fn head(out: &mut TextOutput, token: &AclTokenListStub) {
    out.width = 18;
    out.field("AccessorID", &token.accessor_id);
    out.field("SecretID", token.secret_id.reveal());
    out.field("Description", &token.description);
    out.field("Local", token.local);
    if !token.auth_method.is_empty() {
        out.field("Auth Method", format!("{} (Namespace: )", token.auth_method));
    }
    out.field("Create Time", go_time(token.create_time));
    if let Some(end) = token.expiration_time.filter(|end| !end.is_zero()) {
        out.field("Expiration Time", go_time(end));
    }
    out.meta(token.hash.as_ref(), token.raft_index);
}
