//! `proconsul acl role`.
use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    List, Shared,
    acl::{AclRole, AclRoleDeleteRequest, AclRoleGetRequest, AclRoleListRequest, AclRoleSetRequest},
    methods::acl::{RoleDelete, RoleList, RoleRead, RoleSet},
};

use super::{
    flags::{Common, One, Switch, assign},
    grants::{ChangedTemplated, Grants, NewTemplated, any_grant},
    ids,
    text_output::TextOutput,
};
use crate::operator::Output;

/// Subcommands of `proconsul acl role`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a role.
    Create(Create),
    /// Print a role.
    Read(One),
    /// Change a role; policies and identities are added to its current ones.
    Update(Update),
    /// Delete a role. Tokens lose its permissions.
    Delete(One),
    /// List all roles.
    List(Common),
}

/// Arguments of `create`.
#[derive(Debug, Args)]
#[command(group(any_grant()))]
pub(crate) struct Create {
    /// Name of the role.
    #[arg(long)]
    name: GoStr,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    templated: NewTemplated,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `update`.
#[derive(Debug, Args)]
pub(crate) struct Update {
    /// Replace the role with what the flags give, instead of merging.
    #[arg(long, switch())]
    no_merge: bool,
    #[command(flatten)]
    fields: Fields,
    #[command(flatten)]
    templated: ChangedTemplated,
    #[command(flatten)]
    one: One,
}

/// Fields of a role.
#[derive(Debug, Args)]
struct Fields {
    /// Human-readable description.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    description: Option<GoStr>,
    #[command(flatten)]
    grants: Grants,
}

pub(super) async fn run(command: &Command) -> Result<Output> {
    match command {
        Command::Create(Create { name, fields, templated, common }) => {
            let role = AclRole { name: name.clone(), templated_policies: templated.policies()?, ..AclRole::default() };
            store(common, role, fields).await
        }
        Command::Read(one) => one.common.one(&read(one).await?, describe),
        Command::Update(Update { no_merge, fields, templated, one }) => {
            let old = read(one).await?;
            let mut role = if *no_merge { AclRole { id: old.id, ..AclRole::default() } } else { old };
            assign(&mut role.name, &one.which.name);
            templated.apply(&mut role.templated_policies)?;
            store(&one.common, role, fields).await
        }
        Command::Delete(one) => {
            let (datacenter, write_request) = one.common.write();
            let request = AclRoleDeleteRequest { role_id: read(one).await?.id, datacenter, write_request };
            one.common.remote.call::<RoleDelete>(&request).await?;
            Ok(one.common.deleted("Role", &request.role_id))
        }
        Command::List(common) => common.all(&list(common).await?, describe_listed),
    }
}

pub(super) async fn whole_id(common: &Common, start: &GoStr) -> Result<GoStr> {
    ids::complete("role", start, || list(common), |role| &role.id).await
}

async fn list(common: &Common) -> Result<List<Shared<AclRole>>> {
    let (datacenter, query_options) = common.read();
    let request = AclRoleListRequest { datacenter, query_options, ..Default::default() };
    Ok(common.remote.call::<RoleList>(&request).await?.roles)
}

async fn read(One { which, common }: &One) -> Result<AclRole> {
    let (role_id, role_name) = which.resolve(async |id| whole_id(common, id).await).await?;
    let (datacenter, query_options) = common.read();
    let request = AclRoleGetRequest { role_id, role_name, datacenter, query_options };
    common.remote.call::<RoleRead>(&request).await?.role.as_deref().cloned().with_context(|| which.not_found("Role"))
}

async fn store(common: &Common, mut role: AclRole, fields: &Fields) -> Result<Output> {
    assign(&mut role.description, &fields.description);
    fields.grants.add(common, &mut role.policies, &mut role.service_identities, &mut role.node_identities).await?;
    let (datacenter, write_request) = common.write();
    common.one(&common.remote.call::<RoleSet>(&AclRoleSetRequest { role, datacenter, write_request }).await?, describe)
}

fn describe(out: &mut TextOutput, role: &AclRole) {
    out.field("ID", &role.id);
    out.field("Name", &role.name);
    details(out, role);
}

fn describe_listed(out: &mut TextOutput, role: &AclRole) {
    out.under(format!("{}:", role.name), |out| {
        out.field("ID", &role.id);
        details(out, role);
    });
}

fn details(out: &mut TextOutput, role: &AclRole) {
    out.field("Description", &role.description);
    out.meta(role.hash.as_ref(), role.raft_index);
    out.links("Policies", &role.policies);
    out.identities(&role.service_identities, &role.node_identities, &role.templated_policies);
}
