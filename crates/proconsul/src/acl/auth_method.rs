//! `proconsul acl auth-method`.
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use proconsul_msgpack::{GoStr, Shaped, Value, from_slice};
use proconsul_structs::{
    Map, Token,
    acl::{
        AclAuthMethod, AclAuthMethodDeleteRequest, AclAuthMethodGetRequest, AclAuthMethodListRequest,
        AclAuthMethodListStub, AclAuthMethodSetRequest, AuthMethodType,
    },
    json::{Form, to_wire},
    methods::acl::{AuthMethodDelete, AuthMethodList, AuthMethodRead, AuthMethodSet},
};

use super::{
    flags::{Common, Switch, assign},
    json::ApiJson,
    text_output::TextOutput,
};
use crate::{config::internal::parse_duration, input::inline_or_file, operator::Output, print};

/// Subcommands of `proconsul acl auth-method`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create an auth method.
    Create {
        /// Type of the auth method: jwt, kubernetes or aws-iam.
        #[arg(long = "type", value_name = "TYPE")]
        kind: GoStr,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        one: One,
    },
    /// Print an auth method with its configuration.
    Read(One),
    /// Change an auth method; fields without a flag are unchanged.
    Update {
        /// Clear the fields that are not given by a flag.
        #[arg(long, switch())]
        no_merge: bool,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        one: One,
    },
    /// Delete an auth method, with its binding rules and the tokens of its logins.
    Delete(One),
    /// List all auth methods.
    List(Common),
}

/// Arguments of a subcommand that names one auth method.
#[derive(Debug, Args)]
pub(crate) struct One {
    /// Name of the auth method.
    #[arg(long)]
    name: GoStr,
    #[command(flatten)]
    common: Common,
}

/// Fields of an auth method that can change.
#[derive(Debug, Args)]
pub(crate) struct Fields {
    /// Display name for user interfaces.
    #[arg(long, value_name = "TEXT")]
    display_name: Option<GoStr>,
    /// Human-readable description.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    description: Option<GoStr>,
    /// TTL of the tokens that logins create. Default: never.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    max_token_ttl: Option<Duration>,
    /// Locality of the tokens that logins create: local (the default) or global.
    #[arg(long, value_name = "LOCALITY")]
    token_locality: Option<GoStr>,
    /// Whole configuration in JSON; @FILE reads a file, - the standard input.
    #[arg(long, value_name = "JSON")]
    config: Option<String>,
    /// URL of the Kubernetes API.
    #[arg(long, value_name = "URL", conflicts_with = "config")]
    kubernetes_host: Option<GoStr>,
    /// CA certificate of the Kubernetes API; @FILE reads a file, - the standard input.
    #[arg(long, value_name = "PEM", conflicts_with = "config", allow_hyphen_values = true)]
    kubernetes_ca_cert: Option<String>,
    /// Service account JWT with which the servers call the Kubernetes API.
    #[arg(long, value_name = "JWT", conflicts_with = "config", value_parser = crate::rpc::secret)]
    kubernetes_service_account_jwt: Option<Token>,
}

pub(super) async fn run(command: &Command) -> Result<Output> {
    let empty = |name, method_type| AclAuthMethod { name, method_type, ..AclAuthMethod::default() };
    match command {
        Command::Create { kind, fields, one } => {
            store(&one.common, empty(one.name.clone(), kind.clone().into()), fields).await
        }
        Command::Read(one) => output(&one.common, &read(one).await?),
        Command::Update { no_merge, fields, one } => {
            let old = read(one).await?;
            store(&one.common, if *no_merge { empty(old.name, old.method_type) } else { old }, fields).await
        }
        Command::Delete(One { name, common }) => {
            let (datacenter, write_request) = common.write();
            let request = AclAuthMethodDeleteRequest { auth_method_name: name.clone(), datacenter, write_request };
            common.remote.call::<AuthMethodDelete>(&request).await?;
            Ok(common.deleted("Auth method", name))
        }
        Command::List(common) => {
            let (datacenter, query_options) = common.read();
            let request = AclAuthMethodListRequest { datacenter, query_options };
            common.all(&common.remote.call::<AuthMethodList>(&request).await?.auth_methods, describe_listed)
        }
    }
}

async fn read(One { name, common }: &One) -> Result<AclAuthMethod> {
    let (datacenter, query_options) = common.read();
    let request = AclAuthMethodGetRequest { auth_method_name: name.clone(), datacenter, query_options };
    let reply = common.remote.call::<AuthMethodRead>(&request).await?;
    reply.auth_method.as_deref().cloned().with_context(|| format!("Auth method not found with name \"{name}\""))
}

async fn store(common: &Common, mut auth_method: AclAuthMethod, fields: &Fields) -> Result<Output> {
    assign(&mut auth_method.display_name, &fields.display_name);
    assign(&mut auth_method.description, &fields.description);
    assign(&mut auth_method.max_token_ttl, &fields.max_token_ttl);
    assign(&mut auth_method.token_locality, &fields.token_locality);
    configure(&mut auth_method, fields)?;
    let (datacenter, write_request) = common.write();
    let request = AclAuthMethodSetRequest { auth_method, datacenter, write_request };
    output(common, &common.remote.call::<AuthMethodSet>(&request).await?)
}

fn configure(method: &mut AclAuthMethod, fields: &Fields) -> Result<()> {
    let config = method.config.reveal_mut();
    if let Some(source) = &fields.config {
        *config = parse_config(&inline_or_file(source)?).context("--config is not a JSON object")?;
    }
    for (key, flag) in [
        ("Host", fields.kubernetes_host.clone()),
        ("CACert", fields.kubernetes_ca_cert.as_deref().map(inline_or_file).transpose()?.map(GoStr::from)),
        ("ServiceAccountJWT", fields.kubernetes_service_account_jwt.as_ref().map(|jwt| jwt.reveal().clone())),
    ] {
        let Some(value) = flag else { continue };
        ensure!(method.method_type == AuthMethodType::Kubernetes, "--kubernetes-… flags need the type kubernetes");
        config.get_or_insert_default().insert(key.into(), Value::Str(value));
    }
    Ok(())
}

fn parse_config(text: &str) -> Result<Map<Value>> {
    let object = serde_json::Value::Object(serde_json::from_str(text)?);
    Ok(from_slice(&to_wire(Map::<Value>::shape(), Form::Wire, &object)?)?)
}

fn output(common: &Common, method: &AclAuthMethod) -> Result<Output> {
    let json = method.api_json()?;
    let config = print::go_json(&json["Config"], "  ");
    Ok(common.output(json, |out| {
        out.width = 15;
        out.field("Name", &method.name);
        summary(out, &method.into());
        if method.max_token_ttl.positive().is_some() {
            out.field("MaxTokenTTL", method.max_token_ttl);
        }
        out.optional("TokenLocality", &(&method.token_locality).into());
        out.meta(None, method.raft_index);
        out.line("Config:");
        out.verbatim(config);
    }))
}

fn describe_listed(out: &mut TextOutput, method: &AclAuthMethodListStub) {
    out.under(format!("{}:", method.name), |out| {
        summary(out, method);
        out.meta(None, method.raft_index);
    });
}

fn summary(out: &mut TextOutput, method: &AclAuthMethodListStub) {
    out.field("Type", &method.method_type);
    out.optional("DisplayName", &method.display_name);
    out.field("Description", &method.description);
}
