use http::Extensions;
use proconsul_types::GrpcRow;
use tonic::Status;

/// Decides which methods one connection may call, by what is known about the connection before its first call.
pub trait MethodFilter: Send + Sync {
    /// Lets calls of a method through.
    ///
    /// # Errors
    /// The connection may not call it. The client gets this status.
    fn check(&self, row: &GrpcRow) -> Result<(), Status>;

    /// Adds what is known about the connection to the extensions of a request that was let through.
    fn annotate(&self, extensions: &mut Extensions) {
        let _unchanged = extensions;
    }
}

/// Lets every call through.
impl MethodFilter for () {
    fn check(&self, _: &GrpcRow) -> Result<(), Status> {
        Ok(())
    }
}
