//! Flags that attach policies, identities and templated policies to a token or a role. The server removes duplicates.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::{ArgGroup, Args};
use proconsul_hcl::{Object, Value};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    List,
    acl::{AclLink, AclNodeIdentity, AclServiceIdentity, AclTemplatedPolicy, AclTemplatedPolicyVariables},
};

use super::{flags::Common, policy};
use crate::input::hcl_file_or_stdin;

/// Policies and identities of a token or a role.
#[derive(Debug, Args)]
pub(super) struct Grants {
    /// Policy by its ID or a unique ID prefix. Repeatable.
    #[arg(long, value_name = "ID")]
    pub(super) policy_id: Vec<GoStr>,
    /// Policy by its name. Repeatable.
    #[arg(long, value_name = "NAME")]
    pub(super) policy_name: Vec<GoStr>,
    /// Service identity, valid in all datacenters or in those listed. Repeatable.
    #[arg(long, value_name = "NAME[:DC,…]", value_parser = service_identity)]
    pub(super) service_identity: Vec<AclServiceIdentity>,
    /// Node identity, for a node's agent. Repeatable.
    #[arg(long, value_name = "NAME:DC", value_parser = node_identity)]
    pub(super) node_identity: Vec<AclNodeIdentity>,
}

impl Grants {
    /// Adds the grants to a record's existing grants.
    pub(super) async fn add(
        &self,
        common: &Common,
        policies: &mut List<AclLink>,
        services: &mut List<AclServiceIdentity>,
        nodes: &mut List<AclNodeIdentity>,
    ) -> Result<()> {
        add_services(services, &self.service_identity);
        nodes.get_or_insert_default().extend_from_slice(&self.node_identity);
        add_links(policies, &self.policy_name, &self.policy_id, async |id| policy::whole_id(common, id).await).await
    }
}

/// Group of flags of which a new token or role needs one.
pub(super) fn any_grant() -> ArgGroup {
    let flags =
        ["policy_id", "policy_name", "service_identity", "node_identity", "templated_policy", "templated_policy_file"];
    ArgGroup::new("grant").required(true).multiple(true).args(flags)
}

/// Templated policies of a new token or role.
#[derive(Debug, Args)]
pub(super) struct NewTemplated {
    /// Templated policy; see `acl templated-policy list`.
    #[arg(long, value_name = "NAME", conflicts_with = "templated_policy_file")]
    templated_policy: Option<GoStr>,
    /// File with blocks such as: TemplatedPolicy "builtin/service" { Name = "web" }
    #[arg(long, value_name = "FILE")]
    templated_policy_file: Option<PathBuf>,
    #[command(flatten)]
    variables: Variables,
}

impl NewTemplated {
    pub(super) fn policies(&self) -> Result<List<AclTemplatedPolicy>> {
        self.variables.policies(&self.templated_policy, &self.templated_policy_file)
    }
}

/// Change of the templated policies of a token or role.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("appended").multiple(true)))]
pub(super) struct ChangedTemplated {
    /// Templated policy to add.
    #[arg(long, value_name = "NAME", group = "appended")]
    append_templated_policy: Option<GoStr>,
    /// File with templated policies to add.
    #[arg(long, value_name = "FILE", group = "appended")]
    append_templated_policy_file: Option<PathBuf>,
    /// Templated policy that replaces the current templated policies.
    #[arg(long, value_name = "NAME", conflicts_with = "appended")]
    replace_templated_policy: Option<GoStr>,
    /// File with templated policies that replace the current templated policies.
    #[arg(long, value_name = "FILE", conflicts_with = "appended")]
    replace_templated_policy_file: Option<PathBuf>,
    #[command(flatten)]
    variables: Variables,
}

impl ChangedTemplated {
    pub(super) fn apply(&self, policies: &mut List<AclTemplatedPolicy>) -> Result<()> {
        if let Some(new) =
            self.variables.policies(&self.replace_templated_policy, &self.replace_templated_policy_file)?
        {
            *policies = Some(new);
        }
        if let Some(more) =
            self.variables.policies(&self.append_templated_policy, &self.append_templated_policy_file)?
        {
            policies.get_or_insert_default().extend(more);
        }
        Ok(())
    }
}

/// Variables of the templated policy that a flag names.
#[derive(Debug, Args)]
pub(super) struct Variables {
    /// Variable of the templated policy.
    #[arg(long, value_name = "name:VALUE", value_parser = variable::<':'>, overrides_with = "var")]
    var: Option<AclTemplatedPolicyVariables>,
}

impl Variables {
    /// The named policy with these variables, then the policies in the file. `None`: neither is given.
    pub(super) fn policies(&self, name: &Option<GoStr>, file: &Option<PathBuf>) -> Result<List<AclTemplatedPolicy>> {
        let mut policies = name.clone().map(|name| vec![templated(name, self.var.clone())]);
        if let Some(file) = file {
            policies.get_or_insert_default().extend(from_file(file)?);
        }
        Ok(policies)
    }
}

/// Adds links by name, then by id.
pub(super) async fn add_links(
    links: &mut List<AclLink>,
    names: &[GoStr],
    ids: &[GoStr],
    whole_id: impl AsyncFn(&GoStr) -> Result<GoStr>,
) -> Result<()> {
    let links = links.get_or_insert_default();
    links.extend(names.iter().map(|name| AclLink { name: name.clone(), ..AclLink::default() }));
    for id in ids {
        links.push(AclLink { id: whole_id(id).await?, ..AclLink::default() });
    }
    Ok(())
}

/// Adds service identities in place of those with their names.
pub(super) fn add_services(identities: &mut List<AclServiceIdentity>, added: &[AclServiceIdentity]) {
    let identities = identities.get_or_insert_default();
    identities.retain(|old| added.iter().all(|new| new.service_name != old.service_name));
    identities.extend_from_slice(added);
}

pub(super) fn service_identity(text: &str) -> Result<AclServiceIdentity> {
    match text.split(':').collect::<Vec<_>>()[..] {
        [name] => Ok(AclServiceIdentity { service_name: name.into(), datacenters: None }),
        [name, list] => Ok(AclServiceIdentity {
            service_name: name.into(),
            datacenters: Some(list.split(',').map(GoStr::from).collect()),
        }),
        _ => bail!("write web, or web:dc1,dc2"),
    }
}

pub(super) fn node_identity(text: &str) -> Result<AclNodeIdentity> {
    let [name, datacenter] = text.split(':').collect::<Vec<_>>()[..] else { bail!("write node-1:dc1") };
    Ok(AclNodeIdentity { node_name: name.into(), datacenter: datacenter.into() })
}

pub(super) fn variable<const SEPARATOR: char>(text: &str) -> Result<AclTemplatedPolicyVariables> {
    match text.split_once(SEPARATOR) {
        Some((key, name)) if key.eq_ignore_ascii_case("name") => Ok(AclTemplatedPolicyVariables { name: name.into() }),
        _ => bail!("write name{SEPARATOR}web: templates have no other variable"),
    }
}

fn templated(template_name: GoStr, template_variables: Option<AclTemplatedPolicyVariables>) -> AclTemplatedPolicy {
    AclTemplatedPolicy { template_name, template_variables, ..AclTemplatedPolicy::default() }
}

fn from_file(file: &Path) -> Result<Vec<AclTemplatedPolicy>> {
    from_text(&hcl_file_or_stdin(file)?)
        .with_context(|| format!("the templated policies in {} cannot be read", file.display()))
}

/// Reads templated policies from HCL or JSON.
fn from_text(text: &str) -> Result<Vec<AclTemplatedPolicy>> {
    let mut policies = Vec::new();
    for top in proconsul_hcl::parse(text)?.entries {
        ensure!(top.key == "TemplatedPolicy", "line {}: the only key is TemplatedPolicy", top.at.line);
        for template in objects(&top.node.value)?.into_iter().flat_map(|object| &object.entries) {
            for body in objects(&template.node.value)? {
                policies.push(templated(template.key.as_str().into(), Some(variables(body)?)));
            }
        }
    }
    Ok(policies)
}

fn variables(body: &Object) -> Result<AclTemplatedPolicyVariables> {
    match body.entries.iter().find(|entry| entry.key.eq_ignore_ascii_case("name")).map(|entry| &entry.node.value) {
        Some(Value::Text(name)) => Ok(AclTemplatedPolicyVariables { name: name.as_str().into() }),
        Some(_) => bail!("line {}: Name is not a string", body.at.line),
        None => Ok(AclTemplatedPolicyVariables::default()),
    }
}

fn objects(value: &Value) -> Result<Vec<&Object>> {
    match value {
        Value::Object(object) => Ok(vec![object]),
        Value::Blocks(objects) => Ok(objects.iter().collect()),
        Value::List(items) => Ok(items.iter().map(|item| objects(&item.value)).collect::<Result<Vec<_>>>()?.concat()),
        _ => bail!("expected a block, found a value"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_repeat_a_template() {
        let expected = [("s", "a"), ("s", "b"), ("d", "")].map(|(template, name)| {
            templated(template.into(), Some(AclTemplatedPolicyVariables { name: name.into() }))
        });
        for text in [
            r#"TemplatedPolicy "s" { Name = "a" } TemplatedPolicy "s" { name = "b" } TemplatedPolicy "d" {}"#,
            r#"{"TemplatedPolicy": {"s": [{"Name": "a"}, {"Name": "b"}], "d": [{}]}}"#,
        ] {
            assert_eq!(from_text(text).unwrap(), expected, "{text}");
        }
        for text in [r#"Templated "s" {}"#, "TemplatedPolicy = 1", r#"TemplatedPolicy "s" { Name = 1 }"#, "a {"] {
            assert!(from_text(text).is_err(), "{text}");
        }
    }
}
