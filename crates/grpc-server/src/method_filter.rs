use http::Extensions;
use proconsul_types::GrpcRow;
use tonic::Status;

/// Decides which methods one connection may call, based on what is known about the connection before its first call.
pub trait MethodFilter: Send + Sync {
    /// Checks whether the connection may call the method of `row`.
    ///
    /// # Errors
    /// The method is not allowed. The client receives the returned status.
    fn check(&self, row: &GrpcRow) -> Result<(), Status>;

    /// Adds facts about the connection to the extensions of a request that was allowed. By default it adds nothing.
    fn annotate(&self, extensions: &mut Extensions) {
        let _ = extensions;
    }
}

/// Allows every method.
impl MethodFilter for () {
    fn check(&self, _: &GrpcRow) -> Result<(), Status> {
        Ok(())
    }
}
