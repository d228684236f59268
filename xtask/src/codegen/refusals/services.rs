//! The services and methods for which tonic writes Rust that does not compile.
use prost_reflect::{MethodDescriptor, ServiceDescriptor};

use super::{Checker, Namespace, declaration};
use crate::codegen::names::{self, camel, snake};

/// The names that tonic's server module uses without a path. A service's trait of the same name would hide one.
const SERVER_NAMES: [&str; 16] = [
    "Arc",
    "B",
    "Body",
    "Box",
    "BoxFuture",
    "Clone",
    "CompressionEncoding",
    "Context",
    "Default",
    "EnabledCompressionEncodings",
    "InterceptedService",
    "Into",
    "Option",
    "Poll",
    "StdError",
    "T",
];

/// The functions that every client of tonic has.
const CLIENT_FUNCTIONS: [&str; 7] = [
    "accept_compressed",
    "max_decoding_message_size",
    "max_encoding_message_size",
    "new",
    "send_compressed",
    "with_interceptor",
    "with_origin",
];

/// The wrappers that prost maps to primitive types, for which tonic writes paths such as `super::bool`.
const PRIMITIVE_WRAPPERS: [&str; 7] =
    ["BoolValue", "DoubleValue", "FloatValue", "Int32Value", "Int64Value", "UInt32Value", "UInt64Value"];

impl Checker {
    pub(super) fn service(&mut self, module: &str, service: &ServiceDescriptor) {
        let (name, [client, server]) = (camel(service.name()), names::service_modules(service));
        // Each method has a struct `…Svc` in the server.
        let is_taken = SERVER_NAMES.contains(&name.as_str())
            || service.methods().any(|method| name.strip_suffix("Svc") == Some(method.name()));
        if is_taken {
            let cause = format!("needs the name `{name}`, which tonic's server uses for something else: rename it");
            self.refuse(declaration!(service), &cause);
        }
        let functions = Namespace::Methods(format!("{module}::{client}"));
        self.define(&Namespace::Items(format!("{module}::{server}")), name, declaration!(service));
        for name in [client, server] {
            self.define(&Namespace::Items(module.to_owned()), name, declaration!(service));
        }
        service.methods().for_each(|method| self.method(&functions, &method));
    }

    fn method(&mut self, functions: &Namespace, method: &MethodDescriptor) {
        let (name, declaration) = (snake(method.name()), declaration!(method));
        if CLIENT_FUNCTIONS.contains(&name.as_str()) {
            self.refuse(declaration, &format!("needs the name `{name}`, which every client of tonic has: rename it"));
        }
        self.define(functions, name, declaration);
        for message in [method.input(), method.output()] {
            self.used_type(declaration, message.full_name(), &message.parent_file());
            if message.package_name() == names::WELL_KNOWN && PRIMITIVE_WRAPPERS.contains(&message.name()) {
                let cause = format!("uses {}, which tonic cannot: declare a message instead", message.full_name());
                self.refuse(declaration, &cause);
            }
        }
    }
}
