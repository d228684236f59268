//! `acl explain`: the rule that allows or denies an access. It reads a token's policies as an agent does, so that it works on
//! Consul's servers too, and needs no permission.
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use clap::Args;
use proconsul_acl::{Decision, PolicySet, Question, Resource, Rule, Scope};
use proconsul_msgpack::GoStr;
use proconsul_services::acl::{Identity, Source};
use proconsul_state::acl::ANONYMOUS_SECRET;
use proconsul_structs::{
    List, Shared, Token,
    acl::{
        AclAuthorizationRequest, AclLink, AclPolicy, AclPolicyBatchGetRequest, AclRole, AclRoleBatchGetRequest,
        AclToken, AclTokenGetRequest, AclTokenIdType, RemoteAclAuthorizationRequest,
    },
    methods::{
        acl::{Authorize, PolicyResolve, RoleResolve, TokenRead},
        catalog::ListDatacenters,
    },
    query::QueryOptions,
};
use proconsul_types::WireText;
use serde_json::{Value, json};

use crate::{
    api::HttpError,
    operator::{Output, Remote},
};

/// Arguments of `acl explain`.
#[derive(Debug, Args)]
#[command(after_help = "Example: proconsul acl explain --token \"$TOKEN\" key app/colour")]
pub(crate) struct Arguments {
    /// key, service, node, intention, session, event, query or agent, with a name; or acl, keyring, operator, mesh or peering.
    #[arg(value_parser = resource)]
    resource: Resource,
    /// Name of the key, service, node and so on.
    name: Option<String>,
    /// Explain the token with this accessor id, in place of the caller's. Needs acl:read.
    #[arg(long, value_name = "ID")]
    accessor_id: Option<String>,
    #[command(flatten)]
    remote: Remote,
}

fn resource(text: &str) -> Result<Resource> {
    let names = || Resource::ALL.iter().map(|resource| resource.as_str()).collect::<Vec<_>>().join(", ");
    let found = Resource::ALL.iter().find(|resource| resource.as_str().eq_ignore_ascii_case(text));
    found.copied().with_context(|| format!("name the kind of resource first: {}", names()))
}

/// Rules of a token in one datacenter.
struct Rules {
    identity: Identity,
    sources: Vec<Source>,
    set: PolicySet,
    /// The default policy is `allow`; `None`: the server must be asked.
    default_allow: Option<bool>,
    /// The policies could not be read, so the server decides everything and no rule is shown.
    is_hidden: bool,
}

pub(super) async fn run(arguments: &Arguments) -> Result<Output> {
    let Arguments { resource, name, remote, .. } = arguments;
    let kind = resource.as_str();
    ensure!(name.is_some() || !resource.has_names(), "give the name of the {kind} too: acl explain {kind} NAME");
    ensure!(name.is_none() || resource.has_names(), "{kind} has no names: acl explain {kind}");
    let datacenter = datacenter(remote).await?;
    let rules = Rules::read(arguments, &datacenter).await?;
    let (accessor, segment) = (&rules.identity.token.accessor_id, name.as_deref().unwrap_or_default());
    let subject = name.as_ref().map_or_else(|| kind.to_owned(), |name| format!("{kind} {name:?}"));
    let mut lines = vec![format!("{subject} for the token {accessor} in {datacenter}")];
    let mut levels = Vec::new();
    for &level in resource.levels() {
        let question = Question { resource: *resource, level, scope: Scope::Name(segment.as_bytes()) };
        let (allow, (reason, rule)) = match rules.set.decide(question) {
            _ if rules.is_hidden => {
                let reason = "the rule is not known: over the HTTP API that needs acl:read, with --server it does not";
                (is_allowed(remote, question, segment).await?, (reason.into(), Value::Null))
            }
            Decision::Allow(rule) => (true, rules.describe(rule)?),
            Decision::Deny(rule) => (false, rules.describe(rule)?),
            Decision::Default if !question.follows_default() => {
                (false, ("no rule, and only a rule grants it".into(), Value::Null))
            }
            Decision::Default => {
                let allow = match rules.default_allow {
                    Some(allow) => allow,
                    None => is_allowed(remote, question, segment).await?,
                };
                (allow, ("no rule: the default policy".into(), Value::Null))
            }
        };
        lines.push(format!("{:<5}  {:<7}  {reason}", level.as_str(), if allow { "allowed" } else { "denied" }));
        levels.push(json!({"Access": level.as_str(), "Allow": allow, "Rule": rule}));
    }
    let (accessor, datacenter) = (accessor.to_string(), datacenter.to_string());
    let whole = json!({"AccessorID": accessor, "Datacenter": datacenter, "Resource": kind, "Segment": segment, "Decisions": levels});
    Ok(Output { text: lines.join("\n"), json: whole })
}

impl Rules {
    async fn read(Arguments { accessor_id, remote, .. }: &Arguments, datacenter: &GoStr) -> Result<Self> {
        let query_options = remote.query().query_options;
        let (token_id, token_id_type) = match accessor_id {
            Some(id) => (Token::new(id.as_str()), AclTokenIdType::Accessor),
            None if query_options.token.is_anonymous() => (Token::new(ANONYMOUS_SECRET), AclTokenIdType::Secret),
            None => (query_options.token.clone(), AclTokenIdType::Secret),
        };
        let mut expanded = accessor_id.is_some();
        let mut request =
            AclTokenGetRequest { token_id, token_id_type, expanded, datacenter: datacenter.clone(), query_options };
        let mut answer = remote.call::<TokenRead>(&request).await?;
        // The HTTP API has no route by which a token reads its own policies.
        let is_http = remote.http()?.is_some();
        if is_http
            && !expanded
            && let Some(own) = &answer.token
        {
            (request.token_id, request.token_id_type) = (Token::new(own.accessor_id.clone()), AclTokenIdType::Accessor);
            request.expanded = true;
            match remote.call::<TokenRead>(&request).await {
                Err(error) if HttpError::status_of(&error) == Some(403) => {}
                whole => (answer, expanded) = (whole?, true),
            }
        }
        let (Shared(token), more) = (answer.token.context(WireText::ACL_NOT_FOUND)?, answer.expanded);
        let (roles, policies) = match expanded {
            true => (unshared(more.expanded_roles), unshared(more.expanded_policies)),
            false if is_http => (Vec::new(), Vec::new()),
            false => own_links(remote, &token).await?,
        };
        let identity = Identity::gather(
            token,
            datacenter,
            |id| roles.iter().find(|role| role.id == *id).cloned(),
            |id| policies.iter().find(|policy| policy.id == *id).cloned(),
        );
        let sources = identity.sources(datacenter);
        let compile =
            |source: &Source| source.compile().map(Arc::new).with_context(|| format!("policy {}", source.name()));
        let set = PolicySet::new(sources.iter().map(compile).collect::<Result<_>>()?);
        let default_allow = expanded.then(|| more.agent_acl_default_policy == "allow");
        Ok(Self { identity, sources, set, default_allow, is_hidden: is_http && !expanded })
    }

    /// A rule with its origin, as text and as JSON.
    fn describe(&self, rule: &Rule) -> Result<(String, Value)> {
        let source = self.set.policy_of(rule).and_then(|at| self.sources.get(at)).context("a rule has no policy")?;
        let (name, text) = (source.name().to_string(), rule.to_string());
        Ok(match source {
            Source::Stored(policy) => {
                let links = |all: &List<AclLink>| all.iter().flatten().any(|link| link.id == policy.id);
                let role = self
                    .identity
                    .roles
                    .iter()
                    .find(|role| links(&role.policies) && !links(&self.identity.token.policies));
                let role = role.map(|role| role.name.to_string());
                let through = role.as_ref().map(|role| format!(", through the role {role}")).unwrap_or_default();
                let reason = format!("{text}  (policy {name}, line {}{through})", rule.line);
                (reason, json!({"Text": text, "Policy": name, "Line": rule.line, "Role": role}))
            }
            Source::Templated(_, variable) => {
                let origin = format!("{name} {variable}");
                (
                    format!("{text}  ({})", origin.trim_end()),
                    json!({"Text": text, "Template": name, "Name": variable.to_string()}),
                )
            }
        })
    }
}

/// Datacenter of the command line, else the server's datacenter, which it lists first.
async fn datacenter(remote: &Remote) -> Result<GoStr> {
    if !remote.datacenter().is_empty() {
        return Ok(remote.datacenter());
    }
    let all = remote.call::<ListDatacenters>(&Default::default()).await?;
    all.into_iter().next().context("the server names no datacenter: give --dc")
}

/// Reads the roles and policies of the caller's own token.
async fn own_links(remote: &Remote, token: &AclToken) -> Result<(Vec<Arc<AclRole>>, Vec<Arc<AclPolicy>>)> {
    let options = || QueryOptions { token: token.secret_id.clone(), ..remote.query().query_options };
    let role_ids = Some(token.roles.iter().flatten().map(|link| link.id.clone()).collect());
    let request = AclRoleBatchGetRequest { role_ids, datacenter: remote.datacenter(), query_options: options() };
    let roles = unshared(remote.call::<RoleResolve>(&request).await?.roles);
    let mut policies = Vec::new();
    for id in Identity::policy_ids(token, &roles) {
        let request = AclPolicyBatchGetRequest {
            policy_ids: Some(vec![id]),
            datacenter: remote.datacenter(),
            query_options: options(),
        };
        match remote.call::<PolicyResolve>(&request).await {
            // A role's policy is refused if it is deleted, or for other datacenters.
            Err(error) if format!("{error:#}").contains(WireText::PERMISSION_DENIED.as_str()) => {}
            answer => policies.extend(unshared(answer?.policies)),
        }
    }
    Ok((roles, policies))
}

async fn is_allowed(remote: &Remote, question: Question<'_>, name: &str) -> Result<bool> {
    let (resource, access) = (GoStr::from(question.resource.as_str()).into(), question.level.as_str().into());
    let requests = Some(vec![AclAuthorizationRequest { resource, segment: name.into(), access }]);
    let request = RemoteAclAuthorizationRequest {
        datacenter: remote.datacenter(),
        requests,
        query_options: remote.query().query_options,
    };
    let answers = remote.call::<Authorize>(&request).await?;
    Ok(answers.into_iter().next().context("the server gave no decision")?.allow)
}

fn unshared<T>(list: List<Shared<T>>) -> Vec<Arc<T>> {
    list.into_iter().flatten().map(|shared| shared.0).collect()
}
