//! The final status of a net/rpc or gRPC call, and the function that decides whether a status is the server's fault.
use std::fmt;

/// Defines the enum `Code` and its conversions from one list of the gRPC status codes, with their numbers and names.
macro_rules! codes {
    ($($(#[$doc:meta])* $code:ident = $number:literal, $name:literal;)*) => {
        /// A status code of gRPC. A net/rpc call has one too, so that both RPC systems share their rules and their metrics.
        ///
        /// With the feature `grpc`, it converts from and to tonic's `Code`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Code {
            $($(#[$doc])* $code = $number,)*
        }

        impl Code {
            /// Returns the code with this number on the wire. A number that gRPC has not defined is [`Unknown`](Self::Unknown).
            pub const fn from_number(number: u32) -> Self {
                match number {
                    $($number => Self::$code,)*
                    _ => Self::Unknown,
                }
            }

            /// Returns gRPC's name of the code, such as `NOT_FOUND`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$code => $name,)*
                }
            }
        }
    };
}

codes! {
    /// The call has succeeded.
    Ok = 0, "OK";
    /// The caller has dropped the call.
    Cancelled = 1, "CANCELLED";
    /// On net/rpc: the handler has returned an error that its method does not declare.
    Unknown = 2, "UNKNOWN";
    /// On net/rpc: the server cannot decode the argument.
    InvalidArgument = 3, "INVALID_ARGUMENT";
    /// The call has timed out.
    DeadlineExceeded = 4, "DEADLINE_EXCEEDED";
    /// The requested entity does not exist.
    NotFound = 5, "NOT_FOUND";
    /// The entity that the caller wants to create exists.
    AlreadyExists = 6, "ALREADY_EXISTS";
    /// On net/rpc: a middleware layer or an authorization guard has denied the call.
    PermissionDenied = 7, "PERMISSION_DENIED";
    /// On net/rpc: the server has rejected the call for a reason that has no other code, such as a limit.
    ResourceExhausted = 8, "RESOURCE_EXHAUSTED";
    /// On net/rpc: the handler has returned its declared error (`typed_error`).
    FailedPrecondition = 9, "FAILED_PRECONDITION";
    /// The operation has lost a conflict with another one.
    Aborted = 10, "ABORTED";
    /// The operation is beyond a valid range.
    OutOfRange = 11, "OUT_OF_RANGE";
    /// The server does not have the method.
    Unimplemented = 12, "UNIMPLEMENTED";
    /// On net/rpc: the handler has panicked, or a middleware layer has aborted it.
    Internal = 13, "INTERNAL";
    /// No server was reached, the connection was lost, or a gRPC server says that it cannot serve now.
    Unavailable = 14, "UNAVAILABLE";
    /// Data is lost or corrupt.
    DataLoss = 15, "DATA_LOSS";
    /// The call has no valid credentials.
    Unauthenticated = 16, "UNAUTHENTICATED";
}

impl Code {
    /// Returns the code for the status of a plain HTTP response. As in Envoy's outlier detection, only a 5xx becomes a server fault.
    #[cfg(any(feature = "grpc", test))]
    pub(crate) const fn of_http(status: u16) -> Self {
        match status {
            0..=399 => Self::Ok,
            401 => Self::Unauthenticated,
            403 => Self::PermissionDenied,
            404 => Self::NotFound,
            429 => Self::ResourceExhausted,
            400..=499 => Self::InvalidArgument,
            501 => Self::Unimplemented,
            502 | 503 => Self::Unavailable,
            504 => Self::DeadlineExceeded,
            _ => Self::Internal,
        }
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(feature = "grpc")]
impl From<tonic::Code> for Code {
    fn from(code: tonic::Code) -> Self {
        Self::from_number(code as u32)
    }
}

#[cfg(feature = "grpc")]
impl From<Code> for tonic::Code {
    fn from(code: Code) -> Self {
        Self::from_i32(code as i32)
    }
}

/// The status with which an attempt or a call has finished. For gRPC it comes from the headers or from the trailers, and for a stream it is
/// known only at the stream's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FinalStatus<'a> {
    /// `Service.Method` for net/rpc, and `/package.Service/Method` for gRPC.
    pub method: &'a str,
    /// The status code.
    pub code: Code,
    /// The text of the server's error. It may be empty.
    pub message: &'a str,
    /// The server has refused the call before any handler ran.
    pub is_refusal: bool,
}

impl<'a> FinalStatus<'a> {
    /// Returns a status with an empty message, and with `is_refusal` set to false.
    pub const fn new(method: &'a str, code: Code) -> Self {
        Self { method, code, message: "", is_refusal: false }
    }
}

/// Returns true if a finished call counts against its server in outlier detection. Every other status is an *answer*: a normal response,
/// which does not suggest that the server is unhealthy.
///
/// The faults are the codes that OpenTelemetry's conventions for gRPC treat as server errors, and a rejection for overload before any
/// handler ran. A `RESOURCE_EXHAUSTED` that a handler returns is not a fault, because it usually reports the caller's quota.
///
/// ```
/// use proconsul_router::{Code, FinalStatus, is_server_fault};
///
/// assert!(is_server_fault(&FinalStatus::new("/shop.Shop/Price", Code::Unavailable)));
/// assert!(!is_server_fault(&FinalStatus::new("/shop.Shop/Price", Code::NotFound)));
/// ```
pub fn is_server_fault(status: &FinalStatus<'_>) -> bool {
    proconsul_types::internal::status::is_server_fault(status.code as usize, status.is_refusal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn six_codes_and_a_refusal_for_overload_are_faults() {
        let faults = |is_refusal| {
            let is_fault = |code: &Code| is_server_fault(&FinalStatus { is_refusal, ..FinalStatus::new("", *code) });
            (0..=16).map(Code::from_number).filter(is_fault).map(|code| code as u32).collect::<Vec<_>>()
        };
        assert_eq!(faults(false), [2, 4, 12, 13, 14, 15]);
        assert_eq!(faults(true), [2, 4, 8, 12, 13, 14, 15]);
    }

    #[test]
    fn only_a_5xx_is_a_fault_of_an_http_server() {
        for status in 100..600 {
            assert_eq!(is_server_fault(&FinalStatus::new("", Code::of_http(status))), status >= 500, "{status}");
        }
    }
}
