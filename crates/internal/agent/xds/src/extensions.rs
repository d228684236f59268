//! The built-in Envoy extensions, which change a proxy's resources after translation.
//!
//! A proxy gets the extensions of its own service in their order: first from `proxy-defaults`, then from `service-defaults`. From its
//! upstreams it gets only `builtin/aws/lambda`, so that a service cannot run code in the proxies of its callers. An extension applies
//! completely or not at all. If it fails and is `Required`, the proxy keeps its last configuration; otherwise it is left out with a
//! warning. A required extension of an upstream that fails makes only that upstream unreachable.
mod authorization; // builtin/ext-authz
mod callout; // the service that a proxy calls for authorization or logging
mod filters; // filter chains, and where a filter is inserted
mod lambda; // builtin/aws/lambda
mod logging; // builtin/otel-access-logging
mod overrides; // builtin/property-override
mod scope; // which resources belong to which upstream and direction
mod scripts; // builtin/lua and builtin/wasm
#[cfg(test)]
mod tests;
mod versions; // constraints on the versions of Envoy and Consul

use std::time::Instant;

use proconsul_entries::{
    extensions::{Arguments, arguments},
    guards::is_required_callout,
};
use proconsul_msgpack::GoStr;
use proconsul_structs::{proxy::EnvoyExtension, service::ServiceKind};
use proconsul_types::internal::metric::{self, Metric};

use self::scope::{Scope, Upstream};
use crate::translate::{Context, Messages, TranslateError, Warnings, clusters::make_unreachable, values::items};

/// The version that `ConsulVersion` is compared with.
const CONSUL_VERSION: [u32; 3] = [1, 21, 4];

const LAMBDA: &str = "builtin/aws/lambda";

/// The names that may be a metric's label.
const NAMES: [&str; 6] = [
    LAMBDA,
    "builtin/ext-authz",
    "builtin/lua",
    "builtin/otel-access-logging",
    "builtin/property-override",
    "builtin/wasm",
];

/// What an extension could not do, with one text for each resource. The texts are Consul's, because a proxy may be sent them.
type Faults = Vec<String>;

/// Applies the extensions that concern a proxy to its resources.
///
/// # Errors
/// [`TranslateError::Extension`] if a required extension of the proxy's own service fails. `messages` must then be dropped.
pub(crate) fn apply(context: &Context<'_>, messages: &mut Messages) -> Result<(), TranslateError> {
    let snapshot = context.snapshot;
    let own = items(&snapshot.proxy.envoy_extensions);
    if own.is_empty() && !scope::has_upstream_extensions(snapshot) {
        return Ok(());
    }
    Scope::new(context).apply_all(scope::own_service(snapshot), own, messages, &context.warnings)
}

impl Scope<'_> {
    fn apply_all(
        &self,
        service: &GoStr,
        own: &[EnvoyExtension],
        messages: &mut Messages,
        warnings: &Warnings,
    ) -> Result<(), TranslateError> {
        let own = own.iter().filter(|_| matches!(self.kind, ServiceKind::ConnectProxy | ServiceKind::ApiGateway));
        // An API gateway denies all traffic in place of such an extension. An error would keep that denial from it.
        let own = own.filter(|it| self.kind != ServiceKind::ApiGateway || !is_required_callout(it, "api-gateway"));
        let of_upstreams = self.upstreams.iter().flat_map(|upstream| {
            upstream.extensions.iter().filter(|it| it.name == LAMBDA).map(move |it| (it, Some(upstream)))
        });
        for (extension, upstream) in own.map(|extension| (extension, None)).chain(of_upstreams) {
            let service = upstream.map_or(service, |upstream| upstream.service);
            let untouched = (!extension.required).then(|| messages.clone());
            match (self.apply_one(extension, service, upstream, messages, warnings), untouched) {
                (Ok(()), _) => {}
                (Err(cause), None) => {
                    let Some(upstream) = upstream else { return Err(TranslateError::Extension(cause)) };
                    let clusters = messages.clusters.iter_mut().filter(|it| self.may_replace(upstream, &it.name));
                    clusters.for_each(make_unreachable);
                    warnings.add(format!("{}; {service:?} gets no traffic", cause.trim_end().replace("\n\t*", "")));
                }
                (Err(cause), Some(untouched)) => {
                    *messages = untouched;
                    warnings.add(format!("{}; the extension is left out", cause.trim_end().replace("\n\t*", "")));
                }
            }
        }
        Ok(())
    }

    /// `upstream` is the upstream in whose entries the extension is; `None`: it belongs to the proxy's own service.
    fn apply_one(
        &self,
        extension: &EnvoyExtension,
        service: &GoStr,
        upstream: Option<&Upstream<'_>>,
        messages: &mut Messages,
        warnings: &Warnings,
    ) -> Result<(), String> {
        let name = &extension.name;
        let subject = format!("extension {name:?} for service {service:?}");
        for (program, constraints, version) in [
            ("Envoy", &extension.envoy_version, self.envoy_version),
            ("Consul", &extension.consul_version, Some(CONSUL_VERSION)),
        ] {
            // A proxy that states no version gets the extension, so that it cannot opt out of authorization.
            let Some(version) = version.filter(|_| !constraints.is_empty()) else { continue };
            let is_met = versions::allows(&constraints.to_str_lossy(), version)
                .ok_or_else(|| format!("failed to parse {program} version constraint for {subject}"))?;
            if !is_met {
                warnings.add(format!("the {subject} is left out, because it is for {program} {constraints:?}"));
                return Ok(());
            }
        }
        let arguments = timed(&metric::ENVOY_EXTENSION_VALIDATE_ARGUMENTS, name, || arguments(extension))
            .map_err(|cause| format!("failed to construct {subject}: {cause}"))?;
        let required = extension.required;
        let patch = || match (&arguments, upstream) {
            (Arguments::Lambda(lambda), Some(upstream)) => lambda::apply(self, lambda, upstream, messages),
            (Arguments::Lambda(_), None) | (_, Some(_)) => Ok(()),
            (Arguments::Lua(lua), None) => scripts::lua(self, lua, messages),
            // The other extensions are only for sidecars.
            _ if self.kind != ServiceKind::ConnectProxy => Ok(()),
            (Arguments::Authorization(it), None) => authorization::apply(self, it, required, messages),
            (Arguments::AccessLogging(it), None) => logging::apply(self, it, messages, warnings),
            (Arguments::Overrides(it), None) => overrides::apply(self, it, messages),
            (Arguments::Wasm(it), None) => scripts::wasm(self, it, required, messages),
        };
        timed(&metric::ENVOY_EXTENSION_EXTEND, name, patch).map_err(|faults| {
            let count = if faults.len() == 1 { "1 error".to_owned() } else { format!("{} errors", faults.len()) };
            let list = faults.join("\n\t* ");
            format!("failed to patch xDS resources in the {name:?} extension: {count} occurred:\n\t* {list}\n\n")
        })
    }
}

/// Succeeds if there are no faults.
fn outcome(faults: Faults) -> Result<(), Faults> {
    if faults.is_empty() { Ok(()) } else { Err(faults) }
}

fn timed<T, E>(metric: &Metric, name: &GoStr, work: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    let started = Instant::now();
    let result = work();
    let extension = NAMES.into_iter().find(|known| name == known).unwrap_or("unknown");
    let error = if result.is_err() { "true" } else { "false" };
    metrics::histogram!(metric.name, "extension" => extension, "error" => error)
        .record(started.elapsed().as_secs_f64() * 1000.0);
    result
}
