//! Exit codes. See `proconsul --help`.
use std::process::ExitCode;

use proconsul_mux::driver::dial::DialError;
use proconsul_netrpc::client::CallError;

use crate::{
    admin::AdminError,
    api::HttpError,
    cli::Command,
    intention,
    rpc::{NoAnswer, Refused},
};

/// The call was made and the server answered with an error.
pub(crate) const ANSWERED_WITH_ERROR: u8 = 3;

/// No answer: not reachable, closed, or too late.
pub(crate) const NO_ANSWER: u8 = 4;

/// Exit code for the kind of an error; 1 if that kind has no specific code. (2 means that the command line is not understood.)
pub(crate) fn code(error: &anyhow::Error) -> ExitCode {
    if let Some(failure) = error.downcast_ref::<crate::gossip::Failure>() {
        return ExitCode::from(failure.exit_code());
    }
    match error.downcast_ref() {
        Some(HttpError::Status { .. }) => return ExitCode::from(ANSWERED_WITH_ERROR),
        Some(HttpError::NoResponse { .. }) => return ExitCode::from(NO_ANSWER),
        _ => {}
    }
    let code = match error.downcast_ref::<CallError>() {
        Some(CallError::Answered(_)) => ANSWERED_WITH_ERROR,
        Some(_) => NO_ANSWER,
        None if error.is::<tokio::time::error::Elapsed>() => NO_ANSWER,
        None if matches!(error.downcast_ref(), Some(crate::doctor::Unhealthy::NoAnswer(_))) => NO_ANSWER,
        None if error.is::<Refused>() || error.is::<crate::snapshot::Refused>() => ANSWERED_WITH_ERROR,
        None if error.is::<crate::snapshot::NoAnswer>() => NO_ANSWER,
        None if error.downcast_ref().is_some_and(AdminError::is_refusal) => ANSWERED_WITH_ERROR,
        None if error.is::<AdminError>() || error.is::<NoAnswer>() || error.is::<DialError>() => NO_ANSWER,
        None => 1,
    };
    ExitCode::from(code)
}

/// Exit code of Consul's command for every error. `intention check` has 2, since its 1 means that the connection is denied.
pub(crate) fn consuls_code(command: &Command) -> ExitCode {
    let is_check = matches!(command, Command::Intention(command) if matches!(**command, intention::Command::Check(_)));
    ExitCode::from(if is_check { 2 } else { 1 })
}
