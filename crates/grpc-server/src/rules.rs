//! Lists the behaviours in which Consul's own gRPC ports differ from the gRPC server of any other program (an
//! application).

/// The behaviours that differ between Consul's gRPC ports and the server of any other program (an application). No
/// setting changes them.
#[derive(Debug)]
pub(crate) struct Rules {
    /// If true, an error status that the server itself produces, and not a handler, gets metadata that says so (see
    /// [`Mark`](crate::mark::Mark)). The server announces this feature in its `SETTINGS` frame.
    pub(crate) marks_statuses: bool,
    /// The messages of tonic's own error statuses are replaced with grpc-go's.
    pub(crate) has_go_texts: bool,
    /// gRPC-Web requests and their CORS preflights are passed to the services.
    pub(crate) serves_grpc_web: bool,
    /// Costly calls move to the process-wide thread pool. This is off for applications, whose handlers may block and
    /// would then delay the other calls in that pool.
    pub(crate) uses_pool: bool,
    /// If true, all streaming responses end when a graceful shutdown begins. Otherwise only health and reflection
    /// streams do.
    pub(crate) stop_ends_streams: bool,
    /// The body of a streaming response is polled within its call's span.
    pub(crate) traces_streams: bool,
    /// A request can still be read after its response has ended.
    pub(crate) reads_after_response: bool,
    /// Selects the backpressure when handlers leave too many request bytes unread. If true, the connection's flow-control window is not
    /// replenished. If false, the windows of the streams are reduced instead.
    pub(crate) unread_closes_connection_window: bool,
    /// A connection that exceeds [`PENDING_RESETS_MAX`](crate::PENDING_RESETS_MAX) is closed. This is off for
    /// applications: their clients may cancel any number of calls at once, and a call that never starts costs less than
    /// one that runs.
    pub(crate) limits_pending_resets: bool,
    /// If true, a client counts as alive for the keepalive when a blocked write to it makes progress, even if it sends nothing.
    pub(crate) reading_shows_liveness: bool,
}

impl Rules {
    pub(crate) const CONSUL: Self = Self {
        marks_statuses: false,
        has_go_texts: true,
        serves_grpc_web: false,
        uses_pool: true,
        stop_ends_streams: true,
        traces_streams: false,
        reads_after_response: false,
        unread_closes_connection_window: true,
        limits_pending_resets: true,
        reading_shows_liveness: false,
    };

    pub(crate) const APPLICATION: Self = Self {
        marks_statuses: true,
        has_go_texts: false,
        serves_grpc_web: true,
        uses_pool: false,
        stop_ends_streams: false,
        traces_streams: true,
        reads_after_response: true,
        unread_closes_connection_window: false,
        limits_pending_resets: false,
        reading_shows_liveness: true,
    };
}
