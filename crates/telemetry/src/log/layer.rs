//! Events of `tracing`, filtered and sent to the outputs and the monitors.
use std::fmt::Write as _;

use tokio::sync::mpsc::error::TrySendError;
use tracing::{
    Event, Metadata, Subscriber,
    callsite::rebuild_interest_cache,
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
    subscriber::Interest,
};
use tracing_subscriber::{Layer, layer::Context, registry::LookupSpan};

use super::{
    Listening, Log, Monitor,
    line::{Fields, Form, Line},
};

pub(super) struct LogLayer(pub(super) Log);

impl Monitor {
    fn wants(&self, event: &Metadata<'_>) -> bool {
        *event.level() <= self.level && event.target().starts_with("proconsul")
    }
}

impl Listening {
    fn wants(&self, event: &Metadata<'_>) -> bool {
        self.filter.would_enable(event.target(), event.level()) || self.monitors.iter().any(|it| it.wants(event))
    }
}

/// The interest in a call site is cached, so an event that nobody wants costs one load. Every change of the filter or of the monitors
/// rebuilds that cache.
impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for LogLayer {
    fn register_callsite(&self, event: &'static Metadata<'static>) -> Interest {
        if self.0.0.listening.read_recursive().wants(event) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, event: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.0.0.listening.read_recursive().wants(event)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let Listening { filter, monitors } = &*self.0.0.listening.read_recursive();
        let configured = filter.iter().map(|(_, level)| level).chain(filter.default_level());
        Some(configured.chain(monitors.iter().map(|monitor| monitor.level.into())).max().unwrap_or(LevelFilter::OFF))
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(fields);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        let mut added = Fields::default();
        values.record(&mut added);
        if let Some(span) = context.span(id)
            && let Some(fields) = span.extensions_mut().get_mut::<Fields>()
        {
            fields.values.append(&mut added.values);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let (shared, metadata) = (&self.0.0, event.metadata());
        // Formatted before the lock is taken, as a `Debug` implementation may log too.
        let mut line = Line::new(*metadata.level(), metadata.target());
        event.record(&mut line.fields);
        for span in context.event_scope(event).into_iter().flat_map(|scope| scope.from_root()) {
            let extensions = span.extensions();
            let values = extensions.get::<Fields>().map_or(&[][..], |fields| &fields.values);
            let _infallible = write!(line.spans, "{}{}:", span.name(), super::line::InBraces(values));
            line.span_values.extend_from_slice(values);
        }
        let listening = shared.listening.read_recursive();
        if listening.filter.would_enable(metadata.target(), metadata.level()) {
            shared.outputs.iter().for_each(|output| output.queue.push(line.for_output(output.form, output.facility)));
        }
        let (mut formatted, mut has_closed) = ([None, None], false);
        for monitor in listening.monitors.iter().filter(|monitor| monitor.wants(metadata)) {
            match monitor.lines.try_reserve() {
                Ok(permit) => {
                    let text = &mut formatted[usize::from(monitor.form == Form::Json)];
                    permit.send(text.get_or_insert_with(|| bytes::Bytes::from(line.format(monitor.form))).clone());
                }
                Err(TrySendError::Full(())) => {}
                Err(TrySendError::Closed(())) => has_closed = true,
            }
        }
        drop(listening);
        // A later event removes the listener if the lock is busy now.
        if has_closed && let Some(mut listening) = shared.listening.try_write() {
            listening.monitors.retain(|monitor| !monitor.lines.is_closed());
            drop(listening);
            rebuild_later();
        }
    }
}

/// Rebuilds the cache of interests on another thread. Within an event, `tracing` hides the subscriber from its own thread, and a
/// rebuild there could disable every call site.
fn rebuild_later() {
    let _stays_enabled = std::thread::Builder::new().name("log-filter".into()).spawn(rebuild_interest_cache);
}
