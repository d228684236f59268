//! The ACL token of gRPC calls.
use tonic::{
    Request, Status,
    metadata::{AsciiMetadataValue, errors::InvalidMetadataValue},
    service::Interceptor,
};

use crate::TOKEN_KEY;

/// An interceptor that sends an ACL token with each call that has none. `Debug` does not show the secret.
///
/// ```
/// use proconsul_proto_public::{Token, pbresource::resource_service_client::ResourceServiceClient};
///
/// # fn example(channel: tonic::transport::Channel) -> Result<(), Box<dyn std::error::Error>> {
/// let resources = ResourceServiceClient::with_interceptor(channel, Token::new("my-secret-id")?);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Token(AsciiMetadataValue);

impl Token {
    /// Creates the interceptor from a token's secret ID. An empty secret selects the anonymous token.
    ///
    /// # Errors
    /// The secret has a control character, such as the newline at the end of a token file.
    pub fn new(secret: &str) -> Result<Self, InvalidMetadataValue> {
        let mut value: AsciiMetadataValue = secret.parse()?;
        value.set_sensitive(true);
        Ok(Self(value))
    }
}

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if !request.metadata().contains_key(TOKEN_KEY) {
            request.metadata_mut().insert(TOKEN_KEY, self.0.clone());
        }
        Ok(request)
    }
}
