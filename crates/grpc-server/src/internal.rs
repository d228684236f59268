//! Items that only proconsul's own crates need. They may change in any release.

pub use crate::{
    answer::status_of_rejection,
    application::{Application, IsInline},
    connection::ConnectionExt,
    http2::{ErrorCode, Event, KeepaliveTimeout, NewRequest, PREFACE, Session, Violation},
    mark::Mark,
    plain_http::{HttpOrigin, with_http_semantics},
    request_headers::{is_grpc_web, split_path},
    surface::SurfaceExt,
    traced::code_name,
};
