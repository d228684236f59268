//! `proconsul rpc` for services that are built with `proconsul-rpc`. The server supplies the schema of its methods.
mod call; // rpc call, with watches and streams
mod json; // values between JSON and the wire
mod packed; // a value with bytes, wide numbers and keys of any type

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use proconsul_netrpc::client::CallError;
use proconsul_rpc::{
    Schema,
    internal::{Definition, Member, Role, SCHEMA_METHOD, SchemaExt},
};
use proconsul_structs::Token;
use proconsul_types::{Secret, nearest::nearest};
use serde_json::{Value, json};
use tokio::time::timeout;

pub(super) use self::call::run as call;
use self::json::Types;
use super::{
    Session, TlsArguments,
    arguments::{DescribeArguments, ListArguments, SchemaSource, TIMEOUT},
    exchange::Extras,
};
use crate::{input::token_from_environment, print};

#[derive(Debug, thiserror::Error)]
#[error("{0} gives no schema: it is a Consul server, or a service that has its schema turned off")]
struct NoSchema(String);

/// A server, and what each call to it carries.
struct Target<'a> {
    server: &'a str,
    tls: &'a TlsArguments,
    extras: Extras,
    /// Time limit of connecting, and of the schema.
    limit: Duration,
}

impl<'a> Target<'a> {
    fn new(server: &'a str, tls: &'a TlsArguments, token: Option<&Token>, metadata: &[String]) -> Result<Self> {
        let token = match token {
            Some(token) => Some(token.reveal().to_str().context("--token is not UTF-8")?.to_owned()),
            None => token_from_environment()?,
        };
        let pairs =
            metadata.iter().map(|pair| pair.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())));
        let extras = Extras {
            token: token.map(|token| Arc::new(Secret::new(token))),
            metadata: pairs.collect::<Option<_>>().context("--metadata takes NAME=VALUE")?,
            ..Extras::default()
        };
        Ok(Self { server, tls, extras, limit: TIMEOUT })
    }

    /// Every Consul server responds to `Status.Leader`, which needs no token.
    async fn is_consul(&self) -> bool {
        let Self { server, tls, limit, .. } = self;
        let asking = async {
            let mut session = Session::connect(server, tls, "Status.Leader", *limit).await?;
            session.exchange(&[0x80], None, &Extras::default()).await
        };
        matches!(timeout(*limit, asking).await, Ok(Ok(response)) if response.error.as_bytes().is_empty())
    }

    async fn schema(&self) -> Result<Schema> {
        let Self { server, tls, extras, limit } = self;
        let asking =
            async { Session::connect(server, tls, SCHEMA_METHOD, *limit).await?.exchange(&[0x80], None, extras).await };
        let response = timeout(*limit, asking)
            .await
            .with_context(|| format!("{server} did not give its schema within {limit:?}"))??;
        if response.error.as_bytes().starts_with(b"rpc: can't find ") {
            bail!(NoSchema((*server).to_owned()));
        }
        if !response.error.as_bytes().is_empty() {
            return Err(CallError::Answered(response.error))
                .context(format!("{server} refuses its schema (--token, --metadata)"));
        }
        let unreadable = || format!("the schema of {server} cannot be read");
        proconsul_msgpack::from_slice::<String>(&response.body)
            .with_context(unreadable)?
            .parse()
            .with_context(unreadable)
    }
}

/// Returns the schema of a service, or `None` for a Consul server, whose methods are in the method table.
async fn fetch(server: &str, source: &SchemaSource) -> Result<Option<Schema>> {
    let target = Target::new(server, &source.tls, source.token.as_ref(), &source.metadata)?;
    let schema = target.schema().await;
    if schema.as_ref().is_err_and(|error| error.is::<NoSchema>()) && target.is_consul().await {
        return Ok(None);
    }
    schema.map(Some)
}

fn methods(schema: &Schema) -> impl Iterator<Item = &Definition> + Clone {
    schema.definitions().iter().filter(|definition| definition.role == Role::Method)
}

fn find<'s>(schema: &'s Schema, name: &str, server: &str) -> Result<&'s Definition> {
    methods(schema).find(|method| method.name == name).with_context(|| {
        let near = nearest(name, methods(schema).map(|method| method.name.as_str()));
        let near = near.map(|near| format!("; did you mean {}?", print::printable(near))).unwrap_or_default();
        format!("{server} has no method {name}{near} (`proconsul rpc list --server {server}` shows all)")
    })
}

pub(super) async fn list(server: &str, arguments: &ListArguments, json: bool) -> Result<()> {
    let Some(schema) = fetch(server, &arguments.source).await? else {
        super::list::run(arguments, json);
        return Ok(());
    };
    let pattern = arguments.pattern.as_deref().unwrap_or_default().to_lowercase();
    let found = methods(&schema).filter(|method| method.name.to_lowercase().contains(&pattern));
    if json {
        print::value(&found.map(|method| method.name.as_str()).collect(), true);
        return Ok(());
    }
    let in_words = |member: &Member| match (member.role, member.json_type()) {
        (Role::Argument, ty) => format!("{}: {ty}", member.name),
        (Role::Requests | Role::Replies, ty) => format!("stream of {ty}"),
        (Role::Reply, ty) => ty.to_string(),
        (role, ty) => format!("{role} {ty}"),
    };
    let row = |method: &Definition| {
        let side = |is_input| {
            let members = method
                .members
                .iter()
                .filter(|member| matches!(member.role, Role::Argument | Role::Requests) == is_input);
            members.map(in_words).collect::<Vec<_>>().join(", ")
        };
        [method.name.clone(), side(true), side(false), method.flags.join(" ")]
            .map(|cell| print::printable(&cell))
            .to_vec()
    };
    print::table(&["METHOD", "TAKES", "RETURNS", "OPTIONS"], found.map(row));
    Ok(())
}

pub(super) async fn describe(server: &str, arguments: &DescribeArguments, json: bool) -> Result<()> {
    let Some(schema) = fetch(server, &arguments.source).await? else {
        return super::describe::run(arguments, json);
    };
    if arguments.kind.is_some() {
        bail!("--kind is for Consul's methods, and {server} has its own: leave it out");
    }
    let method = find(&schema, &arguments.method, server)?;
    if arguments.example {
        Types::of(&schema, arguments.wire_json)
            .examples(method)
            .for_each(|example| print::line(&example.to_json(json)));
        return Ok(());
    }
    let mut shown = vec![method];
    let mut due: Vec<_> = method.members.iter().rev().map(|member| &member.ty).collect();
    while let Some(ty) = due.pop() {
        due.extend(&ty.parts);
        if let Some(definition) = schema.find(&ty.name).filter(|found| !shown.contains(found)) {
            due.extend(definition.members.iter().rev().map(|member| &member.ty));
            shown.push(definition);
        }
    }
    if json {
        print::value(&shown.into_iter().map(as_json).collect(), true);
    } else {
        shown.iter().for_each(|definition| print::line(definition.to_string().trim_end()));
    }
    Ok(())
}

fn as_json(Definition { role, name, flags, members }: &Definition) -> Value {
    let member = |Member { role, name, ty, flags }: &Member| json!({ "kind": role.to_string(), "name": name, "type": ty.to_string(), "flags": flags });
    json!({ "kind": role.to_string(), "name": name, "flags": flags, "members": members.iter().map(member).collect::<Value>() })
}
