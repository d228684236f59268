//! `hashicorp.consul.acl.ACLService`: login and logout, at the leader of the datacenter that the message names.
use std::{fmt::Display, sync::Arc};

use proconsul_backend::audit::CallRecord;
use proconsul_proto_public::pbacl::{
    LoginRequest, LoginResponse, LoginToken, LogoutRequest, LogoutResponse,
    acl_service_server::{AclService, SERVICE_NAME},
};
use proconsul_services::{
    ForwardTarget, Services,
    acl::login::{self, LoginError, LogoutError},
    call::Consistency,
};
use proconsul_structs::{Secret, Token, acl::AclLoginParams};
use proconsul_types::{AnsweredBy, GrpcListener, WireText};
use prost::Message;
use tonic::{Request, Response, Status};

use crate::{
    CallKind, Cluster, Forwarded, OtherDatacenters, UnknownDatacenter,
    implement::implement,
    other_datacenters::{prepare_token, unary_reply, unary_request},
};

pub(crate) struct Acl {
    pub(crate) services: Arc<Services>,
    pub(crate) others: Option<Arc<dyn OtherDatacenters>>,
    pub(crate) cluster: Option<Cluster>,
}

implement! {
    impl AclService for Acl {
        fn login(LoginRequest) -> LoginResponse;
        fn logout(LogoutRequest) -> LogoutResponse;
    }
}

impl Acl {
    async fn login(&self, request: Request<LoginRequest>) -> Result<Response<LoginResponse>, Status> {
        let request = request.into_inner();
        CallRecord::note_target("login", request.auth_method.as_bytes());
        start_record(&Token::default()).await;
        self.check_enabled()?;
        if let Some(reply) = self.forward("Login", &request.datacenter, &request).await? {
            return Ok(Response::new(reply));
        }
        self.check_available()?;
        let login = AclLoginParams {
            auth_method: request.auth_method.into(),
            bearer_token: Secret::new(request.bearer_token),
            meta: Some(request.meta.into_iter().map(|(key, value)| (key.into(), value.into())).collect()),
        };
        let token = login::log_in(&self.services, &login).await.map_err(|error| match &error {
            LoginError::UnknownMethod(_) => Status::invalid_argument(error.to_string()),
            LoginError::UnusableMethod(fault) => internal("failed to load auth method", fault),
            LoginError::Unverified(_) => Status::unauthenticated(error.to_string()),
            LoginError::NotCreated(fault) => internal("failed to create token", fault),
            LoginError::NotLeader => internal("failed to create token", &error),
            _ => Status::permission_denied(error.to_string()),
        })?;
        let token =
            LoginToken { accessor_id: token.accessor_id.to_string(), secret_id: token.secret_id.reveal().to_string() };
        Ok(Response::new(LoginResponse { token: Some(token) }))
    }

    async fn logout(&self, request: Request<LogoutRequest>) -> Result<Response<LogoutResponse>, Status> {
        let mut request = request.into_inner();
        let token = Token::new(request.token.as_str());
        start_record(&token).await;
        self.check_enabled()?;
        if request.token.is_empty() {
            return Err(Status::invalid_argument("token is required"));
        }
        let context = &self.services.context;
        let target =
            context.forward_target(AnsweredBy::Datacenter, request.datacenter.as_bytes(), Consistency::Default);
        let _token_use = if target.is_some() { prepare_token(context, &mut request.token).await? } else { None };
        if let Some(reply) = self.forward("Logout", &request.datacenter, &request).await? {
            return Ok(Response::new(reply));
        }
        self.check_available()?;
        match login::log_out(&self.services, &token).await {
            Ok(()) | Err(LogoutError::UnknownToken) => Ok(Response::new(LogoutResponse {})),
            Err(LogoutError::Global) => {
                request.datacenter = self.services.primary.to_string();
                AclService::logout(self, Request::new(request)).await
            }
            Err(LogoutError::NotDeleted(fault)) => Err(internal("failed to delete token", &fault)),
            Err(error @ LogoutError::NotLeader) => Err(internal("failed to delete token", &error)),
            Err(refusal) => Err(Status::permission_denied(refusal.to_string())),
        }
    }
}

impl Acl {
    fn check_enabled(&self) -> Result<(), Status> {
        if !self.services.features.acl.enabled {
            return Err(Status::failed_precondition(WireText::ACL_DISABLED.as_str()));
        }
        Ok(())
    }

    fn check_available(&self) -> Result<(), Status> {
        if !login::is_available(&self.services) {
            return Err(Status::failed_precondition("token replication is required for auth methods to function"));
        }
        Ok(())
    }

    /// Forwards the call and returns the reply; `None` if this server handles the call.
    async fn forward<M, Reply>(&self, method: &str, datacenter: &str, message: &M) -> Result<Option<Reply>, Status>
    where
        M: Message + Clone + Default + 'static,
        Reply: Message + Default + 'static,
    {
        let context = &self.services.context;
        let request = || unary_request(&format!("/{SERVICE_NAME}/{method}"), message.clone());
        let Ok(answer) = match (
            context.forward_target(AnsweredBy::Leader, datacenter.as_bytes(), Consistency::Default),
            &self.cluster,
        ) {
            (Some(ForwardTarget::Datacenter), _) => {
                self.others.as_ref().ok_or_else(unknown_datacenter)?.call(datacenter, request()?).await
            }
            (Some(_), Some(cluster)) => {
                match cluster.leader.forward(GrpcListener::Internal, CallKind::Write, request()?).await {
                    Forwarded::Response(response) => Ok(response),
                    Forwarded::HandleHere(_) => return Ok(None),
                }
            }
            _ => return Ok(None),
        };
        if answer.extensions().get::<UnknownDatacenter>().is_some() {
            return Err(unknown_datacenter());
        }
        unary_reply(answer).await.map(Some)
    }
}

/// Writes the first audit event of the call, with the token that its handler uses.
async fn start_record(token: &Token) {
    if let Some(record) = CallRecord::current() {
        record.note_token(token);
        record.start().await;
    }
}

/// Consul's status for a datacenter without known servers. The text comes from its gRPC library.
fn unknown_datacenter() -> Status {
    Status::unavailable("resolver error: resolver produced no addresses")
}

/// Logs a cause that Consul does not tell the caller.
fn internal(step: &'static str, cause: &dyn Display) -> Status {
    tracing::warn!(step, %cause, "a login or logout failed");
    Status::internal(step)
}
