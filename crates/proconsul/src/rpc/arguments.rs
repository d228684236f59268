//! The command line of `proconsul rpc`.
use std::time::Duration;

use clap::{Args, Subcommand};
use proconsul_structs::Token;

/// Subcommands of `proconsul rpc`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List methods with their effect, options and purpose.
    #[command(after_help = LIST_HELP)]
    List(Box<ListArguments>),
    /// Show the request and reply of a method, field by field; or an example of a request to edit.
    #[command(after_help = DESCRIBE_HELP)]
    Describe(Box<DescribeArguments>),
    /// Call a method.
    #[command(after_help = CALL_HELP)]
    Call(Box<CallArguments>),
}

const LIST_HELP: &str = "Options of methods:
  blocking    waits for a change if it is given an index (call --index, --watch)
  stale       any server may respond from its local state (call --stale)
  consistent  the leader confirms its leadership first (call --consistent)

Methods of gRPC, whose names begin with a package:
  internal    offered on the server port (call --server)
  external    offered on the gRPC ports (call --grpc)
  stream      takes or returns any number of messages";

const DESCRIBE_HELP: &str = "Examples:
  proconsul rpc describe KVS.Get
  proconsul rpc describe Catalog.Register --example > request.json
  proconsul rpc call Catalog.Register -d @request.json";

const CALL_HELP: &str = "Examples:
  proconsul rpc call Status.Leader
  proconsul rpc call KVS.Get -d '{\"Key\": \"config/a\"}' --stale
  proconsul rpc call KVS.Apply -d '{\"Op\": \"set\", \"DirEnt\": {\"Key\": \"config/a\", \"Value\": \"aGVsbG8=\"}}'
  proconsul rpc call Health.ServiceNodes -d '{\"ServiceName\": \"web\"}' --watch --json | jq .Nodes
  proconsul rpc call subscribe.StateChangeSubscription/Subscribe -d '{\"Topic\": \"ServiceHealth\", \"NamedSubject\": {\"Key\": \"web\"}}' --view
  proconsul rpc call hashicorp.consul.serverdiscovery.ServerDiscoveryService.WatchServers --grpc 127.0.0.1:8502 --count 1

gRPC: a method is named package.Service.Method or package.Service/Method. Each message of a stream is printed on a line of its own.
Where a method takes a stream, -d has any number of JSON values; with -d - each line is sent when it is read.

Own services (proconsul-rpc): a method that Consul lacks is looked up in the schema of --server; with --reflect, any method. -d is an
object of the arguments by name. Where a method takes a stream, its items follow as further JSON values.

JSON: fields are named as in Consul's HTTP API, in any case; bytes are base64, durations \"10s\" (or a number of nanoseconds),
times RFC 3339. A field that is left out is zero. A field that the request does not have is rejected.

Exit codes:
  0  success; with --watch, and for streams: stopped by SIGINT or SIGTERM, or by --count
  1  not sent: there is no such method, the request does not fit, a file cannot be read; or the response cannot be read
  2  the command line is invalid
  3  the server returned an error, which is printed; for gRPC, with the name of its status code
  4  no response: unreachable, connection closed, or timed out";

/// Arguments of `proconsul rpc list`.
#[derive(Debug, Args)]
pub(crate) struct ListArguments {
    /// Only methods whose name contains this text, ignoring case.
    pub(crate) pattern: Option<String>,
    /// Show only methods that a proconsul server serves.
    #[arg(long)]
    pub(crate) served: bool,
    #[command(flatten)]
    pub(crate) source: SchemaSource,
}

/// Flags that name the server of a service that is built with proconsul-rpc.
#[derive(Debug, Args)]
pub(crate) struct SchemaSource {
    /// Address of your own proconsul-rpc service: show its methods instead of Consul's.
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::address::server)]
    pub(crate) server: Option<String>,
    /// Token for that server. Other users can see a command line, so prefer CONSUL_HTTP_TOKEN.
    #[arg(long, value_name = "SECRET", value_parser = secret, requires = "server")]
    pub(crate) token: Option<Token>,
    /// Metadata for that server; may be given more than once.
    #[arg(long, value_name = "NAME=VALUE", requires = "server")]
    pub(crate) metadata: Vec<String>,
    #[command(flatten)]
    pub(crate) tls: super::TlsArguments,
}

/// Arguments of `proconsul rpc describe`.
#[derive(Debug, Args)]
pub(crate) struct DescribeArguments {
    /// The method, for example KVS.Get.
    pub(crate) method: String,
    /// Show only the fields of this kind of config entry; or an example of it.
    #[arg(long, value_name = "WORD")]
    pub(crate) kind: Option<String>,
    /// Print a request with every field filled in, as JSON to edit and give to `rpc call`.
    #[arg(long)]
    pub(crate) example: bool,
    /// Print the example in wire JSON; see `rpc call --wire-json`.
    #[arg(long, requires = "example")]
    pub(crate) wire_json: bool,
    #[command(flatten)]
    pub(crate) source: SchemaSource,
}

/// Arguments of `proconsul rpc call`.
#[derive(Debug, Args)]
pub(crate) struct CallArguments {
    /// The method, for example KVS.Get or hashicorp.consul.dns.DNSService.Query.
    pub(crate) method: String,
    /// Request as JSON; @FILE reads it from a file, - from standard input.
    #[arg(short, long, value_name = "JSON", default_value = "{}")]
    pub(crate) data: String,
    /// RPC address of a proconsul or Consul server, or of your own service; the default port is 8300.
    #[arg(long, value_name = "HOST:PORT", default_value = DEFAULT_SERVER, value_parser = crate::address::server)]
    pub(crate) server: String,
    /// gRPC: address to call instead of --server; the default port is 8502, or 8503 with --tls.
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::address::grpc, conflicts_with_all = ["server", "alpn", "insecure_rpc"])]
    pub(crate) grpc: Option<String>,
    /// Take the method's description from the server instead of from this program.
    #[arg(long)]
    pub(crate) reflect: bool,
    /// gRPC and own services: metadata of the call; may be given more than once. Values of names that end in -bin are base64.
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) metadata: Vec<String>,
    /// gRPC and own services: number of messages after which a stream is cancelled.
    #[arg(long, value_name = "N", value_parser = crate::number::whole::<u64>)]
    pub(crate) count: Option<u64>,
    #[command(flatten)]
    pub(crate) tls: super::TlsArguments,
    /// ACL token of the call. Other users can see a command line, so prefer CONSUL_HTTP_TOKEN.
    #[arg(long, value_name = "SECRET", value_parser = secret)]
    pub(crate) token: Option<Token>,
    /// Allow a stale read: any server may respond from its local state, however old.
    #[arg(long, conflicts_with = "consistent")]
    pub(crate) stale: bool,
    /// Make the leader confirm its leadership before it responds.
    #[arg(long)]
    pub(crate) consistent: bool,
    /// Make a blocking query: wait for a change after this index, the Index of an earlier response.
    #[arg(long, value_name = "N", value_parser = crate::number::whole::<u64>)]
    pub(crate) index: Option<u64>,
    /// Maximum time to wait for a change, for example 30s. The server's default is 5 minutes, and its maximum 10.
    #[arg(long, value_name = "DURATION", value_parser = crate::config::internal::parse_duration)]
    pub(crate) wait: Option<Duration>,
    /// Repeat the call after every change, and print each response that differs from the previous response, until SIGINT.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Show the state that the events of subscribe.StateChangeSubscription/Subscribe produce, rather than the events: live on a
    /// terminal, with --json a line for each change.
    #[arg(long, conflicts_with_all = ["reflect", "metadata", "grpc"])]
    pub(crate) view: bool,
    /// Timeout for a response; 0: none. The wait of a blocking query is added. Default: 30s, and none for a gRPC response
    /// stream.
    #[arg(long, value_name = "DURATION", value_parser = crate::config::internal::parse_duration)]
    pub(crate) timeout: Option<Duration>,
    /// Also print the servers that the call has passed, and the time of each step, on the standard error. Needs operator:read.
    #[arg(long, conflicts_with_all = ["watch", "view", "reflect"])]
    pub(crate) trace: bool,
    /// Print the response as received: msgpack, in hex.
    #[arg(long, conflicts_with = "wire_json")]
    pub(crate) raw: bool,
    /// Use wire JSON, for testing encodings: fields by their names on the wire, durations as nanoseconds, nil
    /// distinct from empty. For your own services: the values of MessagePack, with bytes in base64.
    #[arg(long)]
    pub(crate) wire_json: bool,
}

pub(super) const DEFAULT_SERVER: &str = "127.0.0.1:8300";

/// Default time limit for an answer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

impl CallArguments {
    /// Timeout for a response; zero means none.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT)
    }
}

/// Parses a token. Every text is accepted, so that none is ever quoted in an error.
pub(crate) fn secret(text: &str) -> Result<Token, std::convert::Infallible> {
    Ok(Token::new(text))
}
