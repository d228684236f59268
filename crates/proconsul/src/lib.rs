//! The commands of the `proconsul` binary, one module for each. To embed a server, use `proconsul-node` instead.
//!
//! `cargo doc --open` opens the first package in alphabetical order, which is this one. Its page therefore redirects to
//! [`proconsul-rpc`](../proconsul_rpc/index.html).
//!
//! <meta http-equiv="refresh" content="0; url=../proconsul_rpc/index.html">

/// Replaces the standard macro in this crate, which panics if the standard error is closed. It hides private keys, because
/// an error may quote any argument or variable.
macro_rules! eprintln {
    ($($format:tt)*) => {
        $crate::telemetry::Log::write_raw(&proconsul_types::internal::key_text::hide_keys(&(format!($($format)*) + "\n")))
    };
}

mod acl; // proconsul acl
mod address; // parses server addresses
mod admin; // proconsul conns, streams, slow and top
mod api; // client of the HTTP API
mod as_consul; // behaviour under the name `consul`
mod bench; // proconsul bench
mod cli; // the command line
mod completion; // proconsul completion
mod config_entry; // proconsul config
mod connect; // proconsul connect
mod daily; // proconsul kv, catalog, services, lock, watch, info, monitor, reload, maint, login, logout, debug and resource
mod decode; // proconsul decode
mod doctor; // proconsul doctor
mod exit; // exit codes
mod explain; // proconsul explain
mod gossip; // proconsul members, join, leave, force-leave, keygen, keyring, event and rtt
mod grpc_proxy; // proconsul grpc-proxy
mod input; // texts from files, the standard input and flags
mod intention; // proconsul intention
mod left_out; // commands of Consul that only explain their absence
mod memory; // return of freed memory
mod migrate; // proconsul migrate
mod number; // numbers on the command line
mod operator; // proconsul operator
mod peering; // proconsul peering
mod print; // tables for people, JSON for programs
mod routes; // proconsul routes
mod rpc; // proconsul rpc
mod server; // proconsul server and agent
mod snapshot; // proconsul snapshot
mod tls; // proconsul tls
mod troubleshoot; // proconsul troubleshoot
mod validate; // proconsul validate

use std::process::ExitCode;

use proconsul_config as config;
use proconsul_telemetry as telemetry;

/// For the fuzz target.
pub use daily::resource::definition::parse as parse_resource_definition;
/// For the fuzz target.
pub use troubleshoot::describe_config_dump as describe_envoy_config_dump;

/// Runs the command that the process's arguments name, and returns its exit code.
pub fn run() -> ExitCode {
    memory::avoid_huge_pages();
    if let Some(code) = proconsul_os::child::launch_if_requested().or_else(daily::supervise_if_requested) {
        return code;
    }
    let is_consul = as_consul::is_named_consul();
    let words = std::env::args_os().collect();
    let cli = match cli::Cli::from_words(if is_consul { as_consul::arguments(words) } else { words }) {
        Ok(cli) => cli,
        Err(error) if is_consul || daily::is_chosen() => return as_consul::usage(&error),
        Err(error) => error.exit(),
    };
    let json = cli.json;
    let mut success = ExitCode::SUCCESS;
    let command = cli.into_command();
    if !matches!(command, cli::Command::Server(_) | cli::Command::Agent(_)) {
        proconsul_os::huge_pages::restore();
    }
    let consuls_failure = is_consul.then(|| exit::consuls_code(&command));
    let result = match command {
        cli::Command::Server(arguments) => server::run(arguments, json),
        cli::Command::Agent(arguments) => server::run_agent(arguments, json).map(|code| success = code),
        cli::Command::Daily(command) => return daily::run(&command, json),
        cli::Command::Rpc(command) => rpc::run(command, json),
        cli::Command::Validate(arguments) => validate::run(&arguments, json),
        cli::Command::Conns(arguments) => admin::conns(&arguments, json),
        cli::Command::Proxies(arguments) => admin::proxies(&arguments, json),
        cli::Command::Streams(arguments) => admin::streams(&arguments, json),
        cli::Command::Slow(arguments) => admin::slow(&arguments, json),
        cli::Command::Top(arguments) => admin::top(&arguments, json),
        cli::Command::Connect(command) => match *command {
            connect::Command::Ca(command) => connect::run(&command, json),
            connect::Command::Envoy(arguments) => return daily::run_envoy(&arguments),
            connect::Command::Expose(arguments) => return connect::finish(connect::expose::run(&arguments, json)),
            connect::Command::RedirectTraffic(arguments) => {
                return connect::finish(connect::redirect::run(&arguments, json));
            }
            connect::Command::Proxy => Err(anyhow::anyhow!(left_out::PROXY)),
        },
        cli::Command::Exec => Err(anyhow::anyhow!(left_out::EXEC)),
        cli::Command::Gossip(command) => gossip::run(&command, json),
        cli::Command::Operator(command) => match *command {
            operator::Command::Servers(command) => operator::run(&command, json),
            operator::Command::Http(command) => return daily::run_operator(&command, json),
        },
        cli::Command::Acl(command) => acl::run(&command, json),
        cli::Command::Config(command) => config_entry::run(&command, json),
        cli::Command::Intention(command) => intention::run(&command, json),
        cli::Command::Peering(command) => peering::run(&command, json),
        cli::Command::Migrate(command) => migrate::run(*command, json),
        cli::Command::Routes => {
            routes::run(json);
            Ok(())
        }
        cli::Command::Decode(arguments) => decode::run(&arguments, json),
        cli::Command::Explain(command) => explain::run(&command, json),
        cli::Command::Troubleshoot(command) => return troubleshoot::run(&command, json),
        cli::Command::Doctor(arguments) => doctor::run(&arguments, json),
        cli::Command::Bench(arguments) => bench::run(&arguments, json),
        cli::Command::GrpcProxy(arguments) => grpc_proxy::run(&arguments, json),
        cli::Command::Snapshot(command) => snapshot::run(command, json),
        cli::Command::Tls(command) => tls::run(command, json),
        cli::Command::ManualPage => completion::manual_page(),
        cli::Command::Completion(arguments) => {
            completion::run(&arguments);
            Ok(())
        }
        cli::Command::Version(arguments) => {
            let print = if is_consul { as_consul::version } else { print::version };
            print(json || arguments.format.is_some_and(|format| format == "json"));
            Ok(())
        }
    };
    let code = match result {
        Ok(()) if print::has_failed() => ExitCode::FAILURE,
        Ok(()) => success,
        Err(error) => {
            eprintln!("Error: {error:#}");
            consuls_failure.unwrap_or_else(|| exit::code(&error))
        }
    };
    telemetry::Log::flush();
    code
}
