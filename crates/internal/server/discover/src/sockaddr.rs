//! Addresses of this machine by go-sockaddr templates: `{{ GetPrivateIP }}`, `{{ GetInterfaceIP "eth0" }}`,
//! `{{ GetAllInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`.
//!
//! Start at [`expand`], which evaluates a template for a [`Machine`] without any I/O. [`Machine::read`] gets the machine's addresses from
//! the operating system. Host names are not resolved here.
//!
//! Source: go-sockaddr 1.0.2, its functions and what they do with an address; Go's `text/template`, as far as such templates use it.
mod address; // an address of an interface, and its attributes
mod error; // syntax errors and failures of templates
mod function; // the functions of templates
mod machine; // the machine's addresses, from the operating system
mod math; // arithmetic on addresses
mod networks; // IP networks, and the ranges that RFCs reserve
mod run; // evaluation of templates
mod select; // include, exclude, sort
mod syntax; // the parser of templates
mod value; // values of pipelines

pub use {
    address::{Flags, InterfaceAddress},
    error::TemplateError,
    machine::{ADDRESSES_MAX, Machine},
    networks::{Network, NoNetwork},
    run::{OUTPUT_BYTES_MAX, STEPS_MAX, expand},
    syntax::{DEPTH_MAX, TEMPLATE_BYTES_MAX},
};
