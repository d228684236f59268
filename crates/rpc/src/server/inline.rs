//! Selects the services and methods whose calls run *inline*, in their connection's task, instead of in a spawned task.
use crate::BuildError;

/// The name that stands for all services.
const ALL: &str = "*";

/// The names of the services and methods whose calls run in their connection's task instead of a spawned task, as passed to
/// [`ServerBuilder::inline`](crate::ServerBuilder::inline).
#[derive(Clone, Debug, Default)]
pub(crate) struct InlineNames(Vec<&'static str>);

impl InlineNames {
    pub(super) fn push(&mut self, name: &'static str) {
        self.0.push(name);
    }

    /// Returns true if the calls of this net/rpc or gRPC method run inline, in their connection's task.
    pub(super) fn contains(&self, service: &str, method: &str) -> bool {
        self.0
            .iter()
            .any(|name| *name == ALL || method_in(name, service).is_some_and(|own| own.is_empty() || own == method))
    }

    /// Checks that each name matches a service or a method of the server. A gRPC service does not list its methods, so any method name is
    /// accepted for a known gRPC service.
    pub(super) fn check(&self, netrpc_methods: &[&str], grpc_services: &[&str]) -> Result<(), BuildError> {
        let is_known = |name: &'static str| {
            let mut methods = netrpc_methods.iter().filter_map(|method| method.rsplit_once('.'));
            name == ALL
                || methods.any(|(service, method)| Self(vec![name]).contains(service, method))
                || grpc_services.iter().any(|service| method_in(name, service).is_some())
        };
        self.0.iter().find(|name| !is_known(name)).map_or(Ok(()), |name| Err(BuildError::UnknownInline(name)))
    }
}

/// Returns the method part of `name` if `name` refers to `service`, and `None` otherwise. The result is empty if `name` refers to the whole
/// service.
fn method_in<'n>(name: &'n str, service: &str) -> Option<&'n str> {
    let rest = name.trim_start_matches('/').strip_prefix(service)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix(['.', '/']) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stands_for_a_service_or_a_method_and_must_exist() {
        let names = InlineNames(vec!["Shop.Price", "Stock", "/echo.Echo/Say"]);
        for (service, method, is_inline) in [
            ("Shop", "Price", true),
            ("Shop", "Prices", false),
            ("Stock", "Count", true),
            ("Sto", "Count", false),
            ("echo.Echo", "Say", true),
            ("echo.Echo", "Split", false),
        ] {
            assert_eq!(names.contains(service, method), is_inline, "{service} {method}");
        }
        names.check(&["Shop.Price", "Stock.Count"], &["echo.Echo"]).unwrap();
        let unknown = names.check(&["Shop.Order", "Stock.Count"], &["echo.Echo"]);
        assert!(matches!(unknown, Err(BuildError::UnknownInline("Shop.Price"))));
    }
}
