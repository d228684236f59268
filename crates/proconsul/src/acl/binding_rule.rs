//! `proconsul acl binding-rule`.
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    List, Shared,
    acl::{
        AclBindingRule, AclBindingRuleDeleteRequest, AclBindingRuleGetRequest, AclBindingRuleListRequest,
        AclBindingRuleSetRequest, AclTemplatedPolicyVariables, BindType,
    },
    methods::acl::{BindingRuleDelete, BindingRuleList, BindingRuleRead, BindingRuleSet},
};

use super::{
    flags::{Common, Switch, assign},
    grants, ids,
    text_output::{TextOutput, variable},
};
use crate::operator::Output;

/// Subcommands of `proconsul acl binding-rule`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a binding rule.
    Create {
        /// Auth method whose logins the rule applies to.
        #[arg(long, value_name = "NAME", requires = "bind_name")]
        method: GoStr,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        common: Common,
    },
    /// Print a binding rule.
    Read(One),
    /// Change a binding rule; fields without a flag are unchanged.
    Update {
        /// Clear the fields that are not given by a flag.
        #[arg(long, switch())]
        no_merge: bool,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        one: One,
    },
    /// Delete a binding rule. Tokens of earlier logins keep their permissions.
    Delete(One),
    /// List binding rules.
    List {
        /// Auth method whose rules are listed. Default: all.
        #[arg(long, value_name = "NAME")]
        method: Option<GoStr>,
        #[command(flatten)]
        common: Common,
    },
}

/// Arguments of a subcommand that names one binding rule.
#[derive(Debug, Args)]
pub(crate) struct One {
    /// ID, or a unique ID prefix.
    #[arg(long)]
    id: GoStr,
    #[command(flatten)]
    common: Common,
}

/// Fields of a binding rule that can change.
#[derive(Debug, Args)]
pub(crate) struct Fields {
    /// Human-readable description.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    description: Option<GoStr>,
    /// Filter expression that a login's attributes must match. Default: all logins match.
    #[arg(long, value_name = "EXPRESSION")]
    selector: Option<GoStr>,
    /// Type of the binding: service (the default), node, role, policy or templated-policy.
    #[arg(long, value_name = "TYPE")]
    bind_type: Option<GoStr>,
    /// Name to bind to; ${…} inserts an attribute of the login.
    #[arg(long, value_name = "NAME")]
    bind_name: Option<GoStr>,
    /// Variable of a templated policy; ${…} inserts an attribute of the login.
    #[arg(long, value_name = "name=VALUE", value_parser = grants::variable::<'='>, overrides_with = "bind_vars")]
    bind_vars: Option<AclTemplatedPolicyVariables>,
}

pub(super) async fn run(command: &Command) -> Result<Output> {
    let empty =
        |id, auth_method| AclBindingRule { id, auth_method, bind_type: BindType::Service, ..Default::default() };
    match command {
        Command::Create { method, fields, common } => store(common, empty(GoStr::EMPTY, method.clone()), fields).await,
        Command::Read(one) => one.common.one(&read(one).await?, describe),
        Command::Update { no_merge, fields, one } => {
            let old = read(one).await?;
            store(&one.common, if *no_merge { empty(old.id, old.auth_method) } else { old }, fields).await
        }
        Command::Delete(one) => {
            let (datacenter, write_request) = one.common.write();
            let request =
                AclBindingRuleDeleteRequest { binding_rule_id: read(one).await?.id, datacenter, write_request };
            one.common.remote.call::<BindingRuleDelete>(&request).await?;
            Ok(one.common.deleted("Binding rule", &request.binding_rule_id))
        }
        Command::List { method, common } => {
            common.all(&list(common, method.clone().unwrap_or_default()).await?, describe_listed)
        }
    }
}

async fn list(common: &Common, auth_method: GoStr) -> Result<List<Shared<AclBindingRule>>> {
    let (datacenter, query_options) = common.read();
    let request = AclBindingRuleListRequest { auth_method, datacenter, query_options };
    Ok(common.remote.call::<BindingRuleList>(&request).await?.binding_rules)
}

async fn read(One { id, common }: &One) -> Result<AclBindingRule> {
    let binding_rule_id = ids::complete("rule", id, || list(common, GoStr::EMPTY), |rule| &rule.id).await?;
    let (datacenter, query_options) = common.read();
    let request = AclBindingRuleGetRequest { binding_rule_id, datacenter, query_options };
    let reply = common.remote.call::<BindingRuleRead>(&request).await?;
    reply.binding_rule.as_deref().cloned().with_context(|| format!("Binding rule not found with ID \"{id}\""))
}

async fn store(common: &Common, mut rule: AclBindingRule, fields: &Fields) -> Result<Output> {
    assign(&mut rule.description, &fields.description);
    assign(&mut rule.selector, &fields.selector);
    assign(&mut rule.bind_type, &fields.bind_type);
    assign(&mut rule.bind_name, &fields.bind_name);
    assign(&mut rule.bind_vars, &fields.bind_vars);
    if rule.bind_type != BindType::TemplatedPolicy {
        ensure!(fields.bind_vars.is_none(), "--bind-vars needs --bind-type templated-policy");
        rule.bind_vars = None;
    }
    let (datacenter, write_request) = common.write();
    let request = AclBindingRuleSetRequest { binding_rule: rule, datacenter, write_request };
    common.one(&common.remote.call::<BindingRuleSet>(&request).await?, describe)
}

fn describe(out: &mut TextOutput, rule: &AclBindingRule) {
    out.field("ID", &rule.id);
    details(out, rule, "     -");
}

fn describe_listed(out: &mut TextOutput, rule: &AclBindingRule) {
    out.under(format!("{}:", rule.id), |out| details(out, rule, "   -"));
}

fn details(out: &mut TextOutput, rule: &AclBindingRule, bullet: &str) {
    out.field("AuthMethod", &rule.auth_method);
    out.field("Description", &rule.description);
    out.field("BindType", &rule.bind_type);
    out.field("BindName", &rule.bind_name);
    if let Some(name) = variable(&rule.bind_vars) {
        out.field("BindVars", format!("\n{bullet} Name: {name}"));
    }
    out.field("Selector", &rule.selector);
    out.meta(None, rule.raft_index);
}
