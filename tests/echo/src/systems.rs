//! The systems, and what each can do.
pub mod builder; // proconsul-rpc with a service trait
mod grpc; // proconsul-rpc with tonic's generated code
mod parts; // netrpc, the router's client and the port
mod shop; // the service of applications, as a trait

use std::{fmt, net::SocketAddr};

use anyhow::{Result, bail};
use clap::ValueEnum;
pub use echo_peers::with_tonic;
use echo_peers::{
    interfaces::Call,
    load::{Load, follow_commands},
    message::Message,
    raw_tcp, with_ntex, with_pajamax, with_razor, with_tarpc, with_volo,
};
use tokio::runtime::Runtime;

use crate::{Case, report::NETRPC};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum System {
    ProconsulRpc,
    /// The echo with the default settings: neither `inline` nor `repeatable`.
    ProconsulRpcDefault,
    Tarpc,
    /// With its default settings.
    TarpcDefault,
    RazorRpc,
    /// With its default settings and codec.
    RazorRpcDefault,
    VoloThrift,
    GoNetrpc,
    RawTcp,
    ProconsulGrpc,
    /// The echo with the default settings: not `inline`.
    ProconsulGrpcDefault,
    /// Through `Channel::into_tonic`.
    ProconsulBridge,
    Tonic,
    /// With its default settings.
    TonicDefault,
    NtexGrpc,
    GrpcGo,
    /// Under tonic's client.
    ProconsulGrpcServer,
    /// Under tonic's client.
    Pajamax,
    /// `proconsul-netrpc` alone.
    ProconsulNetrpc,
    /// The router's client, and the server of `proconsul-netrpc`.
    ProconsulRouter,
    /// Go's net/rpc with HashiCorp's codec.
    GoMsgpack,
    /// `raw-tcp` through a `Port` and a `Dialler`.
    ProconsulPort,
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl System {
    pub fn is_go(self) -> bool {
        matches!(self, Self::GrpcGo | Self::GoNetrpc | Self::GoMsgpack)
    }

    pub fn has_defaults(self) -> bool {
        self != self.tuned()
    }

    /// Returns the tuned configuration of a system that has two, or else this system.
    pub fn tuned(self) -> Self {
        match self {
            Self::ProconsulRpcDefault => Self::ProconsulRpc,
            Self::ProconsulGrpcDefault => Self::ProconsulGrpc,
            Self::RazorRpcDefault => Self::RazorRpc,
            Self::TonicDefault => Self::Tonic,
            Self::TarpcDefault => Self::Tarpc,
            other => other,
        }
    }

    pub fn runs(self, Case { message, shape, has_tls }: Case) -> bool {
        let is_echo = matches!(message, Message::Bytes(_) | Message::Record);
        match (self, message) {
            // For the shop, the values and the other calls, `proconsul-rpc` and `proconsul-grpc` have the defaults themselves.
            (Self::ProconsulRpcDefault | Self::ProconsulGrpcDefault, _) => is_echo || message == Message::Stream,
            (Self::NtexGrpc | Self::RazorRpc | Self::RazorRpcDefault, _) => is_echo && !has_tls,
            (_, Message::Other(exchange)) => match (self.tuned(), exchange.call) {
                (Self::ProconsulGrpc | Self::Tonic, call) => call != Call::NewConnection,
                _ if exchange.has_gzip => false,
                (Self::ProconsulRpc, call) => !matches!(call, Call::BidiStream | Call::NewConnection),
                (Self::Tarpc, Call::Unary | Call::NewClient) => true,
                (Self::ProconsulNetrpc | Self::ProconsulRouter | Self::GoMsgpack, Call::Unary) => !has_tls,
                (system, call) => matches!(system, Self::ProconsulPort | Self::RawTcp) && call == Call::NewConnection,
            },
            (Self::ProconsulNetrpc | Self::ProconsulRouter | Self::GoMsgpack | Self::ProconsulPort, _) => false,
            (_, Message::Shop(job)) if job.is_for_netrpc() => NETRPC.contains(&self),
            (_, Message::Value(_)) => NETRPC.contains(&self),
            (Self::ProconsulRpc | Self::ProconsulGrpc | Self::Tonic | Self::TonicDefault, _) => true,
            (Self::Tarpc | Self::TarpcDefault | Self::ProconsulBridge, Message::Shop(_)) => true,
            (Self::ProconsulBridge, _) | (_, Message::Shop(_)) => false,
            (_, Message::Stream) => false,
            (Self::Tarpc | Self::TarpcDefault, _) | (Self::RawTcp, Message::Bytes(_)) => true,
            (Self::VoloThrift, _) | (Self::GoNetrpc | Self::GrpcGo, Message::Bytes(_)) => !has_tls,
            (Self::Pajamax | Self::ProconsulGrpcServer, Message::Bytes(bytes)) => {
                !has_tls && bytes * shape.in_flight <= with_pajamax::IN_FLIGHT_BYTES_MAX
            }
            (_, Message::Record) => false,
        }
    }

    /// Starts a server in the background, and returns its address.
    pub fn serve(self, runtime: &Runtime, in_flight: usize) -> Result<SocketAddr> {
        match self {
            Self::ProconsulRpc | Self::ProconsulRpcDefault => runtime.block_on(builder::serve(builder::server())),
            Self::ProconsulGrpc | Self::ProconsulGrpcDefault | Self::ProconsulGrpcServer | Self::ProconsulBridge => {
                runtime.block_on(builder::serve(grpc::server()))
            }
            Self::Tonic | Self::TonicDefault => with_tonic::serve(runtime),
            Self::NtexGrpc => with_ntex::serve(),
            Self::Pajamax => with_pajamax::serve(),
            Self::RazorRpc | Self::RazorRpcDefault => with_razor::serve(runtime),
            Self::Tarpc | Self::TarpcDefault => with_tarpc::serve(runtime),
            Self::VoloThrift => with_volo::serve(runtime, in_flight),
            Self::RawTcp => raw_tcp::serve(runtime),
            Self::ProconsulNetrpc | Self::ProconsulRouter => parts::serve_netrpc(runtime),
            Self::ProconsulPort => runtime.block_on(parts::serve_port()),
            Self::GrpcGo | Self::GoNetrpc | Self::GoMsgpack => bail!("{self} is in the Go program"),
        }
    }

    pub fn load(self, load: Load) -> Result<()> {
        match self {
            Self::ProconsulRpc | Self::ProconsulRpcDefault => follow_commands::<builder::Client>(load, 1),
            Self::ProconsulGrpc | Self::ProconsulGrpcDefault => {
                follow_commands::<with_tonic::Client<grpc::Proconsul>>(load, 1)
            }
            Self::ProconsulBridge => follow_commands::<with_tonic::Client<grpc::Bridged>>(load, 1),
            Self::Tonic | Self::TonicDefault | Self::Pajamax | Self::ProconsulGrpcServer => with_tonic::load(load),
            Self::Tarpc | Self::TarpcDefault => with_tarpc::load(load),
            Self::NtexGrpc => with_ntex::load(load),
            Self::RazorRpc | Self::RazorRpcDefault => with_razor::load(load),
            Self::VoloThrift => with_volo::load(load),
            Self::RawTcp => raw_tcp::load::<raw_tcp::Direct>(load),
            Self::ProconsulPort => raw_tcp::load::<parts::ToPort>(load),
            Self::ProconsulNetrpc => follow_commands::<parts::Client<false>>(load, 1),
            Self::ProconsulRouter => follow_commands::<parts::Client<true>>(load, 1),
            Self::GrpcGo | Self::GoNetrpc | Self::GoMsgpack => bail!("{self} is in the Go program"),
        }
    }
}
