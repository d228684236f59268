//! `proconsul resource`: the resources of Consul's v2 API, over the HTTP API or a gRPC port.
pub(crate) mod definition; // types by name, and resources in HCL or JSON
mod grpc; // the forms that end in -grpc

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Subcommand};
use proconsul_proto_public::pbresource::{Id, Resource};
use serde_json::{Value, json};

use self::definition::{full_name, json_of};
use super::output::line;
use crate::{
    api::{QueryFlags, Request},
    input::hcl_file_or_stdin,
    print,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Print a resource as JSON.
    Read(Http<One>),
    /// Print the resources of a type as JSON.
    List(Http<All>),
    /// Create or replace a resource, from its definition in HCL or JSON.
    Apply(Http<Definition>),
    /// Delete a resource, and later the resources that it owns.
    Delete(Http<One>),
    #[command(flatten)]
    Grpc(grpc::Command),
}

/// Arguments of a command that uses the HTTP API.
#[derive(Debug, Args)]
pub(crate) struct Http<T: Args> {
    #[command(flatten)]
    subject: T,
    #[command(flatten)]
    http: QueryFlags,
}

/// Arguments that name a type.
#[derive(Debug, Args)]
pub(crate) struct All {
    /// Type as GROUP.VERSION.KIND, or a kind that only one type has.
    #[arg(value_name = "TYPE")]
    kind: Option<String>,
    /// File with the definition of a resource, in place of the arguments; - is the standard input.
    #[arg(long = "f", value_name = "FILE", default_value = "", hide_default_value = true)]
    file: String,
}

/// Arguments that name a resource.
#[derive(Debug, Args)]
pub(crate) struct One {
    #[command(flatten)]
    of: All,
    /// Name of the resource.
    name: Option<String>,
}

/// Arguments that give a whole resource.
#[derive(Debug, Args)]
pub(crate) struct Definition {
    /// File with the definition; - is the standard input.
    #[arg(value_name = "FILE")]
    argument: Option<String>,
    /// The same as FILE.
    #[arg(long = "f", value_name = "FILE", default_value = "", hide_default_value = true)]
    file: String,
}

const WRONG_ARGUMENTS: &str = "Incorrect argument format";

impl All {
    /// Returns an ID with the type. It has a name and a tenancy only if a file gives them.
    fn id(&self) -> Result<Id> {
        match (&self.kind, self.file.as_str()) {
            (None, "") => bail!("{WRONG_ARGUMENTS}: Must include resource type argument"),
            (Some(kind), "") => {
                Ok(Id { r#type: Some(definition::type_named(kind).context(WRONG_ARGUMENTS)?), ..Id::default() })
            }
            (None, file) => Ok(load(file)?.id.unwrap_or_default()),
            _ => bail!(
                "{WRONG_ARGUMENTS}: File argument is not needed when resource information is provided with the command"
            ),
        }
    }
}

impl One {
    fn id(&self) -> Result<Id> {
        let is_named = self.name.as_ref().is_some_and(|name| !name.is_empty()) || !self.of.file.is_empty();
        ensure!(is_named, "{WRONG_ARGUMENTS}: Must specify two arguments: resource type and resource name");
        let id = self.of.id()?;
        Ok(Id { name: self.name.clone().unwrap_or(id.name), ..id })
    }
}

impl Definition {
    fn resource(&self) -> Result<Resource> {
        let file = Some(&self.file).filter(|file| !file.is_empty()).or(self.argument.as_ref());
        load(file.context(format!(
            "{WRONG_ARGUMENTS}: Must provide exactly one positional argument to specify the resource to write"
        ))?)
    }
}

fn load(file: &str) -> Result<Resource> {
    hcl_file_or_stdin(Path::new(file))
        .and_then(|text| definition::parse(&text))
        .context("Failed to decode resource from input file")
}

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    let mut reply = match command {
        Command::Grpc(command) => return Box::pin(grpc::run(command, json)).await,
        Command::Read(Http { subject, http }) => {
            let id = subject.id()?;
            let read = scoped(Request::get(path(&id)), &id).switch("consistent", !http.stale);
            http.client()?.json(read).await.with_context(|| format!("Error reading resource {}", title(&id)))?
        }
        Command::List(Http { subject, http }) => {
            let id = subject.id()?;
            let list = scoped(Request::get(type_path(&id)), &id).switch("consistent", !http.stale);
            http.client()?
                .json(list)
                .await
                .with_context(|| format!("Error reading resources for type {}", full_name(&id)))?
        }
        Command::Apply(Http { subject, http }) => {
            let resource = subject.resource()?;
            let id = resource.id.clone().unwrap_or_default();
            let write = scoped(Request::put(path(&id)), &id).json(&write_body(&resource)?);
            let reply =
                http.client()?.json(write).await.with_context(|| format!("Error writing resource {}", title(&id)))?;
            created(&id, json)?;
            reply
        }
        Command::Delete(Http { subject, http }) => {
            let id = subject.id()?;
            let response = http.client()?.send(scoped(Request::delete(path(&id)), &id)).await;
            response
                .and_then(|it| it.no_content())
                .with_context(|| format!("Error deleting resource {}", title(&id)))?;
            return line(format!("{} deleted", title(&id)));
        }
    };
    reply.sort_all_objects();
    line(print::go_json(&reply, if json { "" } else { "    " }))
}

/// Returns `GROUP.VERSION.KIND/NAME`.
fn title(id: &Id) -> String {
    format!("{}/{}", full_name(id), id.name)
}

fn created(id: &Id, json: bool) -> Result<()> {
    if json { Ok(()) } else { line(format!("{} '{}' created.", full_name(id), id.name)) }
}

fn type_path(id: &Id) -> String {
    format!("/api/{}", full_name(id).replace('.', "/")).to_lowercase()
}

/// As in Consul, the name is sent in lower case too.
fn path(id: &Id) -> String {
    format!("{}/{}", type_path(id), id.name.to_lowercase())
}

/// Adds the tenancy of a definition, which replaces the tenancy of the flags.
fn scoped(request: Request, id: &Id) -> Request {
    let tenancy = id.tenancy.clone().unwrap_or_default();
    request.with("ns", tenancy.namespace).with("partition", tenancy.partition)
}

fn write_body(resource: &Resource) -> Result<Value> {
    let mut whole = json_of(resource)?;
    let mut data = whole["data"].take().as_object().cloned().unwrap_or_default();
    data.shift_remove("@type");
    Ok(json!({"metadata": whole["metadata"], "data": data, "owner": whole["owner"]}))
}
