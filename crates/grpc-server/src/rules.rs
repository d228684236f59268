//! What differs between Consul's own ports and the server of an application.

/// The behaviours of a surface that no setting changes.
#[derive(Debug)]
pub(crate) struct Rules {
    /// Statuses that no handler has made carry a [`Mark`](crate::mark::Mark), and the server announces that in its settings.
    pub(crate) marks_statuses: bool,
    /// The statuses that tonic makes get grpc-go's texts.
    pub(crate) has_go_texts: bool,
    /// gRPC-Web and its preflights reach the services.
    pub(crate) serves_grpc_web: bool,
    /// Costly calls move to the process's pool. An application's handler may block, and would hold up the calls of others there.
    pub(crate) uses_pool: bool,
    /// All streams end when a graceful stop begins. Otherwise only health and reflection streams do.
    pub(crate) stop_ends_streams: bool,
    /// A stream makes its messages within the trace of its call.
    pub(crate) traces_streams: bool,
    /// A request can still be read after its response has ended.
    pub(crate) reads_after_response: bool,
    /// Unread requests close the connection's window. Otherwise they narrow the windows of the streams.
    pub(crate) unread_closes_connection_window: bool,
    /// [`PENDING_RESETS_MAX`](crate::PENDING_RESETS_MAX) closes a connection. An application's client may drop any number of calls at
    /// once, and a call that never begins costs less than one that runs.
    pub(crate) limits_pending_resets: bool,
    /// A client that makes room in a full socket is alive, although it sends nothing.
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
