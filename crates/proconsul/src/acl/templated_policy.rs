//! `proconsul acl templated-policy`. The server port has no method for templates: they are built into this program.
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, Subcommand};
use proconsul_acl::{TEMPLATES, Template};
use proconsul_msgpack::GoStr;
use proconsul_services::acl::synthetic_policy;
use proconsul_state::acl::check_variables;
use serde_json::{Value, json};

use super::{flags::Common, grants::Variables, policy, text_output::TextOutput};
use crate::operator::Output;

/// JSON schema of the variables of a template that takes a name.
const SCHEMA: &str =
    r#"{"type": "object", "required": ["name"], "properties": {"name": {"type": "string", "minLength": 1}}}"#;

/// Subcommands of `proconsul acl templated-policy`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the names of all templates.
    List(Common),
    /// Print the purpose and the variables of a template.
    Read {
        /// Name of the template.
        #[arg(long)]
        name: GoStr,
        #[command(flatten)]
        common: Common,
    },
    /// Print the policy that a template renders.
    Preview(Preview),
}

/// Arguments of `preview`.
#[derive(Debug, Args)]
pub(crate) struct Preview {
    /// Name of the template.
    #[arg(long, required_unless_present = "file")]
    name: Option<GoStr>,
    /// File with one block such as: TemplatedPolicy "builtin/service" { Name = "web" }
    #[arg(long, conflicts_with = "name")]
    file: Option<PathBuf>,
    #[command(flatten)]
    variables: Variables,
    #[command(flatten)]
    common: Common,
}

pub(super) fn run(command: &Command) -> Result<Output> {
    match command {
        Command::List(common) => {
            let all = TEMPLATES.iter().map(|template| (template.name, as_json(template))).collect();
            Ok(common.output(all, |out| TEMPLATES.iter().for_each(|template| out.line(template.name))))
        }
        Command::Read { name, common } => {
            let template = named(name)?;
            Ok(common.output(as_json(template), |out| describe(out, template, common.meta)))
        }
        Command::Preview(arguments) => preview(arguments),
    }
}

fn preview(Preview { name, file, variables, common }: &Preview) -> Result<Output> {
    let policies = variables.policies(name, file)?.unwrap_or_default();
    let [wanted] = &policies[..] else {
        bail!("a preview shows one templated policy, and the file has {}", policies.len())
    };
    let (template, variables) = (named(&wanted.template_name)?, wanted.template_variables.clone().unwrap_or_default());
    check_variables(template, Some(&variables))
        .map_err(|cause| anyhow!("{} needs a valid name, as in --var name:web: {}", template.name, cause.trim_end()))?;
    common.one(&synthetic_policy(template, &variables.name, None), policy::describe)
}

fn named(name: &GoStr) -> Result<&'static Template> {
    Template::named(name)
        .with_context(|| format!("Templated policy not found with name \"{name}\": see `acl templated-policy list`"))
}

fn as_json(template: &Template) -> Value {
    let schema = if template.takes_name { SCHEMA } else { "" };
    json!({"TemplateName": template.name, "Schema": schema, "Template": raw(template), "Description": template.description})
}

fn raw(template: &Template) -> String {
    synthetic_policy(template, &"{{.Name}}".into(), None).rules.to_string()
}

fn describe(out: &mut TextOutput, template: &Template, meta: bool) {
    let (variables, flag) =
        if template.takes_name { ("\n\tName: String - Required", " -var name:NAME") } else { (" None", "") };
    out.width = 17;
    out.field("Name", template.name);
    out.field("Description", template.description);
    out.line(format!("Input variables:{variables}"));
    out.line(format!("Example usage:\n\tproconsul acl token create -templated-policy {}{flag}", template.name));
    if meta && template.takes_name {
        out.line(format!("Schema:\n{SCHEMA}\n"));
    }
    if meta {
        out.line(format!("Raw Template:\n{}", raw(template)));
    }
}
