//! Records metrics for a client's attempts and calls by method and status, with the metric names of gRFC A66.
//!
//! A proxy may forward arbitrary paths from its own callers, which would give the method label unbounded cardinality. So a method gets its
//! own label only after a call to it has had a response, or an error other than `UNIMPLEMENTED`.
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use proconsul_layers::internal::{MethodMetrics, MetricsByMethod};
use proconsul_router::{
    Code,
    internal::{CallObserver, Observe},
};

type Methods = Arc<MetricsByMethod<Labelled>>;

/// Returns the observer through which the router records a client's metrics.
///
/// The label `grpc.target` is `service_name` if that is set, and otherwise the list of `servers`, or `other` if the list is empty.
pub(super) fn observer(service_name: Option<&str>, servers: &[String]) -> Observe {
    let target = match service_name {
        Some(name) => name.to_owned(),
        None if servers.is_empty() => "other".to_owned(),
        None => servers.join(","),
    };
    let methods: Methods = Arc::new(MetricsByMethod::of_client(target));
    Box::new(move |method| match methods.get(method) {
        Some(labelled) => labelled,
        None => Arc::new(Unlabelled {
            methods: Arc::clone(&methods),
            method: method.into(),
            uncounted_starts: AtomicUsize::new(0),
            label: OnceLock::new(),
        }),
    })
}

/// Records the metrics of all calls of one method, under that method's label.
struct Labelled(MethodMetrics);

impl From<MethodMetrics> for Labelled {
    fn from(metrics: MethodMetrics) -> Self {
        Self(metrics)
    }
}

impl CallObserver for Labelled {
    fn attempt_started(&self) {
        self.0.count_start();
    }

    fn response_began(&self) {}

    fn attempt_finished(&self, code: Code, duration: Duration) {
        self.0.record_attempt(code as usize, duration);
    }

    fn call_finished(&self, code: Code, duration: Duration) {
        self.0.record_call(code as usize, duration);
    }
}

/// Records the metrics of one call whose method has no metric label yet. The call's first result decides whether the method gets its own
/// label.
struct Unlabelled {
    methods: Methods,
    method: Box<str>,
    uncounted_starts: AtomicUsize,
    label: OnceLock<Arc<Labelled>>,
}

impl Unlabelled {
    fn label(&self, code: Code) -> &Labelled {
        let label = self.label.get_or_init(|| match code {
            Code::Unimplemented => self.methods.other(),
            _ => self.methods.add(&self.method),
        });
        (0..self.uncounted_starts.swap(0, Relaxed)).for_each(|_| label.attempt_started());
        label
    }
}

impl CallObserver for Unlabelled {
    fn attempt_started(&self) {
        self.uncounted_starts.fetch_add(1, Relaxed);
    }

    fn response_began(&self) {
        self.label(Code::Ok);
    }

    fn attempt_finished(&self, code: Code, duration: Duration) {
        self.label(code).attempt_finished(code, duration);
    }

    fn call_finished(&self, code: Code, duration: Duration) {
        self.label(code).call_finished(code, duration);
    }
}
