//! `proconsul acl policy`.
use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use proconsul_msgpack::GoStr;
use proconsul_state::acl::BuiltinPolicy;
use proconsul_structs::{
    List, Shared,
    acl::{
        AclPolicy, AclPolicyDeleteRequest, AclPolicyGetRequest, AclPolicyListRequest, AclPolicyListStub,
        AclPolicySetRequest,
    },
    methods::acl::{PolicyDelete, PolicyList, PolicyRead, PolicySet},
};

use super::{
    flags::{Common, One, Switch, assign},
    ids,
    text_output::{TextOutput, joined},
};
use crate::{input::inline_or_hcl_file, operator::Output};

/// Subcommands of `proconsul acl policy`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a policy.
    Create {
        /// Name of the policy.
        #[arg(long)]
        name: GoStr,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        common: Common,
    },
    /// Print a policy with its rules.
    Read(One),
    /// Change a policy; fields without a flag are unchanged.
    Update {
        /// Clear the fields that are not given by a flag.
        #[arg(long, switch())]
        no_merge: bool,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        one: One,
    },
    /// Delete a policy. Tokens and roles lose its rules.
    Delete(One),
    /// List all policies.
    List(Common),
}

/// Fields of a policy.
#[derive(Debug, Args)]
pub(crate) struct Fields {
    /// Human-readable description.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    description: Option<GoStr>,
    /// Rules in HCL or JSON; @FILE reads a file, - the standard input.
    #[arg(long, value_name = "TEXT")]
    rules: Option<String>,
    /// Datacenter in which the policy is valid. Repeatable. Default: all.
    #[arg(long, value_name = "NAME")]
    valid_datacenter: Option<Vec<GoStr>>,
}

pub(super) async fn run(command: &Command) -> Result<Output> {
    match command {
        Command::Create { name, fields, common } => {
            store(common, AclPolicy { name: name.clone(), ..AclPolicy::default() }, fields).await
        }
        Command::Read(one) => one.common.one(&read(one).await?, describe),
        Command::Update { no_merge, fields, one } => {
            let old = read(one).await?;
            let mut policy = if *no_merge { AclPolicy { id: old.id, ..AclPolicy::default() } } else { old };
            assign(&mut policy.name, &one.which.name);
            store(&one.common, policy, fields).await
        }
        Command::Delete(one) => {
            let (datacenter, write_request) = one.common.write();
            let request = AclPolicyDeleteRequest { policy_id: read(one).await?.id, datacenter, write_request };
            one.common.remote.call::<PolicyDelete>(&request).await?;
            Ok(one.common.deleted("Policy", &request.policy_id))
        }
        Command::List(common) => common.all(&list(common).await?, describe_listed),
    }
}

/// Completes an id. The first name of a built-in policy stands for its id.
pub(super) async fn whole_id(common: &Common, start: &GoStr) -> Result<GoStr> {
    match BuiltinPolicy::ALL.iter().find(|builtin| start == builtin.name) {
        Some(builtin) => Ok(builtin.id.into()),
        None => ids::complete("policy", start, || list(common), |policy| &policy.id).await,
    }
}

async fn list(common: &Common) -> Result<List<Shared<AclPolicyListStub>>> {
    let (datacenter, query_options) = common.read();
    Ok(common.remote.call::<PolicyList>(&AclPolicyListRequest { datacenter, query_options }).await?.policies)
}

async fn read(One { which, common }: &One) -> Result<AclPolicy> {
    let (policy_id, policy_name) = which.resolve(async |id| whole_id(common, id).await).await?;
    let (datacenter, query_options) = common.read();
    let request = AclPolicyGetRequest { policy_id, policy_name, datacenter, query_options };
    let reply = common.remote.call::<PolicyRead>(&request).await?;
    reply.policy.as_deref().cloned().with_context(|| which.not_found("Policy"))
}

async fn store(common: &Common, mut policy: AclPolicy, fields: &Fields) -> Result<Output> {
    assign(&mut policy.description, &fields.description);
    assign(&mut policy.datacenters, &fields.valid_datacenter);
    assign(&mut policy.rules, &fields.rules.as_deref().map(inline_or_hcl_file).transpose()?);
    let (datacenter, write_request) = common.write();
    let request = AclPolicySetRequest { policy, datacenter, write_request };
    common.one(&common.remote.call::<PolicySet>(&request).await?, describe)
}

pub(super) fn describe(out: &mut TextOutput, policy: &AclPolicy) {
    out.field("ID", &policy.id);
    out.field("Name", &policy.name);
    details(out, &policy.into());
    out.line("Rules:");
    out.verbatim(&policy.rules);
}

fn describe_listed(out: &mut TextOutput, policy: &AclPolicyListStub) {
    out.under(format!("{}:", policy.name), |out| {
        out.field("ID", &policy.id);
        details(out, policy);
    });
}

fn details(out: &mut TextOutput, policy: &AclPolicyListStub) {
    out.field("Description", &policy.description);
    out.field("Datacenters", joined(&policy.datacenters));
    out.meta(policy.hash.as_ref(), policy.raft_index);
}
