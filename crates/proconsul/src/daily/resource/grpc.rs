//! The commands of `proconsul resource` that call a gRPC port.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use clap::{ArgAction, Args, Subcommand};
use proconsul_agent::host::GrpcStatus;
use proconsul_client::grpc::{GrpcChannel, GrpcOptions, GrpcPort, TOKEN_KEY};
use proconsul_proto_public::pbresource::{
    DeleteRequest, Id, ListRequest, ReadRequest, Tenancy, WriteRequest, resource_service_client::ResourceServiceClient,
};
use proconsul_structs::Token;
use serde_json::Value;
use tonic::{Request, Status, metadata::AsciiMetadataValue};

use super::{All, Definition, One, created, full_name, json_of, title};
use crate::{
    api::{SettingNames, TlsSettings, flag_or_variable, switch, variable, without_port},
    daily::output::line,
    input::file_or_stdin,
    operator::boolean,
    print::{self, printable},
};

const ADDRESS_DEFAULT: &str = "127.0.0.1:8502";

/// Largest reply: a list of all resources of a type.
const REPLY_BYTES_MAX: usize = 256 << 20;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// As read, over a gRPC port.
    #[command(name = "read-grpc")]
    Read(Scoped<One>),
    /// As list, over a gRPC port.
    #[command(name = "list-grpc")]
    List {
        /// List only the resources whose names have this prefix.
        #[arg(long = "p", value_name = "PREFIX", default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        scoped: Scoped<All>,
    },
    /// As apply, over a gRPC port.
    #[command(name = "apply-grpc")]
    Apply {
        #[command(flatten)]
        definition: Definition,
        #[command(flatten)]
        port: Port,
    },
    /// As delete, over a gRPC port.
    #[command(name = "delete-grpc")]
    Delete(Scoped<One>),
}

/// Arguments of a command that finds resources in a tenancy.
#[derive(Debug, Args)]
pub(crate) struct Scoped<T: Args> {
    #[command(flatten)]
    subject: T,
    /// Namespace, unless a file gives the resource.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    namespace: String,
    /// Admin partition, unless a file gives the resource.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    partition: String,
    /// Allow a stale read, which any server serves from its local state.
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1, default_value = "false",
        default_missing_value = "true", value_parser = boolean)]
    stale: bool,
    #[command(flatten)]
    port: Port,
}

/// Flags that say where the gRPC port is, with TLS and the token.
#[derive(Debug, Args)]
pub(crate) struct Port {
    /// gRPC port of an agent: HOST:PORT or https://HOST:PORT. Default: CONSUL_GRPC_ADDR, or 127.0.0.1:8502.
    #[arg(long, value_name = "ADDRESS")]
    grpc_addr: Option<String>,
    /// Use TLS. Default: CONSUL_GRPC_TLS, or CONSUL_HTTP_SSL. CONSUL_GRPC_TLS_VERIFY=false accepts any certificate.
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1, default_value = "false",
        default_missing_value = "true", value_parser = boolean)]
    grpc_tls: bool,
    /// CA certificates (PEM). Default: CONSUL_GRPC_CACERT, or CONSUL_CACERT.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<String>,
    /// Directory of CA certificates (PEM). Default: CONSUL_GRPC_CAPATH, or CONSUL_CAPATH.
    #[arg(long, value_name = "DIR")]
    ca_path: Option<String>,
    /// Client certificate (PEM). Default: CONSUL_GRPC_CLIENT_CERT.
    #[arg(long, value_name = "FILE")]
    client_cert: Option<String>,
    /// Key of the client certificate (PEM). Default: CONSUL_GRPC_CLIENT_KEY.
    #[arg(long, value_name = "FILE")]
    client_key: Option<String>,
    /// ACL token. Other users can see a command line, so prefer CONSUL_GRPC_TOKEN.
    #[arg(long, value_name = "SECRET", value_parser = crate::rpc::secret)]
    token: Option<Token>,
    /// File with the ACL token, which takes precedence. Default: CONSUL_GRPC_TOKEN_FILE.
    #[arg(long, value_name = "FILE")]
    token_file: Option<String>,
}

impl<T: Args> Scoped<T> {
    /// Gives the tenancy of the flags to an ID that has none.
    fn with_tenancy(&self, id: Id) -> Id {
        let tenancy = id
            .tenancy
            .unwrap_or_else(|| Tenancy { partition: self.partition.clone(), namespace: self.namespace.clone() });
        Id { tenancy: Some(tenancy), uid: String::new(), ..id }
    }

    fn read<M>(&self, message: M) -> Result<Request<M>> {
        let mut request = self.port.request(message)?;
        if !self.stale {
            request.metadata_mut().insert("x-consul-consistency-mode", AsciiMetadataValue::from_static("consistent"));
        }
        Ok(request)
    }
}

impl Port {
    fn client(&self) -> Result<ResourceServiceClient<GrpcChannel>> {
        let given = flag_or_variable(&self.grpc_addr, "CONSUL_GRPC_ADDR").unwrap_or_else(|| ADDRESS_DEFAULT.to_owned());
        let (scheme, address) = given.split_once("://").unwrap_or(("", &given));
        let is_default = scheme.is_empty() && crate::api::environment_asks_for_tls()?;
        let is_tls =
            switch("CONSUL_GRPC_TLS")?.unwrap_or(is_default) || self.grpc_tls || scheme.eq_ignore_ascii_case("https");
        let port = if is_tls {
            self.tls(without_port(address).0).context("Error connecting to Consul agent")?
        } else {
            GrpcPort::Plain
        };
        let channel = GrpcChannel::new(address, port, GrpcOptions { retries: false, ..GrpcOptions::default() });
        Ok(ResourceServiceClient::new(channel).max_decoding_message_size(REPLY_BYTES_MAX))
    }

    fn tls(&self, host: &str) -> Result<GrpcPort> {
        let path = |flag, name| flag_or_variable(flag, name).map(PathBuf::from);
        let (ca_file, ca_path) =
            match (path(&self.ca_file, "CONSUL_GRPC_CACERT"), path(&self.ca_path, "CONSUL_GRPC_CAPATH")) {
                (None, None) => (path(&None, "CONSUL_CACERT"), path(&None, "CONSUL_CAPATH")),
                own => own,
            };
        let settings = TlsSettings {
            ca_file,
            ca_path,
            cert_file: path(&self.client_cert, "CONSUL_GRPC_CLIENT_CERT"),
            key_file: path(&self.client_key, "CONSUL_GRPC_CLIENT_KEY"),
            server_name: variable("CONSUL_TLS_SERVER_NAME"),
            skip_verify: switch("CONSUL_GRPC_TLS_VERIFY")? == Some(false),
        };
        settings.dial(host, SettingNames::FLAGS).map(GrpcPort::tls)
    }

    fn request<M>(&self, message: M) -> Result<Request<M>> {
        let token = match flag_or_variable(&self.token_file, "CONSUL_GRPC_TOKEN_FILE") {
            Some(file) => Some(file_or_stdin(Path::new(&file))?.trim().to_owned()),
            None => {
                self.token.as_ref().map(|token| token.reveal().to_string()).or_else(|| variable("CONSUL_GRPC_TOKEN"))
            }
        };
        let mut request = Request::new(message);
        if let Some(token) = token {
            let mut token =
                AsciiMetadataValue::try_from(token.as_bytes()).context("the token cannot be sent in metadata")?;
            token.set_sensitive(true);
            request.metadata_mut().insert(TOKEN_KEY, token);
        }
        Ok(request)
    }
}

pub(super) async fn run(command: &Command, json: bool) -> Result<()> {
    let reply = match command {
        Command::Read(scoped) => {
            let id = scoped.with_tenancy(scoped.subject.id()?);
            let reply = scoped.port.client()?.read(scoped.read(ReadRequest { id: Some(id.clone()) })?).await;
            json_of(&reply.map_err(failure("reading", &title(&id)))?.into_inner().resource.unwrap_or_default())?
        }
        Command::List { prefix, scoped } => {
            let id = scoped.with_tenancy(scoped.subject.id()?);
            let subject = format!("{}/{prefix}", full_name(&id));
            let list = ListRequest { r#type: id.r#type, tenancy: id.tenancy, name_prefix: prefix.clone() };
            let reply = scoped.port.client()?.list(scoped.read(list)?).await.map_err(failure("listing", &subject))?;
            let resources = &reply.get_ref().resources;
            if resources.is_empty() { Value::Null } else { resources.iter().map(json_of).collect::<Result<_>>()? }
        }
        Command::Apply { definition, port } => {
            let resource = definition.resource()?;
            let id = resource.id.clone().unwrap_or_default();
            let reply = port.client()?.write(port.request(WriteRequest { resource: Some(resource) })?).await;
            let written = reply.map_err(failure("writing", &title(&id)))?.into_inner().resource.unwrap_or_default();
            created(&id, json)?;
            json_of(&written)?
        }
        Command::Delete(scoped) => {
            let id = scoped.with_tenancy(scoped.subject.id()?);
            let delete = scoped.port.request(DeleteRequest { id: Some(id.clone()), version: String::new() })?;
            scoped.port.client()?.delete(delete).await.map_err(failure("deleting", &title(&id)))?;
            return line(format!("{} deleted", title(&id)));
        }
    };
    line(print::go_json(&reply, if json { "" } else { "  " }))
}

/// Describes a failed call as Consul's command does.
fn failure(action: &str, subject: &str) -> impl FnOnce(Status) -> anyhow::Error {
    move |status| {
        let (code, text) = (GrpcStatus::new(status.code() as u8, "").code_name(), printable(status.message()));
        anyhow!("Error {action} resource {subject}: error {action} resource: rpc error: code = {code} desc = {text}")
    }
}
