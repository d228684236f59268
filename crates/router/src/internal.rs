//! Items that only this workspace's crates need. They may change in any release.
#[cfg(feature = "driver")]
pub use proconsul_mux::driver::dial::SERVICE_DIAL_TIMEOUT;
#[cfg(feature = "driver")]
pub use proconsul_netrpc::internal::Metadata;

#[cfg(feature = "tls")]
pub use crate::pool::{Gateways, dial_through_from};
#[cfg(feature = "grpc")]
pub use crate::{
    attempts::agent_retries::with_agent_retries,
    cause::origin::{may_have_run, with_outcome},
    grpc::{
        channel::{GrpcChannelExt, named_grpc},
        replayable::ReplayableRequest,
    },
    http2::{
        answer::status_in,
        deadline::limit_time,
        health::{HealthCall, HealthCaller, HealthReports},
        overload::Overload,
        settings::Http2SettingsExt,
        trace_headers::{InheritedBaggage, propagate_trace},
    },
    plain_http::{Http1Body, Http1Connection, Http1Transport, HttpBody, HttpChannel},
    routes::HeaderChanges,
};
#[cfg(feature = "driver")]
pub use crate::{
    attempts::{Driver, FailedAttempt, Picker, Remaining},
    budget::{QUERY_ACCEPTED_AFTER, RetryBudget},
    cause::{
        NOT_LEADER, code_of_error,
        response::error_body,
        texts::{is_denial, is_final_rejection},
    },
    liveness::SILENCE,
    policy::{NOT_SERVING_KEY, PolicyExt, consul::SILENCE_WAIT},
    pool::{
        CLIENT_IDLE_STREAMS_MAX, INSECURE_METHODS, Retransmissions, RpcStream, TcpConnectExt, TimeLimits, call_alone,
        waits_for_news,
    },
    request::{Content, FaultyServers, Purpose, RpcRequest, Target},
    router::{
        CALL_BACKOFF, CallObserver, Observe, OpenCall,
        connected::{Unconnected, wait_for_session},
        consul::cut_off::{LEADER_CHECK, has_leader, until_stream_moves},
        ext::RouterExt,
        named::{dial_errors, named_server, open_session},
        open_stream::{OpenedStream, open_stream},
    },
};
pub use crate::{
    directory::{
        DELIVERY_FEATURE, DatacenterMap, DirectoryExt, LEADER_RECHECK_INTERVAL, TRIAL_PAUSE_MAX, datacenter_maps,
    },
    picker::split::SplitExt,
    routes::{RequestHead, RouteAction, RouteTable, SplitGroup, SplitHeaders},
};
